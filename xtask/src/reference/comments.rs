//! Finds marked comments, which the token stream omits.

use super::source::Source;

/// A comment from its marker to its last line.
pub(super) struct Comment<'a> {
    /// The line of the marker.
    pub(super) line: usize,
    /// The name in backticks after the marker, if there is one.
    pub(super) name: Option<&'a str>,
    /// The lines without slashes and marker.
    lines: Vec<&'a str>,
}

impl Comment<'_> {
    /// The first line after the comment.
    pub(super) fn next_line(&self) -> usize {
        self.line + self.lines.len()
    }

    /// The text on one line.
    pub(super) fn sentence(&self) -> String {
        self.lines.join(" ").trim().to_owned()
    }

    /// The text with its line breaks.
    pub(super) fn markdown(&self) -> String {
        self.lines.join("\n").trim().to_owned()
    }
}

/// The comments that start with `slashes`, a space, `marker`, and a colon or a name in backticks.
pub(super) fn find<'a>(source: &'a Source, slashes: &str, marker: &str) -> Vec<Comment<'a>> {
    let mut comments: Vec<Comment<'_>> = Vec::new();
    for (line, text) in (1..).zip(source.text.lines()) {
        let Some(text) = text.trim_start().strip_prefix(slashes) else { continue };
        let Some(text) = text.strip_prefix(' ').or(text.is_empty().then_some("")) else { continue };
        if let Some((name, first)) = text.strip_prefix(marker).and_then(split_name) {
            comments.push(Comment { line, name, lines: vec![first] });
        } else if let Some(open) = comments.last_mut().filter(|last| last.next_line() == line) {
            open.lines.push(text);
        }
    }
    comments
}

fn split_name(text: &str) -> Option<(Option<&str>, &str)> {
    if let Some(rest) = text.strip_prefix(':') {
        return Some((None, rest));
    }
    let (name, rest) = text.strip_prefix(" `")?.split_once('`')?;
    Some((Some(name), if rest.is_empty() { rest } else { rest.strip_prefix(':')? }))
}

#[cfg(test)]
mod tests {
    use super::super::source::Sources;

    #[test]
    fn comments_continue_until_next_marker() {
        let text = "// Errors are rare.\n// Error: A\n// b.\n// Error `c`: D.\n/// E.\nfn f() {}";
        let sources = Sources::of("a.rs", text);
        let found = super::find(sources.file("a.rs").unwrap(), "//", "Error");
        let found: Vec<_> = found.iter().map(|c| (c.name, c.sentence(), c.next_line())).collect();
        assert_eq!(found, [(None, "A b.".into(), 4), (Some("c"), "D.".into(), 5)]);
    }
}
