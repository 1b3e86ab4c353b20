//! Splits a request by group and merges the results. Pure.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, Combiner, Command, DescriptorMatch, HashSlot};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::time::Now;

use super::traits::GroupId;
use crate::meta;

/// The most groups of counters.
pub const GROUPS_MAX: usize = meta::GROUPS_MAX as usize;

/// Items that a part has after the request's: see [`combining_for`].
pub(super) const EXTRA_ITEMS: usize = 2;

/// The part of a request that belongs to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupPart {
    pub(super) group: GroupId,
    /// Indices into the request's charges, ascending.
    pub(super) positions: Vec<usize>,
}

/// The group of a slot.
pub(super) fn group_of(slot: HashSlot, groups: usize) -> GroupId {
    meta::group_of(slot, u32::try_from(groups.clamp(1, GROUPS_MAX)).unwrap_or(1))
}

/// A group's bit in the mask of a reservation's id. Beyond eight groups, several share a bit.
pub(super) fn bit_of(group: GroupId) -> u8 {
    1_u8.rotate_left(group.saturating_sub(1))
}

/// The items of a request that belong to one group.
pub(super) fn select_part<T: Clone>(all: &[T], part: &GroupPart) -> Vec<T> {
    part.positions.iter().filter_map(|position| all.get(*position)).cloned().collect()
}

/// The group shared by all slots, if there is one; the first group if there are no slots.
pub(super) fn single_group(
    mut slots: impl Iterator<Item = HashSlot>,
    groups: usize,
) -> Option<GroupId> {
    let Some(first) = slots.next() else { return Some(1) };
    let group = group_of(first, groups);
    slots.all(|slot| group_of(slot, groups) == group).then_some(group)
}

/// A part for each group that a slot is in, in the order of groups.
pub(super) fn split(slots: impl Iterator<Item = HashSlot>, groups: usize) -> Vec<GroupPart> {
    let mut parts: Vec<GroupPart> = Vec::new();
    for (position, slot) in slots.enumerate() {
        let group = group_of(slot, groups);
        match parts.binary_search_by_key(&group, |part| part.group) {
            Ok(at) => parts.get_mut(at).into_iter().for_each(|part| part.positions.push(position)),
            Err(at) => parts.insert(at, GroupPart { group, positions: vec![position] }),
        }
    }
    parts
}

/// Restores request order from positioned values; `None` if one is missing.
pub(super) fn in_order<T: Clone>(
    count: usize,
    parts: impl IntoIterator<Item = (usize, T)>,
) -> Option<Vec<T>> {
    let mut all: Vec<Option<T>> = vec![None; count];
    for (position, value) in parts {
        *all.get_mut(position)? = Some(value);
    }
    all.into_iter().collect()
}

/// The rule by which a group evaluates its part. It keeps one item per request item, so that a
/// reservation can be reassembled, and adds two.
///
/// A part must not deny what the whole might admit, or it would go uncharged. A normal descriptor
/// over its limit denies both. Quota descriptors deny only together, so the first extra item is a
/// quota descriptor that is never over and makes them pass. The second records whether quota mode
/// is only the part's.
pub(super) fn combining_for<C: AsRef<ChargeOp>>(
    combining: &Combiner,
    charges: &[C],
    positions: &[usize],
) -> Combiner {
    let Modes { shadow, quota } = combining.modes;
    let has_quotas = quota || charges.iter().any(|charge| charge.as_ref().quota_mode);
    let position_of = |index: usize| positions.partition_point(|position| *position < index);
    let item = |item: &DescriptorMatch| match item {
        DescriptorMatch::Counted(range) => {
            let local = position_of(range.start)..position_of(range.end);
            // An item without charges is denied in every part.
            if local.is_empty() && !range.is_empty() {
                DescriptorMatch::Unmatched
            } else {
                DescriptorMatch::Counted(local)
            }
        }
        DescriptorMatch::Unmatched | DescriptorMatch::Unlimited => item.clone(),
    };
    let mut items: Vec<_> = combining.items.iter().map(item).collect();
    items.push(DescriptorMatch::Unmatched);
    items.push(if has_quotas && !quota {
        DescriptorMatch::Unlimited
    } else {
        DescriptorMatch::Unmatched
    });
    Combiner { items, modes: Modes { shadow, quota: has_quotas }, quota_groups: Vec::new() }
}

/// A charge's outcome after it is rolled back.
pub(super) fn rolled_back_outcome(charging: &ChargeOp, outcome: &Outcome) -> Outcome {
    if outcome.over || charging.quota.records_debt() {
        return *outcome;
    }
    let hits = match charging.charge {
        Charge::Hits(hits) => hits,
        Charge::Refund(_) => 0,
    };
    let remaining = outcome.remaining.saturating_add(hits);
    // Top-ups and rollovers take a counter beyond its limit.
    let max = if charging.quota.has_balance() { u64::MAX } else { charging.quota.burst() };
    let remaining = remaining.min(max);
    Outcome { after: outcome.before, remaining, ..*outcome }
}

/// The command that undoes the charges that spent something, and their number.
pub(super) fn undo_command(
    ops: &[ChargeOp],
    outcomes: &[Outcome],
    charged_at: Now,
) -> Option<(Command, u64)> {
    let is_spent = |(op, outcome): &(&ChargeOp, &Outcome)| {
        op.quota.is_rolled_back(outcome.over) && matches!(op.charge, Charge::Hits(1..))
    };
    let ops = ChargeOp::as_charged(ops, outcomes);
    let spent = ops.iter().zip(outcomes).filter(is_spent);
    let (charges, before): (Vec<_>, Vec<_>) = spent.map(|(op, it)| (op.clone(), it.before)).unzip();
    let count = charges.len() as u64;
    if count == 0 {
        return None;
    }
    Some((Command::Undo { charges, before, charged_at }, count))
}

#[cfg(test)]
#[path = "split_tests.rs"]
mod tests;
