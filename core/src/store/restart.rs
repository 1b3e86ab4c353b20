//! Moves a saved shard into a restarted or restored ledger, which may have other shards.

use super::accounts::DurableCounter;
use super::atomic::Shards;
use super::charge_request::{ChargeRequest, KeyText};
use super::eviction::Demand;
use super::leases::LEASES_MAX;
use super::shard::{OVERHEAD_BYTES, Shard};
use super::slots::Slot;
use crate::descriptor::Charge;
use crate::key::{HoldKey, Key};
use crate::limit::{Quota, Unit};
use crate::time::Now;

/// Copies the evictable counters, holds and leases of `saved` into `shards`. A smaller ledger evicts
/// as usual. Returns the number of counters for which it had no room even then.
pub fn adopt(shards: &mut impl Shards, saved: &Shard, now: Now) -> usize {
    let refused = copy_slots(shards, saved, &|_| true, now);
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

/// Applies a [`LastingBatch`](super::LastingBatch): drops the `removed` counters, and replaces others
/// by those of `newer`. Returns the number of counters for which there was no room.
pub fn replace(shards: &mut impl Shards, removed: &[Key], newer: &Shard, now: Now) -> usize {
    for key in removed.iter().copied().chain(newer.slots.iter().map(|slot| slot.key)) {
        if let Some(shard) = shards.shard(key)
            && let Some(at) = shard.find(key)
        {
            shard.remove(at);
        }
    }
    copy_slots(shards, newer, &|_| true, now)
}

/// Copies all counters and leases of `from` whose labels `keep` accepts, but no holds. Of two copies
/// of a counter, the one with more hits stays. Returns how many evictable ones found no room.
pub fn merge(
    shards: &mut impl Shards,
    from: &Shard,
    keep: &dyn Fn(&str) -> bool,
    now: Now,
) -> usize {
    let mut refused = copy_slots(shards, from, keep, now);
    let rank =
        |it: &DurableCounter| it.account().map(|it| (it.has_records(), it.window.ends, it.hits));
    for (key, counter) in from.accounts.iter_after(None).filter(|(_, it)| keep(&it.text)) {
        let Some(shard) = shards.shard(key) else { continue };
        if let Some(at) = shard.find(key) {
            shard.remove(at);
        }
        if shard.accounts.get(key).is_none_or(|own| rank(own) < rank(counter)) {
            shard.accounts.set(key, Some(counter.clone()));
        }
    }
    for (key, leased) in from.leases.by_key.iter().filter(|(_, it)| keep(&it.text)) {
        match shards.shard(*key).filter(|it| it.leases.count() + leased.count() <= LEASES_MAX) {
            Some(shard) => drop(shard.leases.by_key.insert(*key, leased.clone())),
            None => refused += 1,
        }
    }
    refused
}

fn copy_slots(
    shards: &mut impl Shards,
    saved: &Shard,
    keep: &dyn Fn(&str) -> bool,
    now: Now,
) -> usize {
    let (quota, mut refused) = (&Quota::per_unit(0, Unit::Second), 0);
    for at in 0..saved.cell_count() {
        let live = saved.slots.at(at).filter(|slot| !slot.is_expired(&saved.cold_start, now));
        let Some(slot) = live else { continue };
        let (text, domain) = (saved.texts.at(slot.text), saved.domains.tag(slot.domain));
        let is_new = |it: &&mut Shard| it.slot(slot.key).is_none_or(|own| own.fill < slot.fill);
        let Some(shard) = shards.shard(slot.key).filter(is_new) else { continue };
        if !keep(text) || shard.accounts.get(slot.key).is_some() {
            continue;
        }
        if let Some(at) = shard.find(slot.key) {
            shard.remove(at);
        }
        let (key, charge) = (slot.key, Charge::Hits(0));
        let request = ChargeRequest {
            key,
            quota,
            charge,
            domain,
            text: KeyText::Rendered(text),
            tier: None,
            thresholds: None,
        };
        let bytes = OVERHEAD_BYTES + text.len() + slot.bucket.heap_bytes();
        shard.extend_cold_start(Some(saved.cold_start.counts_until));
        let room = shard.make_room(&Demand::new(&request, 1, bytes, &[]), now);
        let Some(text) = room.ok().and_then(|()| shard.texts.insert(text)) else {
            refused += 1;
            continue;
        };
        let copy = Slot { text, domain: shard.domains.add(domain), ..slot.clone() };
        shard.put(copy, saved.quotas.at(at), saved.provisional.rank(at));
    }
    refused
}
