//! Divides the store's capacity among the groups, by what they hold.
//!
//! A replica may depend only on its own log. So each leader looks at its node's replicas of all
//! groups, and writes its own group's bounds to the log. The leaders do not coordinate: all groups
//! are offered the same free space, so that a burst evicts nobody, and any excess is trimmed later.

use std::sync::Arc;

use tollgate_core::command::{Bounds, Command};
use tollgate_core::replica::Usage;

use super::GatewayParts;
use super::traits::{GroupHandle, GroupId, ReadLevel};
use crate::meta::LEVEL_OF_RESIZING;

/// Extra keys for a group while the store has room. The shards of a small store fill unevenly, and
/// the fullest would evict long before the others.
const SLACK_KEYS: usize = 2_048;
/// The bytes of a typical key.
const KEY_BYTES: usize = 128;
/// A bound stays until it is off by this part of itself, so that a steady load writes no entries.
const TOLERANCE_DIVISOR: usize = 64;
/// The fewest bytes of batches between two checks of the bounds.
const CHECK_BYTES_MIN: usize = 2_048;
/// By so many keys, small groups may differ by chance.
const CHANCE_KEYS: usize = 128;

/// The capacity of the whole store.
pub(super) struct Capacity {
    /// A group's equal part.
    pub(super) part: Bounds,
    groups: Vec<Arc<dyn GroupHandle>>,
    level: ReadLevel,
}

impl Capacity {
    pub(super) fn new(parts: &GatewayParts) -> Self {
        Self { part: parts.bounds, groups: parts.groups.clone(), level: Arc::clone(&parts.level) }
    }

    /// Bytes of batches after which a leader checks its bounds without waiting for the next tick.
    /// A charge takes over 40 bytes, so they add a few percent to the group's keys at most.
    pub(super) fn check_bytes(&self) -> usize {
        self.part.keys_max.min(self.part.bytes_max / KEY_BYTES).max(CHECK_BYTES_MIN)
    }

    /// The command that updates a group's bounds, if they are out of date or a trim is due.
    pub(super) fn resize(&self, id: GroupId, is_trim_due: bool) -> Option<Command> {
        if (self.level)() < LEVEL_OF_RESIZING {
            return None;
        }
        let own = self.groups.iter().find(|group| group.id() == id)?.summary();
        let others = self.groups.iter().filter(|group| group.id() != id);
        let others: Vec<_> = others.map(|group| group.summary().usage).collect();
        resize(self.part, own.bounds?, own.usage, &others, is_trim_due)
    }
}

fn resize(
    part: Bounds,
    current: Bounds,
    own: Usage,
    others: &[Usage],
    is_trim_due: bool,
) -> Option<Command> {
    let resource = |part, used: fn(&Usage) -> usize| {
        let mut others: Vec<_> = others.iter().map(used).collect();
        others.sort_unstable();
        Resource { part, own: used(&own), others }
    };
    let keys = resource(part.keys_max, |usage| usage.keys);
    let bytes = resource(part.bytes_max, |usage| usage.bytes);
    let bounds = Bounds {
        keys_max: keys.fair_bound(SLACK_KEYS),
        bytes_max: bytes.fair_bound(SLACK_KEYS * KEY_BYTES),
        reservations_max: resource(part.reservations_max, |usage| usage.reservations)
            .strict_bound(),
    };
    let is_off = |old: usize, new: usize| old.abs_diff(new) > new / TOLERANCE_DIVISOR;
    let is_due = is_trim_due
        || is_off(current.keys_max, bounds.keys_max)
        || is_off(current.bytes_max, bounds.bytes_max)
        || is_off(current.reservations_max, bounds.reservations_max);
    // A flood that fills all groups alike must not reopen the exhausted counters of its own limit.
    let evicts_exhausted = keys.is_skewed(CHANCE_KEYS) || bytes.is_skewed(CHANCE_KEYS * KEY_BYTES);
    is_due.then_some(Command::Resize { bounds, evicts_exhausted })
}

/// Keys, bytes or reservations, as one group sees them.
struct Resource {
    /// A group's equal part.
    part: usize,
    /// The group's usage.
    own: usize,
    /// What each other group uses, in ascending order.
    others: Vec<usize>,
}

impl Resource {
    /// The group's max-min fair share: smaller groups keep what they use, and the larger ones
    /// divide the rest equally.
    fn fair_bound(&self, slack: usize) -> usize {
        let (mut left, mut groups) = (self.total(), self.others.len() + 1);
        for &used in &self.others {
            left -= used.min(left / groups);
            groups -= 1;
        }
        left.saturating_add(self.free().min(slack))
    }

    /// What the group uses, and a part of the free space that grows with it. Reservations cannot be
    /// evicted, so no two groups are offered the same space.
    fn strict_bound(&self) -> usize {
        let weight = |used: usize| 2 * used as u128 + self.part as u128;
        let all = self.others.iter().fold(weight(self.own), |sum, &used| sum + weight(used));
        self.own + (self.free() as u128 * weight(self.own)).div_ceil(all.max(1)) as usize
    }

    /// Whether the group uses clearly more than its part, and than another group.
    fn is_skewed(&self, chance: usize) -> bool {
        let is_smaller = |&least: &usize| self.own > least + least / 8 + chance;
        self.own > self.part && self.others.first().is_some_and(is_smaller)
    }

    fn total(&self) -> usize {
        self.part.saturating_mul(self.others.len() + 1)
    }

    fn free(&self) -> usize {
        self.total().saturating_sub(self.own + self.others.iter().sum::<usize>())
    }
}

#[cfg(test)]
#[path = "capacity_tests.rs"]
mod tests;
