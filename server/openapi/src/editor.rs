//! Changes single keys in YAML text, and leaves all other lines and all comments as they are.
//!
//! It works on lines and does not understand all of YAML, so its caller parses the result.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::node::{Node, Value};

/// Edits, by the indices of the original lines.
pub(crate) struct Editor<'a> {
    lines: &'a [String],
    removed: BTreeSet<usize>,
    /// The new text before each line.
    inserted: BTreeMap<usize, String>,
    /// The new text in place of each line.
    replaced: BTreeMap<usize, String>,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(lines: &'a [String]) -> Self {
        Self {
            lines,
            removed: BTreeSet::new(),
            inserted: BTreeMap::new(),
            replaced: BTreeMap::new(),
        }
    }

    /// Adds lines before the line `at`, after those that were added there earlier.
    pub(crate) fn insert(&mut self, at: usize, text: &str) {
        self.inserted.entry(at).or_default().extend([text, "\n"]);
    }

    pub(crate) fn replace_line(&mut self, at: usize, text: Option<String>) {
        self.removed.insert(at);
        self.replaced.remove(&at);
        self.replaced.extend(text.map(|text| (at, text + "\n")));
    }

    /// Replaces some lines with one or none, and keeps their comments.
    pub(crate) fn replace(&mut self, lines: Range<usize>, mut text: Option<String>) {
        for at in lines.filter(|at| !is_blank(&self.lines[*at])) {
            let line = &self.lines[at];
            let indent = &line[..line.len() - line.trim_start().len()];
            let new = match (text.take(), comment(line)) {
                (Some(text), Some(comment)) => Some(format!("{text}    {comment}")),
                (None, Some(comment)) => Some(format!("{indent}{comment}")),
                (text, None) => text,
            };
            self.replace_line(at, new);
        }
    }

    /// Sets or removes keys of a mapping that ends before the line `end`.
    pub(crate) fn update(&mut self, map: &Node, end: usize, changes: &[(&str, Option<Node>)]) {
        let start = line_index(map).min(end);
        if is_flow(map, self.lines) && !changes.is_empty() {
            let text = format!("{}{}", self.before(map), map.with(changes));
            return self.replace(start..end, Some(text));
        }
        let indent = map.entries().first().map_or(0, |(key, _)| key.column as usize - 1);
        for (name, value) in changes {
            let text = value.as_ref().map(|value| format!("{}: {value}", Node::text(name)));
            let key = map.entries().iter().map(|(key, _)| key).find(|key| key.as_str() == *name);
            let key = key.filter(|key| !self.rest(key).starts_with("<<"));
            if let (Some(key), Some(lines)) = (key, key_lines(map, name, end)) {
                // The first key shares its line with a list's `-`.
                let before = self.before(key);
                let dash = Some(before.trim_end().to_owned()).filter(|it| !it.is_empty());
                self.replace(lines, text.map(|text| before + &text).or(dash));
            } else if let Some(text) = text {
                self.insert(self.content_end(start..end), &format!("{:indent$}{text}", ""));
            }
        }
    }

    /// The index after the last of these lines that is neither empty nor a comment.
    pub(crate) fn content_end(&self, lines: Range<usize>) -> usize {
        let start = lines.start;
        lines.rev().find(|at| !is_blank(&self.lines[*at])).map_or(start, |at| at + 1)
    }

    pub(crate) fn finish(self) -> String {
        let mut text = String::new();
        for at in 0..=self.lines.len() {
            text.extend(
                [self.inserted.get(&at), self.replaced.get(&at)].into_iter().flatten().cloned(),
            );
            if let Some(line) = self.lines.get(at).filter(|_| !self.removed.contains(&at)) {
                text.extend([line, "\n"]);
            }
        }
        text
    }

    /// The text of a node's line before the node.
    fn before(&self, node: &Node) -> String {
        let line = self.lines.get(line_index(node)).map_or("", String::as_str);
        line.chars().take(node.column as usize - 1).collect()
    }

    fn rest(&self, node: &Node) -> &str {
        self.lines.get(line_index(node)).map_or("", |line| &line[self.before(node).len()..])
    }
}

/// Whether a list or mapping is written in brackets.
pub(crate) fn is_flow(node: &Node, lines: &[String]) -> bool {
    let line = lines.get(line_index(node));
    let first = line.and_then(|line| line.chars().nth((node.column as usize).saturating_sub(1)));
    // A list that is not indented has the position of its first item.
    first == Some(if matches!(node.value, Value::List(_)) { '[' } else { '{' })
}

/// The lines from a key of a mapping to its next key, or to `end`.
pub(crate) fn key_lines(map: &Node, name: &str, end: usize) -> Option<Range<usize>> {
    let keys = map.entries().iter().map(|(key, _)| key);
    let start = line_index(keys.clone().find(|key| key.as_str() == name)?);
    let next = keys.map(line_index).filter(|at| *at > start).min();
    Some(start.min(end)..next.unwrap_or(end).min(end))
}

/// The comment at the end of a line, with its `#`.
pub(crate) fn comment(line: &str) -> Option<&str> {
    let (mut quote, mut before, mut is_escaped) = (None, ' ', false);
    for (at, character) in line.char_indices() {
        match (quote, character) {
            _ if is_escaped => is_escaped = false,
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), _) if open == character => quote = None,
            (None, '"' | '\'') if " [{,'".contains(before) => quote = Some(character),
            (None, '#') if before.is_whitespace() => return Some(&line[at..]),
            _ => {}
        }
        before = character;
    }
    None
}

fn is_blank(line: &str) -> bool {
    line.trim_start().starts_with('#') || ["", "..."].contains(&line.trim())
}

fn line_index(node: &Node) -> usize {
    (node.line as usize).saturating_sub(1)
}
