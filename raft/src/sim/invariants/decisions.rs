//! An allowed decision counts once, and a denied one spends nothing.
//!
//! Billed hits obey that under any fault. A fault can lose the undo of a plain rate, so those are
//! checked only for denials that met no timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::command::{Call, Command, CommandError, Reply};
use tollgate_core::key::Key;

use super::super::history::{History, Op, Violation};
use super::super::keys::YEAR_MILLIS;
use super::replay::ReplayedLog;
use super::report;

const INVARIANT: &str = "denials spend nothing";

/// Less than the shortest deadline of a call.
const QUICK: Duration = Duration::from_millis(80);

/// What the logs have spent, by the tag of each charge and by counter.
#[derive(Default)]
struct Books<'a> {
    charges: BTreeMap<&'a str, i64>,
    counters: BTreeMap<Key, i64>,
}

pub(super) fn check(history: &History, replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let mut books = Books::default();
    let mut given_up = Vec::new();
    for entry in replayed.entries.values().filter(|entry| entry.is_executed) {
        for (call, logged) in entry.batch.calls.iter().zip(entry.responses.iter()) {
            let Some(tag) = call.decision.filter(|_| !logged.is_replay) else { continue };
            if logged.reply == Reply::Failed(CommandError::ReplyExpired) {
                given_up.push(tag.sequence);
            }
            books.enter(call, &logged.reply, violations);
        }
    }
    for (text, hits) in books.charges.iter().filter(|(_, hits)| !(0..=1).contains(*hits)) {
        report(violations, "once", format!("charge {text} counts {hits} times"));
    }
    // Once it has sent a retry, the edge no longer listens to the first attempt.
    let mut last = BTreeMap::<u64, &Op>::new();
    for op in &history.ops {
        if let Some(tag) =
            op.call.decision.filter(|it| it.is_retry || !last.contains_key(&it.sequence))
        {
            last.insert(tag.sequence, op);
        }
    }
    for (sequence, op) in last {
        let Some((told_at, Ok(response))) = &op.response else { continue };
        let (Command::Charge { charges, .. }, Reply::Outcomes(outcomes)) =
            (&op.call.command, &response.response)
        else {
            continue;
        };
        let is_allowed = outcomes.iter().all(|outcome| !outcome.over);
        let is_clean = told_at.saturating_sub(op.invoked) < QUICK && !given_up.contains(&sequence);
        for charge in charges.iter().filter(|it| is_allowed || is_clean || it.quota.is_billed()) {
            let hits = books.charges.get(&*charge.text).copied().unwrap_or(0);
            if hits != i64::from(is_allowed) {
                let invariant = if is_allowed { "answers" } else { INVARIANT };
                report(violations, invariant, format!("charge {} has spent {hits}", charge.text));
            }
        }
    }
}

impl<'a> Books<'a> {
    fn enter(&mut self, call: &'a Call, reply: &'a Reply, violations: &mut Vec<Violation>) {
        match (&call.command, reply) {
            (Command::Charge { charges, .. }, Reply::Outcomes(outcomes))
                if outcomes.iter().all(|it| !it.over) =>
            {
                for (op, outcome) in charges.iter().zip(outcomes) {
                    // This shows that earlier undos had their effect. A token bucket rounds up.
                    let due = self.add(op.key, &op.text, 1) - 1;
                    let most = due + i64::from(op.quota.algorithm.refills_steadily());
                    let is_lasting = op.quota.length() == Some(Duration::from_millis(YEAR_MILLIS));
                    if is_lasting && !(due..=most).contains(&outcome.before.cast_signed()) {
                        let detail =
                            format!("{} finds {} hits, not {due}", op.text, outcome.before);
                        report(violations, INVARIANT, detail);
                    }
                }
            }
            (Command::Undo { charges, .. }, Reply::Done) => {
                for op in charges {
                    self.add(op.key, &op.text, -1);
                }
            }
            (Command::Settle { .. }, Reply::Settled { reservation, .. }) => {
                for part in &reservation.parts {
                    self.add(part.key, &part.text, 1);
                }
            }
            _ => {}
        }
    }

    /// Returns the counter's new total.
    fn add(&mut self, key: Key, text: &'a str, hits: i64) -> i64 {
        *self.charges.entry(text).or_default() += hits;
        let total = self.counters.entry(key).or_default();
        *total += hits;
        *total
    }
}
