//! Routes of which an edge apart has a version that this node does not know: an operator has to see which edge and
//! which route it is, but only so many of them.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Wall;

use super::names::OTHER;

/// Pairs of an edge and a route that have a count of their own; whatever comes later shares one.
const PAIRS_MAX: usize = 100;

/// Characters of a name that are kept: a route's has no more.
const CHARS_MAX: usize = 64;

/// How long a pair counts as news: it is shown for so long, logged again after it, and then makes room.
const RECENT: Duration = Duration::from_secs(10 * 60);

/// How often requests came on such routes.
#[derive(Debug, Default)]
pub struct RouteMismatches(Mutex<Vec<RouteMismatch>>);

/// An edge and a route of which it has another version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteMismatch {
    /// The edge, as it calls itself.
    pub edge: Box<str>,
    /// The route's id.
    pub route: Box<str>,
    /// Requests on it.
    pub requests: u64,
    /// When the last one came.
    pub last: Wall,
    /// When it was logged.
    logged: Wall,
}

impl RouteMismatches {
    /// Counts a request, and gives what is to be logged, if it is time for that.
    pub fn count(&self, edge: &str, route: &str, now: Wall) -> Option<RouteMismatch> {
        let mut all = self.0.lock();
        let find = |all: &[RouteMismatch], pair: (&str, &str)| {
            all.iter().position(|one| (&*one.edge, &*one.route) == pair)
        };
        let mut pair = (cut(edge), cut(route));
        if all.len() >= PAIRS_MAX && find(&all, pair).is_none() {
            let oldest = all.iter().enumerate().min_by_key(|(_, one)| one.last);
            match oldest.filter(|(_, one)| !one.is_recent(now)).map(|(at, _)| at) {
                Some(oldest) => drop(all.swap_remove(oldest)),
                None => pair = (OTHER, OTHER),
            }
        }
        let at = find(&all, pair);
        if let Some(one) = at.and_then(|at| all.get_mut(at)) {
            (one.requests, one.last) = (one.requests.saturating_add(1), now);
            let is_due = now.since(one.logged) >= RECENT;
            return is_due.then(|| {
                one.logged = now;
                one.clone()
            });
        }
        let (edge, route) = (pair.0.into(), pair.1.into());
        let one = RouteMismatch { edge, route, requests: 1, last: now, logged: now };
        all.push(one.clone());
        Some(one)
    }

    /// All of them, by edge and route.
    pub fn all(&self) -> Vec<RouteMismatch> {
        let mut all = self.0.lock().clone();
        all.sort_by(|a, b| (&a.edge, &a.route).cmp(&(&b.edge, &b.route)));
        all
    }

    /// Those of which a request came a moment ago.
    pub fn recent(&self, now: Wall) -> Vec<RouteMismatch> {
        let mut all = self.all();
        all.retain(|one| one.is_recent(now));
        all
    }
}

impl RouteMismatch {
    fn is_recent(&self, now: Wall) -> bool {
        now.since(self.last) < RECENT
    }
}

fn cut(text: &str) -> &str {
    text.char_indices().nth(CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Wall {
        Wall::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn a_pair_is_logged_seldom_and_shown_while_it_is_news() {
        let mismatches = RouteMismatches::default();
        let logged = |seconds| mismatches.count("e", "r", at(seconds)).map(|one| one.requests);
        assert_eq!([0, 1, 599, 600, 601].map(logged), [Some(1), None, None, Some(4), None]);
        let recent = |seconds| mismatches.recent(at(seconds)).len();
        assert_eq!((recent(1_200), recent(1_201)), (1, 0));
    }

    #[test]
    fn a_hundred_pairs_are_told_apart_until_old_ones_make_room() {
        let mismatches = RouteMismatches::default();
        for number in 0..PAIRS_MAX + 20 {
            mismatches.count(&"é".repeat(99), &number.to_string(), at(1));
        }
        let of = |route: &str| {
            let all = mismatches.all();
            all.into_iter().find(|one| &*one.route == route).map(|one| one.requests)
        };
        assert_eq!((of("0"), of("99"), of("100"), of(OTHER)), (Some(1), Some(1), None, Some(20)));
        assert!(mismatches.all().iter().all(|one| one.edge.len() <= 2 * CHARS_MAX));
        mismatches.count("late", "100", at(601));
        assert_eq!((mismatches.all().len(), of("100")), (PAIRS_MAX + 1, Some(1)));
    }
}
