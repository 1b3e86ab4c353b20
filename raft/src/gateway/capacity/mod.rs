//! Divides the store's capacity among the groups, by what they hold.
//!
//! A replica may depend only on its own log. So each leader looks at its node's replicas and at
//! the other leaders' reports, and writes its own group's bounds and its limits' weights to the
//! log. The leaders do not coordinate; any excess is trimmed later.

mod resource;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_core::command::{Command, GroupBounds};
use tollgate_core::key::DomainTag;
use tollgate_core::replica::Usage;
use tollgate_core::store::Weights;

use self::resource::{Resource, Spread};
use super::GatewayParts;
use super::traits::{GroupHandle, GroupId, GroupSummary, ReadCapacity};

/// The bytes of a typical key.
const KEY_BYTES: usize = 128;
/// A bound stays until it is off by this part of itself, so that a steady load writes no entries.
const TOLERANCE_DIVISOR: usize = 64;
/// Like [`TOLERANCE_DIVISOR`], but for a weight, which is an estimate.
const WEIGHT_TOLERANCE_DIVISOR: u32 = 32;
/// With a higher weight, a single key could make its limit the largest in a shard.
const WEIGHT_MAX: u32 = 2 * Weights::EVEN;
/// The fewest bytes of batches between two checks of the bounds.
const CHECK_BYTES_MIN: usize = 2_048;

/// The capacity of the whole store.
pub(super) struct Capacity {
    groups: Vec<Arc<dyn GroupHandle>>,
    read: ReadCapacity,
}

impl Capacity {
    pub(super) fn new(parts: &GatewayParts) -> Self {
        Self { groups: parts.groups.clone(), read: Arc::clone(&parts.capacity) }
    }

    /// A group's equal part.
    pub(super) fn part(&self) -> GroupBounds {
        (self.read)()
    }

    /// Bytes of batches after which a leader checks its bounds without waiting for the next tick.
    /// A charge takes over 40 bytes, so they add a few percent to the group's keys at most.
    pub(super) fn check_bytes(&self) -> usize {
        let part = self.part();
        part.keys_max.min(part.bytes_max / KEY_BYTES).max(CHECK_BYTES_MIN)
    }

    /// The command that updates a group's bounds, if they are out of date or a trim is due.
    pub(super) fn resize(&self, id: GroupId, is_trim_due: bool) -> Option<Command> {
        let mut groups: Vec<_> = self.groups.iter().collect();
        groups.sort_by_key(|group| group.id() != id);
        let summaries: Vec<_> = groups.iter().map(|group| group.summary()).collect();
        let by_limit = || groups.iter().map(|group| group.usage_by_limit()).collect();
        resize(self.part(), &summaries, by_limit, is_trim_due)
    }
}

/// Resizes the first of `groups`.
fn resize(
    part: GroupBounds,
    groups: &[GroupSummary],
    by_limit: impl FnOnce() -> Vec<BTreeMap<DomainTag, Usage>>,
    is_trim_due: bool,
) -> Option<Command> {
    let own = groups.first()?;
    let current = own.bounds?;
    let spread = |used: fn(&Usage) -> usize| Spread::new(groups.iter().map(|it| used(&it.usage)));
    // An emptier store evicts nothing, and need not count its limits.
    let is_half_full = spread(|usage| usage.keys).total() / groups.len() > part.keys_max / 2
        || spread(|usage| usage.bytes).total() / groups.len() > part.bytes_max / 2;
    let by_limit = if is_half_full { by_limit() } else { Vec::new() };
    let tags: BTreeSet<_> = by_limit.iter().flat_map(BTreeMap::keys).copied().collect();
    let resource = |part, per_key, used: fn(&Usage) -> usize| {
        let limit = |tag| Spread::new(by_limit.iter().map(|group| group.get(tag).map_or(0, used)));
        Resource { part, per_key, used: spread(used), limits: tags.iter().map(limit).collect() }
    };
    let keys = resource(part.keys_max, 1, |usage| usage.keys);
    let bytes = resource(part.bytes_max, KEY_BYTES, |usage| usage.bytes);
    let reservations = resource(part.reservations_max, 1, |usage| usage.reservations);
    let bounds = GroupBounds {
        keys_max: keys.bound(),
        bytes_max: bytes.bound(),
        // Reservations cannot be evicted.
        reservations_max: reservations.strict_bound(),
    };
    let scarce = if keys.fill() >= bytes.fill() { &keys } else { &bytes };
    let weights = weights(&tags, scarce);
    let is_off = |resource: &Resource, old: usize, new: usize| {
        old.abs_diff(new) > new / TOLERANCE_DIVISOR || resource.fill() > 1.0 && new < old
    };
    let is_reweighted = |(tag, _)| differ(own.weights.of(tag), weights.of(tag));
    let is_due = is_trim_due
        || is_off(&keys, current.keys_max, bounds.keys_max)
        || is_off(&bytes, current.bytes_max, bounds.bytes_max)
        || is_off(&reservations, current.reservations_max, bounds.reservations_max)
        || weights.iter().chain(own.weights.iter()).any(is_reweighted);
    let evicts_exhausted = keys.evicts_exhausted() || bytes.evicts_exhausted();
    is_due.then_some(Command::Resize { bounds, evicts_exhausted, weights })
}

/// The weights of the limits that a shard might take for the largest.
fn weights(tags: &BTreeSet<DomainTag>, scarce: &Resource) -> Weights {
    let largest = scarce.limits.iter().map(Spread::total).max().unwrap_or(0);
    let mut limits: Vec<_> = tags.iter().zip(&scarce.limits).collect();
    limits.retain(|(_, limit)| limit.apparent_total() > largest / 32);
    limits.sort_by_key(|(_, limit)| Reverse(limit.own));
    let weight = |limit: &Spread| {
        let weight = limit.total().saturating_mul(Weights::EVEN as usize) / limit.apparent_total();
        let weight = weight.min(WEIGHT_MAX as usize) as u32;
        // A clearly smaller limit must not lose keys in a shard that has many of them by chance.
        match limit.total() {
            total if total < largest / 4 => Weights::EVEN / 8,
            total if total < largest / 4 * 3 => weight / 2,
            _ => weight,
        }
    };
    let weights = limits.into_iter().map(|(tag, limit)| (*tag, weight(limit)));
    weights.filter(|(_, weight)| differ(Weights::EVEN, *weight)).collect()
}

fn differ(old: u32, new: u32) -> bool {
    old.abs_diff(new) > new / WEIGHT_TOLERANCE_DIVISOR
}

#[cfg(test)]
mod tests;
