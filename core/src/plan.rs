//! Plans a request's charges: one item per descriptor, and the operations for each.
//!
//! Planning spends nothing and knows no time, so `explain` and the decision share it.

mod label;
mod operation;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub use self::label::{INLINE_LABEL, LABEL_BYTES_MAX, Label, is_unprintable};
pub use self::operation::Operation;
use crate::address::with_counted;
use crate::bucket::Outcome;
use crate::descriptor::{CallMode, Descriptor, INLINE_DOMAIN, Override, Request};
use crate::key::Key;
use crate::limit::{
    Bound, Domain, Excess, Limit, LimitSet, NAMED_DOMAIN, OTHER_VALUE, Overflow, Quota, RuleMatch,
};

/// What one descriptor matched.
#[derive(Clone, Debug, PartialEq)]
pub enum Item<'a> {
    /// No rule matched: the descriptor passes, uncounted.
    Unmatched,
    /// An unlimited rule.
    Unlimited(&'a Limit),
    /// Only limits that another limit of this request replaces.
    Replaced,
    /// The indices of the descriptor's operations in the plan.
    Counted(Range<usize>),
}

/// The limits and buckets that a request will be charged against.
#[derive(Clone, Debug, Default)]
pub struct Plan<'a> {
    /// The domain, if it is known.
    pub domain: Option<&'a Domain>,
    /// One item per descriptor, in request order.
    pub items: Vec<Item<'a>>,
    /// The charges, in the request's order.
    pub operations: Vec<Operation<'a>>,
    /// Every limit must allow the request, whatever the global quota mode says.
    pub ignores_quota_mode: bool,
    /// One of its quotas [is billed](Quota::is_billed).
    pub is_billed: bool,
    /// One of its quotas [is indirect](Quota::is_indirect).
    pub is_indirect: bool,
    /// All its hits are for work that is done, so a limit that is over takes none back from others.
    pub is_late: bool,
    /// What the call does with its hits.
    pub mode: CallMode,
}

impl<'a> Plan<'a> {
    /// Looks up every descriptor of `request`.
    pub fn new(set: &'a LimitSet, request: &Request<'a>) -> Self {
        if request.domain == INLINE_DOMAIN {
            return Self::inline(set, request);
        }
        let Some(domain) = set.domain(request.domain) else {
            let items = vec![Item::Unmatched; request.descriptors.len()];
            return Self { items, ..Self::default() };
        };
        let count = request.descriptors.len();
        let mut plan = Self {
            domain: Some(domain),
            items: Vec::with_capacity(count),
            operations: Vec::with_capacity(count),
            ..Self::default()
        };
        let mut replaced = Vec::new();
        for descriptor in request.descriptors {
            let item = plan.look_up(set, domain, request, descriptor, &mut replaced);
            plan.items.push(item);
        }
        if !replaced.is_empty() {
            plan.drop_replaced(&replaced);
        }
        plan
    }

    /// Whether it charges all operations or none.
    #[inline]
    pub fn is_atomic(&self) -> bool {
        let is_atomic = self.is_billed || self.domain.is_some_and(|domain| domain.options.atomic);
        is_atomic && !self.is_late
    }

    /// Pairs each descriptor that has a bit in `firsts` with the next one. False if their limits
    /// cannot share a cost.
    #[cold]
    pub fn pair(&mut self, firsts: u32) -> bool {
        (self.is_indirect, self.is_billed) = (true, true);
        (0..u32::BITS as usize).filter(|at| firsts >> at & 1 == 1).all(|at| {
            let Some([Item::Counted(one), Item::Counted(other)]) = self.items.get(at..at + 2)
            else {
                return false;
            };
            let Some([first, second]) = self.operations.get_mut(one.start..other.end) else {
                return false;
            };
            let is_free = |it: &Operation<'_>| {
                it.is_named() && !it.quota.is_concurrent() && !it.quota.overflow.is_paired()
            };
            // The first value chooses the Raft group.
            let owners = [&*first, &*second].map(|it| it.label.entries.get(1).copied());
            let can_pair = is_free(first) && is_free(second) && first.charge == second.charge;
            (first.quota.overflow, second.quota.overflow) = (Overflow::First, Overflow::Second);
            can_pair && owners[0].is_some() && owners[0] == owners[1]
        })
    }

    /// Gives the operations of each pair the hits that the ledger has charged them.
    #[cold]
    pub fn divide_costs(&mut self, outcomes: &[Outcome]) {
        for (at, operation) in self.operations.iter_mut().enumerate() {
            operation.charge = Outcome::part_of(operation.charge, &operation.quota, at, outcomes);
        }
    }

    /// Lets token buckets that have a `wait` queue the request, for at most `max`.
    #[cold]
    pub fn allow_waiting(&mut self, max: Duration) {
        for Operation { quota, limit, .. } in &mut self.operations {
            if let Some(limit) = limit.filter(|_| !quota.is_concurrent())
                && !matches!(quota.excess, Excess::Allow | Excess::Record)
            {
                quota.excess = Excess::queue(limit.wait.min(max));
            }
        }
    }

    /// Makes the request spend nothing and be denied, as every item without an operation is.
    pub fn deny_all(&mut self) {
        self.operations.clear();
        self.items.fill(Item::Counted(0..0));
    }

    /// Plans each descriptor against its inline limit; one without a limit is denied.
    fn inline(set: &LimitSet, request: &Request<'a>) -> Self {
        let mut plan = Self::default();
        for descriptor in request.descriptors {
            let at = plan.operations.len();
            let Some(Override::Inline(quota)) = descriptor.limit_override else {
                plan.items.push(Item::Counted(at..at));
                continue;
            };
            let quota = Quota { counts_refused: false, ..quota };
            let (mut key, domain) = set.inline_key_hasher();
            descriptor.entries.iter().for_each(|entry| key.entry(*entry));
            let key = key.finish(quota.shape(0));
            let charge = request.charge_of(descriptor);
            let label = Label { domain: INLINE_LABEL, entries: descriptor.entries, named: None };
            plan.operations.push(Operation::new(key, quota, charge, domain, label));
            plan.items.push(Item::Counted(at..at + 1));
        }
        plan
    }

    fn look_up(
        &mut self,
        set: &LimitSet,
        domain: &'a Domain,
        request: &Request<'a>,
        descriptor: &'a Descriptor<'a>,
        replaced: &mut Vec<&'a Arc<str>>,
    ) -> Item<'a> {
        let entries = descriptor.entries;
        let charge = request.charge_of(descriptor);
        let label = Label { domain: request.domain, entries, named: None };
        let start = self.operations.len();
        let matched = domain.rules.find(entries, |_| ());
        if let Some(Override::PerUnit { requests_per_unit, window }) = descriptor.limit_override {
            let limits = matched.as_ref().map_or(&[][..], |it| &it.node.limits);
            // An override must not switch a meter off, so it counts beside a billed rule.
            let keeps_rule = limits.iter().any(is_billed);
            let quota = Quota::per_window(requests_per_unit.into(), window);
            let quota = Quota { counts_refused: !domain.options.atomic, ..quota };
            let key = bucket_key(domain, label, None, &quota, if keeps_rule { u8::MAX } else { 0 });
            let mut operation = Operation::new(key, quota, charge, domain.tag(), label);
            operation.quota_mode = limits.iter().any(|limit| limit.quota_mode);
            operation.close_if_zero();
            self.operations.push(operation);
            if !keeps_rule {
                return Item::Counted(start..start + 1);
            }
        }
        let mut is_by_name = false;
        let matched = match matched {
            Some(matched) if !matched.node.limits.is_empty() => matched,
            _ if request.domain == NAMED_DOMAIN
                && let Some(matched) = domain.rules.find_by_name(entries) =>
            {
                is_by_name = true;
                matched
            }
            _ => return Item::Unmatched,
        };
        for (index, limit) in matched.node.limits.iter().enumerate() {
            replaced.extend(limit.replaces.iter());
            let Bound::Limited(quota) = limit.bound else { return Item::Unlimited(limit) };
            let quota = match descriptor.limit_override {
                Some(Override::Tier(other)) if other.shape(0) == quota.shape(0) => {
                    quota.with_numbers_of(other)
                }
                _ => quota,
            };
            let quota = Quota { counts_refused: !domain.options.atomic, ..quota };
            let named = if is_by_name { &limit.signature } else { &limit.named };
            let (key, label, first_shared) = match named {
                None => {
                    let key = bucket_key(domain, label, Some(&matched), &quota, index as u8);
                    (key, label, matched.shared(0))
                }
                Some(named) => {
                    let mut key = set.named_key_hasher();
                    for entry in named.entries(entries) {
                        with_counted(entry, |entry| key.entry(entry));
                    }
                    let key = key.finish(quota.shape(0));
                    (key, Label { named: Some(named), ..label }, None)
                }
            };
            self.is_indirect |= quota.values_max > 0;
            let key =
                if quota.values_max > 0 { key_of_value(set, label, &quota, key) } else { key };
            let mut operation = Operation {
                limit: Some(limit),
                first_shared,
                quota_mode: limit.quota_mode,
                ..Operation::new(key, quota, charge, set.tag(limit), label)
            };
            operation.close_if_zero();
            self.operations.push(operation);
        }
        Item::Counted(start..self.operations.len())
    }

    /// Takes out every operation whose limit's name is in `names`. Unlimited rules stay: the
    /// reference answers the same for them, replaced or not.
    fn drop_replaced(&mut self, names: &[&Arc<str>]) {
        let is_replaced = |limit: Option<&Limit>| {
            limit.and_then(|limit| limit.name.as_ref()).is_some_and(|name| names.contains(&name))
        };
        let mut retained = Vec::with_capacity(self.operations.len());
        for item in &mut self.items {
            match item {
                Item::Counted(range) => {
                    let start = retained.len();
                    let all = &self.operations[range.clone()];
                    retained.extend(
                        all.iter().filter(|operation| !is_replaced(operation.limit)).cloned(),
                    );
                    *item = if retained.len() == start {
                        Item::Replaced
                    } else {
                        Item::Counted(start..retained.len())
                    };
                }
                Item::Unmatched | Item::Unlimited(_) | Item::Replaced => {}
            }
        }
        self.operations = retained;
    }
}

fn is_billed(limit: &Limit) -> bool {
    matches!(limit.bound, Bound::Limited(quota) if quota.is_billed())
}

/// The key of a limit that bounds the values of each client. Its high half is the client's.
#[cold]
fn key_of_value(set: &LimitSet, label: Label<'_>, quota: &Quota, key: Key) -> Key {
    let entries: Vec<_> = match label.named {
        Some(named) => named.entries(label.entries).collect(),
        None => label.entries.to_vec(),
    };
    let mut client = set.named_key_hasher();
    for entry in entries.iter().take(2) {
        with_counted(*entry, |entry| client.entry(entry));
    }
    let key = Key::from_halves(client.finish(quota.shape(0)).high(), key.low());
    if entries.get(2).is_some_and(|it| it.value == OTHER_VALUE) {
        key.for_other_values()
    } else {
        key
    }
}

fn bucket_key(
    domain: &Domain,
    label: Label<'_>,
    matched: Option<&RuleMatch<'_>>,
    quota: &Quota,
    index: u8,
) -> Key {
    let mut key = domain.key_hasher();
    for (at, entry) in label.entries.iter().enumerate() {
        let entry = matched.map_or(*entry, |matched| matched.identity(at, *entry));
        label.with_counted(entry, |entry| key.entry(entry));
    }
    key.finish(quota.shape(index))
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
