//! Bounds the calls that made-up tokens cause.
//!
//! Each call that finds no active token spends a budget. Once that is spent, the addresses that
//! spent it wait, and others still get their calls from a reserve of the same size.

use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::time::Instant;
use tollgate_runtime::stream::subscriber_prefix;

/// The budget holds the calls of this long.
const BURST: Duration = Duration::from_secs(1);

/// An address counts as a cause for this long after its last inactive token.
const SUSPECT_TIME: Duration = Duration::from_secs(10);

const SUSPECTS_MAX: usize = 16_384;

pub(super) struct Throttle {
    interval: Duration,
    /// When the calls so far are paid off.
    spent_until: Mutex<Option<Instant>>,
    suspects: Cache<Option<IpAddr>, Instant>,
}

impl Throttle {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, spent_until: Mutex::default(), suspects: Cache::new(SUSPECTS_MAX) }
    }

    /// Whether an unknown token from this address may cause a call.
    pub(super) fn admits(&self, source: Option<IpAddr>, now: Instant) -> bool {
        let spent = self.spent_until.lock().map_or(Duration::ZERO, |until| until - now);
        let is_suspect =
            || self.suspects.get(&source.map(subscriber_prefix)).is_some_and(|until| now < until);
        let burst = BURST.max(self.interval);
        spent < burst || spent < burst * 2 && !is_suspect()
    }

    /// Counts a call that found no active token.
    pub(super) fn charge(&self, source: Option<IpAddr>, now: Instant) {
        let mut until = self.spent_until.lock();
        let next = until.unwrap_or(now).max(now) + self.interval;
        let is_suspect =
            self.suspects.get(&source.map(subscriber_prefix)).is_some_and(|until| now < until);
        // The calls that were in flight when the budget ran out must not spend the reserve.
        let most = now + BURST.max(self.interval) * 3 / 2;
        *until = Some(if is_suspect { next.min(most.max(until.unwrap_or(now))) } else { next });
        self.suspects.insert(source.map(subscriber_prefix), now + SUSPECT_TIME);
    }
}
