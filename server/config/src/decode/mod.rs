//! Typed values from a document, with every error told at once.
//!
//! serde stops at the first error. So where decoding fails, the error is noted with its place, the
//! node that caused it is left out, and decoding starts again; what remains in the end is decoded
//! without the wrong parts, so that it can still be validated. A key that is missing is there the next
//! time, empty, so that the rest of its section is judged, too. Messages are in the words of the
//! person who wrote the file.

mod decoded;
mod deserializer;
mod error;
mod found;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

pub(crate) use self::decoded::Decoded;
use self::deserializer::NodeDeserializer;
use self::error::{At, DecodeError, Fault};
use super::document::{Document, Node, Place, Trail};
use super::report::{ISSUES_MAX, Issue, Issues};

/// Times that decoding starts: as many errors as a report shows.
const ROUNDS_MAX: usize = ISSUES_MAX;

/// Nodes looked at in all rounds together, so that a huge document is not decoded a hundred times:
/// about a second's work.
const NODES_VISITED_MAX: usize = 10_000_000;

/// Which nodes are left out, and which keys are there without having been written. A document's nodes
/// stay where they are while it is decoded, so an address is enough to know one.
#[derive(Debug, Default)]
struct LeftOut {
    nodes: BTreeSet<usize>,
    /// Missing keys, by the node to leave out if their section is wrong.
    blanks: BTreeMap<usize, Vec<String>>,
}

impl LeftOut {
    fn address(node: &Node) -> usize {
        std::ptr::from_ref(node).addr()
    }

    fn contains(&self, node: &Node) -> bool {
        self.nodes.contains(&Self::address(node))
    }

    fn blanks(&self, cause: &Node) -> &[String] {
        self.blanks.get(&Self::address(cause)).map_or(&[], Vec::as_slice)
    }

    /// Whether a missing key is to be there the next time: it was not before.
    fn supply(&mut self, cause: usize, name: String) -> bool {
        let blanks = self.blanks.entry(cause).or_default();
        let is_new = !blanks.contains(&name);
        if is_new {
            blanks.push(name);
        }
        is_new
    }
}

/// The value that `document` holds, without the parts that are wrong; each of those is added to
/// `issues`. No value if the document as a whole is wrong.
pub(crate) fn decode<'a, T: DeserializeOwned>(
    document: &'a Document,
    issues: &mut Issues,
) -> (Option<T>, Decoded<'a>) {
    let mut left_out = LeftOut::default();
    let mut told = BTreeSet::new();
    let value = decode_rest(document, issues, &mut left_out, &mut told);
    (value, Decoded { document, left_out, told })
}

fn decode_rest<T: DeserializeOwned>(
    document: &Document,
    issues: &mut Issues,
    left_out: &mut LeftOut,
    told: &mut BTreeSet<String>,
) -> Option<T> {
    let rounds = (NODES_VISITED_MAX / document.nodes.max(1)).min(ROUNDS_MAX);
    for _ in 0..rounds {
        let root = NodeDeserializer {
            node: &document.root,
            place: document.root.place,
            trail: &Trail::Root,
            cause: &document.root,
            left_out,
        };
        let Fault { message, help, missing, at, .. } = match T::deserialize(root) {
            Ok(value) => return Some(value),
            Err(DecodeError(fault)) => *fault,
        };
        let At { path, meant, place, cause } = at?;
        // A key that was left out because it is wrong, or that is misspelled, is not missing, too.
        if missing.is_none() || !told.contains(&path) {
            let mut issue = document.issue_at(place, &Trail::Root, message);
            issue.path.clone_from(&path);
            issue.help = help;
            issues.push(issue);
        }
        told.insert(path);
        told.extend(meant);
        let is_supplied = missing.is_some_and(|name| left_out.supply(cause, name));
        let is_root = cause == LeftOut::address(&document.root);
        if !is_supplied && (is_root || !left_out.nodes.insert(cause)) {
            return None;
        }
    }
    issues.end_early();
    None
}

/// The value of one node, which stands at `trail` and whose place is to be named as `place`.
///
/// # Errors
/// The first thing that is wrong.
pub(crate) fn decode_node<T: DeserializeOwned>(
    document: &Document,
    place: Place,
    node: &Node,
    trail: &Trail<'_>,
) -> Result<T, Issue> {
    let left_out = LeftOut::default();
    let root = NodeDeserializer { node, place, trail, cause: node, left_out: &left_out };
    T::deserialize(root).map_err(|DecodeError(fault)| {
        let Fault { message, help, at, .. } = *fault;
        let mut issue = document.issue_at(place, trail, message);
        if let Some(at) = at {
            (issue.line, issue.column, issue.path) = (at.place.line, at.place.column, at.path);
        }
        Issue { help, ..issue }
    })
}

#[cfg(test)]
#[path = "decode_tests.rs"]
mod tests;
