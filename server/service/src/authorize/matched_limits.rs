//! Turns a route's limits and a request into descriptors of the domain of named limits.

use std::borrow::Cow;

use smallvec::SmallVec;
use tollgate_auth::{Denial, Identity, LimitInput, RouteLimit, Uncounted};
use tollgate_core::descriptor::{Charge, Descriptor, Entry};
use tollgate_core::key::ReservationId;
use tollgate_core::limit::Overflow;

use super::counted::{MARK_CHARS, Marks};
use crate::holds::Ticket;

/// The limits that apply to one request, with its values for their keys.
pub(super) struct MatchedLimits<'a> {
    pub(super) applied: SmallVec<AppliedLimit<'a>, 4>,
    /// One bit for each of them that the request holds until it ends.
    pub(super) held: u32,
    /// One bit for each of them whose excess goes to the next.
    pub(super) overflowing: u32,
    /// The values of each limit, one after the other.
    values: Vec<Cow<'a, str>>,
}

/// A limit that counts a request.
#[derive(Clone, Copy)]
pub(super) struct AppliedLimit<'a> {
    pub(super) limit: &'a RouteLimit,
    /// The limit's position in its list.
    pub(super) index: usize,
    pub(super) cost: u64,
}

impl<'a> MatchedLimits<'a> {
    /// Evaluates `limits` for a request.
    ///
    /// # Errors
    /// The denial of a request that one of them cannot count.
    pub(super) fn new(
        limits: &'a [RouteLimit],
        input: &LimitInput<'a>,
    ) -> Result<Self, Box<Denial>> {
        let values = Vec::with_capacity(limits.iter().map(|limit| limit.by.len()).sum());
        let mut all = Self { applied: SmallVec::new(), held: 0, overflowing: 0, values };
        for (index, limit) in limits.iter().enumerate() {
            if limit.overflow == Overflow::Second {
                if let Some(cost) = all.pair_with_last(index) {
                    all.values
                        .extend_from_within(all.values.len().saturating_sub(limit.by.len())..);
                    all.push(AppliedLimit { limit, index, cost });
                }
                continue;
            }
            match limit.evaluate(input, &mut all.values) {
                Ok(cost) => all.push(AppliedLimit { limit, index, cost }),
                Err(Uncounted::Skipped(_)) => {}
                Err(Uncounted::Refused(denial)) => return Err(denial),
            }
        }
        Ok(all)
    }

    /// Leaves out what earlier decisions on the same request have charged.
    pub(super) fn deduct(
        mut self,
        mut marks: Marks<'_>,
        input: &LimitInput<'_>,
    ) -> Result<Self, Box<Denial>> {
        marks.text.reserve(self.applied.len() * MARK_CHARS);
        let mut start = 0;
        (self.held, self.overflowing) = (0, 0);
        for applied @ AppliedLimit { limit, index, cost } in std::mem::take(&mut self.applied) {
            let own = start..self.values.len().min(start + limit.by.len());
            let cost = match limit.overflow {
                Overflow::Second => self.pair_with_last(index),
                _ => marks.add(limit, limit.entries(&self.values[own.clone()]), cost, input)?,
            };
            let Some(cost) = cost else {
                self.values.drain(own);
                continue;
            };
            self.push(AppliedLimit { cost, ..applied });
            start = own.end;
        }
        Ok(self)
    }

    #[inline]
    fn push(&mut self, applied: AppliedLimit<'a>) {
        self.held |= u32::from(applied.limit.hold.is_some()) << self.applied.len();
        self.applied.push(applied);
    }

    /// Returns the cost of a pair whose second limit has this index, if its first limit applies.
    #[cold]
    fn pair_with_last(&mut self, index: usize) -> Option<u64> {
        let cost = self.applied.last().filter(|first| first.index + 1 == index)?.cost;
        self.overflowing |= 1 << (self.applied.len() - 1);
        Some(cost)
    }

    /// The ticket of a request whose holds have this ID.
    pub(super) fn ticket(&self, id: ReservationId, input: &LimitInput<'_>) -> Box<Ticket> {
        let estimates = self.applied.iter().filter_map(|it| it.limit.estimate(it.cost, input));
        Box::new(Ticket { id, estimates: estimates.collect() })
    }

    /// The entries of the limits' descriptors, one after the other.
    pub(super) fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::with_capacity(self.applied.len() + self.values.len());
        let mut rest = &*self.values;
        for AppliedLimit { limit, .. } in &self.applied {
            let (values, others) = rest.split_at(limit.by.len().min(rest.len()));
            entries.extend(limit.entries(values));
            rest = others;
        }
        entries
    }

    /// A descriptor for each limit, with the quota that `identity` has; `entries` are
    /// [`MatchedLimits::entries`].
    pub(super) fn descriptors<'e>(
        &self,
        entries: &'e [Entry<'e>],
        identity: &Identity,
        is_peek: bool,
    ) -> Vec<Descriptor<'e>> {
        let mut rest = entries;
        let descriptor = |&AppliedLimit { limit, cost, .. }: &AppliedLimit<'_>| {
            // Its name stands before its values.
            let (entries, others) = rest.split_at((1 + limit.by.len()).min(rest.len()));
            rest = others;
            let hits = if is_peek { 0 } else { cost };
            let charge = (hits != 1).then_some(Charge::Hits(hits));
            Descriptor { entries, limit_override: limit.override_for(identity), charge }
        };
        self.applied.iter().map(descriptor).collect()
    }
}
