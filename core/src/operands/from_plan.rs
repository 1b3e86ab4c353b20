//! Converts a plan into a command that is independent of the configuration.

use super::{ChargeOp, Combiner, HoldOp};
use crate::address::with_counted;
use crate::decision::{DescriptorMatch, Modes};
use crate::descriptor::{Entry, Request};
use crate::key::{HashSlot, KeySecret};
use crate::limit::{NAMED_DOMAIN, NAMED_KEY, Quota};
use crate::plan::{Item, Label, Operation, Plan};

impl Plan<'_> {
    /// The charges of a command. `secret` is the one that the plan's keys are hashed with.
    pub fn charges(&self, secret: &KeySecret) -> Vec<ChargeOp> {
        self.operations.iter().map(|operation| operation.to_charge_op(secret)).collect()
    }

    /// The holds of a command, given the plan's `request`. Holds never count refused hits.
    pub fn holds(&self, request: &Request<'_>, secret: &KeySecret) -> Vec<HoldOp> {
        let hold = |(operation, is_fixed): (&Operation<'_>, bool)| {
            let mut op = operation.to_charge_op(secret);
            op.quota = Quota { counts_refused: false, ..op.quota };
            let name = operation.limit.and_then(|limit| limit.name.clone());
            HoldOp { op, is_fixed, name }
        };
        self.operations.iter().zip(self.fixed_costs(request)).map(hold).collect()
    }

    /// How the outcomes of the plan's operations combine.
    pub fn combiner(&self, modes: Modes) -> Combiner {
        let items = self.items.iter().map(DescriptorMatch::from).collect();
        let modes = modes.for_plan(self);
        Combiner { items, modes, quota_groups: self.quota_groups(modes) }
    }

    /// For each operation: whether its descriptor fixes the cost, whatever the commit reports.
    pub(crate) fn fixed_costs(&self, request: &Request<'_>) -> impl Iterator<Item = bool> {
        // Operations that precede an unlimited limit of the same rule belong to no item.
        let mut fixed = vec![false; self.operations.len()];
        for (item, descriptor) in self.items.iter().zip(request.descriptors) {
            let Item::Counted(range) = item else { continue };
            let flags = fixed.get_mut(range.clone()).unwrap_or_default();
            flags.fill(descriptor.charge.is_some());
        }
        fixed.into_iter()
    }
}

impl Operation<'_> {
    /// Converts to the owned form.
    pub fn to_charge_op(&self, secret: &KeySecret) -> ChargeOp {
        self.to_charge_op_in(self.slot(secret))
    }

    /// The same with a given hash slot, which a single node need not compute.
    #[inline]
    pub fn to_charge_op_in(&self, slot: HashSlot) -> ChargeOp {
        ChargeOp {
            key: self.key,
            slot,
            quota: self.quota,
            charge: self.charge,
            domain: self.domain,
            text: self.label.to_text(),
            tier: self.tier.clone(),
            thresholds: self.thresholds().cloned(),
            shadow: self.limit.is_some_and(|limit| limit.shadow),
            quota_mode: self.quota_mode,
        }
    }

    /// The key's hash slot. It is derived only from inputs of the key, so all requests that share a
    /// bucket get the same slot.
    pub fn slot(&self, secret: &KeySecret) -> HashSlot {
        let label = &self.label;
        if let Some(named) = label.named {
            return named_slot(named.entries(label.entries), secret);
        }
        if label.domain == NAMED_DOMAIN && label.entries.first().is_some_and(|e| e.key == NAMED_KEY)
        {
            return named_slot(label.entries.iter().copied(), secret);
        }
        let first = label.entries.first().map(|entry| match self.first_shared {
            Some(value) => Entry { key: entry.key, value },
            None => *entry,
        });
        secret.hash_slot(label.domain, first)
    }
}

/// The hash slot of the counter with this label; `None` if the label is cut within its first value.
/// It is wrong for a counter that several values of the first entry share.
pub fn slot_of_label(text: &str, secret: &KeySecret) -> Option<HashSlot> {
    let whole = Label::parse(text);
    let is_cut = whole.is_none();
    let (domain, entries) = whole.or_else(|| Label::parse_start(text))?;
    let is_named = domain == NAMED_DOMAIN && entries.first().is_some_and(|it| it.key == NAMED_KEY);
    if is_cut && entries.len() <= usize::from(is_named) {
        return None;
    }
    Some(match is_named {
        true => named_slot(entries.into_iter(), secret),
        false => secret.hash_slot(domain, entries.first().copied()),
    })
}

/// Hashes the named limit's first key, so that one client's buckets share a slot, or its name if it
/// has no keys.
fn named_slot<'e>(mut entries: impl Iterator<Item = Entry<'e>>, secret: &KeySecret) -> HashSlot {
    let name = entries.next();
    match entries.next() {
        Some(first) => with_counted(first, |first| secret.hash_slot(NAMED_DOMAIN, Some(first))),
        None => secret.hash_slot(NAMED_DOMAIN, name),
    }
}

#[cfg(test)]
#[path = "from_plan_tests.rs"]
mod tests;
