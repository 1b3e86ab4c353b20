//! Compares path patterns as sets of paths.
//!
//! They become automata, and a search walks them side by side for a path that only one accepts.
//! This runs when a configuration is loaded, never for a request.

use std::collections::{HashSet, VecDeque};

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Anchored, Input};

use super::PathPattern;
use super::pattern::Pattern;

/// The bytes of a matched path. Examples prefer the first.
const ALPHABET: &[u8] =
    b"abcdefghijklmnopqrstuvwxyz0123456789-_/.ABCDEFGHIJKLMNOPQRSTUVWXYZ~!$&'()*+,;=:@%";

/// Pairs of states in one search. A pattern such as `.*a.{20}` has millions.
const STATES_MAX: usize = 4096;

/// The patterns are too complex to compare.
pub(super) struct TooComplex;

impl PathPattern {
    /// A short path that matches.
    pub fn example(&self) -> Option<String> {
        match &self.0 {
            Pattern::Segments { segments, .. } => {
                let examples: Vec<_> =
                    segments.iter().map(super::segment::Segment::example).collect();
                Some(format!("/{}", examples.join("/")))
            }
            Pattern::Regex(regex) => find_path(regex.compiled_source(), &[]).ok()?,
        }
    }

    /// Whether no path matches, as with a regex that lacks the leading slash.
    pub fn is_impossible(&self) -> bool {
        let Pattern::Regex(regex) = &self.0 else { return false };
        matches!(find_path(regex.compiled_source(), &[]), Ok(None))
    }

    /// Whether this pattern matches all paths of `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        matches!(other.example_outside(&[self]), Ok(None))
    }

    /// A path that matches this pattern and none of `others`. Their literal segments count in
    /// either case, because `/api/*` leaves no honest request to `~(?i)/api/admin`.
    pub(super) fn example_outside(&self, others: &[&Self]) -> Result<Option<String>, TooComplex> {
        if others.iter().any(|other| other.shape() == self.shape()) {
            return Ok(None);
        }
        let outside: Vec<_> = others.iter().map(|other| other.to_regex("(?i)", "/*")).collect();
        find_path(&self.to_regex("", ""), &outside)
    }

    /// A test of whether a path that matches can begin with some text.
    pub(super) fn start_test(&self) -> Option<impl FnMut(&str) -> bool> {
        let mut automaton = Automaton::new(&[self.to_regex("", "")]).ok()?;
        let root = automaton.root().ok()?;
        Some(move |start: &str| {
            let step = |state, byte| automaton.next(state, byte).ok().filter(|it| !it.is_dead());
            start.bytes().skip(1).try_fold(root, step).is_some()
        })
    }

    fn to_regex(&self, flags: &str, end: &str) -> String {
        match &self.0 {
            Pattern::Segments { segments, is_prefix } => {
                let parts = segments.iter().map(|segment| ["/", &segment.to_regex()].concat());
                let start: String = parts.collect();
                let end = if start.is_empty() { "/" } else { end };
                format!("{flags}^{start}{}$", if *is_prefix { "(/.*)?" } else { end })
            }
            Pattern::Regex(regex) => regex.compiled_source().to_owned(),
        }
    }
}

/// The shortest path without empty segments that matches `inside`, and does not match `outside`.
fn find_path(inside: &str, outside: &[String]) -> Result<Option<String>, TooComplex> {
    let mut inside = Automaton::new(&[inside.to_owned()])?;
    let mut outside = Automaton::new(outside)?;
    let mut queue = VecDeque::from([(inside.root()?, outside.root()?, "/".to_owned())]);
    let mut seen = HashSet::new();
    while let Some((one, other, path)) = queue.pop_front() {
        if inside.accepts(one)? && !outside.accepts(other)? {
            return Ok(Some(path));
        }
        for &byte in ALPHABET.iter().filter(|byte| **byte != b'/' || !path.ends_with('/')) {
            let one = inside.next(one, byte)?;
            if one.is_dead() {
                continue;
            }
            let other = outside.next(other, byte)?;
            if seen.insert((one, other, byte == b'/')) {
                queue.push_back((one, other, format!("{path}{}", char::from(byte))));
            }
        }
        if seen.len() > STATES_MAX {
            return Err(TooComplex);
        }
    }
    Ok(None)
}

struct Automaton {
    dfa: DFA,
    cache: Cache,
}

impl Automaton {
    fn new(patterns: &[String]) -> Result<Self, TooComplex> {
        // Clearing the cache would invalidate the states that the search has saved.
        let config = DFA::config().minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_many(patterns).map_err(|_| TooComplex)?;
        Ok(Self { cache: dfa.create_cache(), dfa })
    }

    /// The state after the leading slash.
    fn root(&mut self) -> Result<LazyStateID, TooComplex> {
        let input = Input::new("").anchored(Anchored::Yes);
        let start = self.dfa.start_state_forward(&mut self.cache, &input);
        self.next(start.map_err(|_| TooComplex)?, b'/')
    }

    fn next(&mut self, state: LazyStateID, byte: u8) -> Result<LazyStateID, TooComplex> {
        self.dfa.next_state(&mut self.cache, state, byte).map_err(|_| TooComplex)
    }

    fn accepts(&mut self, state: LazyStateID) -> Result<bool, TooComplex> {
        let end = self.dfa.next_eoi_state(&mut self.cache, state).map_err(|_| TooComplex)?;
        Ok(end.is_match())
    }
}
