//! Renders tables and fills them into a page's template.

use anyhow::{Result, ensure};

use super::source::Source;
use crate::tidy::prose::CELL_WORDS_MAX;

pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let row = |cells: [String; N]| {
        format!("| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
    };
    let head = [row(header.map(str::to_owned)), format!("|{}", "---|".repeat(N))];
    head.into_iter().chain(rows.into_iter().map(row)).collect::<Vec<_>>().join("\n")
}

/// Replaces each `{{name}}` by its text.
pub(super) fn fill(template: &str, parts: &[(&str, String)]) -> Result<String> {
    parts.iter().try_fold(template.to_owned(), |page, (name, text)| {
        let place = format!("{{{{{name}}}}}");
        ensure!(page.contains(&place), "add {place} to its template in xtask/src/reference");
        Ok(page.replace(&place, text))
    })
}

/// Checks that the description at `line` fits a table cell.
pub(super) fn cell(source: &Source, line: usize, text: &str) -> Result<String> {
    match text.split_whitespace().count() {
        1..=CELL_WORDS_MAX => Ok(text.trim().to_owned()),
        0 => Err(source.error(line, "the description is missing: write a comment")),
        words => Err(source.error(line, &format!("{words} words: shorten it to {CELL_WORDS_MAX}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::source::Sources;
    use super::*;

    #[test]
    fn table_escapes_bars_in_cells() {
        assert_eq!(table(["a"], [["b|c".to_owned()]]), "| a |\n|---|\n| b\\|c |");
    }

    #[test]
    fn every_part_needs_a_placeholder() {
        assert_eq!(fill("a {{b}}", &[("b", "c".into())]).unwrap(), "a c");
        assert!(fill("a", &[("b", "c".into())]).is_err());
    }

    #[test]
    fn empty_and_long_cells_fail() {
        let sources = Sources::of("a.rs", "");
        let check = |words| cell(sources.file("a.rs").unwrap(), 3, &"a ".repeat(words));
        assert!(check(0).is_err() && check(25).is_ok());
        assert_eq!(check(26).unwrap_err().to_string(), "a.rs:3: 26 words: shorten it to 25");
    }
}
