//! Slots and budgets are exact, and every hold ends once: a naive model reads each group's log.
//!
//! The model shares no code with the ledger. It predicts every decision and every update's result,
//! and what is held and spent after every entry. No budget refills within a run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Command, HoldAction, HoldOp, HoldUpdate, Reply, UpdateResult};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{Key, ReservationId};
use tollgate_core::time::LogTime;

use super::super::harness::GROUPS;
use super::super::history::Violation;
use super::replay::{Count, Entry, ReplayedLog};
use super::report;

/// The term that the manual promises.
const TERM: Duration = Duration::from_secs(25);

/// Fails with the invariant and the detail.
type Checked = Result<(), (&'static str, String)>;

#[derive(Default)]
struct Model<'a> {
    now: LogTime,
    seen: BTreeSet<ReservationId>,
    open: BTreeMap<ReservationId, Admission<'a>>,
    /// Expired admissions that still take their costs.
    lapsed: BTreeMap<ReservationId, Admission<'a>>,
    spent: BTreeMap<Key, u64>,
}

struct Admission<'a> {
    holds: Vec<&'a HoldOp>,
    expiry: LogTime,
    is_confirmed: bool,
}

pub(super) fn check(replayed: &ReplayedLog, violations: &mut Vec<Violation>) {
    for group in 1..=GROUPS {
        let mut model = Model::default();
        for entry in replayed.entries.values().filter(|entry| entry.group == group) {
            if let Err((invariant, detail)) = model.apply(entry) {
                let detail = format!("entry {} of group {group}: {detail}", entry.index);
                report(violations, invariant, detail);
                break;
            }
        }
    }
}

impl<'a> Model<'a> {
    fn apply(&mut self, entry: &'a Entry) -> Checked {
        self.now = entry.at.log;
        let calls = entry.batch.calls.iter().zip(entry.responses.iter());
        for (call, logged) in calls.filter(|_| entry.is_executed) {
            match (&call.command, &logged.reply) {
                (Command::Admit { id, holds, .. }, Reply::Held { outcomes, is_held, .. }) => {
                    self.admit(id.in_groups(0), holds, outcomes, *is_held)?;
                }
                (Command::UpdateHolds { updates }, Reply::Updated(results)) => {
                    updates.iter().zip(results).try_for_each(|(it, told)| self.update(it, told))?;
                }
                (Command::Tick, _) => self.sweep(),
                _ => {}
            }
        }
        for (key, found) in &entry.counts {
            let due = self.count(*key);
            if *found != due {
                let invariant = if found.held == due.held { "budgets" } else { "holds end" };
                return Err((invariant, format!("key {} has {found:?}, not {due:?}", key.low())));
            }
        }
        Ok(())
    }

    fn admit(
        &mut self,
        id: ReservationId,
        holds: &'a [HoldOp],
        outcomes: &[Outcome],
        is_held: bool,
    ) -> Checked {
        if !self.seen.insert(id) {
            return Err(("once", format!("{id} is decided twice")));
        }
        for (hold, outcome) in holds.iter().zip(outcomes) {
            let count = self.count(hold.op.key);
            if outcome.over != (count.spent + count.held + estimate(hold) > hold.op.quota.limit) {
                return Err(("admissions", format!("{hold:?} gets {outcome:?} at {count:?}")));
            }
        }
        if is_held == outcomes.iter().any(|outcome| outcome.over) {
            return Err(("admissions", format!("{id} is held: {is_held}, with {outcomes:?}")));
        }
        if is_held {
            let expiry = self.now.plus(TERM);
            self.open.insert(
                id,
                Admission { holds: holds.iter().collect(), expiry, is_confirmed: false },
            );
        }
        Ok(())
    }

    fn update(&mut self, update: &HoldUpdate, result: &UpdateResult) -> Checked {
        let id = update.id.in_groups(0);
        let open = self.open.remove(&id).map(|admission| admission.holds);
        let is_end = !matches!(update.action, HoldAction::Renew(_));
        let holds = match (open.or_else(|| is_end.then(|| self.take_lapsed(id))?), result) {
            (Some(holds), UpdateResult::Applied(_)) => holds,
            (None, UpdateResult::Unknown) => return Ok(()),
            _ => return Err(("holds end", format!("{update:?} gets {result:?}"))),
        };
        match &update.action {
            HoldAction::Renew(term) => {
                let expiry = self.now.plus(*term);
                self.open.insert(id, Admission { holds, expiry, is_confirmed: true });
            }
            HoldAction::Settle(costs) => {
                for hold in holds {
                    let cost = costs.iter().find(|it| hold.name.as_ref() == Some(&it.limit));
                    self.spend(hold, cost.map_or(estimate(hold), |it| it.hits));
                }
            }
            HoldAction::Cancel => {}
        }
        Ok(())
    }

    fn sweep(&mut self) {
        let expired: Vec<_> = self.open.extract_if(.., |_, it| it.expiry <= self.now).collect();
        for hold in expired.iter().filter(|(_, it)| it.is_confirmed).flat_map(|(_, it)| &it.holds) {
            self.spend(hold, estimate(hold));
        }
        for (id, mut admission) in expired {
            admission.holds.retain(|hold| hold.op.quota.accepts_late_costs);
            self.lapsed.extend((!admission.holds.is_empty()).then_some((id, admission)));
        }
    }

    /// Takes back the estimates of an expired admission.
    fn take_lapsed(&mut self, id: ReservationId) -> Option<Vec<&'a HoldOp>> {
        let admission = self.lapsed.remove(&id)?;
        for hold in admission.holds.iter().filter(|_| admission.is_confirmed) {
            *self.spent.get_mut(&hold.op.key)? -= estimate(hold);
        }
        Some(admission.holds)
    }

    fn spend(&mut self, hold: &HoldOp, hits: u64) {
        let quota = hold.op.quota;
        if !quota.is_concurrent() {
            let max = quota.algorithm.burst().map_or(u64::MAX, |burst| burst + quota.limit);
            let spent = self.spent.entry(hold.op.key).or_default();
            *spent = max.min(*spent + hits);
        }
    }

    fn count(&self, key: Key) -> Count {
        let holds = self.open.values().flat_map(|admission| &admission.holds).copied();
        let held = holds.filter(|hold| hold.op.key == key).map(estimate).sum();
        Count { held, spent: self.spent.get(&key).copied().unwrap_or(0) }
    }
}

fn estimate(hold: &HoldOp) -> u64 {
    if let Charge::Hits(hits) = hold.op.charge { hits } else { 0 }
}
