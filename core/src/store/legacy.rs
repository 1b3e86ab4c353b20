//! Eviction under [the old rules](crate::limit::LegacyRules), by which domains share a full shard.
//!
//! A replayed entry must evict the same bucket as when it was first applied.

use super::cold_start::SlotOrigin;
use super::eviction::{Demand, NEARLY_EMPTY, SCAN_MAX};
use super::shard::Shard;
use super::shares::Resource;
use super::slots::FULL;
use crate::time::Now;

impl Shard {
    /// Picks the slot to evict. A domain at or above its share evicts its own keys; one below it
    /// evicts from a domain above.
    pub(super) fn victim_by_domain(&mut self, demand: &Demand<'_>, now: Now) -> Option<u16> {
        let own = self.domains.number(demand.domain);
        let domains = (self.domains.count() + usize::from(own.is_none())).max(1);
        let keys_share = (self.bounds.keys_max / domains).max(1);
        let bytes_share = (self.bounds.bytes_max / domains).max(1);
        let used = |shard: &Self, domain| {
            let used = |measure| shard.domains.used(domain, measure);
            (used(Resource::Keys), used(Resource::Bytes))
        };
        let under_share = own.is_none_or(|own| {
            let (keys, bytes) = used(self, own);
            keys < keys_share && bytes < bytes_share
        });
        let mut best: Option<(u8, u16)> = None;
        for _ in 0..SCAN_MAX.min(self.slots.cell_count()) {
            let at = self.advance_hand();
            let Some(slot) = self.slots.at(at) else { continue };
            if demand.pinned.contains(&slot.key) {
                continue;
            }
            if slot.origin == SlotOrigin::AssumedSpent || slot.is_expired(&self.cold_start, now) {
                return Some(at);
            }
            let is_evictable = if Some(slot.domain) == own {
                slot.fill < FULL
            } else {
                let (keys, bytes) = used(self, slot.domain);
                under_share && (keys > keys_share || bytes > bytes_share)
            };
            if !is_evictable {
                continue;
            }
            if slot.fill <= NEARLY_EMPTY {
                return Some(at);
            }
            if best.is_none_or(|(fill, _)| slot.fill < fill) {
                best = Some((slot.fill, at));
            }
        }
        best.map(|(_, at)| at)
    }
}
