//! How a shard treats unknown keys during its ledger's cold start.
//!
//! A limit may have such keys start spent: see [`Bucket::for_unknown_key`]. [`SlotOrigin`] then
//! decides when a slot may be dropped. A manually reopened slot stays, because dropping it would
//! close the limit again. A slot equivalent to an unknown key is evicted first, so a flood of
//! denied keys cannot fill the shard.

use super::charge_request::ChargeRequest;
use super::holds::HeldHits;
use super::shard::{Shard, ShardBounds};
use super::slots::Slot;
use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::limit::{ColdStartMode, Quota};
use crate::time::{LogTime, Now};

/// A ledger's start time and the end of its cold start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColdStart {
    /// The start time; earlier hits are lost.
    pub at: Now,
    /// From this time, no key seen here would start spent.
    pub counts_until: LogTime,
}

/// How a slot differs from an unknown key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum SlotOrigin {
    /// Hits were charged to the bucket.
    #[default]
    Charged,
    /// No difference: the key started spent and has admitted nothing.
    AssumedSpent,
    /// Hits were refunded or reset; without the slot the key would start spent.
    Reopened,
}

impl Slot {
    /// Whether the slot can be dropped without effect.
    pub(super) fn is_expired(&self, cold_start: &ColdStart, now: Now) -> bool {
        let is_retained = self.origin == SlotOrigin::Reopened && now.log < cold_start.counts_until;
        self.bucket.is_expired(now) && !is_retained
    }
}

impl Shard {
    /// An empty shard of a ledger with this start time. [`Shard::new`] creates one without a cold
    /// start.
    pub fn starting_at(started_at: Now, bounds: ShardBounds) -> Self {
        let mut shard = Self::new(bounds);
        shard.cold_start.at = started_at;
        shard.advance_clock(started_at);
        shard
    }

    /// When its ledger started without counters.
    pub fn started_at(&self) -> Now {
        self.cold_start.at
    }

    /// A copy of the bucket that a charge of `key` would use at `now`, and what is held of it.
    pub fn inspect(&self, key: Key, quota: &Quota, now: Now) -> (Bucket, HeldHits) {
        (self.copy_bucket(key, quota, now), self.held(key, now))
    }

    pub(super) fn copy_bucket(&self, key: Key, quota: &Quota, now: Now) -> Bucket {
        match self.slot(key) {
            Some(slot) => slot.bucket.clone(),
            None => Bucket::for_unknown_key(quota, self.cold_start.at, now).0,
        }
    }

    /// Lets a durable counter remember its spent top-ups beyond a [reset](Self::reset).
    pub(crate) fn keep_refundable(&mut self, key: Key) {
        let now = self.latest();
        self.accounts.update(key, |bucket| {
            if let Bucket::Account(account) = bucket {
                account.keep_refundable(now);
            }
        });
    }

    /// Resets the key's bucket; true if there was one.
    pub fn reset(&mut self, key: Key) -> bool {
        let now = self.latest();
        let Some(at) = self.find(key) else {
            return self.accounts.update(key, |bucket| bucket.reset(now)).is_some();
        };
        self.note_cleared(at);
        if now.log >= self.cold_start.counts_until {
            self.remove(at);
            return true;
        }
        let Some(slot) = self.slots.at_mut(at) else { return false };
        let (before, domain) = (slot.bucket.heap_bytes(), slot.domain);
        slot.bucket.reset(now);
        (slot.fill, slot.origin) = (0, SlotOrigin::Reopened);
        let after = slot.bucket.heap_bytes();
        self.note_other_change(at);
        self.resize(at, domain, before, after);
        true
    }

    /// Whether a sweep of the whole would free anything.
    pub fn has_expired(&self, now: Now) -> bool {
        self.slots.iter().any(|slot| slot.is_expired(&self.cold_start, now))
    }

    /// Records until when a key seen here would start spent.
    pub(super) fn extend_cold_start(&mut self, until: Option<LogTime>) {
        self.cold_start.counts_until = self.cold_start.counts_until.max(until.unwrap_or_default());
    }

    /// Whether the charge refunds a key that would start spent.
    pub(super) fn reopens(&mut self, request: &ChargeRequest<'_>, now: Now) -> bool {
        let starts_spent = request.quota.cold_start == ColdStartMode::Spent;
        if !starts_spent || !matches!(request.charge, Charge::Refund(1..)) {
            return false;
        }
        let (_, until) = Bucket::for_unknown_key(request.quota, self.cold_start.at, now);
        self.extend_cold_start(until);
        until.is_some()
    }
}

impl SlotOrigin {
    /// The origin of a new key's slot after its first charge; `None` if no slot is needed.
    /// `is_spent` is whether the key starts spent.
    pub(super) fn for_new_key(
        request: &ChargeRequest<'_>,
        is_spent: bool,
        outcome: &Outcome,
    ) -> Option<Self> {
        match request.charge {
            Charge::Hits(0) | Charge::Refund(0) => None,
            Charge::Hits(_) if is_spent => Some(Self::AssumedSpent.after(request, outcome)),
            // A slot without hits would stay for months, or for ever.
            Charge::Hits(_) if request.quota.is_long_term() && outcome.after == 0 => None,
            Charge::Hits(_) => Some(Self::Charged),
            // Refunding a fresh bucket has no effect.
            Charge::Refund(_) => is_spent.then_some(Self::Reopened),
        }
    }

    /// The origin after a charge with this `outcome`.
    pub(super) fn after(self, request: &ChargeRequest<'_>, outcome: &Outcome) -> Self {
        let is_counted = || {
            matches!(request.charge, Charge::Hits(1..))
                && (!outcome.over || request.quota.overdraws())
        };
        if self == Self::AssumedSpent && is_counted() { Self::Charged } else { self }
    }
}

#[cfg(test)]
#[path = "cold_start_tests.rs"]
mod tests;
