//! Configurations that decided until a moment ago: an edge apart may still forward by their routes.
//!
//! Of each only that is kept by which its routes judge: rules, and named limits. Providers, keys, revocations and the
//! numbers of limits that are still there are the newest configuration's
//! ([`Authorize`](crate::authorize::Authorize)).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Monotonic;

use super::{Active, Decider};

/// How long one is kept after another has taken its place: edges and nodes get a new file within this time.
const KEPT: Duration = Duration::from_secs(60);

/// How many are kept.
const COUNT_MAX: usize = 8;

/// Routes of all of them together, but for those of the last one: twice as many as a file can have.
const ROUTES_MAX: usize = 20_000;

/// The configurations, the last one first.
#[derive(Debug, Default)]
pub(super) struct Earlier(Mutex<VecDeque<Past>>);

#[derive(Debug)]
struct Past {
    active: Arc<Active>,
    /// When another one took its place.
    ended: Monotonic,
}

impl Past {
    fn is_kept(&self, now: Monotonic) -> bool {
        now.since(self.ended) < KEPT
    }
}

impl Earlier {
    /// Keeps `last`, in whose place `next` decides from now on.
    fn keep(&self, last: &Active, next: &Active, secret: &KeySecret, now: Monotonic) {
        if last.authorization.routes_are_in(&next.authorization) {
            return;
        }
        let past = Past { active: Arc::new(last.of_routes(secret)), ended: now };
        let mut all = self.0.lock();
        all.push_front(past);
        let mut routes = 0;
        let mut fits = all.iter().map(|past| {
            routes += past.active.authorization.route_count();
            routes <= ROUTES_MAX
        });
        let count = fits.position(|fits| !fits).unwrap_or(COUNT_MAX).clamp(1, COUNT_MAX);
        let rest = if count < all.len() { all.split_off(count) } else { VecDeque::new() };
        // What goes may take a while to go.
        drop(all);
        drop(rest);
    }

    /// The last one whose route of this name has this hash.
    fn find(&self, route: &str, hash: &str, now: Monotonic) -> Option<Arc<Active>> {
        let all = self.0.lock();
        let is_wanted =
            |past: &&Past| past.is_kept(now) && past.active.authorization.has_route(route, hash);
        all.iter().find(is_wanted).map(|past| Arc::clone(&past.active))
    }

    /// Lets go of what is kept for long enough.
    pub(super) fn sweep(&self, now: Monotonic) {
        let mut all = self.0.lock();
        let count = all.iter().take_while(|past| past.is_kept(now)).count();
        let ended = all.split_off(count);
        drop(all);
        drop(ended);
    }
}

impl Decider {
    /// Decides by `active` from the next request on; made with [`Self::secret`].
    pub fn replace(&self, active: Active) {
        let (last, now) = (self.active.load_full(), self.clock.monotonic());
        // Before the other one decides, so that each route is found at any moment.
        self.earlier.keep(&last, &active, &self.secret, now);
        self.active.store(Arc::new(active));
    }

    /// The last configuration of the past minute whose route of this name has this hash.
    pub(crate) fn earlier(&self, route: &str, hash: &str) -> Option<Arc<Active>> {
        self.earlier.find(route, hash, self.clock.monotonic())
    }
}

#[cfg(test)]
mod tests {
    use tollgate_config::Answers;

    use super::*;
    use crate::authorize::Authorization;

    const SECRET: KeySecret = KeySecret::new([3; 16]);

    /// A configuration of so many routes, which has another one in each place than that of another `number`.
    fn active(number: usize, routes: usize) -> Active {
        let route = |at: usize| (at.to_string().into(), number.to_string().into());
        let hashes = (0..routes).map(route).collect();
        let authorization = Authorization { hashes, ..Authorization::default() };
        let nothing = Active::new(Vec::new(), Answers::default(), &SECRET);
        nothing.authorizing(Arc::new(authorization))
    }

    #[test]
    fn large_configurations_are_kept_in_smaller_number() {
        let start = Monotonic::from_nanos(0);
        for (routes, count) in [(1, 8), (5_000, 4), (9_000, 2), (30_000, 1)] {
            let earlier = Earlier::default();
            for number in 0..10 {
                let (last, next) = (active(number, routes), active(number + 1, routes));
                earlier.keep(&last, &next, &SECRET, start);
                // Whoever says the same of each route takes no place.
                earlier.keep(&next, &active(number + 1, routes + 1), &SECRET, start);
            }
            let is_known = |number: &usize| earlier.find("0", &number.to_string(), start).is_some();
            let known: Vec<_> = (0..10).filter(is_known).collect();
            assert_eq!(known, (10 - count..10).collect::<Vec<_>>(), "{routes}");
        }
    }
}
