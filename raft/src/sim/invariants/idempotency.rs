//! A call retried with an idempotency key executes once within the key's lifetime.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_core::command::{Command, Reply};

use super::super::history::Violation;
use super::replay::ReplayedLog;
use super::report;

/// How long an idempotency key's response is retained.
const KEY_TTL: Duration = Duration::from_secs(10);

pub(super) fn check(replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    let mut firsts = BTreeMap::new();
    for entry in replayed.entries.values().filter(|entry| entry.is_executed) {
        for (call, logged) in entry.batch.calls.iter().zip(entry.responses.iter()) {
            let Some(once) = &call.idempotency else { continue };
            if call.command == Command::Forget && logged.reply == Reply::Done {
                firsts.remove(&(entry.group, &*once.key));
            }
            let is_executed = matches!(call.command, Command::Charge { .. } | Command::Hold { .. })
                && !matches!(logged.reply, Reply::Failed(_));
            if !is_executed {
                continue;
            }
            let key = (entry.group, &*once.key);
            let Some(first) = firsts.insert(key, logged) else { continue };
            let is_within_ttl = logged.at.log.since(first.at.log) < KEY_TTL;
            let is_replayed =
                logged.is_replay && (first.at, &first.reply) == (logged.at, &logged.reply);
            if is_within_ttl && !is_replayed {
                let detail = format!(
                    "{} is executed anew at {} of group {}",
                    once.key, entry.index, entry.group
                );
                report(violations, "once", detail);
            }
        }
    }
}
