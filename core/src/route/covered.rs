//! Finds the routes that lose their requests to routes which are not more specific.

use std::collections::HashMap;

use super::lookalikes::{Entry, Lookalikes};
use super::overlaps::{includes_host, share_method};
use super::pattern::Pattern;
use super::table::subsumes_by;
use super::{Condition, Match};

/// Earlier routes that are compared with one route. Each comparison builds two automata.
const COVERS_MAX: usize = 16;

/// Prefixes that are tried on each regular expression.
const PREFIXES_MAX: usize = 1000;

/// A route, and one that takes its requests. Both are positions in their list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoveredRoute {
    /// The route that loses.
    pub route: usize,
    /// The route that wins.
    pub by: usize,
    /// Whether the losing route keeps any requests.
    pub cover: Cover,
}

/// How far other routes take a route's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cover {
    /// Some requests are left.
    Partial,
    /// None is left, and the winner is narrower, so it is meant to win.
    Narrower,
    /// None is left. The route is a lookalike of the winner.
    Wider,
}

impl Lookalikes {
    /// The routes that other routes cover.
    pub fn covered(&self) -> &[CoveredRoute] {
        &self.covered
    }

    pub(super) fn find_covered(&mut self) {
        let mut by_shape = HashMap::<_, Vec<usize>>::new();
        let mut prefixes = Vec::new();
        for index in 0..self.entries.len() {
            let Entry { route, host, matcher, .. } = self.entries[index].clone();
            let alike = by_shape.entry((host, matcher.path.shape().to_string())).or_default();
            let complete = self.complete_cover(index, alike);
            alike.push(index);
            let is_complete = complete.is_some();
            let mut winners = complete.unwrap_or_default();
            for by in self.crossing_prefixes(index, &prefixes) {
                // A longer prefix, such as `/api/open/*`, is an exception to the wider one.
                if !is_complete
                    || !winners.contains(&by) && self.entries[by].matcher.path.covers(&matcher.path)
                {
                    winners.push(by);
                }
            }
            for by in winners {
                let by = &mut self.entries[by];
                let cover = match is_complete {
                    false => Cover::Partial,
                    true if includes(&matcher, &by.matcher)
                        && matcher.path.covers(&by.matcher.path) =>
                    {
                        Cover::Narrower
                    }
                    true => Cover::Wider,
                };
                self.covered.push(CoveredRoute { route, by: by.route, cover });
                by.covers.extend((cover == Cover::Wider).then_some(index));
            }
            if matcher.path.has_rest() && prefixes.len() < PREFIXES_MAX {
                prefixes.extend(matcher.path.example().map(|path| (index, path + "/")));
            }
        }
    }

    /// The earlier entries that together take all requests of one, if there are such. Those in
    /// `alike` have its host and path.
    fn complete_cover(&self, index: usize, alike: &[usize]) -> Option<Vec<usize>> {
        let matcher = &self.entries[index].matcher;
        if matcher.methods.len() < 2 {
            return self.cover_paths(index, matcher, alike);
        }
        let mut all = Vec::new();
        for method in &matcher.methods {
            let single = Match { methods: vec![method.clone()], ..matcher.clone() };
            all.extend(self.cover_paths(index, &single, alike)?);
        }
        all.sort_unstable();
        all.dedup();
        Some(all)
    }

    /// Adds the winner of a path that is left, until none is left.
    fn cover_paths(&self, index: usize, matcher: &Match, alike: &[usize]) -> Option<Vec<usize>> {
        let takes = |by: &usize| includes(&self.entries[*by].matcher, matcher);
        if let Some(by) = alike.iter().copied().find(takes) {
            return Some(vec![by]);
        }
        // Among other patterns of one priority, the narrower one comes first.
        let is_regex = matches!(matcher.path.0, Pattern::Regex(_));
        if !is_regex && self.entries[0].matcher.priority == matcher.priority {
            return None;
        }
        let host = self.entries[index].host.as_ref();
        let mut winners = Vec::new();
        let mut left = matcher.path.example()?;
        while winners.len() < COVERS_MAX {
            let is_rival = |by: &usize| {
                *by < index && (is_regex || self.entries[*by].matcher.priority > matcher.priority)
            };
            let earlier = self.candidates_for(&left).into_iter().take_while(is_rival);
            let matching = earlier.filter(|by| {
                let by = &self.entries[*by];
                includes_host(by.host.as_ref(), host) && by.matcher.path.matches(&left)
            });
            // The last is the widest.
            winners.push(matching.filter(takes).last()?);
            let paths: Vec<_> = winners.iter().map(|by| &self.entries[*by].matcher.path).collect();
            match matcher.path.example_outside(&paths).ok()? {
                Some(path) => left = path,
                None => return Some(winners),
            }
        }
        None
    }

    /// The prefixes that take some paths of a regular expression, and are not within it.
    fn crossing_prefixes(&self, index: usize, prefixes: &[(usize, String)]) -> Vec<usize> {
        let Entry { host, matcher, .. } = &self.entries[index];
        let is_needed = matches!(matcher.path.0, Pattern::Regex(_)) && !prefixes.is_empty();
        let Some(mut can_start) = is_needed.then(|| matcher.path.start_test()).flatten() else {
            return Vec::new();
        };
        let crossing = prefixes.iter().filter(|(by, start)| {
            let by = &self.entries[*by];
            by.host == *host && share_method(&by.matcher, matcher) && can_start(start)
        });
        let crossing = crossing.map(|(by, _)| *by).take(COVERS_MAX);
        crossing.filter(|by| !matcher.path.covers(&self.entries[*by].matcher.path)).collect()
    }
}

/// Whether `one` matches all that `other` does, given the same host and path.
fn includes(one: &Match, other: &Match) -> bool {
    subsumes_by(one, other, Condition::includes)
}
