//! The counters that were denied or near their limit. Readers look each up in the ledger, so that
//! nobody has to scan it to learn who is limited now.

use std::collections::HashMap;
use std::sync::Arc;

use tollgate_core::key::Key;
use tollgate_core::limit::Quota;

use super::sample::KeySample;
use super::window::Window;

/// Counters that are watched at once; the one that was seen longest ago makes room.
const COUNTERS_MAX: usize = 256;

/// Counters worth a look.
#[derive(Debug, Default)]
pub struct Watchlist {
    counters: HashMap<Key, Watched>,
    /// Counts samples, to order them.
    samples: u64,
}

/// A watched counter.
#[derive(Debug)]
pub struct Watched {
    /// Its limit's name in statistics.
    pub limit: Arc<str>,
    /// Its label.
    pub label: Box<str>,
    /// The quota of its last sample.
    pub quota: Quota,
    /// Whether that was a tier's, an API key's or the caller's own, and not the limit's.
    pub is_overridden: bool,
    /// Whether its limit lets everything pass.
    pub is_shadow: bool,
    /// Its hits over the limit.
    pub over: Window,
    last_seen: u64,
    /// Slots of the window that have begun since then.
    idle_slots: u8,
}

impl Watched {
    /// Whether it had a sample in the last 10 to 20 seconds.
    pub const fn is_recent(&self) -> bool {
        self.idle_slots < 2
    }
}

impl Watchlist {
    /// Keeps the counters for which `is_relevant` holds.
    pub fn retain(&mut self, mut is_relevant: impl FnMut(Key, &Watched) -> bool) {
        self.counters.retain(|key, watched| is_relevant(*key, watched));
    }

    /// Watches a sample's counter; true if this is its first denial in the window.
    pub(super) fn add(&mut self, sample: &KeySample) -> bool {
        self.samples += 1;
        if self.counters.len() >= COUNTERS_MAX && !self.counters.contains_key(&sample.key) {
            let oldest = self.counters.iter().min_by_key(|(_, watched)| watched.last_seen);
            if let Some((&key, _)) = oldest {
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
            last_seen: 0,
            idle_slots: 0,
        });
        (watched.quota, watched.is_overridden) = (sample.quota, sample.is_overridden);
        (watched.is_shadow, watched.last_seen, watched.idle_slots) =
            (sample.is_shadow, self.samples, 0);
        let is_first_denial = sample.is_over && watched.over.total() == 0;
        watched.over.add(if sample.is_over { sample.hits } else { 0 });
        is_first_denial
    }

    pub(super) fn rotate(&mut self) {
        for watched in self.counters.values_mut() {
            watched.over.rotate();
            watched.idle_slots = watched.idle_slots.saturating_add(1);
        }
    }
}
