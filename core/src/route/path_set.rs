//! Compares path patterns as sets of paths.
//!
//! They become automata, and a search walks them side by side for a path that only one accepts.
//! This runs when a configuration is loaded, never for a request.

use std::collections::{HashMap, HashSet, VecDeque};

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::{Anchored, Input};
use smallvec::SmallVec;

use super::pattern::Pattern;
use super::segment::{Kind, Segment};
use super::{AnchoredRegex, PathPattern};

/// The bytes of a matched path. Examples prefer the first.
const ALPHABET: &[u8] =
    b"abcdefghijklmnopqrstuvwxyz0123456789-_/.ABCDEFGHIJKLMNOPQRSTUVWXYZ~!$&'()*+,;=:@%";

/// Combinations of states in one search. A pattern such as `.*a.{20}` has millions.
const STATES_MAX: usize = 4096;

/// Automata that are kept for later searches. Each takes some ten kilobytes.
const AUTOMATA_MAX: usize = 2048;

/// The patterns are too complex to compare.
pub(super) struct TooComplex;

/// Searches in patterns. Building an automaton takes far longer than a search, so it keeps them.
#[derive(Default)]
pub(super) struct PathSets {
    by_regex: HashMap<String, Automaton>,
}

impl PathSets {
    /// Whether `one` matches all paths of `other`.
    pub(super) fn covers(&mut self, one: &PathPattern, other: &PathPattern) -> bool {
        matches!(self.find(&[other], &[one]), Ok(None))
    }

    /// A path that matches all of `inside` and none of `outside`. The literal segments of those
    /// count in either case, because `/api/*` leaves no honest request to `~(?i)/api/admin`.
    pub(super) fn find(
        &mut self,
        inside: &[&PathPattern],
        outside: &[&PathPattern],
    ) -> Result<Option<String>, TooComplex> {
        if outside.iter().any(|wide| inside.iter().any(|it| wide.covers_by_segment(it))) {
            return Ok(None);
        }
        let mut start = String::new();
        for pattern in inside {
            let Pattern::Segments { segments, .. } = &pattern.0 else { continue };
            let path = example_of(segments);
            let is_inside = inside.iter().all(|it| it.matches(&path));
            if is_inside && !outside.iter().any(|it| it.matches(&path)) {
                return Ok(Some(path));
            }
            if pattern.is_literal() {
                return Ok(None);
            }
            let literals = segments.iter().take_while(|it| matches!(it, Segment::Literal(_)));
            start = example_of(&segments[..literals.count()]);
        }
        for pattern in inside {
            if let Pattern::Regex(regex) = &pattern.0
                && !self.can_start(regex.compiled_source(), &start)?
            {
                return Ok(None);
            }
        }
        let mut regexes: Vec<_> = inside.iter().map(|it| it.to_regex("", "")).collect();
        regexes.dedup();
        let inside_count = regexes.len();
        regexes.extend(outside.iter().map(|it| it.to_regex("(?i)", "/*")));
        let automata: Result<Vec<_>, _> = regexes.iter().map(|it| self.take(it)).collect();
        let mut automata = automata?;
        let found = find_path(&mut automata, inside_count, EmptySegments::Merged)?;
        self.by_regex.extend(regexes.into_iter().zip(automata));
        Ok(found)
    }

    /// Whether a path that matches can begin with `start`.
    fn can_start(&mut self, regex: &str, start: &str) -> Result<bool, TooComplex> {
        let mut automaton = self.take(regex)?;
        let mut state = automaton.root()?;
        for byte in start.bytes().skip(1) {
            state = automaton.next(state, byte)?;
        }
        self.by_regex.insert(regex.to_owned(), automaton);
        Ok(!state.is_dead())
    }

    fn take(&mut self, regex: &str) -> Result<Automaton, TooComplex> {
        if self.by_regex.len() > AUTOMATA_MAX {
            self.by_regex.clear();
        }
        self.by_regex.remove(regex).map_or_else(|| Automaton::new(regex), Ok)
    }
}

impl PathPattern {
    /// A short path that matches.
    pub fn example(&self) -> Option<String> {
        PathSets::default().find(&[self], &[]).ok()?
    }

    /// Whether no path matches, as with a regex that lacks the leading slash.
    pub fn is_impossible(&self) -> bool {
        let Pattern::Regex(regex) = &self.0 else { return false };
        let Ok(automaton) = Automaton::new(regex.compiled_source()) else { return false };
        matches!(find_path(&mut [automaton], 1, EmptySegments::Allowed), Ok(None))
    }

    /// Whether the pattern has a fixed number of segments.
    pub const fn is_template(&self) -> bool {
        matches!(self.0, Pattern::Segments { is_prefix: false, .. })
    }

    /// The paths as an upstream reads them that decodes `%2F`; `None` without a parameter.
    pub(super) fn with_slashes_in_parameters(&self) -> Option<Self> {
        let regex = self.to_regex("", "");
        if !regex.contains(Kind::Any.regex()) {
            return None;
        }
        let decoded = AnchoredRegex::parse(&regex.replace(Kind::Any.regex(), ".+"))?;
        Some(Self(Pattern::Regex(decoded)))
    }

    /// Whether the segments alone show that this pattern matches all paths of `other`.
    fn covers_by_segment(&self, other: &Self) -> bool {
        let Pattern::Segments { segments: own, is_prefix } = &self.0 else { return self == other };
        let Pattern::Segments { segments, .. } = &other.0 else {
            return *is_prefix && own.is_empty();
        };
        let has_length = if *is_prefix {
            own.len() <= segments.len()
        } else {
            other.is_template() && own.len() == segments.len()
        };
        let covers = |(one, other): (&Segment, &Segment)| {
            matches!(one, Segment::Named(_, Kind::Any)) || one.shape() == other.shape()
        };
        has_length && own.iter().zip(segments).all(covers)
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

fn example_of(segments: &[Segment]) -> String {
    let examples: Vec<_> = segments.iter().map(Segment::example).collect();
    format!("/{}", examples.join("/"))
}

/// Whether a search tries paths with `//`, which most routes never get.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptySegments {
    Allowed,
    Merged,
}

/// The shortest path that the first `inside_count` automata accept, and no other.
fn find_path(
    all: &mut [Automaton],
    inside_count: usize,
    empty: EmptySegments,
) -> Result<Option<String>, TooComplex> {
    let roots: Result<SmallVec<_, 4>, _> = all.iter_mut().map(Automaton::root).collect();
    let mut queue = VecDeque::from([(roots?, "/".to_owned())]);
    let mut seen = HashSet::new();
    while let Some((states, path)) = queue.pop_front() {
        let mut is_found = true;
        for (index, automaton) in all.iter_mut().enumerate() {
            is_found &= automaton.accepts(states[index])? == (index < inside_count);
        }
        if is_found {
            return Ok(Some(path));
        }
        let allows_slash = empty == EmptySegments::Allowed || !path.ends_with('/');
        'bytes: for &byte in ALPHABET.iter().filter(|it| **it != b'/' || allows_slash) {
            let mut next = SmallVec::<_, 4>::new();
            for (index, automaton) in all.iter_mut().enumerate() {
                let state = automaton.next(states[index], byte)?;
                if state.is_dead() && index < inside_count {
                    continue 'bytes;
                }
                next.push(state);
            }
            if seen.insert((next.clone(), byte == b'/')) {
                queue.push_back((next, format!("{path}{}", char::from(byte))));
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
    fn new(regex: &str) -> Result<Self, TooComplex> {
        // Clearing the cache would invalidate the states that the search has saved.
        let config = DFA::config().minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build(regex).map_err(|_| TooComplex)?;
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
