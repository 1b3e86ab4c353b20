//! Takes the steps of a check, a reservation or an admission: all of them, or in the end none.
//!
//! A denial or a rejection undoes the earlier steps. So does an unknown outcome, unless the request
//! has an idempotency key or a decision ID: its retry then resumes on any node, and gets the stored
//! reply to each step that was taken. Holds that nobody resumes expire without spending anything.

use std::time::Duration;

use futures_util::future::{join, join_all};
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, CommandError, Reply};
use tollgate_core::time::Now;
use tollgate_runtime::time_slice::Owner;

use super::claims::{CONFLICT, Claim, Purpose, step_call};
use super::dispatch::{ADMITTED, CallTiming, GroupReply};
use super::multi_group::{latest_response, merge_errors};
use super::split::{bit_of, rolled_back_outcome, select_part, undo_command};
use super::steps::{Request, Step};
use super::taken_step::Taken;
use super::{CallError, CallResponse, Gateway};
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};

/// A hold's denial with this wait or less is due to running requests, and is not cached.
const UNCACHED_WAIT: Duration = Duration::from_secs(1);

/// How often the owner of a key repeats a step, while a request that lost the claim frees the key.
const REPEATS_MAX: usize = 8;

/// A request in progress, and the guard of its holds.
struct Driver<'a> {
    gateway: &'a Gateway,
    call: &'a Call,
    request: Request<'a>,
    timing: CallTiming,
    /// The request's connection. A hold may still be queued, and must not be overtaken.
    owner: Owner,
    claim: Option<Claim>,
    taken: Vec<Taken>,
    /// Denials that were known without a step, by position.
    known: Vec<(usize, (Outcome, Now))>,
}

impl Gateway {
    /// Executes a charge, a hold or an admission in all its groups, or in none.
    pub(super) async fn drive(
        &self,
        call: &Call,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let mut driver = Driver {
            gateway: self,
            call,
            request: Request::new(&call.command).ok_or(CommandError::Malformed)?,
            timing,
            owner: Owner::current(),
            claim: None,
            taken: Vec::new(),
            known: Vec::new(),
        };
        match driver.advance().await {
            Ok(true) => driver.allow().await,
            Ok(false) => Box::pin(driver.deny()).await,
            Err(error) => Err(Box::pin(driver.fail(error)).await),
        }
    }
}

impl Driver<'_> {
    /// Takes the rounds until one denies the request, and returns whether all have allowed it.
    async fn advance(&mut self) -> Result<bool, CallError> {
        let Self { gateway, call, timing, .. } = *self;
        if !call.may_repeat() && self.is_known_denial().await? {
            return Ok(false);
        }
        let rounds = self.request.rounds(gateway.groups.len());
        if rounds.iter().flatten().count() > 1 {
            gateway.stats.multi_group.inc();
            if self.is_resumable() && self.request.rule != Atomicity::Independent {
                gateway.probe(&rounds, timing).await?;
            }
        }
        for round in rounds {
            let first = self.taken.len();
            if first > 0 || call.idempotency.is_none() {
                self.take(round).await;
            } else if self.request.is_reversible() {
                self.claim =
                    Box::pin(join(gateway.claim(call, timing), self.take(round))).await.0?;
            } else {
                self.claim = Box::pin(gateway.claim(call, timing)).await?;
                self.take(round).await;
            }
            for at in first..self.taken.len() {
                if self.taken[at].result.is_err() {
                    Box::pin(self.retake(at)).await;
                }
                self.update_cache(&self.taken[at]);
            }
            // A hold that the guard releases has not counted.
            let counted =
                self.taken.iter().filter(|it| !(it.is_guarded && it.is_held() == Some(true)));
            if let Some(error) = merge_errors(counted.map(|it| it.result.as_ref())) {
                return Err(error);
            }
            let is_refused = self.taken.iter().any(|it| it.is_held() == Some(false));
            if !self.request.rule.keeps(&self.request.ops, &self.outcomes()?) || is_refused {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Looks for a denial that needs no step. A check has been through the cache already.
    async fn is_known_denial(&mut self) -> Result<bool, CallError> {
        let Self { gateway, timing, request: Request { ops, .. }, .. } = &*self;
        let mut known = Vec::new();
        if let Command::Admit { .. } = self.call.command {
            known = gateway.cached_denials(ops, timing.started);
            known.retain(|(at, _)| !ops[*at].shadow);
            if !known.is_empty() && gateway.may_have_passed(self.call, ops, &known) {
                return Ok(false);
            }
            gateway.stats.denied_locally.add(known.len() as u64);
        }
        if known.is_empty() && self.request.queues_twice(gateway.groups.len()) {
            let atomicity = Atomicity::Independent;
            let call =
                Call::new(Command::Preview { charges: ops.clone(), atomicity: atomicity.clone() });
            let previewed = Box::pin(gateway.preview(&call, ops, &atomicity, *timing)).await?;
            if let Reply::Previewed { outcomes, .. } = previewed.response {
                known.extend(outcomes.into_iter().map(|it| (it, previewed.at)).enumerate());
                known.retain(|(at, (it, _))| {
                    it.over && !ops[*at].shadow && !ops[*at].quota.excess.wait().is_zero()
                });
            }
        }
        self.known = known;
        Ok(!self.known.is_empty())
    }

    async fn take(&mut self, round: Vec<Step>) {
        let Self { gateway, timing, .. } = *self;
        let first = self.taken.len();
        for step in round {
            let earlier = self.taken.iter().filter(|it| it.step.part.group == step.part.group);
            let number = earlier.count() as u8;
            let new_id = || gateway.reservation_id(&[]).in_groups(bit_of(step.part.group));
            let call =
                step_call(self.call, number, Purpose::Take, self.request.command(&step, new_id));
            let is_guarded = !self.is_resumable();
            self.taken.push(Taken {
                step,
                number,
                call,
                result: Err(CallError::TimedOut),
                is_guarded,
            });
        }
        let sends: Vec<_> =
            self.taken[first..].iter_mut().map(|it| it.send(gateway, timing)).collect();
        join_all(sends).await;
    }

    /// Repeats a step that has failed for a reason that a single node would not have.
    async fn retake(&mut self, at: usize) {
        let taken = &mut self.taken[at];
        for _ in 0..REPEATS_MAX {
            match taken.result {
                Err(CONFLICT) if self.claim.is_some() => {}
                Err(CallError::Rejected(CommandError::ReservationsFull))
                    if taken.step.is_deferred =>
                {
                    taken.step.is_deferred = false;
                    let command =
                        self.request.command(&taken.step, || self.gateway.reservation_id(&[]));
                    taken.call = step_call(self.call, taken.number, Purpose::Retake, command);
                }
                _ => return,
            }
            taken.send(self.gateway, self.timing).await;
        }
    }

    fn update_cache(&self, taken: &Taken) {
        let Ok(reply) = &taken.result else { return };
        let is_admission = matches!(self.call.command, Command::Admit { .. });
        for (&at, outcome) in taken.step.part.positions.iter().zip(taken.outcomes()) {
            if at >= self.request.holds.len()
                || is_admission && outcome.retry_after > Some(UNCACHED_WAIT)
            {
                let op = &self.request.ops[at..=at];
                self.gateway.update_cache(self.call, op, &[*outcome], reply, self.timing);
            }
        }
    }

    /// Settles the deferred charges, and hands the other holds to the caller.
    async fn allow(&mut self) -> Result<CallResponse, CallError> {
        let mut settlements = Vec::new();
        for taken in self.taken.iter_mut().filter(|it| it.step.is_deferred) {
            let Ok(GroupReply { response: Reply::Held { id, .. }, .. }) = taken.result else {
                continue;
            };
            // The hits were admitted, so they count in full even if a quota has fallen since.
            let ops = select_part(&self.request.ops, &taken.step.part);
            let quotas = ops.iter().map(|op| (op.key, op.quota.with_overdraft())).collect();
            let command = Command::Settle { id, hits: 0, quotas };
            taken.call = step_call(self.call, taken.number, Purpose::Settle, command);
            settlements.push(taken.send(self.gateway, self.timing));
        }
        join_all(settlements).await;
        let mut is_settled = true;
        for taken in self.taken.iter().filter(|it| it.result.is_err()) {
            // Another group has billed the request already.
            self.gateway.send_detached(taken.step.part.group, &taken.call);
            is_settled = false;
        }
        if !is_settled {
            return Err(CallError::TimedOut);
        }
        let outcomes = self.outcomes()?;
        self.taken.iter_mut().for_each(|taken| taken.is_guarded = false);
        Ok(self.response(outcomes, true))
    }

    /// Undoes the steps, and reports each counter without the request.
    async fn deny(&mut self) -> Result<CallResponse, CallError> {
        let mut known = self.known.clone();
        for taken in &mut self.taken {
            taken.is_guarded = true;
            let is_kept = taken
                .is_held()
                .unwrap_or_else(|| self.request.keeps(&taken.step.part, taken.outcomes()));
            let ops = select_part(&self.request.ops, &taken.step.part);
            let ops = ChargeOp::as_charged(&ops, taken.outcomes());
            let positions = taken.step.part.positions.iter();
            for ((&at, op), outcome) in positions.zip(&*ops).zip(taken.outcomes()) {
                let outcome = if is_kept { rolled_back_outcome(op, outcome) } else { *outcome };
                known.push((at, (outcome, Now::default())));
            }
        }
        // Denials for lack of a slot are not cached, and a flood of them must stay cheap.
        let may_lag = matches!(self.call.command, Command::Admit { .. });
        let outcomes = self.gateway.with_previews(&self.request.ops, &known, may_lag, self.timing);
        let undos: Vec<_> = self.taken.iter().map(|taken| self.undo(self.call, taken)).collect();
        let (undone, outcomes) = join(join_all(undos), outcomes).await;
        for (taken, is_done) in self.taken.iter_mut().zip(undone) {
            taken.is_guarded = !is_done?;
        }
        Ok(self.response(outcomes, false))
    }

    /// Undoes the steps unless a retry may resume them, and returns the error to report.
    async fn fail(&mut self, mut error: CallError) -> CallError {
        let is_final = matches!(error, CallError::Rejected(it) if it != CommandError::RepliesFull);
        if self.is_resumable() && !is_final {
            return error;
        }
        let is_conflict = error == CONFLICT;
        let is_undone = is_conflict || self.request.rule != Atomicity::Independent;
        let Self { gateway, timing, .. } = *self;
        let without_key = Call { idempotency: None, ..self.call.clone() };
        for at in (0..self.taken.len()).filter(|_| is_undone) {
            let taken = &self.taken[at];
            let is_unknown = match &taken.result {
                // That reply belongs to an attempt that may have succeeded.
                Ok(reply) if reply.is_replay && is_conflict => continue,
                // While a key has the reply, a retry would get the hits for nothing.
                Ok(reply) => {
                    self.call.idempotency.is_some()
                        && !gateway.free_key(reply.group, &taken.call, timing).await
                }
                Err(error) => *error == CallError::TimedOut,
            };
            if is_unknown {
                error = CallError::TimedOut;
                continue;
            }
            let undone = self.undo(&without_key, taken).await;
            self.taken[at].is_guarded = undone != Ok(true);
            error = undone.err().unwrap_or(error);
        }
        if let Some(Claim { group, call }) = &self.claim {
            gateway.free_key(*group, call, timing).await;
        }
        error
    }

    /// Undoes one step, and returns whether it holds nothing now. Fails if it may stay billed.
    async fn undo(&self, request: &Call, taken: &Taken) -> Result<bool, CallError> {
        let Self { gateway, timing, .. } = *self;
        let Ok(reply) = &taken.result else { return Ok(false) };
        let ops = select_part(&self.request.ops, &taken.step.part);
        if let Some(mut release) = taken.release() {
            if let Command::Admit { .. } = request.command {
                // A request that waits for a slot tries again under the same ID. A retry that
                // replays this denial must not cancel the holds of that later try.
                let step = step_call(request, taken.number, Purpose::Undo, release.command);
                release = Call { decision: step.decision, ..Call::new(step.command) };
            }
            // Awaited, so that the holds cannot deny the client's next request.
            let released = gateway.call_group(reply.group, &release, timing).await;
            return Ok(released
                .map(|it| gateway.invalidate(&it, ops.iter().map(|op| op.key)))
                .is_ok());
        }
        #[cfg(test)]
        if bugs::is_active(InjectedBug::SkippedUndo) {
            return Ok(true);
        }
        let Reply::Outcomes(outcomes) = &reply.response else { return Ok(true) };
        let command = undo_command(&ops, outcomes, reply.at);
        let Some((command, count)) =
            command.filter(|_| self.request.keeps(&taken.step.part, outcomes))
        else {
            return Ok(true);
        };
        gateway.stats.rolled_back.add(count);
        let call = step_call(request, taken.number, Purpose::Undo, command);
        if ops.iter().any(|op| op.quota.is_billed()) {
            let timing = gateway.until_done(timing);
            gateway
                .call_group(reply.group, &call, timing)
                .await
                .map_err(|_| CallError::TimedOut)?;
            return Ok(true);
        }
        // A group refuses the calls of a decision once its sender has the response.
        if call.decision.is_none() || gateway.call_group(reply.group, &call, timing).await.is_err()
        {
            gateway.send_detached(reply.group, &call);
        }
        Ok(true)
    }

    /// The outcomes so far. A charge that no step has reached denies nothing.
    fn outcomes(&self) -> Result<Vec<Outcome>, CallError> {
        let mut all = vec![ADMITTED; self.request.ops.len()];
        for taken in &self.taken {
            if taken.outcomes().len() != taken.step.part.positions.len() {
                // An attempt under another configuration has taken the step.
                return Err(CallError::TimedOut);
            }
            for (&at, outcome) in taken.step.part.positions.iter().zip(taken.outcomes()) {
                all[at] = *outcome;
            }
        }
        Ok(all)
    }

    fn response(&self, outcomes: Vec<Outcome>, is_held: bool) -> CallResponse {
        let replies = || self.taken.iter().flat_map(|taken| &taken.result);
        let mut holders = replies().filter_map(|reply| match reply.response {
            Reply::Held { id, .. } => Some((reply.group, id)),
            _ => None,
        });
        let reply = match self.call.command {
            // A repeated reservation has the ID of its first attempt.
            Command::Hold { id, .. } => {
                Reply::Held { id: holders.next().map_or(id, |(_, id)| id), outcomes, is_held }
            }
            Command::Admit { id, .. } => {
                let mask =
                    holders.filter(|_| is_held).fold(0, |mask, (group, _)| mask | bit_of(group));
                Reply::Held { id: id.in_groups(mask), outcomes, is_held }
            }
            _ => Reply::Outcomes(outcomes),
        };
        match self.known.last() {
            Some((_, (_, at))) => {
                CallResponse { response: reply, at: *at, index: 0, is_replay: false }
            }
            None => latest_response(reply, &replies()),
        }
    }

    const fn is_resumable(&self) -> bool {
        self.call.idempotency.is_some() || self.call.decision.is_some()
    }
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        for taken in self.taken.iter().filter(|taken| taken.is_guarded) {
            if let Some(release) = taken.release() {
                self.gateway.send_ordered(self.owner, taken.step.part.group, &release);
            }
        }
    }
}

#[cfg(test)]
#[path = "driver_tests.rs"]
mod tests;
