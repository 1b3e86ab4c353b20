//! The ledger as a grantor: a shard's leases, and how they move hits into its buckets.
//!
//! Leased hits count like a reservation's holds: other requests are evaluated as if they were
//! spent, and they neither refill nor age. Charges only read the leases, so that rolling one back
//! cannot lose a settlement. A lease past its term counts until a renewal or a sweep settles it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::charge_request::{ChargeRequest, KeyText};
use super::holds::HeldHits;
use super::shard::Shard;
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
#[cfg(test)]
use crate::lease::defects::{self, Defect};
use crate::lease::{Grant, LeaseBook, LeaseTotals, Offer, renewal_interval};
use crate::limit::QuotaSource;
use crate::limit::{Mode, Quota};
use crate::operands::LeaseOp;
use crate::time::{Now, Wall};

/// Leases of one shard.
pub const LEASES_MAX: usize = 1_024;
/// Limits for which a shard keeps totals.
pub const LEASE_TOTALS_MAX: usize = 1_024;
/// The last hits of a budget are always decided exactly.
const TAIL_MIN: u64 = 16;
/// In [`Mode::Auto`], so is this last part of it.
const TAIL_DIVISOR: u64 = 20;

/// A shard's leases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    /// The buckets that have any.
    pub by_key: BTreeMap<Key, LeasedBucket>,
    /// Lifetime counts of each limit's leased hits.
    pub totals: BTreeMap<DomainTag, LeaseTotals>,
}

/// The leases on one bucket, with all that is needed to settle them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedBucket {
    /// The quota of the latest renewal.
    pub quota: Quota,
    /// The tag of the bucket's limit.
    pub domain: DomainTag,
    /// The key's label.
    pub text: Box<str>,
    /// The end of the fixed window that the leases belong to.
    pub window_end: Option<Wall>,
    /// Spent hits for which a full store had no bucket yet.
    pub unsettled: u64,
    /// The leases.
    pub book: LeaseBook,
}

impl LeasedBucket {
    /// Hits that count against the bucket and are not in it.
    pub fn held(&self, now: Now) -> u64 {
        if self.has_lapsed(now) { 0 } else { self.book.held().saturating_add(self.unsettled) }
    }

    /// The bucket's count towards [`LEASES_MAX`].
    pub(super) fn count(&self) -> usize {
        self.book.leases().len().max(1)
    }

    fn has_lapsed(&self, now: Now) -> bool {
        self.window_end.is_some_and(|end| end <= now.epoch)
    }

    fn needs_settling(&self, now: Now) -> bool {
        self.has_lapsed(now) || self.unsettled > 0 || self.book.has_expired(now.log)
    }

    /// Ends the leases whose term or window is over.
    fn expire(&mut self, now: Now) -> LeaseTotals {
        if self.has_lapsed(now) {
            let lapsed = std::mem::take(&mut self.book).held();
            self.unsettled = 0;
            return LeaseTotals { lapsed, ..LeaseTotals::default() };
        }
        let expired = self.book.expire(now.log);
        self.unsettled = self.unsettled.saturating_add(expired);
        LeaseTotals { expired, ..LeaseTotals::default() }
    }
}

impl Leases {
    /// Adds the leases on `key` to its holds.
    pub(super) fn add_to(&self, held: HeldHits, key: Key, now: Now) -> HeldHits {
        let Some(leased) = self.by_key.get(&key) else { return held };
        #[cfg(test)]
        if defects::is_planted(Defect::ChargeAtGrant) {
            return held;
        }
        // Waits assume that the hits will be spent, and so count for a window.
        let window = Duration::from_nanos(leased.quota.window.nanos());
        let counts_for = leased.window_end.map_or(window, |end| end.since(now.epoch));
        held.with_leased(leased.held(now), now.log.plus(counts_for))
    }

    pub(super) fn count(&self) -> usize {
        self.by_key.values().map(LeasedBucket::count).sum()
    }

    /// Puts back a bucket that was taken out, and adds to its limit's totals.
    fn put(&mut self, key: Key, leased: LeasedBucket, totals: LeaseTotals) {
        let has_room = self.totals.len() < LEASE_TOTALS_MAX;
        let is_known = self.totals.contains_key(&leased.domain);
        if totals != LeaseTotals::default() && (has_room || is_known) {
            *self.totals.entry(leased.domain).or_default() += totals;
        }
        if leased.unsettled > 0 || !leased.book.leases().is_empty() {
            self.by_key.insert(key, leased);
        }
    }
}

impl Shard {
    /// Settles a renewal and grants what the bucket can spare. `None` if it was overtaken.
    pub fn renew_lease(&mut self, lease: &LeaseOp, now: Now) -> Option<Grant> {
        let now = self.advance_clock(now);
        let op = &lease.op;
        let known = self.leases.by_key.remove(&op.key);
        let own_count = known.as_ref().map_or(0, LeasedBucket::count);
        let mut leased = known.unwrap_or_else(|| LeasedBucket {
            quota: op.quota,
            domain: op.domain,
            text: op.text.clone(),
            window_end: None,
            unsettled: 0,
            book: LeaseBook::default(),
        });
        leased.quota = op.quota;
        let mut totals = leased.expire(now);
        let settled = leased.book.settle(&lease.renewal);
        // Counting scans the shard's leases, so only a new lease pays for it.
        let is_new = leased.book.held_by(lease.renewal.id) == 0;
        let is_refused = is_new && self.leases.count() + own_count >= LEASES_MAX;
        let grant = settled.map(|settled| {
            (totals.spent, totals.returned) = (settled.spent, settled.returned);
            leased.unsettled = leased.unsettled.saturating_add(settled.spent);
            self.spend_unsettled(op.key, &mut leased, now);
            let before = leased.book.held();
            let grant = self.grant(lease, &mut leased, is_refused, now);
            totals.granted = leased.book.held() - before;
            grant
        });
        #[cfg(test)]
        if defects::is_planted(Defect::ChargeAtGrant) {
            self.charge_leased(op.key, &leased, totals.granted, now);
        }
        self.leases.put(op.key, leased, totals);
        // Updates the slot's fill.
        self.peek(op.key, &op.quota, now);
        grant
    }

    fn grant(
        &mut self,
        lease: &LeaseOp,
        leased: &mut LeasedBucket,
        is_refused: bool,
        now: Now,
    ) -> Grant {
        let (key, quota) = (lease.op.key, &lease.op.quota);
        let mut copy = self.copy_bucket(key, quota, now);
        let peeked = copy.charge(quota, Charge::Hits(0), now);
        let reserved = self.holds.current(key, now.log).total();
        let left = peeked.remaining.saturating_sub(reserved + leased.unsettled);
        let ends_with_window = quota.algorithm.resets_at_once();
        leased.window_end = ends_with_window.then(|| now.epoch.plus(peeked.reset_after));
        let term = lease.renewal.round_trip.unwrap_or_default().term();
        let term = if ends_with_window { term.min(peeked.reset_after) } else { term };
        let tail = match lease.mode {
            _ if is_refused || quota.limit == 0 => u64::MAX,
            Mode::Exact => u64::MAX,
            Mode::Leased => TAIL_MIN,
            Mode::Auto => TAIL_MIN.max(quota.burst() / TAIL_DIVISOR),
        };
        let offer = Offer { left, tail, term };
        let keep = leased.book.grant(&lease.renewal, &lease.holder, offer, now.log);
        let held = leased.book.held_by(lease.renewal.id);
        if lease.mode == Mode::Exact {
            return Grant { held, ..Grant::NONE };
        }
        // A penalty has to see every early hit.
        let is_exhausted = peeked.remaining == 0 && quota.penalty.is_none();
        let denial = is_exhausted.then(|| copy.charge(quota, Charge::Hits(1), now).retry_after);
        let (interval, reset_after) = (renewal_interval(quota), peeked.reset_after);
        // Replies are replicated state, and older members count only what is in the bucket.
        let beside = lease.renewal.round_trip.map_or(0, |_| reserved + leased.unsettled);
        let (retry_after, counted) = (denial.flatten(), peeked.before.saturating_add(beside));
        Grant { held, keep, term, interval, reset_after, retry_after, counted }
    }

    /// Whether [`Self::expire_leases`] has anything to do.
    pub fn has_expired_leases(&self, now: Now) -> bool {
        self.leases.by_key.values().any(|leased| leased.needs_settling(now))
    }

    /// Counts the hits of expired leases as spent.
    pub fn expire_leases(&mut self, now: Now) {
        let now = self.advance_clock(now);
        let expired = self.leases.by_key.extract_if(.., |_, leased| leased.needs_settling(now));
        for (key, mut leased) in expired.collect::<Vec<_>>() {
            let totals = leased.expire(now);
            self.spend_unsettled(key, &mut leased, now);
            self.leases.put(key, leased, totals);
        }
    }

    /// The shard's leases and their totals.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Moves spent hits into the bucket, whose leases are taken out of the shard.
    fn spend_unsettled(&mut self, key: Key, leased: &mut LeasedBucket, now: Now) {
        #[cfg(test)]
        if defects::is_planted(Defect::ChargeAtGrant) {
            leased.unsettled = 0;
        }
        if self.charge_leased(key, leased, leased.unsettled, now) {
            leased.unsettled = 0;
        }
    }

    /// Counts hits that were admitted already, even beyond a limit that was lowered since. False if
    /// the store is full.
    fn charge_leased(&mut self, key: Key, leased: &LeasedBucket, hits: u64, now: Now) -> bool {
        if hits == 0 {
            return true;
        }
        let quota = leased.quota.for_admitted();
        let (domain, text) = (leased.domain, KeyText::Rendered(&leased.text));
        let request = ChargeRequest {
            key,
            quota: &quota,
            charge: Charge::Hits(hits),
            domain,
            text,
            tier: None,
            thresholds: None,
        };
        match self.charge_with(&request, &[key], None, now) {
            Ok(outcome) if outcome.over => {
                // These are not the numbers that the counter should remember.
                let unbounded = Quota { source: QuotaSource::UNKNOWN, ..quota.unbounded() };
                let request = ChargeRequest { quota: &unbounded, ..request };
                self.charge_with(&request, &[key], None, now).is_ok()
            }
            charged => charged.is_ok(),
        }
    }
}
