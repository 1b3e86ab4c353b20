//! Responses match the log: none is invented, none is lost, and a repeated one was counted once.

use std::collections::BTreeMap;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Command, Reply};
use tollgate_core::replica;

use super::super::history::{History, Op, Violation};
use super::replay::{Entry, ReplayedLog};
use super::report;
use crate::gateway::CallResponse;

const INVARIANT: &str = "answers";

/// A charge's log index and outcome.
#[derive(Clone, Copy)]
pub(super) struct Execution {
    pub(super) outcome: Outcome,
    pub(super) index: u64,
}

pub(super) fn check(history: &History, replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let executed = executed(replayed, violations);
    for (number, op) in history.ops.iter().enumerate() {
        let Some((_, Ok(response))) = &op.response else { continue };
        let checked = match &op.call.command {
            // See `decisions.rs`.
            _ if op.call.decision.is_some() => Ok(()),
            Command::Charge { .. } => check_charges(op, response, &executed),
            // See `holders.rs`.
            Command::Admit { .. } | Command::UpdateHolds { .. } => Ok(()),
            _ => check_other(op, response, replayed),
        };
        if let Err(detail) = checked {
            report(violations, INVARIANT, format!("call {number}: {detail}"));
        }
    }
}

/// The executions of every charge, by its text. More than one is a defect, except for a retry with
/// an idempotency key: see `idempotency.rs`.
pub(super) fn executed<'a>(
    replayed: &'a ReplayedLog,
    violations: &mut Vec<Violation>,
) -> BTreeMap<&'a str, Vec<Execution>> {
    let mut all: BTreeMap<&str, Vec<Execution>> = BTreeMap::new();
    for entry in replayed.entries.values().filter(|entry| entry.is_executed) {
        for (call, logged) in entry.batch.calls.iter().zip(entry.responses.iter()) {
            let (Command::Charge { charges, .. }, Reply::Outcomes(outcomes), None) =
                (&call.command, &logged.reply, call.decision)
            else {
                continue;
            };
            for (charge, outcome) in charges.iter().zip(outcomes) {
                let executed = Execution { outcome: *outcome, index: entry.index };
                let of_charge = all.entry(&*charge.text).or_default();
                if let Some(first) = of_charge.first()
                    && call.idempotency.is_none()
                {
                    let detail = format!(
                        "charge {} counts at {} and at {} of group {}",
                        charge.text, first.index, entry.index, entry.group
                    );
                    report(violations, "once", detail);
                }
                of_charge.push(executed);
            }
        }
    }
    all
}

/// Only denied charges may be missing from the log.
fn check_charges(
    op: &Op,
    response: &CallResponse,
    executed: &BTreeMap<&str, Vec<Execution>>,
) -> Result<(), String> {
    let (Command::Charge { charges, atomicity: rule }, Reply::Outcomes(outcomes)) =
        (&op.call.command, &response.response)
    else {
        return Err(format!("is told {:?}", response.response));
    };
    if outcomes.len() != charges.len() {
        return Err(format!("has {} outcomes for {} charges", outcomes.len(), charges.len()));
    }
    let is_admitted = match rule {
        Atomicity::AllOrNone(combining) => combining.passes(charges, outcomes),
        Atomicity::Independent | Atomicity::All => true,
    };
    for (charge, outcome) in charges.iter().zip(outcomes) {
        let Some(found) = executed.get(&*charge.text) else {
            if outcome.over || !is_admitted {
                continue;
            }
            return Err(format!("charge {} was let in and is not in the log", charge.text));
        };
        let is_same = |found: &Execution| match is_admitted {
            true => *outcome == found.outcome,
            // The response excludes what was rolled back.
            false => outcome.over == found.outcome.over,
        };
        if !found.iter().any(is_same) {
            let found: Vec<_> = found.iter().map(|one| (one.index, one.outcome)).collect();
            return Err(format!("{} is told {outcome:?}, the log says {found:?}", charge.text));
        }
    }
    Ok(())
}

/// Other commands are in the log at the reported index. The gateway's tests cover the merging of
/// multi-group responses.
fn check_other(op: &Op, response: &CallResponse, replayed: &ReplayedLog) -> Result<(), String> {
    let at_index: Vec<_> =
        replayed.entries.values().filter(|entry| entry.index == response.index).collect();
    if at_index.is_empty() {
        return Err(format!("is told by entry {}, which is not in any log", response.index));
    }
    let is_same = |entry: &&Entry| {
        let mut all = entry.batch.calls.iter().zip(entry.responses.iter());
        all.any(|(call, logged)| matches_logged(op, call, response, logged))
    };
    if at_index.iter().any(is_same) {
        return Ok(());
    }
    Err(format!("is told {:?}, which is not what entry {} says", response.response, response.index))
}

fn matches_logged(
    op: &Op,
    call: &tollgate_core::command::Call,
    response: &CallResponse,
    found: &replica::CallResult,
) -> bool {
    match (&op.call.command, &call.command) {
        (Command::Hold { holds: holdings, .. }, Command::Hold { holds: part, id, .. }) => {
            let Reply::Held { id: response_id, outcomes, is_held } = &response.response else {
                return false;
            };
            let Reply::Held { outcomes: of_part, is_held: part_held, .. } = &found.reply else {
                return false;
            };
            let is_part = part
                .iter()
                .all(|part| holdings.iter().any(|holding| holding.op.text == part.op.text));
            let is_whole = part.len() == holdings.len();
            is_part
                && response_id == id
                && (!is_whole || outcomes == of_part)
                && (!is_held || *part_held)
        }
        (Command::Settle { id, .. }, Command::Settle { id: of_part, .. })
        | (Command::Release { id }, Command::Release { id: of_part }) => {
            let is_whole = id.groups().count_ones() == 1;
            let is_same = match (&response.response, &found.reply) {
                (Reply::Settled { settled, .. }, Reply::Settled { settled: part, .. }) => {
                    settled.charged <= part.charged && (!is_whole || settled == part)
                }
                _ => false,
            };
            id == of_part && is_same
        }
        (Command::Describe { id }, Command::Describe { id: of_part }) => id == of_part,
        // A key is in one group, but all groups get the call.
        (Command::Reset { keys, .. }, Command::Reset { keys: of_part, .. }) => keys == of_part,
        _ => false,
    }
}
