//! Keeps a request's [bill](crate::bill) in step with its charges, and refunds it at most once.
//!
//! The attempts of a numbered bill pay once. The stored reply to a decision ensures that too, but a
//! retry finds none if its request has changed a little, or if a single node has restarted.

use super::admission::update_hold;
use super::charging::preview;
use super::{LedgerState, execute};
use crate::bill::{BILL_CHARGES_MAX, Bill, BillId, BillKind, BillTag, Bills};
use crate::bucket::Outcome;
use crate::command::{
    Atomicity, Call, ChargeOp, Command, CommandError, HashSlot, HoldAction, HoldOp, HoldUpdate,
    Reply,
};
use crate::descriptor::Charge;
use crate::key::Key;
use crate::store::{Part, Shards as _};
use crate::time::Now;

/// Executes a call that [uses bills](Call::uses_bills).
///
/// # Errors
/// [`CommandError`] if it was refused.
#[inline(never)]
pub fn execute_billed(
    state: &mut impl LedgerState,
    bills: &mut Bills,
    call: &Call,
) -> Result<Reply, CommandError> {
    match (&call.command, call.bill) {
        (Command::Void { ids }, _) => {
            Ok(Reply::Voided(ids.iter().flat_map(|id| void(state, bills, *id)).collect()))
        }
        (_, Some(tag)) if BillKind::OPEN.contains(&tag.kind) => {
            if bills.get(BillKind::Void, tag.id).is_some() {
                return Err(CommandError::ReplyExpired);
            }
            if tag.kind == BillKind::Numbered
                && let Err(error) = replace_other_attempt(state, bills, tag, call)
            {
                return answer_late_attempt(state, call, error);
            }
            take_step(state, bills, tag, call)
        }
        (Command::RollBack { charges, charged_at }, Some(tag)) => {
            redeem(state, bills, tag.id, charges, *charged_at)
        }
        _ => Err(CommandError::Malformed),
    }
}

/// Takes back what another attempt has paid for the counters of `call`, if that is a retry or a late
/// cost. Any other call is another request under the same number, which must not run for free.
fn replace_other_attempt(
    state: &mut impl LedgerState,
    bills: &mut Bills,
    tag: BillTag,
    call: &Call,
) -> Result<(), CommandError> {
    let (holds, charges): (&[HoldOp], &[ChargeOp]) = match &call.command {
        Command::Charge { charges, .. } => (&[], charges),
        Command::Hold { holds, .. } => (holds, &[]),
        Command::Admit { holds, charges, .. } => (holds, charges),
        _ => return Ok(()),
    };
    let ops = holds.iter().map(|hold| &hold.op).chain(charges);
    if ops.clone().all(|op| op.quota.legacy.precedes_level_24) {
        return Ok(());
    }
    if bills.is_closed(tag.id) {
        return Err(CommandError::ReplyExpired);
    }
    let is_retry = call.decision.is_some_and(|decision| decision.is_retry);
    // A late cost can arrive after its own repeat.
    let is_late_cost = matches!(call.command, Command::Charge { atomicity: Atomicity::All, .. })
        || charges.iter().any(|op| op.quota.records_debt());
    if !is_retry && !is_late_cost {
        let is_overtaken = bills.get(tag.kind, tag.id).is_some_and(|bill| bill.is_retried);
        return if is_overtaken { Err(CommandError::ReplyExpired) } else { Ok(()) };
    }
    if let Command::Admit { id, .. } = call.command {
        update_hold(state, &HoldUpdate { id, action: HoldAction::Cancel });
    }
    let Some(bill) = bills.get(tag.kind, tag.id) else { return Ok(()) };
    let mut repeated = Vec::new();
    let mut others = Vec::new();
    for (paid, at) in &*bill.charges {
        if ops.clone().any(|op| op.key == paid.key && op.charge != Charge::Hits(0)) {
            repeated.push((paid, *at));
        } else {
            others.push((paid.clone(), *at));
        }
    }
    if repeated.is_empty() {
        return Ok(());
    }
    refund(state, &repeated);
    let rest =
        Bill { tag, at: state.now().log, charges: others.into(), is_retried: bill.is_retried };
    save(state, bills, rest);
    Ok(())
}

/// Answers an attempt that comes after its bill was paid, and charges nothing.
///
/// A backlog repeats a late cost if its process was killed before it had deleted that cost. An error
/// would make it try for ever, and would undo the cost's parts in other groups.
fn answer_late_attempt(
    state: &impl LedgerState,
    call: &Call,
    error: CommandError,
) -> Result<Reply, CommandError> {
    let Command::Charge { charges, atomicity: Atomicity::All } = &call.command else {
        return Err(error);
    };
    Ok(Reply::Outcomes(preview(state, charges, &Atomicity::All).peeked))
}

/// Executes one of a request's commands, and notes on the bill what it has paid.
fn take_step(
    state: &mut impl LedgerState,
    bills: &mut Bills,
    tag: BillTag,
    call: &Call,
) -> Result<Reply, CommandError> {
    let command = &call.command;
    let reply = execute(state, command)?;
    let now = state.now();
    let mut all = bills.get(tag.kind, tag.id).map_or_else(Vec::new, |it| it.charges.to_vec());
    let before = all.len();
    match (command, &reply) {
        (Command::Charge { charges, atomicity }, Reply::Outcomes(outcomes)) => {
            all.extend(billed(charges, outcomes, atomicity.keeps(charges, outcomes), now));
        }
        (Command::Admit { holds, charges, .. }, Reply::Held { outcomes, is_held: true, .. }) => {
            let outcomes = outcomes.get(holds.len()..).unwrap_or_default();
            all.extend(billed(charges, outcomes, true, now));
        }
        // A request that spans groups holds its billed hits first.
        (Command::Settle { .. }, Reply::Settled { reservation, .. }) => {
            all.extend(reservation.parts.iter().map(|part| (charge_of(part), now)));
        }
        (Command::Undo { charges, .. } | Command::RollBack { charges, .. }, _) => {
            all.retain(|(op, _)| charges.iter().all(|undone| undone.key != op.key));
        }
        _ => {}
    }
    all.truncate(BILL_CHARGES_MAX);
    if all.len() != before {
        let is_retried = tag.kind == BillKind::Numbered
            && call.decision.is_some_and(|decision| decision.is_retry)
            && all.iter().any(|(op, _)| !op.quota.legacy.precedes_level_24);
        save(state, bills, Bill { tag, at: now.log, charges: all.into(), is_retried });
    }
    Ok(reply)
}

/// The charges that are paid for. Those of a request that is not allowed are only its debts.
fn billed(
    charges: &[ChargeOp],
    outcomes: &[Outcome],
    is_allowed: bool,
    now: Now,
) -> impl Iterator<Item = (ChargeOp, Now)> {
    let is_paid = move |ChargeOp { quota, .. }: &ChargeOp, outcome: &Outcome| {
        if quota.records_debt() && !quota.legacy.precedes_level_24 {
            return quota.is_billed();
        }
        is_allowed && quota.bills(outcome.over)
    };
    let spent =
        charges.iter().zip(outcomes).enumerate().filter(move |(_, (op, it))| is_paid(op, it));
    spent.map(move |(at, (op, _))| {
        let (charge, tier) =
            (Outcome::part_of(op.charge, &op.quota, at, outcomes), op.tier.clone());
        (ChargeOp { charge, text: Box::default(), tier, thresholds: None, ..*op }, now)
    })
}

fn charge_of(part: &Part) -> ChargeOp {
    ChargeOp {
        key: part.key,
        slot: HashSlot(0),
        quota: part.quota,
        charge: Charge::Hits(super::admission::estimate(part)),
        domain: part.domain,
        text: Box::default(),
        tier: part.tier.clone(),
        thresholds: None,
        shadow: false,
        quota_mode: false,
    }
}

/// Returns the counters that got hits back.
fn void(state: &mut impl LedgerState, bills: &mut Bills, id: BillId) -> Vec<Key> {
    let is_redeemed = bills.get(BillKind::Redeemed, id).is_some();
    let found =
        BillKind::OPEN.into_iter().filter(|_| !is_redeemed).filter_map(|kind| bills.get(kind, id));
    let charges: Vec<_> = found.flat_map(|it| &*it.charges).map(|(op, at)| (op, *at)).collect();
    refund(state, &charges);
    let keys = charges.iter().map(|(op, _)| op.key).collect();
    let (tag, at) = (BillTag::new(BillKind::Void, id), state.now().log);
    save(state, bills, Bill { tag, at, charges: Default::default(), is_retried: false });
    keys
}

fn redeem(
    state: &mut impl LedgerState,
    bills: &mut Bills,
    id: BillId,
    charges: &[ChargeOp],
    charged_at: Now,
) -> Result<Reply, CommandError> {
    // From feature level 20 on, a receipt can have its bill's ID.
    if [BillKind::Redeemed, BillKind::Void].into_iter().any(|kind| bills.get(kind, id).is_some()) {
        return Ok(Reply::Done);
    }
    if !bills.remembers_receipts(charged_at.log, state.now().log) {
        return Err(CommandError::UnknownReservation);
    }
    refund(state, &Vec::from_iter(charges.iter().map(|op| (op, charged_at))));
    let tag = BillTag::new(BillKind::Redeemed, id);
    save(
        state,
        bills,
        Bill { tag, at: charged_at.log, charges: Default::default(), is_retried: false },
    );
    Ok(Reply::Done)
}

/// Takes one lock for all counters, so that a journal writes them together.
fn refund(state: &mut impl LedgerState, charges: &[(&ChargeOp, Now)]) {
    let now = state.now();
    let mut shards = state.lock(charges.iter().map(|(op, _)| op.key));
    for &(op, charged_at) in charges {
        if let Some(shard) = shards.shard(op.key) {
            shard.undo(op, 0, charged_at, now);
        }
    }
}

fn save(state: &mut impl LedgerState, bills: &mut Bills, bill: Bill) {
    state.record_bill(&bill);
    bills.update(bill);
}
