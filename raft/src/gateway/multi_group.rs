//! Calls that span several groups.
//!
//! All groups are called concurrently. For an atomic request each group charges all of its part or
//! none. If the request fails as a whole, charged parts are rolled back in the background, never
//! freeing more capacity than if they had not been charged. So no limit is exceeded, but unused
//! capacity may be briefly unavailable.
//!
//! Billed hits are charged last, one group after the other, so that a denial usually finds none to
//! roll back. If it does, the caller hears of the denial only once they are undone.

use futures_util::future::join_all;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Atomicity, Call, ChargeOp, Command, CommandError, HashSlot, Idempotency, Reply,
};
use tollgate_core::idempotency::KEY_BYTES_MAX;
use tollgate_core::key::Key;

use super::dispatch::{CallTiming, GroupReply};
use super::split::{
    GroupPart, Phase, bit_of, combining_for, group_of, in_order, rolled_back_outcome, select_part,
    spent, split,
};
use super::{CallError, CallResponse, Gateway, TIMEOUT_MAX};

/// Distinguishes a rollback's idempotency key from its call's.
const ROLLBACK_SUFFIX: &str = "~undone";

/// A part of a call, and its answer.
pub(super) type PartResult = (GroupPart, Result<GroupReply, CallError>);

impl Gateway {
    /// Charges in several groups.
    pub(super) async fn charge_multi_group(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        rule: &Atomicity,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        self.stats.multi_group.inc();
        let command = |part: &GroupPart| Command::Charge {
            charges: select_part(charges, part),
            atomicity: rule_of(rule, charges, part),
        };
        let mut parts = self.parts_of(charges);
        let phase = |part: &GroupPart| Phase::of(rule, charges, part);
        let mut later: Vec<_> = parts.extract_if(.., |part| phase(part) > Phase::First).collect();
        later.sort_by_key(phase);
        let mut results = self.call_parts(call, parts, command, timing).await;
        while !later.is_empty() && results.iter().all(|result| is_charged(rule, charges, result)) {
            let count = if phase(&later[0]) == Phase::Billed { 1 } else { later.len() };
            let next = later.drain(..count).collect();
            results.extend(Box::pin(self.call_parts(call, next, command, timing)).await);
        }
        for (part, reply) in &results {
            if let Ok(reply) = reply {
                let subset = select_part(charges, part);
                let outcomes = reply.outcomes(subset.len())?;
                self.update_cache(call, &subset, outcomes, reply, timing);
            }
        }
        if let Some(error) = merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            // A retry with the same idempotency key resumes where this call stopped.
            if *rule != Atomicity::Independent && call.idempotency.is_none() {
                let undone = self.roll_back_all(call, charges, rule, &results, timing).await;
                return Err(undone.err().unwrap_or(error));
            }
            return Err(error);
        }
        let is_denied = match rule {
            Atomicity::AllOrNone(combining) if later.is_empty() => {
                !combining.passes(charges, &merge_outcomes(charges.len(), &results)?)
            }
            _ => !later.is_empty(),
        };
        let rolled_back = match is_denied {
            true => self.roll_back_all(call, charges, rule, &results, timing).await?,
            false => Vec::new(),
        };
        if !later.is_empty() {
            results.extend(Box::pin(self.peek_parts(charges, later, timing)).await?);
        }
        let mut outcomes = merge_outcomes(charges.len(), &results)?;
        for position in rolled_back.into_iter().flatten() {
            let pair = charges.get(position).zip(outcomes.get_mut(position));
            pair.into_iter().for_each(|(charge, outcome)| {
                *outcome = rolled_back_outcome(charge, outcome);
            });
        }
        Ok(merge_responses(Reply::Outcomes(outcomes), &results))
    }

    /// The outcomes of parts that are not charged, because another part has denied the request.
    async fn peek_parts(
        &self,
        charges: &[ChargeOp],
        parts: Vec<GroupPart>,
        timing: CallTiming,
    ) -> Result<Vec<PartResult>, CallError> {
        let command = |part: &GroupPart| Command::Preview {
            charges: select_part(charges, part),
            atomicity: Atomicity::Independent,
        };
        let send = async |part: GroupPart| {
            let call = Call { idempotency: None, command: command(&part) };
            let mut reply = self.call_group(part.group, &call, timing).await?;
            let Reply::Previewed { peeked, .. } = &reply.response else {
                return Err(CommandError::Malformed.into());
            };
            let unspent = |found: &Outcome| Outcome { over: false, retry_after: None, ..*found };
            reply.response = Reply::Outcomes(peeked.iter().map(unspent).collect());
            Ok((part, Ok(reply)))
        };
        join_all(parts.into_iter().map(send)).await.into_iter().collect()
    }

    /// Rolls back the charged parts and returns their positions. It waits only for billed hits, and
    /// fails if they may still count.
    async fn roll_back_all(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        rule: &Atomicity,
        results: &[PartResult],
        timing: CallTiming,
    ) -> Result<Vec<Vec<usize>>, CallError> {
        let (mut rolled_back, mut billed) = (Vec::new(), Vec::new());
        for (part, reply) in results.iter().filter(|result| is_charged(rule, charges, result)) {
            let Ok(reply) = reply else { continue };
            let subset = select_part(charges, part);
            let Ok(outcomes) = reply.outcomes(subset.len()) else { continue };
            let spent: Vec<_> = spent(&subset, outcomes).cloned().collect();
            if spent.iter().any(|op| op.quota.is_billed()) {
                billed.push((reply.group, self.rollback_call(call, reply, spent)));
            } else {
                self.roll_back(call, reply, spent);
            }
            rolled_back.push(part.positions.clone());
        }
        // The rollback must not be dropped unsent because the caller's time is up.
        let timing = CallTiming { deadline: self.clock.monotonic().plus(TIMEOUT_MAX), ..timing };
        let wait = join_all(billed.iter().map(|(group, it)| self.call_group(*group, it, timing)));
        if wait.await.iter().any(Result::is_err) {
            return Err(CallError::TimedOut);
        }
        Ok(rolled_back)
    }

    /// Rolls back, in the background, the charges reported in `reply`.
    pub(super) fn roll_back(&self, call: &Call, reply: &GroupReply, charges: Vec<ChargeOp>) {
        if !charges.is_empty() {
            self.send_detached(reply.group, &self.rollback_call(call, reply, charges));
        }
    }

    fn rollback_call(&self, call: &Call, reply: &GroupReply, charges: Vec<ChargeOp>) -> Call {
        self.stats.rolled_back.add(charges.len() as u64);
        let command = Command::RollBack { charges, charged_at: reply.at };
        Call { idempotency: call.idempotency.as_ref().map(rollback_key), command }
    }

    /// Computes the outcomes without charging.
    pub(super) async fn preview(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        rule: &Atomicity,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let parts = self.parts_of(charges);
        if parts.len() < 2 {
            let group = parts.first().map_or(1, |part| part.group);
            return Ok(self.call_group(group, call, timing).await?.into());
        }
        let part_rule = match rule {
            Atomicity::Independent => Atomicity::Independent,
            Atomicity::All | Atomicity::AllOrNone(_) => Atomicity::All,
        };
        let command = |part: &GroupPart| Command::Preview {
            charges: select_part(charges, part),
            atomicity: part_rule.clone(),
        };
        let results = self.call_parts(call, parts, command, timing).await;
        if let Some(error) = merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            return Err(error);
        }
        let previewed = |(part, reply): &PartResult| match reply {
            Ok(GroupReply { response: Reply::Previewed { peeked: found, outcomes }, .. }) => {
                let pairs = found.iter().copied().zip(outcomes.iter().copied());
                part.positions.iter().copied().zip(pairs).collect::<Vec<_>>()
            }
            _ => Vec::new(),
        };
        let pairs = in_order(charges.len(), results.iter().flat_map(previewed));
        let (found, mut outcomes): (Vec<_>, Vec<_>) =
            pairs.ok_or(CommandError::Malformed)?.into_iter().unzip();
        if let Atomicity::AllOrNone(combining) = rule
            && !combining.passes(charges, &outcomes)
        {
            for (outcome, found) in
                outcomes.iter_mut().zip(&found).filter(|(outcome, _)| !outcome.over)
            {
                *outcome = Outcome { over: false, retry_after: None, ..*found };
            }
        }
        Ok(merge_responses(Reply::Previewed { peeked: found, outcomes }, &results))
    }

    /// Sends each group its part of a command that returns no data.
    pub(super) async fn fan_out(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        command: impl Fn(Vec<ChargeOp>) -> Command,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let is_rollback = matches!(call.command, Command::RollBack { .. });
        let command = |part: &GroupPart| command(select_part(charges, part));
        let results = self.call_parts(call, self.parts_of(charges), command, timing).await;
        for (part, reply) in results.iter().filter(|_| is_rollback) {
            if let Ok(reply) = reply {
                self.invalidate(
                    reply,
                    select_part(charges, part).iter().map(|charging| charging.key),
                );
            }
        }
        match merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            Some(error) => Err(error),
            None => Ok(merge_responses(Reply::Done, &results)),
        }
    }

    /// Deletes buckets. A key does not identify its group, so every group gets all keys.
    pub(super) async fn forget(
        &self,
        call: &Call,
        keys: &[Key],
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let results = self.call_all_groups(call, timing).await;
        let mut forgotten = vec![None; keys.len()];
        for (_, reply) in &results {
            let Ok(reply) = reply else { continue };
            self.invalidate(reply, keys.iter().copied());
            let Reply::Reset(found) = &reply.response else { continue };
            for (all, found) in forgotten.iter_mut().zip(found) {
                *all = all.take().or_else(|| found.clone());
            }
        }
        match merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            Some(error) => Err(error),
            None => Ok(merge_responses(Reply::Reset(forgotten), &results)),
        }
    }

    /// Sends the whole call to every group.
    pub(super) async fn call_all_groups(&self, call: &Call, timing: CallTiming) -> Vec<PartResult> {
        let all_groups = (1..).take(self.groups.len());
        let parts = all_groups.map(|group| GroupPart { group, positions: Vec::new() }).collect();
        self.call_parts(call, parts, |_| call.command.clone(), timing).await
    }

    /// Calls all of a call's groups concurrently.
    pub(super) async fn call_parts(
        &self,
        call: &Call,
        parts: Vec<GroupPart>,
        command: impl Fn(&GroupPart) -> Command,
        timing: CallTiming,
    ) -> Vec<PartResult> {
        let send = async |part: GroupPart| {
            let call = Call { idempotency: call.idempotency.clone(), command: command(&part) };
            let reply = self.call_group(part.group, &call, timing).await;
            (part, reply)
        };
        join_all(parts.into_iter().map(send)).await
    }

    fn parts_of(&self, charges: &[ChargeOp]) -> Vec<GroupPart> {
        split(charges.iter().map(|charging| charging.slot), self.groups.len())
    }

    /// A bit for the group of each slot; for no slot, that of the first group.
    pub(super) fn mask_of(&self, slots: impl Iterator<Item = HashSlot>) -> u8 {
        let bit = |slot| bit_of(group_of(slot, self.groups.len()));
        let mask = slots.map(bit).fold(0, |all, bit| all | bit);
        if mask == 0 { 1 } else { mask }
    }
}

fn rule_of(rule: &Atomicity, charges: &[ChargeOp], part: &GroupPart) -> Atomicity {
    match rule {
        Atomicity::Independent => Atomicity::Independent,
        Atomicity::All => Atomicity::All,
        Atomicity::AllOrNone(combining) => {
            Atomicity::AllOrNone(combining_for(combining, charges, &part.positions))
        }
    }
}

/// Whether a part's group has kept its charges.
fn is_charged(rule: &Atomicity, charges: &[ChargeOp], result: &PartResult) -> bool {
    let (part, Ok(reply)) = result else { return false };
    let Ok(outcomes) = reply.outcomes(part.positions.len()) else { return false };
    match rule_of(rule, charges, part) {
        Atomicity::Independent | Atomicity::All => true,
        Atomicity::AllOrNone(combining) => combining.passes(&select_part(charges, part), outcomes),
    }
}

fn merge_outcomes(count: usize, results: &[PartResult]) -> Result<Vec<Outcome>, CallError> {
    let outcomes = |(part, reply): &PartResult| {
        let outcomes =
            reply.as_ref().ok().and_then(|reply| reply.outcomes(part.positions.len()).ok());
        let outcomes = outcomes.unwrap_or_default().to_vec();
        part.positions.clone().into_iter().zip(outcomes)
    };
    in_order(count, results.iter().flat_map(outcomes)).ok_or(CommandError::Malformed.into())
}

/// Merges responses: the latest execution time wins, and the result is a repeat only if all are.
pub(super) fn merge_responses(response: Reply, results: &[PartResult]) -> CallResponse {
    let last = results
        .iter()
        .filter_map(|(_, reply)| reply.as_ref().ok())
        .max_by_key(|reply| reply.at.log);
    let (at, index) = last.map(|reply| (reply.at, reply.index)).unwrap_or_default();
    let is_replay = results.iter().flat_map(|(_, reply)| reply).all(|reply| reply.is_replay);
    CallResponse { response, at, index, is_replay }
}

/// The error of a partly failed call. It says "nothing was executed" only if no part was.
pub(super) fn merge_errors<'a>(
    results: impl Iterator<Item = Result<&'a GroupReply, &'a CallError>>,
) -> Option<CallError> {
    let (mut first, mut refused, mut is_executed) = (None, None, false);
    for result in results {
        match result {
            Ok(_) => is_executed = true,
            Err(CallError::TimedOut) => return Some(CallError::TimedOut),
            Err(error @ CallError::Rejected(_)) => refused = refused.or(Some(*error)),
            Err(error) => first = first.or(Some(*error)),
        }
    }
    let first = first.map(|first| if is_executed { CallError::TimedOut } else { first });
    refused.or(first)
}

/// The idempotency key of a call's rollback.
pub(super) fn rollback_key(original: &Idempotency) -> Idempotency {
    let len_max = KEY_BYTES_MAX - ROLLBACK_SUFFIX.len();
    let prefix = original.key.get(..original.key.floor_char_boundary(len_max)).unwrap_or_default();
    Idempotency {
        key: format!("{prefix}{ROLLBACK_SUFFIX}").into(),
        fingerprint: original.fingerprint,
    }
}
