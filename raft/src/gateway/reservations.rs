//! Reservations that may span groups. The reservation id has one bit per group.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Call, ChargeOp, Combiner, Command, CommandError, DescriptorMatch, HashSlot, Idempotency, Reply,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::reservation::{Reservation, ReservationKind};
use tollgate_core::store::{Cost, SettleOutcome};

use super::claims::{Purpose, step_call};
use super::dispatch::{CallTiming, GroupReply};
use super::multi_group::{PartResult, merge_errors, merge_responses};
use super::split::{
    EXTRA_ITEMS, GroupPart, bit_of, rolled_back_outcome, single_group, undo_command,
};
use super::traits::GroupId;
use super::{CallError, CallResponse, Gateway};

impl Gateway {
    /// Gives a new reservation the ID that names its groups, and holds it.
    pub(super) async fn hold(
        &self,
        mut call: Call,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        if let Command::Hold { id, holds, .. } = &mut call.command {
            let slots = || holds.iter().map(|hold| hold.op.slot);
            let is_split = single_group(slots(), self.groups.len()).is_none();
            let mask = self.mask_of(slots());
            // A single bit means a single group, whose part needs no merging.
            let mask =
                if is_split && mask.is_power_of_two() { mask | mask.rotate_left(1) } else { mask };
            *id = derive_id(*id, call.idempotency.as_ref().filter(|_| is_split), mask);
        }
        self.drive(&call, timing).await
    }

    /// Settles, releases or extends a reservation.
    pub(super) async fn update_reservation(
        &self,
        call: &Call,
        id: ReservationId,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        // The client's keys name their reservation, so no other group can have seen them.
        let is_own_key =
            call.idempotency.as_ref().is_some_and(|it| it.key.ends_with(&id.to_string()));
        let claim = if is_own_key { None } else { self.claim(call, timing).await? };
        let result = match call.command {
            Command::Extend { .. } => self.extend(call, id, timing).await,
            Command::Settle { hits, .. } => self.settle(call, id, hits, timing).await,
            _ => self.settle(call, id, 0, timing).await,
        };
        if let (Err(CallError::Rejected(_)), Some(claim)) = (&result, claim) {
            self.free_key(claim.group, &claim.call, timing).await;
        }
        result
    }

    /// Looks up the hits that a reservation holds, in any group.
    pub(super) async fn describe(
        &self,
        call: &Call,
        id: ReservationId,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let results =
            self.call_parts(call, self.holders(id)?, |_| call.command.clone(), timing).await;
        let results = drop_unknown(results)?;
        let parts = results.iter().filter_map(|(_, reply)| match reply {
            Ok(GroupReply { response: Reply::Described(parts), .. }) => Some(parts.clone()),
            _ => None,
        });
        let parts = parts.flatten().collect();
        Ok(merge_responses(Reply::Described(parts), &results))
    }

    /// Settles or releases in all groups. The smallest charge of any group counts; the others'
    /// excess is rolled back.
    async fn settle(
        &self,
        call: &Call,
        id: ReservationId,
        hits: u64,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let results =
            self.call_parts(call, self.holders(id)?, |_| call.command.clone(), timing).await;
        for (_, reply) in &results {
            if let Ok(reply @ GroupReply { response: Reply::Settled { reservation, .. }, .. }) =
                reply
            {
                self.invalidate(reply, reservation.parts.iter().map(|part| part.key));
            }
        }
        let results = drop_unknown(results)?;
        if let [(_, Ok(reply))] = results.as_slice()
            && id.groups().count_ones() == 1
        {
            return Ok(reply.clone().into());
        }
        let settled = |(_, reply): &PartResult| match reply {
            Ok(GroupReply { response: Reply::Settled { settled, .. }, .. }) => {
                Some(settled.charged)
            }
            _ => None,
        };
        let charged = results.iter().filter_map(settled).min().unwrap_or(0);
        let mut all = Vec::with_capacity(results.len());
        for (_, reply) in &results {
            let Ok(reply) = reply else { continue };
            let Reply::Settled { settled, reservation } = &reply.response else { continue };
            let mut outcomes = settled.outcomes.clone();
            let (ops, found): (Vec<_>, Vec<_>) =
                excess(reservation, &mut outcomes, settled.charged, charged, reply)
                    .into_iter()
                    .unzip();
            if let Some((command, count)) = undo_command(&ops, &found, reply.at) {
                self.stats.rolled_back.add(count);
                self.send_detached(reply.group, &step_call(call, 0, Purpose::Undo, command));
            }
            all.push(((**reservation).clone(), outcomes));
        }
        let (reservation, outcomes) = merge_parts(id, &all);
        let uncharged = hits.saturating_sub(charged);
        let settled = SettleOutcome { charged, uncharged, outcomes };
        let response = Reply::Settled { settled, reservation: Box::new(reservation) };
        Ok(merge_responses(response, &results))
    }

    /// Extends a reservation, unless any group has ended it.
    async fn extend(
        &self,
        call: &Call,
        id: ReservationId,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let results =
            self.call_parts(call, self.holders(id)?, |_| call.command.clone(), timing).await;
        // Groups that share a bit of the mask need not all have the reservation.
        let results =
            if self.groups.len() > u8::BITS as usize { drop_unknown(results)? } else { results };
        let error = merge_errors(results.iter().map(|(_, reply)| reply.as_ref()));
        error.map_or_else(|| Ok(merge_responses(Reply::Done, &results)), Err)
    }

    /// The groups that may hold something for a reservation: all, if its id has no mask.
    pub(super) fn holders(&self, id: ReservationId) -> Result<Vec<GroupPart>, CallError> {
        let (groups, mask) = (|| (1..).take(self.groups.len()), id.groups());
        let may_hold = |group: &GroupId| mask == 0 || mask & bit_of(*group) != 0;
        let holders = groups().filter(may_hold);
        let holders = holders.map(|group| GroupPart { group, positions: Vec::new() }).collect();
        let is_valid = groups().fold(mask, |rest, group| rest & !bit_of(group)) == 0;
        if is_valid { Ok(holders) } else { Err(CommandError::UnknownReservation.into()) }
    }
}

/// The reservation id with its group mask. A retried multi-group hold needs the same id, because a
/// group that saw the first attempt holds under it; so the id is derived from the request and its
/// idempotency key, a pair that only the caller knows.
fn derive_id(id: ReservationId, idempotency: Option<&Idempotency>, groups: u8) -> ReservationId {
    let (high, low) = match idempotency {
        None => (id.high(), id.low()),
        Some(Idempotency { key, fingerprint }) => {
            let secret = u128::from(fingerprint.high()) << 64 | u128::from(fingerprint.low());
            let name = KeySecret::new(secret.to_le_bytes()).fingerprint(key.as_bytes());
            (name.high(), name.low())
        }
    };
    ReservationId::from_halves(high, low).in_groups(groups)
}

/// Keeps the responses of groups that still have the reservation; in the others it is settled or
/// expired.
fn drop_unknown(results: Vec<PartResult>) -> Result<Vec<PartResult>, CallError> {
    let unknown = CallError::Rejected(CommandError::UnknownReservation);
    let has_reservation = |(_, reply): &PartResult| reply.as_ref().err() != Some(&unknown);
    let holders: Vec<_> = results.into_iter().filter(has_reservation).collect();
    if holders.is_empty() {
        return Err(unknown);
    }
    match merge_errors(holders.iter().map(|(_, reply)| reply.as_ref())) {
        Some(error) => Err(error),
        None => Ok(holders),
    }
}

/// Returns what a group spent beyond `charged`, as charges to roll back, and adjusts the outcomes
/// to exclude it.
fn excess(
    reservation: &Reservation,
    outcomes: &mut [Outcome],
    charged_in_group: u64,
    charged: u64,
    reply: &GroupReply,
) -> Vec<(ChargeOp, Outcome)> {
    let mut excess = Vec::new();
    // A repeated commit has spent nothing.
    if reservation.is_committed() {
        return excess;
    }
    for (part, outcome) in reservation.parts.iter().zip(outcomes) {
        // The `after` of a balance includes the holds of others.
        let spent = outcome.after.saturating_sub(outcome.before).min(charged_in_group);
        let more = spent.saturating_sub(charged);
        if part.cost != Cost::Variable || part.quota.overdraws() || more == 0 {
            continue;
        }
        let slot = HashSlot(u16::try_from(reply.group.saturating_sub(1)).unwrap_or(0));
        let charging = ChargeOp {
            key: part.key,
            slot,
            quota: part.quota,
            charge: Charge::Hits(more),
            domain: part.domain,
            text: part.text.clone(),
            shadow: part.shadow,
            quota_mode: part.quota_mode,
            tier: part.tier.clone(),
            thresholds: part.thresholds.clone(),
        };
        let over = outcome.over;
        *outcome = rolled_back_outcome(&charging, &Outcome { over: false, ..*outcome });
        (outcome.after, outcome.over) = (outcome.before.saturating_add(charged), over);
        excess.push((charging, Outcome { over: false, ..*outcome }));
    }
    excess
}

/// Merges a reservation's parts in request order. Each part has one item per request item plus
/// [`EXTRA_ITEMS`], the last of which encodes the request's own mode.
fn merge_parts(
    id: ReservationId,
    all: &[(Reservation, Vec<Outcome>)],
) -> (Reservation, Vec<Outcome>) {
    let first = all.first().map(|(reservation, _)| reservation);
    let modes = first.map(|first| first.combiner.modes).unwrap_or_default();
    let end = first.map(|first| first.expiry).unwrap_or_default();
    let given = first.map(|first| first.combiner.items.as_slice()).unwrap_or_default();
    let is_quota = modes.quota && given.last() != Some(&DescriptorMatch::Unlimited);
    let count = given.len().saturating_sub(EXTRA_ITEMS);
    let (mut parts, mut merged, mut items) = (Vec::new(), Vec::new(), Vec::with_capacity(count));
    for (position, given) in given.iter().take(count).enumerate() {
        let start = parts.len();
        let mut item = given.clone();
        for (reservation, outcomes) in all {
            let of_group = reservation.combiner.items.get(position);
            let Some(counted @ DescriptorMatch::Counted(range)) = of_group else { continue };
            item = counted.clone();
            parts.extend_from_slice(reservation.parts.get(range.clone()).unwrap_or_default());
            merged.extend_from_slice(outcomes.get(range.clone()).unwrap_or_default());
        }
        items.push(match item {
            DescriptorMatch::Counted(_) => DescriptorMatch::Counted(start..parts.len()),
            other => other,
        });
    }
    let modes = Modes { quota: is_quota, ..modes };
    let kind = first.map_or(ReservationKind::Api, |first| first.kind);
    // The groups matter only until the hits are held.
    let combiner = Combiner { items, modes, quota_groups: Vec::new() };
    (Reservation { id, expiry: end, parts, combiner, kind }, merged)
}

#[cfg(test)]
#[path = "reservations_tests.rs"]
mod tests;
