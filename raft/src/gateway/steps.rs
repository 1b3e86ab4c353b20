//! Orders a request's steps so that each can be undone if a later one denies the request. Pure.
//!
//! 1. Slots and estimates are held one group after the other, so that two requests do not each take
//!    one limit's last slot and both fail.
//! 2. Plain rates are charged in one round.
//! 3. Billed hits are held, and settled once every group has admitted the request.
//! 4. Queued hits are charged, which cannot be undone while others wait behind them.
//! 5. Billed hits that deny nothing are charged.
//!
//! The last group that can deny needs no undo, so it charges its whole part at once.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, ChargeOp, Combiner, Command, HoldOp};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::ReservationId;

use super::split::{GroupPart, combining_for, group_of, select_part, split};

/// How long billed hits are held. A retry must find them for as long as an idempotency key lasts.
const BILLED_HOLD: Duration = Duration::from_secs(12);

/// A check, a reservation or an admission.
pub(super) struct Request<'a> {
    command: &'a Command,
    /// The holds, and then the charges.
    pub(super) ops: Vec<ChargeOp>,
    pub(super) holds: &'a [HoldOp],
    pub(super) rule: Atomicity,
}

/// One call to one group.
pub(super) struct Step {
    pub(super) part: GroupPart,
    /// Whether it holds charges, which the driver settles.
    pub(super) is_deferred: bool,
}

/// Of a request's charges, the greatest kind chooses the last group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// A debt counts even if the request is denied, and quota mode needs all its outcomes at once.
    Unconditional,
    Plain,
    OnlyCounted,
    Billed,
    Queued,
}

impl<'a> Request<'a> {
    pub(super) fn new(command: &'a Command) -> Option<Self> {
        let (holds, charges, rule): (&[_], &[_], _) = match command {
            Command::Charge { charges, atomicity } => (&[], charges, atomicity.clone()),
            Command::Hold { holds, combiner, .. } => {
                (holds, &[], Atomicity::AllOrNone(combiner.clone()))
            }
            Command::Admit { holds, charges, .. } => (
                holds,
                charges,
                Atomicity::AllOrNone(Combiner::all_of(holds.len() + charges.len())),
            ),
            _ => return None,
        };
        let ops = holds.iter().map(|hold| &hold.op).chain(charges).cloned().collect();
        Some(Self { command, ops, holds, rule })
    }

    /// Whether an undo would leave no trace of any of its steps.
    pub(super) fn is_reversible(&self) -> bool {
        self.ops.iter().all(|ChargeOp { quota, charge, .. }| {
            let leaves_trace =
                quota.counts_refused || quota.records_debt() || quota.penalty.is_some();
            matches!(charge, Charge::Hits(_)) && !leaves_trace && quota.excess.wait().is_zero()
        })
    }

    /// Whether one group could deny the request after another has queued it.
    pub(super) fn queues_twice(&self, groups: usize) -> bool {
        self.steps(groups, |at| at >= self.holds.len() && self.kind(at) == Kind::Queued).len() > 1
    }

    /// The rounds in order. The steps of a round run at once.
    pub(super) fn rounds(&self, groups: usize) -> Vec<Vec<Step>> {
        let mut whole = self.steps(groups, |_| true);
        if whole.is_empty() {
            whole.push(Step {
                part: GroupPart { group: 1, positions: Vec::new() },
                is_deferred: false,
            });
        }
        if whole.len() == 1 || matches!(self.command, Command::Hold { .. }) {
            return vec![whole];
        }
        let charges = self.holds.len()..self.ops.len();
        let group = |at: usize| group_of(self.ops[at].slot, groups);
        let mut holds = self.steps(groups, |at| at < charges.start);
        holds.sort_by_key(|step| step.part.positions.first().copied());
        let shared =
            holds.last_mut().filter(|it| charges.clone().all(|at| group(at) == it.part.group));
        if let Some(shared) = shared {
            shared.part.positions.extend(charges);
            return holds.into_iter().map(|step| vec![step]).collect();
        }
        // The charges of one counter keep their order.
        let shared_kind = |at: usize| {
            let is_tied = |other: &usize| self.ops[*other].key == self.ops[at].key;
            charges
                .clone()
                .filter(is_tied)
                .map(|other| self.kind(other))
                .fold(Kind::Unconditional, Kind::max)
        };
        let kinds: Vec<_> = (0..self.ops.len()).map(shared_kind).collect();
        let late = charges.clone().filter(|at| kinds[*at] > Kind::Plain);
        let last = late.max_by_key(|at| (kinds[*at], group(*at))).map(group);
        let is_last = |at| Some(group(at)) == last && kinds[at] != Kind::Unconditional;
        let others = |wanted: &[Kind]| {
            self.steps(groups, |at| {
                at >= charges.start && wanted.contains(&kinds[at]) && !is_last(at)
            })
        };
        let mut rounds: Vec<_> = holds.into_iter().map(|step| vec![step]).collect();
        rounds.push(others(&[Kind::Unconditional, Kind::Plain]));
        for Step { part, .. } in others(&[Kind::Billed]) {
            let can_hold = part.positions.iter().all(|at| self.kind(*at) == Kind::Billed);
            rounds.push(vec![Step { part, is_deferred: can_hold }]);
        }
        rounds.push(others(&[Kind::Queued]));
        rounds.push(self.steps(groups, |at| at >= charges.start && is_last(at)));
        rounds.push(others(&[Kind::OnlyCounted]));
        rounds.retain(|round| !round.is_empty());
        rounds
    }

    /// The command of a step; `new_id` names the holds of deferred charges.
    pub(super) fn command(&self, step: &Step, new_id: impl FnOnce() -> ReservationId) -> Command {
        let Step { part, is_deferred } = step;
        if part.positions.len() == self.ops.len() {
            return self.command.clone();
        }
        let holds = select_part(self.holds, part);
        let charges = select_part(&self.ops, part).split_off(holds.len());
        match (self.command, self.rule_of(part)) {
            (
                &Command::Hold { id, hold_for, accepts_late_commit, .. },
                Atomicity::AllOrNone(combiner),
            ) => Command::Hold { id, hold_for, holds, combiner, accepts_late_commit },
            (Command::Admit { id, .. }, _) if !holds.is_empty() => {
                Command::Admit { id: *id, holds, charges }
            }
            _ if *is_deferred => {
                let combiner = Combiner::all_of(charges.len());
                let holds = charges.into_iter().map(|op| HoldOp { op, is_fixed: true, name: None });
                Command::Hold {
                    id: new_id(),
                    hold_for: BILLED_HOLD,
                    holds: holds.collect(),
                    combiner,
                    accepts_late_commit: false,
                }
            }
            (_, atomicity) => Command::Charge { charges, atomicity },
        }
    }

    /// Whether a group has kept the charges of its part.
    pub(super) fn keeps(&self, part: &GroupPart, outcomes: &[Outcome]) -> bool {
        self.rule_of(part).keeps(&select_part(&self.ops, part), outcomes)
    }

    fn rule_of(&self, part: &GroupPart) -> Atomicity {
        match &self.rule {
            Atomicity::AllOrNone(whole) if part.positions.len() < self.ops.len() => {
                Atomicity::AllOrNone(combining_for(whole, &self.ops, &part.positions))
            }
            rule => rule.clone(),
        }
    }

    /// A pair is charged in one step, so it has the greater kind of its two charges.
    fn kind(&self, at: usize) -> Kind {
        let partner = self.ops[at].quota.overflow.partner(at).filter(|it| *it < self.ops.len());
        self.own_kind(at).max(self.own_kind(partner.unwrap_or(at)))
    }

    fn own_kind(&self, at: usize) -> Kind {
        let Atomicity::AllOrNone(Combiner { modes, .. }) = &self.rule else { return Kind::Plain };
        let ChargeOp { quota, charge, shadow, quota_mode, .. } = &self.ops[at];
        match charge {
            Charge::Refund(_) => Kind::OnlyCounted,
            _ if quota.records_debt() || *quota_mode || modes.quota => Kind::Unconditional,
            Charge::Hits(1..) if !quota.excess.wait().is_zero() => Kind::Queued,
            Charge::Hits(1..) if quota.is_billed() => {
                let may_deny = !(*shadow || modes.shadow || quota.is_unlimited());
                if may_deny { Kind::Billed } else { Kind::OnlyCounted }
            }
            Charge::Hits(_) => Kind::Plain,
        }
    }

    /// A step for each group that has a selected position.
    fn steps(&self, groups: usize, is_selected: impl Fn(usize) -> bool) -> Vec<Step> {
        let mut steps = Vec::new();
        for mut part in split(self.ops.iter().map(|op| op.slot), groups) {
            part.positions.retain(|at| is_selected(*at));
            if !part.positions.is_empty() {
                steps.push(Step { part, is_deferred: false });
            }
        }
        steps
    }
}
