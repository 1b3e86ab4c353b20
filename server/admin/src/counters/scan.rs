//! Visits all counters, including those that consist only of holds.
//!
//! A concurrency limit never has a slot in the store, and a budget has none before its first
//! settlement. Their labels and quotas are in the open reservations, whose number is bounded.

use std::cell::Cell;
use std::collections::BTreeMap;

use tollgate_core::bucket::Bucket;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::store::{FULL, KeyRange, Slot};
use tollgate_core::time::Now;
use tollgate_service::decide::{DecideError, Decider};
use tollgate_service::ledger::{Groups, LedgerView};

/// The slots or estimates that are held of one counter.
#[derive(Clone, Copy)]
pub(super) struct Holders {
    /// The largest quota by which a holder was admitted.
    pub(super) quota: Quota,
    pub(super) hits: u64,
    /// The holders that are requests of routes.
    pub(super) requests: u64,
}

impl Holders {
    /// Like [`Slot::fill`], but now and with the holds.
    pub(super) fn fill(&self, bucket: &Bucket, now: Now) -> u8 {
        let used = bucket.clone().charge(&self.quota, Charge::Hits(0), now).before;
        let scaled = used.saturating_add(self.hits).saturating_mul(FULL.into());
        u8::try_from(scaled / self.quota.ceiling().max(1)).unwrap_or(FULL)
    }
}

/// Visits the counters of these groups after a key, with their holders and their time. `each`
/// returns the last key that it still needs, if it knows.
pub(super) async fn visit_all(
    decider: &Decider,
    groups: Groups,
    after: Option<Key>,
    mut each: impl FnMut(&Slot<'_>, Option<Holders>, Now) -> Option<Key>,
) -> Result<(), DecideError> {
    let visit_part = |ledger: &LedgerView<'_>| {
        let range = Cell::new(KeyRange { after, last: None });
        visit(ledger, decider.now(), &range, |slot, holders, now| {
            range.set(KeyRange { after, last: each(slot, holders, now) });
        });
    };
    Ok(decider.ledger().scan(groups, visit_part).await?)
}

/// The same for a part of the ledger. `now` is the time of a single node.
pub(super) fn visit(
    ledger: &LedgerView<'_>,
    now: Now,
    range: &Cell<KeyRange>,
    mut visit: impl FnMut(&Slot<'_>, Option<Holders>, Now),
) {
    let is_wanted = |key| range.get().contains(key);
    let mut held = BTreeMap::new();
    ledger.visit_reservations(|one| {
        let is_request = one.reservation.is_admission();
        for (part, hits) in one.holds() {
            if is_wanted(part.key) && (is_request || part.quota.is_concurrent()) {
                let none = Holders { quota: part.quota, hits: 0, requests: 0 };
                let first = || (none, part.text.clone(), part.domain, one.now);
                let (holders, ..) = held.entry(part.key).or_insert_with(first);
                holders.quota = std::cmp::max_by_key(holders.quota, part.quota, Quota::ceiling);
                holders.hits = holders.hits.saturating_add(hits);
                holders.requests += u64::from(is_request);
            }
        }
    });
    ledger.visit(now, range, |slot, now| {
        visit(slot, held.remove(&slot.key).map(|(holders, ..)| holders), now);
    });
    // Outside the range, a counter may have a slot that was skipped.
    held.retain(|key, _| is_wanted(*key));
    for (key, (holders, text, domain, now)) in held {
        let bucket = &Bucket::new(&holders.quota, now);
        let fill = holders.fill(bucket, now);
        visit(
            &Slot { key, bucket, text: &text, domain, fill, quota: holders.quota.applied() },
            Some(holders),
            now,
        );
    }
}
