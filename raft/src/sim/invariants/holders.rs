//! What a holder was told is true in every group, and only an admitted request can spend.
//!
//! This ties calls to the logs; `holds.rs` checks what the logs then do to slots and budgets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tollgate_core::command::{Command, HoldAction, HoldUpdate, Reply, UpdateResult};
use tollgate_core::key::ReservationId;

use super::super::history::{History, Violation};
use super::replay::{Entry, ReplayedLog};
use super::report;
use crate::group::GroupId;

const INVARIANT: &str = "holders";

/// Hosts take turns within one step of the simulation, so their times differ by as much.
const STEP: Duration = Duration::from_millis(1);

/// One admission, as all logs have it.
#[derive(Default)]
struct Trace<'a> {
    groups: Vec<GroupId>,
    updates: Vec<(&'a Entry, &'a HoldAction, &'a UpdateResult)>,
    /// Its holder was told that it is admitted.
    is_admitted: bool,
}

pub(super) fn check(history: &History, replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let (mut traces, taken) = read_logs(replayed);
    for (number, op) in history.ops.iter().enumerate() {
        let Some((told_at, Ok(response))) = &op.response else { continue };
        let is_true = match (&op.call.command, &response.response) {
            (Command::Admit { id, holds, charges }, Reply::Held { outcomes, is_held, .. }) => {
                traces.entry(*id).or_default().is_admitted = *is_held;
                let mut ops = holds.iter().map(|hold| &hold.op).chain(charges);
                outcomes.len() == holds.len() + charges.len()
                    && *is_held != outcomes.iter().any(|outcome| outcome.over)
                    && (!is_held || ops.all(|op| taken.contains(&*op.text)))
            }
            (Command::UpdateHolds { updates }, Reply::Updated(results)) => {
                updates.iter().zip(results).all(|(update, result)| {
                    traces.entry(update.id.in_groups(0)).or_default().has(update, result, *told_at)
                })
            }
            (command, _) => !matches!(command, Command::Admit { .. } | Command::UpdateHolds { .. }),
        };
        if !is_true {
            report(violations, INVARIANT, format!("call {number} is told what the logs lack"));
        }
    }
    for (id, trace) in traces.iter().filter(|(_, trace)| !trace.is_admitted) {
        if trace.updates.iter().any(|(_, action, _)| **action != HoldAction::Cancel) {
            report(violations, INVARIANT, format!("{id} was not admitted, and may spend"));
        }
    }
}

impl Trace<'_> {
    /// Whether every group had an acknowledged update by then, and one applied it if it says so.
    fn has(&self, update: &HoldUpdate, result: &UpdateResult, told_at: Duration) -> bool {
        let logged = self.updates.iter().filter(|(entry, action, _)| {
            **action == update.action && entry.stamped <= told_at + STEP
        });
        let is_in = |group: &GroupId| logged.clone().any(|(entry, ..)| entry.group == *group);
        let is_same = logged
            .clone()
            .any(|(.., found)| std::mem::discriminant(*found) == std::mem::discriminant(result));
        *result == UpdateResult::Failed || is_same && self.groups.iter().all(is_in)
    }
}

/// Every admission, and the tags of all holds and charges that were allowed.
fn read_logs(replayed: &ReplayedLog) -> (BTreeMap<ReservationId, Trace<'_>>, BTreeSet<&str>) {
    let (mut traces, mut taken) = (BTreeMap::<_, Trace<'_>>::new(), BTreeSet::new());
    for entry in replayed.entries.values().filter(|entry| entry.is_executed) {
        for (call, logged) in entry.batch.calls.iter().zip(entry.responses.iter()) {
            match (&call.command, &logged.reply) {
                (Command::Admit { id, holds, charges }, Reply::Held { is_held: true, .. }) => {
                    traces.entry(id.in_groups(0)).or_default().groups.push(entry.group);
                    taken.extend(holds.iter().map(|it| &it.op).chain(charges).map(|op| &*op.text));
                }
                (Command::Charge { charges, .. }, Reply::Outcomes(outcomes))
                    if outcomes.iter().all(|outcome| !outcome.over) =>
                {
                    taken.extend(charges.iter().map(|op| &*op.text));
                }
                (Command::UpdateHolds { updates }, Reply::Updated(results)) => {
                    for (HoldUpdate { id, action }, result) in updates.iter().zip(results) {
                        let trace = traces.entry(id.in_groups(0)).or_default();
                        trace.updates.push((entry, action, result));
                    }
                }
                _ => {}
            }
        }
    }
    (traces, taken)
}
