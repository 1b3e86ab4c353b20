//! Sends a call to one group and updates the denial cache from its response.

use tokio::sync::oneshot;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, CommandError, Reply};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::Key;
use tollgate_core::replica;
use tollgate_core::time::{Monotonic, Now};
use tollgate_runtime::boxed::out_of_line;
use tollgate_runtime::time_slice::Owner;
use tollgate_runtime::wake_batch::batched_wake;

use super::denial_cache::{DenialOrigin, InsertResult};
use super::queue::{CallReply, CallResult, PendingCall};
use super::split::{select_part, single_group, split};
use super::traits::GroupId;
use super::{CallError, CallResponse, Gateway, TIMEOUT_DEFAULT, TIMEOUT_MAX, wire};

/// A call's start time and deadline.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallTiming {
    pub(super) started: Monotonic,
    pub(super) deadline: Monotonic,
}

/// The answer of one group.
#[derive(Clone, Debug)]
pub(super) struct GroupReply {
    pub(super) group: GroupId,
    pub(super) response: Reply,
    pub(super) at: Now,
    pub(super) index: u64,
    pub(super) may_be_duplicate: bool,
    pub(super) is_replay: bool,
}

impl From<GroupReply> for CallResponse {
    fn from(reply: GroupReply) -> Self {
        let GroupReply { response, at, index, is_replay, .. } = reply;
        Self { response, at, index, is_replay }
    }
}

impl CallResponse {
    /// A response produced locally.
    fn from_cache(outcomes: Vec<Outcome>, at: Now) -> Self {
        Self { response: Reply::Outcomes(outcomes), at, index: 0, is_replay: false }
    }
}

impl GroupReply {
    /// The outcomes of a charge.
    pub(super) fn outcomes(&self, count: usize) -> Result<&[Outcome], CallError> {
        match &self.response {
            Reply::Outcomes(outcomes) if outcomes.len() == count => Ok(outcomes),
            // An attempt under another configuration was executed.
            _ if self.is_replay => Err(CallError::TimedOut),
            _ => Err(CommandError::Malformed.into()),
        }
    }
}

impl Gateway {
    /// Calls a group and awaits its response.
    pub(super) async fn call_group(
        &self,
        group: GroupId,
        call: &Call,
        timing: CallTiming,
    ) -> Result<GroupReply, CallError> {
        let (responder, receiver) = oneshot::channel();
        self.enqueue(group, call, Some(responder), false, timing)?;
        // A stopped batcher drops the sender.
        let CallReply { executed, index, may_be_duplicate } =
            batched_wake(receiver).await.unwrap_or(Err(CallError::TimedOut))?;
        let replica::CallResult { reply: response, at, is_replay } = executed;
        match response {
            Reply::Failed(CommandError::ReplyExpired) => Err(CallError::TimedOut),
            Reply::Failed(reason) => Err(reason.into()),
            response => Ok(GroupReply { group, response, at, index, may_be_duplicate, is_replay }),
        }
    }

    /// The timing of a call that must not be dropped unsent because its caller's time is up.
    pub(super) fn until_done(&self, timing: CallTiming) -> CallTiming {
        CallTiming { deadline: self.clock.monotonic().plus(TIMEOUT_MAX), ..timing }
    }

    /// Sends a fire-and-forget call, retried for a while. It is dropped if even the reserved queue
    /// capacity is full, which all such commands tolerate.
    pub(super) fn send_detached(&self, group: GroupId, call: &Call) {
        self.send_with(group, call, None, self.timing.timeout(TIMEOUT_DEFAULT));
    }

    /// Sends a call without waiting for its result, ordered after the connection's queued calls. It
    /// counts against that connection and gets no reserved capacity. It is
    /// [sent twice](PendingCall::is_sent_twice), so it must be safe to repeat.
    pub(super) fn send_ordered(&self, owner: Owner, group: GroupId, call: &Call) {
        let current = Owner::current();
        owner.set_current();
        self.send_with(group, call, Some(oneshot::channel().0), TIMEOUT_MAX);
        current.set_current();
    }

    fn send_with(
        &self,
        group: GroupId,
        call: &Call,
        responder: Option<oneshot::Sender<CallResult>>,
        timeout: std::time::Duration,
    ) {
        let started = self.clock.monotonic();
        let timing = CallTiming { started, deadline: started.plus(timeout) };
        let is_sent_twice = responder.is_some();
        if self.enqueue(group, call, responder, is_sent_twice, timing).is_err() {
            self.stats.overloaded.inc();
        }
    }

    fn enqueue(
        &self,
        group: GroupId,
        call: &Call,
        responder: Option<oneshot::Sender<CallResult>>,
        is_sent_twice: bool,
        timing: CallTiming,
    ) -> Result<(), CallError> {
        let client = self.client(group).ok_or(CommandError::Malformed)?;
        let now = self.clock.monotonic();
        if timing.deadline <= now {
            return Err(CallError::NotExecuted);
        }
        let (call, deadline) = (wire::EncodedCall::new(call), timing.deadline);
        if call.len() > wire::CALL_BYTES_MAX {
            return Err(CommandError::Malformed.into());
        }
        let pending = PendingCall { call, responder, enqueued_at: now, deadline, is_sent_twice };
        client.queue.push(pending).map_err(|_| CallError::Overloaded)?;
        self.stats.calls.inc();
        Ok(())
    }

    /// Charges, using the denial cache where possible. A call that may repeat bypasses the cache,
    /// because its first attempt may have taken the last hit.
    pub(super) async fn charge(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        rule: &Atomicity,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        if charges.is_empty() && call.idempotency.is_none() {
            let at = self.groups.first().and_then(|client| client.group.last_stamp());
            let at = at.map(|(at, _)| at).unwrap_or_default();
            return Ok(CallResponse::from_cache(Vec::new(), at));
        }
        let cached = if call.may_repeat() {
            Vec::new()
        } else {
            self.cached_denials(charges, timing.started)
        };
        if let Some(&(_, (_, at))) = cached.first()
            && !self.may_have_passed(call, charges, &cached)
        {
            if !rule.keeps(charges, &in_place(charges.len(), &cached)) {
                self.stats.denied_locally.add(cached.len() as u64);
                let outcomes = out_of_line(|| self.with_previews(charges, &cached, true, timing));
                return Ok(CallResponse::from_cache(outcomes.await, at));
            }
            // All attempts of a decision must send the same charges.
            let may_divide = call.decision.is_none() || cached.len() == charges.len();
            if may_divide && !matches!(rule, Atomicity::AllOrNone(_)) {
                return out_of_line(|| self.charge_rest(charges, rule, &cached, at, timing)).await;
            }
        }
        self.charge_uncached(call, charges, timing).await
    }

    /// Charges what has no cached denial, of charges that are independent.
    async fn charge_rest(
        &self,
        charges: &[ChargeOp],
        rule: &Atomicity,
        cached: &[(usize, (Outcome, Now))],
        at: Now,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        self.stats.denied_locally.add(cached.len() as u64);
        let is_cached = |position: &usize| cached.iter().any(|(hit, _)| hit == position);
        let positions: Vec<_> =
            (0..charges.len()).filter(|position| !is_cached(position)).collect();
        let from_cache = cached.iter().map(|(position, (outcome, _))| (*position, *outcome));
        if positions.is_empty() {
            return Ok(CallResponse::from_cache(
                from_cache.map(|(_, outcome)| outcome).collect(),
                at,
            ));
        }
        let rest: Vec<_> =
            positions.iter().filter_map(|position| charges.get(*position)).cloned().collect();
        let command = Command::Charge { charges: rest.clone(), atomicity: rule.clone() };
        let uncached_call = Call::new(command);
        let reply = self.charge_uncached(&uncached_call, &rest, timing).await?;
        let Reply::Outcomes(outcomes) = &reply.response else {
            return Err(CommandError::Malformed.into());
        };
        let fetched = positions.into_iter().zip(outcomes.iter().copied());
        let outcomes = super::split::in_order(charges.len(), from_cache.chain(fetched));
        let outcomes = outcomes.ok_or(CommandError::Malformed)?;
        Ok(CallResponse { response: Reply::Outcomes(outcomes), ..reply })
    }

    async fn charge_uncached(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let slots = charges.iter().map(|charging| charging.slot);
        let Some(group) =
            single_group(slots, self.groups.len()).filter(|_| call.idempotency.is_none())
        else {
            return out_of_line(|| self.drive(call, timing)).await;
        };
        let reply = self.call_group(group, call, timing).await?;
        self.update_cache(call, charges, reply.outcomes(charges.len())?, &reply, timing);
        Ok(reply.into())
    }

    pub(super) fn cached_denials(
        &self,
        charges: &[ChargeOp],
        now: Monotonic,
    ) -> Vec<(usize, (Outcome, Now))> {
        // A debt must reach the ledger, even if its request is denied.
        let is_debt = |it: &ChargeOp| it.quota.records_debt() && !it.quota.counts_refused_by_debt();
        if self.denials.is_empty() || charges.iter().any(is_debt) {
            return Vec::new();
        }
        let lookup = |(position, charging)| Some((position, self.denials.lookup(charging, now)?));
        let mut found: Vec<_> = charges.iter().enumerate().filter_map(lookup).collect();
        // Hits of either limit end the denial of a pair.
        while let Some(single) = found.iter().position(|(at, _)| {
            let partner = charges[*at].quota.overflow.partner(*at);
            partner.is_some_and(|partner| found.iter().all(|(other, _)| *other != partner))
        }) {
            found.remove(single);
        }
        found
    }

    /// The outcomes of a denied request, of which some are `known`. The others are previewed, on the
    /// local replica if there is one and they `may_lag`.
    pub(super) async fn with_previews(
        &self,
        charges: &[ChargeOp],
        known: &[(usize, (Outcome, Now))],
        may_lag: bool,
        timing: CallTiming,
    ) -> Vec<Outcome> {
        let mut outcomes = in_place(charges.len(), known);
        for mut part in split(charges.iter().map(|charging| charging.slot), self.groups.len()) {
            part.positions.retain(|position| known.iter().all(|(hit, _)| hit != position));
            let subset = select_part(charges, &part);
            let previews = match self.client(part.group).filter(|_| !subset.is_empty()) {
                Some(client) if may_lag && client.group.is_local() => client.group.preview(&subset),
                Some(_) => out_of_line(|| self.preview_remotely(part.group, subset, timing)).await,
                None => continue,
            };
            for (position, (found, previewed)) in part.positions.into_iter().zip(previews) {
                let Some(outcome) = outcomes.get_mut(position) else { continue };
                let uncharged = Outcome { over: false, retry_after: None, ..found };
                *outcome = if previewed.over { previewed } else { uncharged };
            }
        }
        outcomes
    }

    /// Like [`GroupHandle::preview`](super::traits::GroupHandle::preview), through the leader.
    async fn preview_remotely(
        &self,
        group: GroupId,
        charges: Vec<ChargeOp>,
        timing: CallTiming,
    ) -> Vec<(Outcome, Outcome)> {
        let command = Command::Preview { charges, atomicity: Atomicity::Independent };
        let reply = self.call_group(group, &Call::new(command), timing).await;
        match reply.map(|reply| reply.response) {
            Ok(Reply::Previewed { peeked, outcomes }) => peeked.into_iter().zip(outcomes).collect(),
            _ => Vec::new(),
        }
    }

    /// Caches denials and invalidates refunded keys.
    pub(super) fn update_cache(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        outcomes: &[Outcome],
        reply: &GroupReply,
        timing: CallTiming,
    ) {
        let is_refund = |charging: &&ChargeOp| matches!(charging.charge, Charge::Refund(_));
        let refunded = charges.iter().filter(is_refund).map(|charging| charging.key);
        self.invalidate(reply, refunded);
        // After a resend or a caller's retry, the index of the original execution is unknown.
        if reply.may_be_duplicate
            || reply.is_replay
            || call.idempotency.is_some()
            || outcomes.iter().all(|outcome| !outcome.over)
        {
            return;
        }
        let origin = DenialOrigin {
            group: reply.group,
            index: reply.index,
            at: reply.at,
            sent: timing.started,
            received: self.clock.monotonic(),
            is_local: self.client(reply.group).is_some_and(|client| client.group.is_local()),
        };
        for (charging, outcome) in charges.iter().zip(outcomes) {
            match self.denials.insert(charging, outcome, &origin) {
                InsertResult::Inserted => self.stats.denials_cached.inc(),
                InsertResult::Full => self.stats.denials_dropped.inc(),
                InsertResult::Skipped => {}
            }
        }
    }

    /// Invalidates keys at once, even if the local state machine has not applied the entry yet.
    pub(super) fn invalidate(&self, reply: &GroupReply, keys: impl Iterator<Item = Key>) {
        let keys: Vec<_> = keys.collect();
        self.denials.invalidate(reply.group, reply.index, &keys);
    }
}

/// The known outcomes at their positions, among outcomes that deny nothing.
fn in_place(count: usize, known: &[(usize, (Outcome, Now))]) -> Vec<Outcome> {
    let mut outcomes = vec![ADMITTED; count];
    for &(position, (outcome, _)) in known {
        outcomes[position] = outcome;
    }
    outcomes
}

/// The best possible outcome.
pub(super) const ADMITTED: Outcome = Outcome {
    over: false,
    before: 0,
    after: 0,
    remaining: 0,
    reset_after: std::time::Duration::ZERO,
    retry_after: None,
};
