//! Writes the generated pages of `docs/reference/`.

/// A Markdown page, built block by block.
#[derive(Debug)]
pub struct Page(String);

impl Page {
    /// Starts with the title, and names the `source` that a contributor must edit instead.
    #[must_use]
    pub fn new(title: &str, source: &str) -> Self {
        Self(format!("# {title}\n\n`cargo xtask codegen` generates this page from {source}.\n"))
    }

    /// Adds a paragraph, a heading or a list. Empty text adds nothing.
    pub fn block(&mut self, text: &str) {
        if !text.trim().is_empty() {
            self.0.extend(["\n", &link_pages(text.trim_end()), "\n"]);
        }
    }

    /// Adds a table, unless it has no rows.
    pub fn table<const N: usize>(
        &mut self,
        head: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        self.block(&table(head, rows));
    }

    /// The whole page.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }
}

/// A table; empty if it has no rows.
pub fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows: String = rows.into_iter().map(|cells| row(&cells)).collect();
    if rows.is_empty() { rows } else { format!("{}|{}\n{rows}", row(&head), "---|".repeat(N)) }
}

/// Turns code spans that name a page under `docs/` into links. Help texts and the schema show them
/// as plain paths.
fn link_pages(text: &str) -> String {
    let mut parts = text.split("`docs/");
    let mut linked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (path, rest) = part.split_once('`').unwrap_or((part, ""));
        linked.extend(["[", path, "](../", path, ")", rest]);
    }
    linked
}

fn row(cells: &[impl AsRef<str>]) -> String {
    let cell = |text: &str| match text.replace('|', "\\|").replace('\n', " ") {
        text if text.is_empty() => " |".to_owned(),
        text => format!(" {text} |"),
    };
    let cells: String = cells.iter().map(|text| cell(text.as_ref())).collect();
    format!("|{cells}\n")
}

#[cfg(test)]
mod tests {
    use super::Page;

    #[test]
    fn paths_of_pages_become_links() {
        let linked = super::link_pages("See `docs/concepts/edge.md#upstreams`, not `docs`.");
        assert_eq!(
            linked,
            "See [concepts/edge.md#upstreams](../concepts/edge.md#upstreams), not `docs`."
        );
    }

    #[test]
    fn cells_cannot_break_their_table() {
        let mut page = Page::new("T", "`a.rs`");
        page.table(["none"], []);
        page.table(["a", "b"], [["x|y\nz".to_owned(), String::new()]]);
        let table = "`a.rs`.\n\n| a | b |\n|---|---|\n| x\\|y z | |\n";
        assert!(page.text().ends_with(table), "{}", page.text());
    }
}
