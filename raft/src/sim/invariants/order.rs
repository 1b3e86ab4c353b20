//! Real-time order: a call completed before another began precedes it in the log, and time never
//! goes back.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::command::Command;

use super::super::history::{History, Violation};
use super::replay::ReplayedLog;
use super::report;
use super::responses::executed;
use crate::group::GroupId;

pub(super) fn check(history: &History, replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let executed = executed(replayed, &mut Vec::new());
    let slots = super::super::harness::GROUPS;
    // By group: each call's start, completion and log index.
    let mut spans: BTreeMap<GroupId, Vec<(Duration, Duration, u64)>> = BTreeMap::new();
    for op in &history.ops {
        let (Some((completed, Ok(_))), Command::Charge { charges, .. }, None) =
            (&op.response, &op.call.command, &op.call.idempotency)
        else {
            continue;
        };
        for charge in charges {
            let found = executed.get(&*charge.text).and_then(|all| all.first());
            let Some(found) = found else { continue };
            let group = 1 + u32::from(charge.slot.0) % slots;
            spans.entry(group).or_default().push((op.invoked, *completed, found.index));
        }
    }
    for (group, mut of_group) in spans {
        of_group.sort_unstable();
        let mut by_completion = of_group.clone();
        by_completion.sort_unstable_by_key(|(_, completed, _)| *completed);
        let mut completed_before = by_completion.into_iter().peekable();
        let mut latest = 0;
        for (invoked, _, index) in of_group {
            while let Some((_, _, before)) =
                completed_before.next_if(|(_, completed, _)| *completed < invoked)
            {
                latest = latest.max(before);
            }
            if index < latest {
                let detail = format!(
                    "group {group}: entry {index} was asked for after {latest} was answered"
                );
                report(violations, "order", detail);
            }
        }
    }
    check_time(replayed, violations);
}

fn check_time(replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let mut before = BTreeMap::new();
    for entry in replayed.entries.values() {
        let Some(last) = before.insert(entry.group, entry.batch.at) else { continue };
        if entry.batch.at.log < last.log || entry.batch.at.epoch < last.epoch {
            let detail = format!("time goes back at {} of group {}", entry.index, entry.group);
            report(violations, "order", detail);
        }
    }
}
