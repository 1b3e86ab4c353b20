//! Applies decisions made outside the shard: rollbacks, and penalties for hits refused from a
//! denial cache.

use super::charge_request::ChargeRequest;
use super::shard::Shard;
use crate::bucket::Bucket;
use crate::descriptor::Charge;
use crate::time::Now;

impl Shard {
    /// Rolls back a charge admitted at `charged_at`, never leaving more capacity than if it had not
    /// been made: see [`Bucket::roll_back`].
    ///
    /// A bucket does not track whose hits it counts. So nothing is rolled back if they may now be
    /// others': after an eviction or reset in this shard, a refund, or a token bucket's rate
    /// change. The charge then counts until its window passes or its bucket refills, which is safe,
    /// and rare because rollbacks follow within moments. A durable counter tracks that itself.
    pub fn roll_back<'a>(
        &mut self,
        request: impl Into<ChargeRequest<'a>>,
        charged_at: Now,
        now: Now,
    ) {
        let request = request.into();
        let now = self.advance_clock(now);
        let Charge::Hits(hits) = request.charge else { return };
        let roll_back =
            |bucket: &mut Bucket| bucket.roll_back(request.quota, hits, charged_at, now);
        if self.accounts.update(request.key, roll_back).is_some()
            || self.last_refund.is_some_and(|at| at >= charged_at.log)
        {
            return;
        }
        let Some(at) = self.find(request.key) else { return };
        let Some(slot) = self.slots.at_mut(at) else { return };
        let before = slot.bucket.heap_bytes();
        slot.bucket.roll_back(request.quota, hits, charged_at, now);
        let (after, domain) = (slot.bucket.heap_bytes(), slot.domain);
        self.resize(domain, before, after);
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
        }
    }

    /// Records that hits were freed other than by time passing.
    pub(super) fn note_refund(&mut self) {
        self.last_refund = Some(self.latest().log);
    }
}

/// Whether this charge frees hits other than by time passing.
pub(super) fn frees_capacity(request: &ChargeRequest<'_>, bucket: &Bucket) -> bool {
    matches!(request.charge, Charge::Refund(1..)) || bucket.changes_rate(request.quota)
}

#[cfg(test)]
#[path = "rollback_tests.rs"]
mod tests;
