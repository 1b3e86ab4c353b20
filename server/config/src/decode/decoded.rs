//! A document of which wrong parts were left out, as whoever judges the rest sees it.
//!
//! Elements of lists are counted as they stand in the file, so that no error is told under the name of
//! another element; and what only follows from an error that was told is known.

use std::collections::BTreeSet;

use super::LeftOut;
use crate::document::{Document, Kind, Node, Place, Trail, push_index, push_key};
use crate::report::Issue;

/// A document whose right parts were decoded.
#[derive(Debug)]
pub(crate) struct Decoded<'a> {
    pub(super) document: &'a Document,
    pub(super) left_out: LeftOut,
    /// Paths of what was told, and of keys that were misspelled.
    pub(super) told: BTreeSet<String>,
}

impl Decoded<'_> {
    /// An issue at `trail`, whose indexes count what was decoded.
    pub(crate) fn issue(&self, trail: &Trail<'_>, message: impl Into<String>) -> Issue {
        let (path, place) = self.locate(trail);
        let issue = self.document.issue_at(place, &Trail::Root, message);
        Issue { path, ..issue }
    }

    /// The way to `trail` as it is in the file.
    pub(crate) fn path(&self, trail: &Trail<'_>) -> String {
        self.locate(trail).0
    }

    /// Whether something was told of what stands at `trail`, in it or around it: what the decoded value
    /// says of it is not what was written.
    pub(crate) fn is_told(&self, trail: &Trail<'_>) -> bool {
        if self.told.is_empty() {
            return false;
        }
        let path = self.path(trail);
        self.told.iter().any(|told| is_within(&path, told) || is_within(told, &path))
    }

    /// Whether what stands at `path` was never read, so that what is said of it follows from that.
    pub(crate) fn is_unread(&self, path: &str) -> bool {
        self.told.iter().any(|told| is_within(path, told))
    }

    /// Whether a section has an entry, right or wrong.
    pub(crate) fn has(&self, section: &str, name: &str) -> bool {
        let entry = self.document.root.entry(section).and_then(|(_, entries)| entries.entry(name));
        entry.is_some() || self.is_told(&Trail::Root.key(section).key(name))
    }

    /// As [`Document::locate`], with the way there.
    fn locate(&self, trail: &Trail<'_>) -> (String, Place) {
        let mut path = String::new();
        let mut place = self.document.root.place;
        let mut node = Some(&self.document.root);
        for step in trail.steps() {
            let next = match *step {
                Trail::Root => None,
                Trail::Key(_, name) => {
                    push_key(&mut path, name);
                    node.and_then(|node| node.entry(name))
                }
                Trail::Index(_, index) => {
                    let index = node.map_or(index, |node| self.written_index(node, index));
                    push_index(&mut path, index);
                    node.and_then(|node| node.element(index))
                }
            };
            place = next.map_or(place, |(place, _)| place);
            node = next.map(|(_, node)| node);
        }
        (path, place)
    }

    /// Where the element stands that is at `index` without those that were left out.
    fn written_index(&self, list: &Node, index: usize) -> usize {
        let Kind::Sequence(elements) = &list.kind else { return index };
        let all = elements.as_ptr_range();
        let left_out = self.left_out.nodes.range(all.start.addr()..all.end.addr());
        // In their order: each moves those behind it.
        left_out.fold(index, |index, address| {
            let before = (address - all.start.addr()) / size_of::<Node>();
            index + usize::from(before <= index)
        })
    }
}

/// Whether a path leads to a place or into it.
fn is_within(path: &str, place: &str) -> bool {
    let rest = path.strip_prefix(place);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}
