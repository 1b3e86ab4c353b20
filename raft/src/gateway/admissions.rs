//! Admissions that may span groups, and their holders' updates.
//!
//! The groups hold one after the other, in the order of the route's limits, so that two requests do
//! not each take one limit's last slot and both fail. Rates are charged last, because only a hold
//! can always be undone. A hold spends nothing before its holder renews or settles it, so neither a
//! denial nor the death of this node can spend it.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Atomicity, Call, ChargeOp, Combiner, Command, CommandError, HoldAction, HoldOp, HoldUpdate,
    Reply, UpdateResult, all_allow,
};
use tollgate_core::key::ReservationId;
use tollgate_core::time::Now;
use tollgate_runtime::time_slice::Owner;

use super::dispatch::CallTiming;
use super::multi_group::merge_responses;
use super::split::{
    GroupPart, bit_of, in_order, rolled_back_outcome, select_part, single_group, split,
};
use super::{CallError, CallResponse, Gateway};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};

/// A hold's denial with this wait or less is due to running requests, and is not cached.
const UNCACHED_WAIT: Duration = Duration::from_secs(1);

/// An admission in progress. Dropping it cancels what any group may hold.
struct Attempt<'a> {
    gateway: &'a Gateway,
    /// The id, with the mask of the groups that may hold something.
    id: ReservationId,
    /// The request's connection. A hold may still be queued, and must not be overtaken.
    owner: Owner,
    /// The holds, and then the charges.
    ops: Vec<ChargeOp>,
    /// The outcomes so far, by position in `ops`.
    outcomes: Vec<(usize, (Outcome, Now))>,
    /// The log index of the latest step.
    index: u64,
    timing: CallTiming,
}

impl Gateway {
    /// Holds and charges in all groups, or in none.
    pub(super) async fn admit(
        &self,
        id: ReservationId,
        holds: &[HoldOp],
        charges: &[ChargeOp],
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let ops: Vec<_> = holds.iter().map(|hold| &hold.op).chain(charges).cloned().collect();
        let mut outcomes = self.cached_denials(&ops, timing.started);
        outcomes.retain(|(at, _)| ops.get(*at).is_some_and(|op| !op.shadow));
        self.stats.denied_locally.add(outcomes.len() as u64);
        let (id, owner) = (id.in_groups(0), Owner::current());
        let mut attempt = Attempt { gateway: self, id, owner, ops, outcomes, index: 0, timing };
        let is_held = attempt.outcomes.is_empty() && attempt.run(holds, charges).await?;
        let outcomes = if is_held {
            in_order(attempt.ops.len(), attempt.outcomes.iter().map(|(at, (it, _))| (*at, *it)))
        } else {
            attempt.cancel().await;
            let Attempt { ops, outcomes, .. } = &attempt;
            self.deny_from_cache(ops, &Combiner::all_of(ops.len()), outcomes, timing).await
        };
        let outcomes = outcomes.ok_or(CommandError::Malformed)?;
        let at = attempt.outcomes.last().map(|(_, (_, at))| *at).unwrap_or_default();
        let id = if is_held { std::mem::replace(&mut attempt.id, id) } else { id };
        let response = Reply::Held { id, outcomes, is_held };
        Ok(CallResponse { response, at, index: attempt.index, is_replay: false })
    }

    /// Sends each group its updates. A group without a reply fails only those.
    pub(super) async fn update_holds(
        &self,
        updates: &[HoldUpdate],
        timing: CallTiming,
    ) -> CallResponse {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for (position, update) in updates.iter().enumerate() {
            for holder in self.holders(update.id).unwrap_or_default() {
                by_group.entry(holder.group).or_default().push(position);
                #[cfg(test)]
                if bugs::is_active(InjectedBug::SkippedGroups) {
                    break;
                }
            }
        }
        let parts = by_group.into_iter().map(|(group, positions)| GroupPart { group, positions });
        let command =
            |part: &GroupPart| Command::UpdateHolds { updates: select_part(updates, part) };
        let call = plain_call(Command::UpdateHolds { updates: Vec::new() });
        let results = self.call_parts(&call, parts.collect(), command, timing).await;
        let mut merged = vec![UpdateResult::Unknown; updates.len()];
        for (part, reply) in &results {
            let mut found = [].iter();
            if let Ok(reply) = reply
                && let Reply::Updated(all) = &reply.response
            {
                let budgets = all.iter().flat_map(UpdateResult::budgets);
                self.invalidate(reply, budgets.map(|(part, _)| part.key));
                found = all.iter();
            }
            for position in &part.positions {
                match (merged.get_mut(*position), found.next().unwrap_or(&UpdateResult::Failed)) {
                    (None | Some(UpdateResult::Failed), _) | (_, UpdateResult::Unknown) => {}
                    (Some(UpdateResult::Applied(all)), UpdateResult::Applied(more)) => {
                        all.extend_from_slice(more);
                    }
                    (Some(merged), result) => merged.clone_from(result),
                }
            }
        }
        merge_responses(Reply::Updated(merged), &results)
    }
}

impl Attempt<'_> {
    /// Takes the steps until one denies the request, and returns whether all have allowed it.
    async fn run(&mut self, holds: &[HoldOp], mut charges: &[ChargeOp]) -> Result<bool, CallError> {
        let (gateway, groups) = (self.gateway, self.gateway.groups.len());
        if single_group(self.ops.iter().map(|op| op.slot), groups).is_none() {
            gateway.stats.multi_group.inc();
        }
        let mut parts = split(holds.iter().map(|hold| hold.op.slot), groups);
        parts.sort_by_key(|part| part.positions.first().copied());
        let last = parts.last().map(|part| part.group);
        let shared =
            last.filter(|_| last == single_group(charges.iter().map(|op| op.slot), groups));
        for part in &parts {
            let own = if shared == Some(part.group) { std::mem::take(&mut charges) } else { &[] };
            if !self.hold(part, holds, own).await? {
                return Ok(false);
            }
        }
        if charges.is_empty() {
            return Ok(true);
        }
        let rule = Atomicity::AllOrNone(Combiner::all_of(charges.len()));
        let call =
            plain_call(Command::Charge { charges: charges.to_vec(), atomicity: rule.clone() });
        // A second look at the cache would deny the hit that has to lengthen a penalty.
        let reply = gateway.charge_uncached(&call, charges, &rule, self.timing).await?;
        let Reply::Outcomes(outcomes) = &reply.response else {
            return Err(CommandError::Malformed.into());
        };
        self.index = reply.index;
        Ok(self.record(holds.len().., outcomes, reply.at, all_allow(charges, outcomes)))
    }

    /// Takes one group's holds, together with `charges`.
    async fn hold(
        &mut self,
        part: &GroupPart,
        holds: &[HoldOp],
        charges: &[ChargeOp],
    ) -> Result<bool, CallError> {
        let Self { gateway, id, timing, .. } = *self;
        let own = select_part(holds, part);
        let call = plain_call(Command::Admit { id, holds: own, charges: charges.to_vec() });
        self.id = id.in_groups(id.groups() | bit_of(part.group));
        let reply = gateway.call_group(part.group, &call, timing).await;
        let may_hold = match &reply {
            Ok(reply) => !matches!(reply.response, Reply::Held { is_held: false, .. }),
            Err(error) => *error == CallError::TimedOut,
        };
        if !may_hold {
            self.id = id;
        }
        let reply = reply?;
        let Reply::Held { outcomes, is_held, .. } = &reply.response else {
            return Err(CommandError::Malformed.into());
        };
        let positions = || part.positions.iter().copied().chain(holds.len()..);
        for (at, outcome) in positions().zip(outcomes) {
            if at >= holds.len() || outcome.retry_after > Some(UNCACHED_WAIT) {
                let op = self.ops.get(at..=at).unwrap_or_default();
                gateway.update_cache(&call, op, &[*outcome], &reply, timing);
            }
        }
        self.index = reply.index;
        Ok(self.record(positions(), outcomes, reply.at, *is_held))
    }

    /// Notes a step's outcomes, and returns `is_allowed`. After a denial, earlier steps report the
    /// state without their holds.
    fn record(
        &mut self,
        positions: impl Iterator<Item = usize>,
        outcomes: &[Outcome],
        at: Now,
        is_allowed: bool,
    ) -> bool {
        for (position, (outcome, _)) in self.outcomes.iter_mut().filter(|_| !is_allowed) {
            *outcome =
                self.ops.get(*position).map_or(*outcome, |op| rolled_back_outcome(op, outcome));
        }
        self.outcomes.extend(positions.zip(outcomes.iter().map(|outcome| (*outcome, at))));
        is_allowed
    }

    /// Frees the holds before the denial is reported, so that they cannot deny the client's retry.
    async fn cancel(&mut self) {
        let Some(update) = self.cancellation() else { return };
        let reply = self.gateway.update_holds(&[update], self.timing).await;
        if reply.response != Reply::Updated(vec![UpdateResult::Failed]) {
            self.id = self.id.in_groups(0);
        }
    }

    fn cancellation(&self) -> Option<HoldUpdate> {
        (self.id.groups() != 0).then_some(HoldUpdate { id: self.id, action: HoldAction::Cancel })
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Some(update) = self.cancellation() else { return };
        let call = plain_call(Command::UpdateHolds { updates: vec![update] });
        for part in self.gateway.holders(self.id).unwrap_or_default() {
            self.gateway.send_ordered(self.owner, part.group, &call);
        }
    }
}

const fn plain_call(command: Command) -> Call {
    Call { idempotency: None, command }
}

#[cfg(test)]
#[path = "admissions_tests.rs"]
mod tests;
