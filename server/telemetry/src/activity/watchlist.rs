//! The counters that were denied or near their limit. Readers look each up in the ledger, so that
//! nobody has to scan it to learn who is limited now.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::time::Monotonic;

use super::sample::KeySample;
use super::window::Window;

/// Counters that are watched at once; the one that was seen longest ago makes room.
const COUNTERS_MAX: usize = 1_024;

/// How long a denial makes its client count as limited. A throttled client's token bucket alternates
/// between empty and one token, so its level at one instant says little.
const LIMITED_FOR: Duration = Duration::from_secs(10);

/// The longest time from a charge until its sample is collected.
const COLLECTION_DELAY_MAX: Duration = Duration::from_secs(1);

/// Counters worth a look.
#[derive(Debug, Default)]
pub struct Watchlist {
    counters: HashMap<Key, Watched>,
    /// Counts samples, to order them.
    samples: u64,
    /// The last denial of the counters that had to make room.
    evicted_denial: Option<Monotonic>,
}

/// A watched counter.
#[derive(Debug)]
pub struct Watched {
    /// The limit's name in statistics.
    pub limit: Arc<str>,
    /// The counter's label.
    pub label: Box<str>,
    /// The quota of its last sample.
    pub quota: Quota,
    /// Whether that was a tier's, an API key's or the caller's own, and not the limit's.
    pub is_overridden: bool,
    /// Whether its limit lets everything pass.
    pub is_shadow: bool,
    /// The counter's hits over the limit.
    pub over: Window,
    /// When the last denial was collected.
    denied_at: Option<Monotonic>,
    /// The time from that denial until the counter has all its hits again.
    reset_after: Duration,
    last_seen: u64,
    /// Slots of the window that have begun since then.
    idle_slots: u8,
}

impl Watched {
    /// Whether the counter had a sample in the last 10 to 20 seconds.
    pub const fn is_recent(&self) -> bool {
        self.idle_slots < 2
    }

    /// Whether a request was over its limit in the last seconds.
    pub fn is_denied_recently(&self, now: Monotonic) -> bool {
        is_recent(self.denied_at, now)
    }

    /// Whether the hits behind its last denial would still count. If its bucket is gone by then, it
    /// was reset and has not just expired.
    pub fn outlasts(&self, now: Monotonic) -> bool {
        let lifetime = self.reset_after.saturating_sub(COLLECTION_DELAY_MAX);
        self.denied_at.is_some_and(|at| now.since(at) < lifetime)
    }
}

impl Watchlist {
    /// Whether a counter that was denied in the last seconds is missing for lack of room.
    pub fn is_incomplete(&self, now: Monotonic) -> bool {
        is_recent(self.evicted_denial, now)
    }

    /// Keeps the counters for which `is_relevant` holds.
    pub fn retain(&mut self, mut is_relevant: impl FnMut(Key, &Watched) -> bool) {
        self.counters.retain(|key, watched| is_relevant(*key, watched));
    }

    /// Watches a sample's counter; true if this makes its client count as limited.
    pub(super) fn add(&mut self, sample: &KeySample, now: Monotonic) -> bool {
        self.samples += 1;
        if self.counters.len() >= COUNTERS_MAX && !self.counters.contains_key(&sample.key) {
            let oldest = self.counters.iter().min_by_key(|(_, watched)| watched.last_seen);
            if let Some((&key, watched)) = oldest {
                self.evicted_denial = self.evicted_denial.max(watched.denied_at);
                self.counters.remove(&key);
            }
        }
        let watched = self.counters.entry(sample.key).or_insert_with(|| Watched {
            limit: Arc::clone(&sample.limit),
            label: (*sample.label).into(),
            quota: sample.quota,
            is_overridden: false,
            is_shadow: false,
            over: Window::default(),
            denied_at: None,
            reset_after: Duration::ZERO,
            last_seen: 0,
            idle_slots: 0,
        });
        (watched.quota, watched.is_overridden) = (sample.quota, sample.is_overridden);
        (watched.is_shadow, watched.last_seen, watched.idle_slots) =
            (sample.is_shadow, self.samples, 0);
        if !sample.is_over {
            return false;
        }
        let is_first_denial = !watched.is_denied_recently(now);
        (watched.denied_at, watched.reset_after) = (Some(now), sample.reset_after);
        // A denial that no sampler picked has happened all the same.
        watched.over.add(sample.hits.max(u64::from(watched.over.total() == 0)));
        is_first_denial
    }

    pub(super) fn rotate(&mut self) {
        for watched in self.counters.values_mut() {
            watched.over.rotate();
            watched.idle_slots = watched.idle_slots.saturating_add(1);
        }
    }
}

fn is_recent(denied_at: Option<Monotonic>, now: Monotonic) -> bool {
    denied_at.is_some_and(|at| now.since(at) < LIMITED_FOR)
}
