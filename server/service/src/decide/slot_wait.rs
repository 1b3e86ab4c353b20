//! Admits a request that may wait for the slots of concurrency limits.
//!
//! Each try is a whole admission, so one that fails holds and spends nothing. Between its tries the
//! request stands in the [queue](crate::slot_queue), and the ledger knows nothing of it.
//!
//! The tries of a decision with an ID are its consecutive steps. Another attempt of that decision
//! passes through the stored denials, and so finds the try that was admitted.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::key::ReservationId;
use tollgate_core::limit::Limit;
use tollgate_core::plan::{Item, Operation, Plan};
use tollgate_runtime::share::CallerId;
use tollgate_telemetry::metrics;

use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider, HoldRequest};
use crate::ledger::uncounted;
use crate::slot_queue::{Demand, LineId, Turn};
use crate::snapshot::ActiveConfig;

/// The step of a decision's last try. The complements of the steps have another use.
const STEP_MAX: u8 = u8::MAX / 2;

/// The `Retry-After` of any denial for lack of a slot.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The result of an admission, with the ID of its holds.
pub type Admission<'a> = Result<(CheckResult<'a>, Option<ReservationId>), DecideError>;

/// The ledger has denied an admission only for slots that are worth waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The caller waits, so the denial was not counted.
    Found,
    /// The denial is the stored reply to another attempt, which may have tried again since.
    Replayed,
}

/// Who waits for slots, and for how long.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The caller whose share of the places the request uses.
    pub caller: CallerId,
    /// The longest wait.
    pub wait_max: Duration,
}

/// A limit for whose slots a request may wait.
struct Awaited {
    demand: Demand,
    wait: Duration,
    name: Option<Arc<str>>,
    descriptor: usize,
    operation: usize,
}

/// Counts how a wait ends, also if its caller leaves.
struct WaitGuard<'a> {
    limit: Option<&'a str>,
    result: &'static str,
}

impl Shortage {
    /// Judges a denial by the ledger.
    #[cold]
    pub(super) fn find(plan: &Plan<'_>, charged: &ChargeResult<'_>, waits: bool) -> Option<Self> {
        let all = plan.operations.iter().zip(&charged.outcomes);
        let mut over = all.filter(|(op, it)| it.over && !op.limit.is_some_and(|it| it.shadow));
        let shortage = if charged.is_replay { Self::Replayed } else { Self::Found };
        let is_short = over.all(|(operation, _)| waiting_limit(operation).is_some());
        (is_short && (waits || charged.is_replay)).then_some(shortage)
    }
}

impl Decider {
    /// Like [`Self::admit`], but waits for slots as long as their limits and `patience` allow.
    ///
    /// # Errors
    /// The reason for which `recheck` has ended the request after a wait.
    pub async fn admit_in_turn<'a, F: Future<Output = Option<ErrorCode>>>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        hold: HoldRequest,
        mut options: CallOptions,
        patience: Patience,
        recheck: impl Fn() -> F,
    ) -> Result<Admission<'a>, ErrorCode> {
        let Patience { caller, wait_max } = patience;
        let all = awaited(&options.plan(self, active, request), active);
        let (arrival, delay_max) = (self.clock().monotonic(), options.wait_max);
        let elapsed = || self.clock().monotonic().since(arrival);
        let mut waiter = self.slot_queue.arrive(caller);
        let mut guard = WaitGuard { limit: None, result: "left" };
        // An earlier attempt may hold the very slot, so only the ledger may deny a retry.
        let is_retry = options.decision.is_some_and(|tag| tag.is_retry);
        let mut blocker = all.iter().find(|it| !is_retry && waiter.must_yield(it.demand));
        let mut is_last = all.is_empty() || wait_max.is_zero();
        let admitted = loop {
            if let Some(awaited) = blocker {
                guard.limit = awaited.name.as_deref();
                let time = awaited.wait.min(wait_max).saturating_sub(elapsed());
                let poll = || self.free_slots(active, request, awaited.descriptor);
                let turn = waiter.wait(awaited.demand, time, poll).await;
                blocker = all.iter().find(|it| waiter.must_yield(it.demand));
                match (turn, blocker) {
                    (Turn::Called, Some(_)) => continue,
                    (Turn::Called, None) => {}
                    (Turn::LastChance, None) => is_last = true,
                    _ if is_retry => is_last = true,
                    _ => {
                        guard.result = if turn == Turn::Full { "queue_full" } else { "denied" };
                        let plan = options.plan(self, active, request);
                        return Ok(Ok((self.deny_slot(plan, active, awaited), None)));
                    }
                }
                if let Some(reason) = recheck().await {
                    guard.result = "denied";
                    return Err(reason);
                }
            }
            let has_steps = options.decision.is_none_or(|tag| tag.step < STEP_MAX);
            options.waits_for_slots = has_steps && !is_last;
            options.wait_max = delay_max.saturating_sub(elapsed());
            let admitted = self.admit(active, request, hold, options.clone()).await;
            let Ok((CheckResult { shortage: Some(shortage), decision, .. }, _)) = &admitted else {
                break admitted;
            };
            if !has_steps {
                break admitted;
            }
            let is_over = |it: &&Awaited| {
                decision.statuses.get(it.descriptor).is_some_and(|it| it.code == Code::OverLimit)
            };
            blocker = all.iter().find(is_over).filter(|_| *shortage == Shortage::Found);
            // A node's file can have a `wait` that this agent's lacks.
            is_last |= blocker.is_none() && *shortage == Shortage::Found;
            if let Some(tag) = &mut options.decision {
                tag.step += 1;
            }
        };
        let is_allowed = admitted.as_ref().is_ok_and(|(it, _)| it.decision.overall == Code::Ok);
        guard.result = if is_allowed { "admitted" } else { "denied" };
        Ok(admitted)
    }

    /// Peeks at one counter. If that fails, all waiters try, and get their `on_unavailable`.
    async fn free_slots(&self, active: &ActiveConfig, request: &Request<'_>, index: usize) -> u64 {
        let Some(descriptor) = request.descriptors.get(index) else { return u64::MAX };
        let descriptors = &[Descriptor { charge: Some(Charge::Hits(0)), ..*descriptor }];
        let options = CallOptions { is_route: true, waits_for_slots: true, ..Default::default() };
        let peeked = self.check(active, &Request { descriptors, ..*request }, options).await;
        peeked.ok().and_then(|it| Some(it.decision.statuses.first()?.available)).unwrap_or(u64::MAX)
    }

    /// Denies a request that may not overtake others. Its other limits stay unknown.
    fn deny_slot<'a>(
        &self,
        plan: Plan<'a>,
        active: &ActiveConfig,
        awaited: &Awaited,
    ) -> CheckResult<'a> {
        let mut outcomes: Vec<_> = plan.operations.iter().map(|it| uncounted(&it.quota)).collect();
        if let Some(outcome) = outcomes.get_mut(awaited.operation) {
            let (before, retry_after) = (awaited.demand.line.limit, Some(RETRY_AFTER));
            *outcome = Outcome {
                over: true,
                before,
                after: before,
                remaining: 0,
                retry_after,
                ..*outcome
            };
        }
        let mut charged = ChargeResult::new(&plan, active, outcomes, self.now());
        self.reporter.count_matching(&plan, &charged, active, |_, outcome| outcome.over);
        for status in charged.decision.statuses.iter_mut().filter(|it| it.code == Code::Ok) {
            status.current = None;
        }
        charged.with_plan(plan)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if let Some(limit) = self.limit {
            metrics::count_slot_wait(limit, self.result);
        }
    }
}

/// The limits of a plan that queue its request.
fn awaited(plan: &Plan<'_>, active: &ActiveConfig) -> Vec<Awaited> {
    let of_item = |(descriptor, item): (usize, &Item<'_>)| {
        let Item::Counted(range) = item else { return None };
        let operation = plan.operations.get(range.start)?;
        let limit = waiting_limit(operation).filter(|_| !active.responses.modes.shadow)?;
        let Charge::Hits(slots) = operation.charge else { return None };
        let line = LineId { key: operation.key, limit: operation.quota.limit };
        let demand = Demand {
            line,
            slots: slots.max(1),
            rank: (Reverse(operation.label.entries.len()), descriptor),
        };
        let (wait, name) = (limit.wait, limit.name.clone());
        Some(Awaited { demand, wait, name, descriptor, operation: range.start })
    };
    let mut all: Vec<_> = plan.items.iter().enumerate().filter_map(of_item).collect();
    all.sort_by_key(|it| it.demand.rank);
    all
}

/// The operation's limit, if waiting can get it the slots.
fn waiting_limit<'a>(Operation { quota, charge, limit, .. }: &Operation<'a>) -> Option<&'a Limit> {
    let can_fit = quota.is_concurrent() && !quota.is_exceeded_by(*charge);
    limit.filter(|limit| can_fit && !limit.wait.is_zero() && !limit.shadow)
}
