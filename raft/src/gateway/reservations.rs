//! Reservations that may span groups. The reservation id has one bit per group.
//!
//! Only the response to a hold reveals the id. If the response is lost (a timeout, or a dropped
//! future), the hold is released in the background. With an idempotency key it stays, because the
//! caller may retry on any node and get the id.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Call, ChargeOp, Combiner, Command, CommandError, DescriptorMatch, HashSlot, HoldOp,
    Idempotency, Reply,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::reservation::{Reservation, ReservationKind};
use tollgate_core::store::{Cost, SettleOutcome};
use tollgate_runtime::time_slice::Owner;

use super::dispatch::{CallTiming, GroupReply};
use super::multi_group::{PartResult, merge_errors, merge_responses, rollback_key};
use super::split::{
    EXTRA_ITEMS, GroupPart, bit_of, combining_for, in_order, rolled_back_outcome, select_part,
    split,
};
use super::traits::GroupId;
use super::{CallError, CallResponse, Gateway};

impl Gateway {
    /// Holds in all groups or in none.
    pub(super) async fn hold(
        &self,
        call: Call,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let Call { idempotency, command } = call;
        let Command::Hold { id, hold_for, holds: holdings, combiner: combining } = command else {
            return Err(CommandError::Malformed.into());
        };
        let slots = || holdings.iter().map(|holding| holding.op.slot);
        let parts = split(slots(), self.groups.len());
        let mask = self.mask_of(slots());
        // A single bit means a single group, whose part needs no merging.
        let is_ambiguous = parts.len() > 1 && mask.is_power_of_two();
        let mask = if is_ambiguous { mask | mask.rotate_left(1) } else { mask };
        let id = derive_id(id, idempotency.as_ref().filter(|_| parts.len() > 1), mask);
        let mut guard = ReleaseGuard::new(self, id, idempotency.is_none());
        if parts.len() < 2 {
            let group = parts.first().map_or(1, |part| part.group);
            let command = Command::Hold { id, hold_for, holds: holdings, combiner: combining };
            let reply = self.call_group(group, &Call { idempotency, command }, timing).await;
            // After a timeout the outcome is unknown.
            if !matches!(reply, Err(CallError::TimedOut)) {
                guard.disarm();
            }
            return Ok(reply?.into());
        }
        self.stats.multi_group.inc();
        let command = |part: &GroupPart| Command::Hold {
            id,
            hold_for,
            holds: select_part(&holdings, part),
            combiner: combining_for(&combining, &holdings, &part.positions),
        };
        let call = Call { idempotency, command: Command::Describe { id } };
        let results = self.call_parts(&call, parts, command, timing).await;
        // From here on, each group's response determines what to release.
        guard.disarm();
        if let Some(error) = merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            // A retry with the same idempotency key resumes where this call stopped.
            if call.idempotency.is_none() {
                self.release_all(&call, id, &results);
            }
            return Err(error);
        }
        self.merge_holds(&call, id, &holdings, &combining, &results)
    }

    fn merge_holds(
        &self,
        call: &Call,
        id: ReservationId,
        holdings: &[HoldOp],
        combining: &Combiner,
        results: &[PartResult],
    ) -> Result<CallResponse, CallError> {
        let part_outcomes = |(part, reply): &PartResult| match reply {
            Ok(GroupReply { response: Reply::Held { outcomes, is_held, .. }, .. }) => {
                let pairs = outcomes.iter().map(|outcome| (*outcome, *is_held));
                part.positions.iter().copied().zip(pairs.collect::<Vec<_>>()).collect()
            }
            _ => Vec::new(),
        };
        let merged = in_order(holdings.len(), results.iter().flat_map(part_outcomes));
        let (mut outcomes, are_held): (Vec<_>, Vec<_>) =
            merged.ok_or(CommandError::Malformed)?.into_iter().unzip();
        let is_held = are_held.iter().all(|held| *held) && combining.passes(holdings, &outcomes);
        if !is_held {
            self.release_all(call, id, results);
            let released = outcomes.iter_mut().zip(holdings).zip(are_held);
            for ((outcome, holding), _) in released.filter(|(_, was_held)| *was_held) {
                *outcome = rolled_back_outcome(&holding.op, outcome);
            }
        }
        Ok(merge_responses(Reply::Held { id, outcomes, is_held }, results))
    }

    /// Releases, in the background, what any group may hold.
    fn release_all(&self, call: &Call, id: ReservationId, results: &[PartResult]) {
        for (part, reply) in results {
            let may_hold = match reply {
                Ok(GroupReply { response: Reply::Held { is_held, .. }, .. }) => *is_held,
                Ok(_) => false,
                Err(error) => *error == CallError::TimedOut,
            };
            if may_hold {
                let (idempotency, command) =
                    (call.idempotency.as_ref().map(rollback_key), Command::Release { id });
                self.send_detached(part.group, &Call { idempotency, command });
            }
        }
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
    pub(super) async fn settle(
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
            let excess = excess(reservation, &mut outcomes, charged, reply);
            self.roll_back(call, reply, excess);
            all.push(((**reservation).clone(), outcomes));
        }
        let (reservation, outcomes) = merge_parts(id, &all);
        let uncharged = hits.saturating_sub(charged);
        let settled = SettleOutcome { charged, uncharged, outcomes };
        let response = Reply::Settled { settled, reservation: Box::new(reservation) };
        Ok(merge_responses(response, &results))
    }

    /// Extends a reservation, unless any group has ended it.
    pub(super) async fn extend(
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

/// Releases a reservation if dropped before the response arrives; releasing nothing is a no-op.
/// Batches reach the leader in order, so the release follows its hold. Only a resend can reorder
/// them, and the hold then lasts until it expires.
struct ReleaseGuard<'a> {
    gateway: &'a Gateway,
    id: ReservationId,
    /// The hold's connection. The hold may still be queued, and the release must not overtake it.
    owner: Owner,
    may_be_held: bool,
}

impl<'a> ReleaseGuard<'a> {
    fn new(gateway: &'a Gateway, id: ReservationId, may_be_held: bool) -> Self {
        Self { gateway, id, owner: Owner::current(), may_be_held }
    }

    /// Call this once the response has arrived.
    fn disarm(&mut self) {
        self.may_be_held = false;
    }
}

impl Drop for ReleaseGuard<'_> {
    fn drop(&mut self) {
        if !self.may_be_held {
            return;
        }
        let call = Call { idempotency: None, command: Command::Release { id: self.id } };
        for part in self.gateway.holders(self.id).unwrap_or_default() {
            self.gateway.send_ordered(self.owner, part.group, &call);
        }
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
    charged: u64,
    reply: &GroupReply,
) -> Vec<ChargeOp> {
    let mut excess = Vec::new();
    for (part, outcome) in reservation.parts.iter().zip(outcomes) {
        let spent = outcome.after.saturating_sub(outcome.before);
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
        };
        let over = outcome.over;
        *outcome = rolled_back_outcome(&charging, &Outcome { over: false, ..*outcome });
        (outcome.after, outcome.over) = (outcome.before.saturating_add(charged), over);
        excess.push(charging);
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
    (Reservation { id, expiry: end, parts, combiner: Combiner { items, modes }, kind }, merged)
}

#[cfg(test)]
#[path = "reservations_tests.rs"]
mod tests;
