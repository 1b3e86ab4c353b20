//! The collector's summary of the samples. Readers see it under one lock, which no decision takes.

use tollgate_core::time::{Monotonic, NANOS_PER_SECOND};

use super::events::Event;
use super::history::History;
use super::limits::LimitTable;
use super::ring::Ring;
use super::sample::{DecisionSample, KeySample, SampleVerdict};
use super::watchlist::Watchlist;
use super::window::{SLOT_SECONDS, SLOTS};

/// Decisions in each of the two rings.
const DECISIONS_MAX: usize = 2_048;

/// Lines of the log that are kept.
const EVENTS_MAX: usize = 1_024;

/// A node's recent activity.
#[derive(Debug, Default)]
pub struct Collected {
    /// The traffic of each API.
    pub history: History,
    /// The last minute of each limit.
    pub limits: LimitTable,
    /// Counters that were denied or near their limit.
    pub watchlist: Watchlist,
    /// Allowed requests.
    pub allowed: Ring<DecisionSample, DECISIONS_MAX>,
    /// All other decisions. They have their own ring, so that allowed ones do not push them out.
    pub denied: Ring<DecisionSample, DECISIONS_MAX>,
    /// Lines of the log.
    pub events: Ring<Event, EVENTS_MAX>,
    /// The number of the newest item in the rings, which share one sequence.
    pub newest: u64,
    /// Grows with each event and each newly denied counter: with what an operator should see at
    /// once.
    pub changes: u64,
    /// Samples of limits beyond the table's bound.
    pub(super) dropped: u64,
    /// The windows' newest slot.
    slot: u64,
}

impl Collected {
    /// Moves the windows on to `now`.
    pub(super) fn advance(&mut self, now: Monotonic) {
        let slot = now.as_nanos() / NANOS_PER_SECOND / SLOT_SECONDS;
        for _ in 0..slot.saturating_sub(self.slot).min(SLOTS as u64) {
            self.limits.rotate();
            self.watchlist.rotate();
        }
        self.slot = self.slot.max(slot);
    }

    pub(super) fn add_key(&mut self, sample: &KeySample, now: Monotonic) {
        self.dropped += u64::from(!self.limits.add(sample));
        if sample.is_over || sample.is_near {
            self.changes += u64::from(self.watchlist.add(sample, now));
        }
    }

    pub(super) fn add_decision(&mut self, mut sample: DecisionSample) {
        sample.details.subject.shrink();
        self.newest += 1;
        let is_allowed = sample.verdict == SampleVerdict::Allow;
        if is_allowed { &mut self.allowed } else { &mut self.denied }.push(self.newest, sample);
    }

    pub(super) fn add_event(&mut self, event: Event) {
        self.newest += 1;
        self.changes += 1;
        self.events.push(self.newest, event);
    }
}
