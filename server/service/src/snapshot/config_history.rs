//! Replaced configurations, whose routes a standalone edge or an agent may still use.
//!
//! Such a route is judged as it was. The newest configuration supplies only the providers and the
//! numbers of the limits that it still has, so that keys are current and versions share counters.
//! A request must also pass the newest access rules, as `authorize/newest_rules.rs` describes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{NAMED_DOMAIN, Options, Rules};
use tollgate_core::time::{Clock, Monotonic, Wall};

use super::{ActiveConfig, Authorization};

/// How long an edge can put off a change of actions and limits.
const RETENTION_MAX: Duration = Duration::from_secs(60 * 60);

/// The same under `on_route_mismatch: use_latest`, where no request fails afterwards.
const USE_LATEST_RETENTION: Duration = Duration::from_secs(60);

/// How long an unused configuration is retained.
const IDLE_MAX: Duration = Duration::from_secs(5 * 60);

/// An edge changes to a configuration only if it stays until a kubelet brings the node its file.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2 * 60);

/// The most configurations retained.
const COUNT_MAX: usize = 8;

/// Maximum routes in total, though one entry always stays: twice what a file can have.
const ROUTES_MAX: usize = 20_000;

/// The configurations, newest first.
#[derive(Debug, Default)]
pub(crate) struct ConfigHistory {
    entries: Mutex<Vec<Entry>>,
    /// Whether an agent has called since the last sweep.
    has_unversioned_caller: AtomicBool,
}

/// The retained part of a configuration.
#[derive(Debug)]
pub(crate) struct Replaced {
    pub(crate) routes: Arc<Authorization>,
    /// The named limits.
    pub(crate) rules: Rules,
    pub(crate) at: Wall,
}

/// A replaced configuration, ready to judge requests.
#[derive(Debug)]
pub(crate) struct PreviousConfig {
    pub(crate) replaced: Arc<Replaced>,
    /// The newest configuration with all limits of the replaced one, so that one atomic charge
    /// covers a route.
    pub(crate) config: ActiveConfig,
}

#[derive(Clone, Debug)]
struct Entry {
    previous: Arc<PreviousConfig>,
    idle_since: Monotonic,
    used_at: Option<Monotonic>,
    /// The end of its retention, even if it is in use.
    ends_at: Monotonic,
}

impl ConfigHistory {
    /// Retains a configuration beside `newest`.
    pub(super) fn push(
        &self,
        replaced: Replaced,
        newest: &ActiveConfig,
        secret: &KeySecret,
        clock: &dyn Clock,
    ) {
        let is_empty = replaced.routes.route_count() == 0 && replaced.rules.nodes().is_empty();
        let id = replaced.routes.version.id;
        if is_empty || id == newest.authorization.version.id {
            return;
        }
        let now = clock.monotonic();
        let retention =
            if newest.authorization.uses_latest() { USE_LATEST_RETENTION } else { RETENTION_MAX };
        let ends_at = now.plus(retention.saturating_sub(clock.wall().since(replaced.at)));
        let previous = Arc::new(PreviousConfig::new(Arc::new(replaced), newest, secret));
        let mut all = self.entries.lock();
        let mut dropped: Vec<_> = all.extract_if(.., |it| it.previous.id() == id).collect();
        all.insert(0, Entry { previous, idle_since: now, used_at: None, ends_at });
        while all.len() > COUNT_MAX || route_count(&all) > ROUTES_MAX {
            // No edge has had the time to claim the first.
            let Some(idlest) = (1..all.len()).rev().min_by_key(|at| all[*at].used_at) else {
                break;
            };
            dropped.push(all.remove(idlest));
        }
        // Dropping may be slow, so unlock first.
        drop(all);
    }

    /// Combines each configuration with `newest`.
    pub(super) fn rebase(&self, newest: &ActiveConfig, secret: &KeySecret) {
        let before = self.entries.lock().clone();
        for Entry { previous, .. } in before {
            let rebased = PreviousConfig::new(Arc::clone(&previous.replaced), newest, secret);
            if let Some(entry) =
                self.entries.lock().iter_mut().find(|it| it.previous.id() == previous.id())
            {
                entry.previous = Arc::new(rebased);
            }
        }
    }

    /// The newest configuration that `is_wanted` accepts, which then counts as used.
    pub(crate) fn claim(
        &self,
        now: Monotonic,
        is_wanted: impl Fn(&PreviousConfig) -> bool,
    ) -> Option<Arc<PreviousConfig>> {
        let mut all = self.entries.lock();
        let entry = all.iter_mut().find(|it| it.is_retained(now) && is_wanted(&it.previous))?;
        entry.used_at = Some(now);
        entry.idle_since = now;
        Some(Arc::clone(&entry.previous))
    }

    /// Each configuration, and whether it may expire soon.
    pub(crate) fn list(&self, now: Monotonic) -> Vec<(Arc<Replaced>, bool)> {
        let soon = now.plus(EXPIRY_MARGIN);
        let all = self.entries.lock();
        let retained = all.iter().filter(|it| it.is_retained(now));
        retained.map(|it| (Arc::clone(&it.previous.replaced), !it.is_retained(soon))).collect()
    }

    /// Notes a caller that does not name its version. It may need any of them for a quiet route.
    pub(crate) fn note_unversioned_caller(&self) {
        if !self.has_unversioned_caller.load(Ordering::Relaxed) {
            self.has_unversioned_caller.store(true, Ordering::Relaxed);
        }
    }

    /// Drops configurations past their retention.
    pub(super) fn sweep(&self, now: Monotonic) {
        if self.has_unversioned_caller.swap(false, Ordering::Relaxed) {
            for entry in self.entries.lock().iter_mut().filter(|it| it.is_retained(now)) {
                entry.idle_since = now;
            }
        }
        let expired: Vec<_> =
            self.entries.lock().extract_if(.., |it| !it.is_retained(now)).collect();
        drop(expired);
    }
}

impl PreviousConfig {
    fn new(replaced: Arc<Replaced>, newest: &ActiveConfig, secret: &KeySecret) -> Self {
        let (kept, ended): (Vec<_>, Vec<_>) = replaced.rules.nodes().iter().partition(|node| {
            let limit = replaced.routes.named_limit(&node.value);
            limit.is_none_or(|limit| newest.authorization.successor(limit).is_some())
        });
        let current = newest.named_rules().into_iter().flat_map(Rules::nodes);
        let mut rules = Rules::default();
        for node in ended.into_iter().chain(current).chain(kept) {
            // The first limit of each name wins.
            drop(rules.add(node.clone()));
        }
        let domain = (NAMED_DOMAIN.into(), rules, Options { atomic: true, headers: None });
        let config = ActiveConfig::new(vec![domain], newest.responses.clone(), secret);
        Self { replaced, config: config.with_authorization(Arc::clone(&newest.authorization)) }
    }

    pub(crate) fn id(&self) -> u64 {
        self.replaced.routes.version.id
    }
}

impl Entry {
    fn is_retained(&self, now: Monotonic) -> bool {
        now < self.ends_at && now.since(self.idle_since) < IDLE_MAX
    }
}

fn route_count(entries: &[Entry]) -> usize {
    entries.iter().map(|it| it.previous.replaced.routes.route_count()).sum()
}

#[cfg(test)]
mod tests {
    use tollgate_config::{ResponseOptions, RoutesVersion};
    use tollgate_core::time::ManualClock;

    use super::*;

    const SECRET: KeySecret = KeySecret::new([3; 16]);

    fn push(history: &ConfigHistory, clock: &ManualClock, id: u64, routes: usize, at: Wall) {
        let hashes = (0..routes).map(|at| (at.to_string().into(), "".into())).collect();
        let mut version = RoutesVersion::default();
        version.id = id;
        let routes = Authorization { hashes, version: version.into(), ..Authorization::default() };
        let newest = ActiveConfig::new(Vec::new(), ResponseOptions::default(), &SECRET);
        history.push(
            Replaced { routes: routes.into(), rules: Rules::default(), at },
            &newest,
            &SECRET,
            clock,
        );
    }

    #[test]
    fn unused_configurations_are_evicted_first() {
        let clock = ManualClock::default();
        for (routes, kept) in [(5_000, vec![9, 8, 7, 1]), (9_000, vec![9, 1]), (30_000, vec![9])] {
            let history = ConfigHistory::default();
            for id in 1..10 {
                push(&history, &clock, id, routes, clock.wall());
                history.claim(clock.monotonic(), |it| it.id() == 1);
            }
            let all = history.list(clock.monotonic());
            assert_eq!(Vec::from_iter(all.iter().map(|it| it.0.routes.version.id)), kept);
        }
    }

    #[test]
    fn restart_does_not_extend_retention() {
        let clock = ManualClock::default();
        let replaced_at = clock.wall();
        clock.advance(RETENTION_MAX.saturating_sub(EXPIRY_MARGIN));
        let history = ConfigHistory::default();
        push(&history, &clock, 1, 1, replaced_at);
        assert!(matches!(history.list(clock.monotonic())[..], [(_, true)]));
        clock.advance(EXPIRY_MARGIN);
        assert!(history.list(clock.monotonic()).is_empty());
    }
}
