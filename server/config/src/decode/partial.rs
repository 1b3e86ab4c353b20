//! The validator's view of a document whose invalid parts were skipped.
//!
//! List indexes are mapped back to those in the file, so that no error names the wrong element.
//! Follow-on errors of a reported one can be recognised.

use std::collections::BTreeSet;

use super::Skipped;
use crate::document::{Document, KeyPath, Kind, Node, Position, push_index, push_key};
use crate::report::{Issue, SourceText};

/// A document whose valid parts were decoded.
#[derive(Debug)]
pub(crate) struct PartialDocument<'a> {
    pub(crate) document: &'a Document,
    pub(super) skipped: Skipped,
    /// Paths of reported errors and of misspelled keys.
    pub(super) reported: BTreeSet<String>,
}

impl PartialDocument<'_> {
    pub(crate) fn text(&self) -> SourceText {
        self.document.text.clone()
    }

    /// The texts of the included files, in order.
    pub(crate) fn included_texts(&self) -> Vec<SourceText> {
        self.document.included.iter().map(|file| file.text.clone()).collect()
    }

    /// The included file that has the route at this index; `None` for the main file.
    pub(crate) fn file_of_route(&self, index: usize) -> Option<&str> {
        let file = self.document.included.iter().rfind(|file| file.routes_before <= index)?;
        Some(&file.source)
    }

    /// An issue at a key path whose indexes refer to the decoded value.
    pub(crate) fn issue(&self, key_path: &KeyPath<'_>, message: impl Into<String>) -> Issue {
        let (path, position) = self.locate(key_path);
        let issue = self.document.issue_at(position, &KeyPath::Root, message);
        Issue { path, ..issue }
    }

    /// The key path with the indexes it has in the file.
    pub(crate) fn path(&self, key_path: &KeyPath<'_>) -> String {
        self.locate(key_path).0
    }

    /// Like [`Self::path`], but among several files, a route's path follows its file and line.
    pub(crate) fn reference(&self, key_path: &KeyPath<'_>) -> String {
        let (path, position) = self.locate(key_path);
        if self.document.included.is_empty() || !path.starts_with("routes[") {
            return path;
        }
        let issue = self.document.issue_at(position, &KeyPath::Root, "");
        let path = self.document.localize(Issue { path, ..issue }).path;
        format!("{}, {path}", self.document.place(position))
    }

    /// Whether an error was reported at, below or above this key path, so that the decoded value
    /// differs from the file.
    pub(crate) fn is_reported(&self, key_path: &KeyPath<'_>) -> bool {
        if self.reported.is_empty() {
            return false;
        }
        let path = self.path(key_path);
        self.reported
            .iter()
            .any(|reported| is_within(&path, reported) || is_within(reported, &path))
    }

    /// Whether the value at `path` was skipped, which makes any error about it a follow-on error.
    pub(crate) fn is_skipped(&self, path: &str) -> bool {
        self.reported.iter().any(|reported| is_within(path, reported))
    }

    /// Whether a section has an entry, right or wrong.
    pub(crate) fn has(&self, section: &str, name: &str) -> bool {
        let entry = self.document.root.entry(section).and_then(|(_, entries)| entries.entry(name));
        entry.is_some() || self.is_reported(&KeyPath::Root.key(section).key(name))
    }

    /// The names of a section's entries, right or wrong.
    pub(crate) fn names(&self, section: &str) -> impl Iterator<Item = &str> {
        let entries = match self.document.root.entry(section).map(|(_, node)| &node.kind) {
            Some(Kind::Mapping(entries)) => entries.as_slice(),
            _ => &[],
        };
        entries.iter().filter_map(|(name, _)| name.as_text())
    }

    /// Whether the file has a value under these nested keys, so that no default applies.
    pub(crate) fn is_set(&self, keys: &[&str]) -> bool {
        let root = &self.document.root;
        keys.iter().try_fold(root, |node, key| Some(node.non_null_entry(key)?.1)).is_some()
    }

    /// Whether the file has this key, even without a value.
    pub(crate) fn is_written(&self, key_path: &KeyPath<'_>) -> bool {
        let mut steps = key_path.steps().into_iter();
        let found = steps.try_fold(&self.document.root, |node, step| match (*step, &node.kind) {
            (KeyPath::Key(_, name), _) => Some(node.entry(name)?.1),
            (KeyPath::Index(_, at), Kind::Sequence(all)) => all.get(self.source_index(node, at)),
            _ => None,
        });
        found.is_some()
    }

    /// Like [`Document::locate`], but also returns the path.
    fn locate(&self, key_path: &KeyPath<'_>) -> (String, Position) {
        let mut path = String::new();
        let mut position = self.document.root.position;
        let mut node = Some(&self.document.root);
        for step in key_path.steps() {
            let next = match *step {
                KeyPath::Root => None,
                KeyPath::Key(_, name) => {
                    push_key(&mut path, name);
                    node.and_then(|node| node.entry(name))
                }
                KeyPath::Index(_, index) => {
                    let index = node.map_or(index, |node| self.source_index(node, index));
                    push_index(&mut path, index);
                    node.and_then(|node| node.element(index))
                }
            };
            position = next.map_or(position, |(position, _)| position);
            node = next.map(|(_, node)| node);
        }
        (path, position)
    }

    /// Maps `index` in the decoded list to the index in the file.
    fn source_index(&self, list: &Node, index: usize) -> usize {
        let Kind::Sequence(elements) = &list.kind else { return index };
        let all = elements.as_ptr_range();
        let skipped = self.skipped.nodes.range(all.start.addr()..all.end.addr());
        // In their order: each moves those behind it.
        skipped.fold(index, |index, address| {
            let before = (address - all.start.addr()) / size_of::<Node>();
            index + usize::from(before <= index)
        })
    }
}

/// Whether a path equals the prefix or lies below it.
fn is_within(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}
