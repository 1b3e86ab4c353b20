//! Keeps feature levels from piling up: a release adds at most one.
//!
//! A request must work at every level from the floor on, so each level makes all later changes dearer.

use super::Finding;
use super::tree::Tree;
use crate::released::history::FIXTURES;

const SOURCE: &str = "raft/src/meta/feature_level.rs";

const DECLARATION: &str = "pub const LEVEL_MAX: u32 = ";

/// The file among a release's fixtures that has its highest level.
const RELEASED: &str = "feature-level.txt";

/// Reports a `LEVEL_MAX` that is more than one above the last release's.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let Some((line, level)) = declared_level(tree) else {
        return vec![Finding::new(SOURCE, 1, format!("cannot find `{DECLARATION}NUMBER;`"))];
    };
    let Some(released) = released_level(tree) else {
        let message = format!("write the last release's level into {FIXTURES}/COMMIT/{RELEASED}");
        return vec![Finding::new(SOURCE, line, message)];
    };
    if level <= released + 1 {
        return Vec::new();
    }
    let message = format!(
        "LEVEL_MAX is {level}, but the last release has {released}; all changes until the next \
         release share level {}",
        released + 1
    );
    vec![Finding::new(SOURCE, line, message)]
}

/// The line of `LEVEL_MAX`, and its value.
fn declared_level(tree: &Tree) -> Option<(usize, u32)> {
    for (index, line) in tree.find(SOURCE)?.text.lines().enumerate() {
        if let Some(value) = line.strip_prefix(DECLARATION) {
            return Some((index + 1, value.trim_end_matches(';').parse().ok()?));
        }
    }
    None
}

fn released_level(tree: &Tree) -> Option<u32> {
    let is_record = |path: &str| path.starts_with(FIXTURES) && path.ends_with(RELEASED);
    let records = tree.files.iter().filter(|file| is_record(&file.path));
    records.filter_map(|file| file.text.trim().parse().ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::tree::SourceFile;

    fn lines(source: &str, released: &str) -> Vec<usize> {
        let record = format!("{FIXTURES}/abc/{RELEASED}");
        let files =
            vec![SourceFile::new(SOURCE, source.into()), SourceFile::new(&record, released.into())];
        check(&Tree { files }).into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn release_adds_at_most_one_level() {
        for (level, expected) in [(23, &[][..]), (24, &[]), (25, &[2])] {
            assert_eq!(lines(&format!("\n{DECLARATION}{level};\n"), "23\n"), expected, "{level}");
        }
    }

    #[test]
    fn unreadable_levels_are_reported() {
        assert_eq!(lines(&format!("\n{DECLARATION}20 + 5;\n"), "23\n"), [1]);
        assert_eq!(lines(&format!("\n{DECLARATION}23;\n"), ""), [2]);
    }
}
