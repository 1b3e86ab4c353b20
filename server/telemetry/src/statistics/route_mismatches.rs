//! Bounded counts, by edge and route, of route versions that a standalone edge uses and this node
//! does not know.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::Wall;

use super::limit_registry::OTHER;

/// Pairs of an edge and a route that have a count of their own; whatever comes later shares one.
const PAIRS_MAX: usize = 100;

/// Characters of a name that are kept: a route's has no more.
const CHARS_MAX: usize = 64;

/// How long a pair is displayed; afterwards it may be logged again or evicted.
const RECENT: Duration = Duration::from_secs(10 * 60);

/// Counts requests on routes of which an edge has another version.
#[derive(Debug, Default)]
pub struct RouteMismatches(Mutex<Vec<RouteMismatch>>);

/// An edge and a route of which it has another version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteMismatch {
    /// The name that the edge reports.
    pub edge: Box<str>,
    /// The route's id.
    pub route: Box<str>,
    /// Requests on the route.
    pub requests: u64,
    /// The time of the last request.
    pub last: Wall,
    /// When the mismatch was logged.
    logged_at: Wall,
}

impl RouteMismatches {
    /// Counts a request and returns the entry if it is due to be logged.
    pub fn count(&self, edge: &str, route: &str, now: Wall) -> Option<RouteMismatch> {
        let mut all = self.0.lock();
        let find = |all: &[RouteMismatch], pair: (&str, &str)| {
            all.iter().position(|one| (&*one.edge, &*one.route) == pair)
        };
        let mut pair = (truncate(edge), truncate(route));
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
            let is_due = now.since(one.logged_at) >= RECENT;
            return is_due.then(|| {
                one.logged_at = now;
                one.clone()
            });
        }
        let (edge, route) = (pair.0.into(), pair.1.into());
        let one = RouteMismatch { edge, route, requests: 1, last: now, logged_at: now };
        all.push(one.clone());
        Some(one)
    }

    /// All mismatches, by edge and route.
    pub fn all(&self) -> Vec<RouteMismatch> {
        let mut all = self.0.lock().clone();
        all.sort_by(|a, b| (&a.edge, &a.route).cmp(&(&b.edge, &b.route)));
        all
    }

    /// The mismatches with a recent request.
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

fn truncate(text: &str) -> &str {
    text.char_indices().nth(CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Wall {
        Wall::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn mismatch_is_throttled_and_expires() {
        let mismatches = RouteMismatches::default();
        let logged_at = |seconds| mismatches.count("e", "r", at(seconds)).map(|one| one.requests);
        assert_eq!([0, 1, 599, 600, 601].map(logged_at), [Some(1), None, None, Some(4), None]);
        let recent = |seconds| mismatches.recent(at(seconds)).len();
        assert_eq!((recent(1_200), recent(1_201)), (1, 0));
    }

    #[test]
    fn pairs_are_capped_until_eviction() {
        let mismatches = RouteMismatches::default();
        for number in 0..PAIRS_MAX + 20 {
            mismatches.count(&"é".repeat(99), &number.to_string(), at(1));
        }
        let requests_on = |route: &str| {
            let all = mismatches.all();
            all.into_iter().find(|one| &*one.route == route).map(|one| one.requests)
        };
        assert_eq!(
            (requests_on("0"), requests_on("99"), requests_on("100"), requests_on(OTHER)),
            (Some(1), Some(1), None, Some(20))
        );
        assert!(mismatches.all().iter().all(|one| one.edge.len() <= 2 * CHARS_MAX));
        mismatches.count("late", "100", at(601));
        assert_eq!((mismatches.all().len(), requests_on("100")), (PAIRS_MAX + 1, Some(1)));
    }
}
