//! Recently replaced configurations, whose routes a standalone edge may still use.
//!
//! Only route rules and named limits are retained. Providers, keys, revocations and the numbers of
//! limits that are still there are the newest configuration's
//! ([`AuthzService`](crate::authorize::AuthzService)).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Monotonic;

use super::ActiveConfig;

/// How long a replaced configuration is retained. Edges and nodes get a new file within this time.
const RETENTION: Duration = Duration::from_secs(60);

/// The most configurations retained.
const COUNT_MAX: usize = 8;

/// Maximum routes in total, though the newest entry always stays: twice what a file can have.
const ROUTES_MAX: usize = 20_000;

/// The configurations, newest first.
#[derive(Debug, Default)]
pub(super) struct ConfigHistory(Mutex<VecDeque<PastConfig>>);

#[derive(Debug)]
struct PastConfig {
    active: Arc<ActiveConfig>,
    replaced_at: Monotonic,
}

impl PastConfig {
    fn is_retained(&self, now: Monotonic) -> bool {
        now.since(self.replaced_at) < RETENTION
    }
}

impl ConfigHistory {
    /// Retains `last`, which `next` replaces.
    pub(super) fn push(
        &self,
        last: &ActiveConfig,
        next: &ActiveConfig,
        secret: &KeySecret,
        now: Monotonic,
    ) {
        if last.authorization.routes_are_in(&next.authorization) {
            return;
        }
        let past = PastConfig { active: Arc::new(last.routes_only(secret)), replaced_at: now };
        let mut all = self.0.lock();
        all.push_front(past);
        let mut routes = 0;
        let mut fits = all.iter().map(|past| {
            routes += past.active.authorization.route_count();
            routes <= ROUTES_MAX
        });
        let count = fits.position(|fits| !fits).unwrap_or(COUNT_MAX).clamp(1, COUNT_MAX);
        let rest = if count < all.len() { all.split_off(count) } else { VecDeque::new() };
        // Dropping may be slow, so unlock first.
        drop(all);
        drop(rest);
    }

    /// The last one whose route of this name has this hash.
    pub(super) fn find(
        &self,
        route: &str,
        hash: &str,
        now: Monotonic,
    ) -> Option<Arc<ActiveConfig>> {
        let all = self.0.lock();
        let is_match = |past: &&PastConfig| {
            past.is_retained(now) && past.active.authorization.has_route(route, hash)
        };
        all.iter().find(is_match).map(|past| Arc::clone(&past.active))
    }

    /// Drops configurations past their retention.
    pub(super) fn sweep(&self, now: Monotonic) {
        let mut all = self.0.lock();
        let count = all.iter().take_while(|past| past.is_retained(now)).count();
        let expired = all.split_off(count);
        drop(all);
        drop(expired);
    }
}

#[cfg(test)]
mod tests {
    use tollgate_config::ResponseOptions;

    use super::*;
    use crate::snapshot::Authorization;

    const SECRET: KeySecret = KeySecret::new([3; 16]);

    /// A configuration with this many routes, whose hashes all depend on `number`.
    fn active(number: usize, routes: usize) -> ActiveConfig {
        let route = |at: usize| (at.to_string().into(), number.to_string().into());
        let hashes = (0..routes).map(route).collect();
        let authorization = Authorization { hashes, ..Authorization::default() };
        let nothing = ActiveConfig::new(Vec::new(), ResponseOptions::default(), &SECRET);
        nothing.with_authorization(Arc::new(authorization))
    }

    #[test]
    fn fewer_large_configurations_are_retained() {
        let start = Monotonic::from_nanos(0);
        for (routes, count) in [(1, 8), (5_000, 4), (9_000, 2), (30_000, 1)] {
            let history = ConfigHistory::default();
            for number in 0..10 {
                let (last, next) = (active(number, routes), active(number + 1, routes));
                history.push(&last, &next, &SECRET, start);
                // A configuration whose routes are unchanged is not retained.
                history.push(&next, &active(number + 1, routes + 1), &SECRET, start);
            }
            let is_retained =
                |number: &usize| history.find("0", &number.to_string(), start).is_some();
            let retained: Vec<_> = (0..10).filter(is_retained).collect();
            assert_eq!(retained, (10 - count..10).collect::<Vec<_>>(), "{routes}");
        }
    }
}
