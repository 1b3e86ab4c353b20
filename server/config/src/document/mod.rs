//! A YAML file as a tree whose nodes carry line and column.
//!
//! Configuration is read through this tree instead of straight into types, so that every error can
//! name its position and all can be reported at once. A file is treated as hostile: its size, its
//! nodes (with every alias expanded) and its depth are bounded, and nothing in it makes the reader
//! panic. What the keys mean is not known here.

mod build;
mod encoding;
mod included;
mod key_path;
mod merge;
mod read;
mod scalar;
mod tag;

use std::sync::Arc;

use serde_json::Value;

use super::report::{Issue, SourceText};
pub(crate) use build::parse;
pub(crate) use included::IncludedFile;
pub use key_path::KeyPath;
pub(crate) use key_path::{push_index, push_key};
pub(crate) use read::{read, read_hashed, read_regular};
pub(crate) use scalar::{Resolved, Scalar, Tag};

/// The start of the message of every syntax error.
pub(crate) const SYNTAX_ERROR: &str = "invalid YAML";

/// Bytes of one file. A thousand descriptors take about 100 KiB.
pub(crate) const FILE_BYTES_MAX: usize = 4 << 20;

/// Maximum nodes per file after expanding aliases and merges, which could otherwise multiply
/// without bound.
pub(crate) const NODES_MAX: usize = 1_000_000;

/// Maximum scalar bytes per file after expanding aliases, because consumers copy the strings.
pub(crate) const TEXT_BYTES_MAX: usize = 4 * FILE_BYTES_MAX;

/// Maximum nesting depth, the root included. Keeps every walk that recurses within a small part of
/// a thread's stack; enough for 31 levels of descriptors.
const DEPTH_MAX: usize = 64;

/// A parsed file.
#[derive(Clone, Debug)]
pub struct Document {
    /// The file's name, as it was given.
    pub(crate) source: Arc<str>,
    pub(crate) text: SourceText,
    /// The top-level node.
    pub root: Node,
    /// At least as many nodes as the tree has.
    pub(crate) nodes: usize,
    /// The bytes of the scalars that were parsed or copied for aliases.
    pub(crate) text_bytes: usize,
    /// The other files that have nodes in the tree.
    pub(crate) included: Vec<IncludedFile>,
    /// Whether it is loaded without its secrets and certificates.
    pub(crate) is_offline: bool,
}

/// A value with its position. An expanded alias keeps the position of its anchor.
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) kind: Kind,
    pub(crate) position: Position,
}

#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Scalar(Scalar),
    Sequence(Vec<Node>),
    /// Keys and values in the order of the file, those from merge keys behind the others.
    Mapping(Vec<(Node, Node)>),
}

/// A position in a file. Lines and columns count from 1, columns in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// 0 for the document's own file; included files count from 1.
    pub(crate) file: u32,
    pub line: u32,
    pub(crate) column: u32,
}

impl Position {
    /// A position in the document's own file.
    pub(crate) const fn new(line: u32, column: u32) -> Self {
        Self { file: 0, line, column }
    }

    /// The position just after `text`.
    fn after(text: &str) -> Self {
        // The parser ends a line at a lone carriage return, too.
        let breaks = |text: &str| {
            let pairs = text.matches("\r\n").count();
            text.matches(['\n', '\r']).count() - pairs
        };
        let line = breaks(text) + 1;
        let column = text.rsplit(['\n', '\r']).next().unwrap_or_default().chars().count() + 1;
        let number = |count| u32::try_from(count).unwrap_or(u32::MAX);
        Self::new(number(line), number(column))
    }
}

impl Document {
    /// The position to report for a key path: that of its deepest existing part.
    pub fn locate(&self, key_path: &KeyPath<'_>) -> Position {
        let mut node = &self.root;
        let mut position = node.position;
        for step in key_path.steps() {
            let next = match *step {
                KeyPath::Root => None,
                KeyPath::Key(_, name) => node.entry(name),
                KeyPath::Index(_, index) => node.element(index),
            };
            let Some(next) = next else { break };
            (position, node) = next;
        }
        position
    }

    /// An issue at a key path.
    pub(crate) fn issue(&self, key_path: &KeyPath<'_>, message: impl Into<String>) -> Issue {
        self.issue_at(self.locate(key_path), key_path, message)
    }

    /// An issue at a key path whose position is already known.
    pub fn issue_at(
        &self,
        position: Position,
        key_path: &KeyPath<'_>,
        message: impl Into<String>,
    ) -> Issue {
        let included = self.included_at(position);
        Issue {
            source: Arc::clone(included.map_or(&self.source, |file| &file.source)),
            line: position.line,
            column: position.column,
            path: key_path.to_string(),
            message: message.into(),
            help: None,
            text: included.map_or(&self.text, |file| &file.text).clone(),
        }
    }
}

impl Node {
    /// The value of the key `name` and the position to report for it.
    pub(crate) fn entry(&self, name: &str) -> Option<(Position, &Self)> {
        let Kind::Mapping(entries) = &self.kind else {
            return None;
        };
        let named = |(key, _): &&(Self, Self)| key.as_text() == Some(name);
        entries.iter().find(named).map(|(key, value)| (value.position_under(key), value))
    }

    /// As [`Self::entry`], but a key without a value counts as absent.
    pub(crate) fn non_null_entry(&self, name: &str) -> Option<(Position, &Self)> {
        self.entry(name).filter(|(_, node)| !node.is_null())
    }

    pub(crate) fn element(&self, index: usize) -> Option<(Position, &Self)> {
        let Kind::Sequence(elements) = &self.kind else {
            return None;
        };
        elements.get(index).map(|element| (element.position, element))
    }

    /// The position to report for the value of `key`: its own for a scalar, otherwise the key's,
    /// because a block's position is that of its first line.
    pub(crate) fn position_under(&self, key: &Self) -> Position {
        match self.kind {
            Kind::Scalar(_) => self.position,
            Kind::Sequence(_) | Kind::Mapping(_) => key.position,
        }
    }

    /// A scalar's text, whatever its type.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.kind {
            Kind::Scalar(scalar) => Some(&scalar.text),
            Kind::Sequence(_) | Kind::Mapping(_) => None,
        }
    }

    /// Nothing at all: an empty value, `null` or `~`.
    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.kind, Kind::Scalar(scalar) if scalar.resolve() == Resolved::Null)
    }

    /// Converts the node to JSON, without the keys that are not text.
    pub fn to_json(&self) -> Value {
        match &self.kind {
            Kind::Sequence(elements) => elements.iter().map(Self::to_json).collect(),
            Kind::Mapping(entries) => {
                let named = |(key, value): &(Self, Self)| {
                    Some((key.as_text()?.to_owned(), value.to_json()))
                };
                Value::Object(entries.iter().filter_map(named).collect())
            }
            Kind::Scalar(scalar) => match scalar.resolve() {
                Resolved::Null => Value::Null,
                Resolved::Boolean(value) => value.into(),
                Resolved::Integer(number) => match i64::try_from(number) {
                    Ok(number) => number.into(),
                    Err(_) => scalar.text.to_string().into(),
                },
                Resolved::Float(number) if number.is_finite() => number.into(),
                Resolved::Float(_) => scalar.text.to_string().into(),
                Resolved::Text(text) => text.into(),
            },
        }
    }

    /// Describes the node for an error message.
    pub(crate) fn describe(&self) -> String {
        match &self.kind {
            Kind::Scalar(scalar) => scalar.describe(),
            Kind::Sequence(_) => "a list".to_owned(),
            Kind::Mapping(_) => "a mapping".to_owned(),
        }
    }
}

#[cfg(test)]
#[path = "document_tests.rs"]
mod tests;
