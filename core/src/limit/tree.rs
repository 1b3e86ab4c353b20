//! The descriptor tree: which rule a descriptor matches.
//!
//! A level maps `key` or `key_value` to a node. Each entry of a descriptor goes one level down, to
//! the first of: the node of exactly `key_value`; the first wildcard, in the order in which the
//! file has them, that matches the whole of `key_value`; the node of plain `key`. There is no
//! backtracking: siblings of a chosen node are never tried, even if its subtree then fails. A rule
//! counts only for descriptors that end at its depth.
//!
//! Source of these rules: the reference rate-limit service of Envoy.

use hashbrown::HashTable;

use super::{Limit, NAMED_KEY, Pattern};
use crate::entry::Entry;

/// One level of the tree: sibling nodes in the order in which the file has them.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    nodes: Vec<Node>,
    by_text: HashTable<(Box<str>, usize)>,
    wildcards: Vec<(Pattern, usize)>,
}

/// A node: what a file's descriptor says, and the level below it.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// The entry's key.
    pub key: Box<str>,
    /// The entry's value; empty where the node stands for every value.
    pub value: Box<str>,
    /// The limits for a descriptor that ends here; all of them count.
    pub limits: Box<[Limit]>,
    /// All values that match this node's wildcard share one bucket.
    pub share_threshold: bool,
    /// Statistics show the request's own key and value at every level.
    pub detailed_metric: bool,
    /// Statistics show the request's own value at this level.
    pub value_to_metric: bool,
    /// The level below.
    pub rules: Rules,
}

impl Node {
    /// The node's lookup text: `key`, or `key_value`.
    pub fn text(&self) -> String {
        level(&self.key, &self.value)
    }
}

/// Two nodes of one level have the same `key_value` text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("duplicate descriptor `{text}` at the same nesting level")]
pub struct DuplicateKeyError {
    /// The duplicated text.
    pub text: String,
}

/// The node that a descriptor ended at.
#[derive(Clone, Debug)]
pub struct RuleMatch<'a> {
    /// The node; it may have no limit.
    pub node: &'a Node,
    /// Entries whose value is replaced by a shared pattern in the bucket's identity.
    shared: Vec<(usize, &'a str)>,
}

impl<'a> RuleMatch<'a> {
    /// The entry as the bucket's identity has it.
    pub fn identity<'e>(&self, index: usize, entry: Entry<'e>) -> Entry<'e>
    where
        'a: 'e,
    {
        match self.shared(index) {
            Some(value) => Entry { key: entry.key, value },
            None => entry,
        }
    }

    /// The pattern that stands for the value of this entry in the bucket's identity, if any does.
    pub fn shared(&self, index: usize) -> Option<&'a str> {
        self.shared.iter().find(|(at, _)| *at == index).map(|(_, pattern)| *pattern)
    }
}

impl Rules {
    /// The name in statistics of the limits that a descriptor of these entries ends at, if it ends
    /// anywhere: `domain.key_value.key`, with the request's own values at the levels that ask for
    /// it (`value_to_metric`), or at every level (`detailed_metric` of the last one). A value that
    /// a shared bucket stands for is always shown as the pattern. Limits that ask for neither have
    /// their path as their name.
    ///
    /// Returns the levels after the domain, outermost first, because a level may contain dots.
    pub fn statistics_levels(&self, entries: &[Entry<'_>]) -> Option<Vec<String>> {
        let mut path = Vec::with_capacity(entries.len());
        self.find(entries, |node| path.push(node))?;
        let detailed = path.last().is_some_and(|node| node.detailed_metric);
        let level = |(node, entry): (&&Node, &Entry<'_>)| {
            let shows_request = !node.share_threshold && (detailed || node.value_to_metric);
            let value = if shows_request { entry.value } else { &*node.value };
            let key = if detailed { entry.key } else { &*node.key };
            level(key, value)
        };
        Some(path.iter().zip(entries).map(level).collect())
    }

    /// Appends a node to this level.
    ///
    /// # Errors
    /// [`DuplicateKeyError`] if a sibling is found by the same text; the level is left as it was.
    pub fn add(&mut self, node: Node) -> Result<(), DuplicateKeyError> {
        let text = node.text();
        if self.contains(&text) {
            return Err(DuplicateKeyError { text });
        }
        let index = self.nodes.len();
        if let Some(pattern) = Pattern::parse(&text) {
            self.wildcards.push((pattern, index));
        }
        self.nodes.push(node);
        let (hash, text) = (TextHasher::new(&text).finish(), text.into_boxed_str());
        self.by_text.insert_unique(hash, (text, index), |(text, _)| TextHasher::new(text).finish());
        Ok(())
    }

    /// Whether a node is found by exactly this text.
    pub fn contains(&self, text: &str) -> bool {
        self.exact(TextHasher::new(text), &[text]).is_some()
    }

    /// The node with exactly this text. Its key and value must not be changed.
    pub fn node_mut(&mut self, text: &str) -> Option<&mut Node> {
        let hash = TextHasher::new(text).finish();
        let &(_, at) = self.by_text.find(hash, |(stored, _)| **stored == *text)?;
        self.nodes.get_mut(at)
    }

    /// The nodes in the order in which they were added.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Whether several values of a descriptor's first entry may share a counter.
    pub fn has_shared_counters(&self) -> bool {
        self.nodes.iter().any(|node| node.share_threshold)
    }

    /// The nodes. Their keys and values must not be changed.
    pub(super) fn nodes_mut(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// The node at which a descriptor of these entries ends, if it ends at one. `step` is called
    /// with each node on the way, including those of a walk that fails later.
    pub fn find<'a>(
        &'a self,
        entries: &[Entry<'_>],
        mut step: impl FnMut(&'a Node),
    ) -> Option<RuleMatch<'a>> {
        let mut level = self;
        let mut shared = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            let node = level.next(*entry)?;
            step(node);
            if node.share_threshold {
                shared.push((index, &*node.value));
            }
            if index + 1 == entries.len() {
                return Some(RuleMatch { node, shared });
            }
            level = &node.rules;
        }
        None
    }

    /// In the rules of named limits, the node that has the limit of this name.
    pub fn named(&self, name: &str) -> Option<&Node> {
        let mut node = self.next(Entry { key: NAMED_KEY, value: name })?;
        while node.limits.is_empty() {
            node = node.rules.nodes.first()?;
        }
        Some(node)
    }

    /// In the rules of named limits, the limit that these entries name, if they have all its keys
    /// in any order.
    #[cold]
    pub fn find_by_name(&self, entries: &[Entry<'_>]) -> Option<RuleMatch<'_>> {
        let name = entries.iter().find(|entry| entry.key == NAMED_KEY)?;
        let node = self.named(name.value)?;
        let signature = node.limits.first()?.signature.as_ref()?;
        let is_sent = |key: &str| entries.iter().any(|entry| entry.key == key);
        if !signature.by.iter().all(|key| is_sent(key)) {
            return None;
        }
        Some(RuleMatch { node, shared: Vec::new() })
    }

    fn next(&self, entry: Entry<'_>) -> Option<&Node> {
        if self.nodes.is_empty() {
            return None;
        }
        let key_hash = TextHasher::new(entry.key);
        let parts = [entry.key, "_", entry.value];
        if let Some(node) = self.exact(key_hash.chain("_").chain(entry.value), &parts) {
            return Some(node);
        }
        // Most descriptors match no wildcard, so concatenate only if needed.
        let may_match = |(pattern, _): &&(Pattern, usize)| pattern.matches_prefix(&parts);
        let mut wildcards = self.wildcards.iter().filter(may_match).peekable();
        if wildcards.peek().is_some() {
            let text = parts.concat();
            if let Some((_, at)) = wildcards.find(|(pattern, _)| pattern.matches(&text)) {
                return Some(&self.nodes[*at]);
            }
        }
        self.exact(key_hash, &[entry.key])
    }

    /// Looks up the concatenation of `parts` by its `hash`, without building it.
    fn exact(&self, hash: TextHasher, parts: &[&str]) -> Option<&Node> {
        let same = |(text, _): &(Box<str>, usize)| is_concatenation(text, parts);
        self.by_text.find(hash.finish(), same).map(|&(_, at)| &self.nodes[at])
    }
}

/// A level of a name in statistics: `key`, or `key_value`.
pub fn level(key: &str, value: &str) -> String {
    if value.is_empty() { key.to_owned() } else { format!("{key}_{value}") }
}

/// An incremental hasher, FNV-1a. It needs no key: what is stored comes from the operator's files,
/// and a lookup of a hostile text costs the same as any other.
#[derive(Clone, Copy)]
struct TextHasher(u64);

impl TextHasher {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;

    fn new(text: &str) -> Self {
        Self(Self::OFFSET_BASIS).chain(text)
    }

    fn chain(self, text: &str) -> Self {
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(Self::PRIME);
        Self(text.bytes().fold(self.0, step))
    }

    /// The table uses the highest bits and the lowest, and the last bytes reach only the middle.
    const fn finish(&self) -> u64 {
        (self.0 ^ self.0 >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(16)
    }
}

fn is_concatenation(text: &str, parts: &[&str]) -> bool {
    let mut rest = Some(text);
    for part in parts {
        rest = rest.and_then(|rest| rest.strip_prefix(part));
    }
    rest == Some("")
}

#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "matching_tests.rs"]
mod matching_tests;
