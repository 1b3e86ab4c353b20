//! Limits Rust files to 400 lines. Clippy's `too_many_lines` limits functions.

use super::Finding;
use super::tree::Tree;

const LINES_MAX: usize = 400;

/// Reports files that are too long.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, _) in tree.rust() {
        let lines = file.text.lines().count();
        if lines > LINES_MAX {
            let message = format!("{lines} lines, at most {LINES_MAX}: split it by topic");
            findings.push(Finding::new(&file.path, LINES_MAX + 1, message));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::tidy::tree::{SourceFile, Tree};

    fn locations(lines: usize) -> Vec<(String, usize)> {
        let findings = check(&Tree { files: vec![SourceFile::new("a.rs", "x\n".repeat(lines))] });
        findings.into_iter().map(|finding| (finding.path, finding.line)).collect()
    }

    #[test]
    fn limit_is_four_hundred_lines() {
        assert!(locations(400).is_empty());
        assert_eq!(locations(401), [("a.rs".to_owned(), 401)]);
    }
}
