//! Decodes a document into typed values and reports all errors at once.
//!
//! serde stops at the first error. So on failure the error is recorded with its position, the
//! offending node is skipped, and decoding restarts; the result lacks the invalid parts and can
//! still be validated. A missing key gets an empty placeholder, so that the rest of its section is
//! checked too. Messages use the file's terms, not serde's.

mod describe;
mod deserializer;
mod error;
mod partial;
mod unknown_key;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

use self::deserializer::NodeDeserializer;
use self::error::{DecodeError, ErrorDetails, ErrorLocation};
pub(crate) use self::partial::PartialDocument;
pub(crate) use self::unknown_key::NO_SUCH_SETTING;
use super::document::{Document, KeyPath, Node, Position};
use super::report::{ISSUES_MAX, Issue, Issues};

/// Maximum decoding passes: as many as a report shows errors.
const ROUNDS_MAX: usize = ISSUES_MAX;

/// Nodes looked at in all rounds together, so that a huge document is not decoded a hundred times:
/// about a second's work.
const NODES_VISITED_MAX: usize = 10_000_000;

/// The nodes to skip, and placeholders for missing keys. Nodes do not move during decoding, so
/// their address identifies them.
#[derive(Debug, Default)]
struct Skipped {
    nodes: BTreeSet<usize>,
    /// Missing keys, by the node to leave out if their section is wrong.
    placeholders: BTreeMap<usize, Vec<String>>,
}

impl Skipped {
    fn address(node: &Node) -> usize {
        std::ptr::from_ref(node).addr()
    }

    fn contains(&self, node: &Node) -> bool {
        self.nodes.contains(&Self::address(node))
    }

    fn placeholders(&self, cause: &Node) -> &[String] {
        self.placeholders.get(&Self::address(cause)).map_or(&[], Vec::as_slice)
    }

    /// Adds a placeholder for a missing key. Returns false if it already had one.
    fn add_placeholder(&mut self, cause: usize, name: String) -> bool {
        let placeholders = self.placeholders.entry(cause).or_default();
        let is_new = !placeholders.contains(&name);
        if is_new {
            placeholders.push(name);
        }
        is_new
    }
}

/// Decodes `document` without its invalid parts, each of which is added to `issues`. Returns no
/// value if the whole document is invalid.
pub(crate) fn decode<'a, T: DeserializeOwned>(
    document: &'a Document,
    issues: &mut Issues,
) -> (Option<T>, PartialDocument<'a>) {
    let mut skipped = Skipped::default();
    let mut reported = BTreeSet::new();
    let value = decode_rest(document, issues, &mut skipped, &mut reported);
    (value, PartialDocument { document, skipped, reported })
}

fn decode_rest<T: DeserializeOwned>(
    document: &Document,
    issues: &mut Issues,
    skipped: &mut Skipped,
    reported: &mut BTreeSet<String>,
) -> Option<T> {
    let rounds = (NODES_VISITED_MAX / document.nodes.max(1)).min(ROUNDS_MAX);
    for _ in 0..rounds {
        let root = NodeDeserializer::new(&document.root, KeyPath::Root, skipped);
        let ErrorDetails { message, help, missing, at, .. } = match T::deserialize(&root) {
            Ok(value) => return Some(value),
            Err(DecodeError(fault)) => *fault,
        };
        let ErrorLocation { path, suggestion, position, cause } = at?;
        // Do not report a skipped or misspelled key as missing too.
        if missing.is_none() || !reported.contains(&path) {
            let mut issue = document.issue_at(position, &KeyPath::Root, message);
            issue.path.clone_from(&path);
            issue.help = help;
            issues.push(issue);
        }
        reported.insert(path);
        reported.extend(suggestion);
        let is_supplied = missing.is_some_and(|name| skipped.add_placeholder(cause, name));
        let is_root = cause == Skipped::address(&document.root);
        if !is_supplied && (is_root || !skipped.nodes.insert(cause)) {
            return None;
        }
    }
    issues.mark_partial();
    None
}

/// Decodes one node. Errors are reported at the given key path and position.
///
/// # Errors
/// The first thing that is wrong.
pub(crate) fn decode_node<T: DeserializeOwned>(
    document: &Document,
    position: Position,
    node: &Node,
    key_path: &KeyPath<'_>,
) -> Result<T, Issue> {
    let skipped = Skipped::default();
    let mut root = NodeDeserializer::new(node, *key_path, &skipped);
    root.position = position;
    T::deserialize(&root).map_err(|DecodeError(fault)| {
        let ErrorDetails { message, help, at, .. } = *fault;
        let mut issue = document.issue_at(position, key_path, message);
        if let Some(at) = at {
            (issue.line, issue.column, issue.path) =
                (at.position.line, at.position.column, at.path);
        }
        Issue { help, ..issue }
    })
}

#[cfg(test)]
#[path = "decode_tests.rs"]
mod tests;
