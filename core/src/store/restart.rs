//! Moves a saved shard into a restarted ledger, which may have other bounds and so other shards.

use super::atomic::Shards;
use super::charge_request::{ChargeRequest, KeyText};
use super::eviction::Demand;
use super::shard::{OVERHEAD_BYTES, Shard};
use crate::descriptor::Charge;
use crate::key::HoldKey;
use crate::limit::{Quota, Unit};
use crate::time::Now;

/// Copies the evictable counters, holds and leases of `saved` into `shards`. A smaller ledger evicts
/// as usual. Returns the number of counters for which it had no room even then.
pub fn adopt(shards: &mut impl Shards, saved: &Shard, now: Now) -> usize {
    let (quota, mut refused) = (&Quota::per_unit(0, Unit::Second), 0);
    for slot in saved.slots.iter().filter(|slot| !slot.is_expired(&saved.cold_start, now)) {
        let Some(shard) = shards.shard(slot.key).filter(|it| it.slot(slot.key).is_none()) else {
            continue;
        };
        let (text, domain) = (saved.texts.at(slot.text), saved.domains.tag(slot.domain));
        let (key, charge) = (slot.key, Charge::Hits(0));
        let request = ChargeRequest { key, quota, charge, domain, text: KeyText::Rendered(text) };
        let bytes = OVERHEAD_BYTES + text.len() + slot.bucket.heap_bytes();
        shard.extend_cold_start(Some(saved.cold_start.counts_until));
        let stored = shard.make_room(&Demand::new(&request, 1, bytes, &[]), now).and_then(|()| {
            shard.insert(&request, slot.bucket.clone(), text, slot.fill, slot.origin)
        });
        refused += usize::from(stored.is_err());
    }
    for (key, end, id, hits) in saved.holds.iter() {
        if let Some(shard) = shards.shard(key) {
            shard.holds.add(key, HoldKey { end, id }, hits);
        }
    }
    for (key, leased) in &saved.leases.by_key {
        if let Some(shard) = shards.shard(*key) {
            shard.leases.by_key.insert(*key, leased.clone());
        }
    }
    refused
}
