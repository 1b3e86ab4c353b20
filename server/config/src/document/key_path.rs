//! The path from a document's root to a node, as errors print it: `descriptors[2].rate_limit.unit`.
//!
//! A key path lives on the walker's stack, so walking does not allocate. It is formatted only on
//! error.

use std::fmt;

use crate::report::excerpt;

/// A path from the root; each step borrows its parent.
#[derive(Clone, Copy, Debug)]
pub enum KeyPath<'a> {
    /// The top of the document.
    Root,
    /// A key of the parent mapping.
    Key(&'a KeyPath<'a>, &'a str),
    /// An index of the parent list.
    Index(&'a KeyPath<'a>, usize),
}

impl KeyPath<'_> {
    /// The path of a key below this one.
    pub fn key<'a>(&'a self, name: &'a str) -> KeyPath<'a> {
        KeyPath::Key(self, name)
    }

    /// The path of a list element below this one.
    pub fn index(&self, index: usize) -> KeyPath<'_> {
        KeyPath::Index(self, index)
    }

    /// Every step, outermost first, without the root.
    pub(crate) fn steps(&self) -> Vec<&KeyPath<'_>> {
        let mut steps = Vec::new();
        let mut step = self;
        while let KeyPath::Key(parent, _) | KeyPath::Index(parent, _) = step {
            steps.push(step);
            step = parent;
        }
        steps.reverse();
        steps
    }
}

impl fmt::Display for KeyPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut path = String::new();
        for step in self.steps() {
            match step {
                KeyPath::Root => {}
                KeyPath::Key(_, name) => push_key(&mut path, name),
                KeyPath::Index(_, index) => push_index(&mut path, *index),
            }
        }
        f.write_str(&path)
    }
}

/// Appends the key `name` to `path`.
pub(crate) fn push_key(path: &mut String, name: &str) {
    if !is_simple(name) {
        path.push_str("[\"");
        path.push_str(&excerpt(name));
        path.push_str("\"]");
        return;
    }
    if !path.is_empty() {
        path.push('.');
    }
    path.push_str(name);
}

/// Appends `index` to `path`.
pub(crate) fn push_index(path: &mut String, index: usize) {
    path.push('[');
    path.push_str(&index.to_string());
    path.push(']');
}

/// Whether a key can stand between dots.
fn is_simple(name: &str) -> bool {
    (1..=60).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'<'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_prints_with_dots_and_brackets() {
        let root = KeyPath::Root;
        let descriptors = root.key("descriptors");
        let third = descriptors.index(2);
        let rate_limit = third.key("rate_limit");
        assert_eq!(rate_limit.key("unit").to_string(), "descriptors[2].rate_limit.unit");
        assert_eq!(root.to_string(), "");
    }

    #[test]
    fn unusual_key_is_quoted() {
        let limits = KeyPath::Root.key("limits");
        let odd = limits.key("a.b c");
        assert_eq!(odd.key("by").to_string(), "limits[\"a.b c\"].by");
    }
}
