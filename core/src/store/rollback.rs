//! Applies decisions made outside the shard: rollbacks, and penalties for hits refused from a
//! denial cache.

use std::collections::VecDeque;

use super::charge_request::ChargeRequest;
use super::shard::Shard;
use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::QuotaSource;
use crate::time::{LogTime, Now};

/// The counters of a shard that have lately lost all their hits: by a reset, an eviction or a
/// refund. Undoing an earlier charge there would take the hits of other requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clearings {
    /// The low half of each key and its time, oldest first.
    pub recent: VecDeque<(u64, LogTime)>,
    /// The latest time that has left `recent`. It stands for every counter.
    pub earlier: Option<LogTime>,
    /// The latest purge of a durable counter, from feature level 23.
    pub purged_at: LogTime,
}

impl Clearings {
    /// An undo follows its charge within moments, and a store has hundreds of shards.
    pub const RECENT_MAX: usize = 8;

    fn add(&mut self, key: Key, mut at: LogTime) {
        if let Some(same) = self.recent.iter().position(|(other, _)| *other == key.low()) {
            at = self.recent.remove(same).map_or(at, |(_, before)| at.max(before));
        } else if self.recent.len() >= Self::RECENT_MAX {
            self.earlier = self.earlier.max(self.recent.pop_front().map(|(_, at)| at));
        }
        self.recent.push_back((key.low(), at));
    }

    fn latest(&self, key: Key) -> Option<LogTime> {
        let own = self.recent.iter().find(|(other, _)| *other == key.low());
        self.earlier.max(own.map(|(_, at)| *at))
    }
}

impl Shard {
    /// Undoes a charge that was admitted at `charged_at` and found `before` hits, unless its counter
    /// was cleared since: see [`Bucket::undo`].
    pub fn undo<'a>(
        &mut self,
        request: impl Into<ChargeRequest<'a>>,
        before: u64,
        charged_at: Now,
        now: Now,
    ) {
        let request = self.as_counted(request.into(), charged_at);
        let is_cleared = self.clearings.latest(request.key) >= Some(charged_at.log);
        self.give_back(&request, is_cleared, charged_at, now, |bucket, hits, now| {
            bucket.undo(request.quota, hits, before, charged_at, now);
        });
    }

    /// The form of [`Self::undo`] that every feature level knows. It skips an evictable counter
    /// after any eviction, reset, refund or change of rate in the shard.
    pub fn roll_back<'a>(
        &mut self,
        request: impl Into<ChargeRequest<'a>>,
        charged_at: Now,
        now: Now,
    ) {
        let request = self.as_counted(request.into(), charged_at);
        let is_cleared = self.last_refund >= Some(charged_at.log);
        self.give_back(&request, is_cleared, charged_at, now, |bucket, hits, now| {
            bucket.roll_back(request.quota, hits, charged_at, now);
        });
    }

    /// An earlier charge with the key that the ledger chose for it.
    fn as_counted<'a>(&self, request: ChargeRequest<'a>, charged_at: Now) -> ChargeRequest<'a> {
        let ChargeRequest { key, quota, charge: Charge::Hits(hits), .. } = request else {
            return request;
        };
        let is_other = quota.values_max > 0 && self.was_charged_to_others(key, hits, charged_at);
        ChargeRequest { key: if is_other { key.for_other_values() } else { key }, ..request }
    }

    /// A durable counter knows itself whether it was cleared.
    fn give_back(
        &mut self,
        request: &ChargeRequest<'_>,
        is_cleared: bool,
        charged_at: Now,
        now: Now,
        change: impl Fn(&mut Bucket, u64, Now),
    ) {
        let now = self.advance_clock(now);
        let Charge::Hits(hits) = request.charge else { return };
        let durable = self.refund_account(request, hits, charged_at);
        if durable.is_some() || is_cleared {
            return;
        }
        let Some(at) = self.find(request.key) else { return };
        let Some(slot) = self.slots.at_mut(at) else { return };
        let before = slot.bucket.heap_bytes();
        change(&mut slot.bucket, hits, now);
        let (after, domain) = (slot.bucket.heap_bytes(), slot.domain);
        self.note_other_change(at);
        self.resize(at, domain, before, after);
        self.peek(request.key, request.quota, now);
    }

    /// Counts hits refused from a denial cache as one early hit, if the bucket's penalty wait is
    /// running. Spends nothing.
    pub fn penalize<'a>(&mut self, request: impl Into<ChargeRequest<'a>>, now: Now) {
        let request = request.into();
        let now = self.advance_clock(now);
        let Some(at) = self.find(request.key) else { return };
        let Some(slot) = self.slots.at_mut(at) else { return };
        if matches!(request.charge, Charge::Hits(1..)) && slot.bucket.is_early(now) {
            slot.bucket.charge(request.quota, request.charge, now);
            self.note_other_change(at);
        }
    }

    /// Records a charge that [frees capacity](frees_capacity).
    #[cold]
    pub(super) fn note_freed(&mut self, cell: u16, charge: Charge, outcome: &Outcome) {
        let now = self.latest().log;
        self.last_refund = Some(now);
        if matches!(charge, Charge::Refund(_)) && outcome.after == 0 {
            // The calls of a batch are concurrent, so the refund may count as the last of them.
            self.add_clearing(cell, LogTime::from_nanos(now.as_nanos().saturating_sub(1)));
        }
    }

    /// Records the reset or eviction of a counter.
    pub(super) fn note_cleared(&mut self, cell: u16) {
        self.last_refund = Some(self.latest().log);
        self.add_clearing(cell, self.latest().log);
    }

    /// Only a charge with a source is ever undone, and older replicas must reach the same state.
    fn add_clearing(&mut self, cell: u16, at: LogTime) {
        if let Some(slot) = self.slots.at(cell)
            && self.quotas.at(cell).source != QuotaSource::UNKNOWN
        {
            self.clearings.add(slot.key, at);
        }
    }
}

/// Whether this charge frees hits other than by time passing.
pub(super) fn frees_capacity(request: &ChargeRequest<'_>, bucket: &Bucket) -> bool {
    matches!(request.charge, Charge::Refund(1..)) || bucket.changes_rate(request.quota)
}

#[cfg(test)]
#[path = "rollback_tests.rs"]
mod tests;
