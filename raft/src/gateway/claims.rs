//! Makes the calls of one request safe to repeat, and finds an idempotency key that is reused.
//!
//! A group knows only the keys of its own calls. So a request also claims its key in the one group
//! that the key's hash selects. It goes on without the claim if that group does not respond.

use tollgate_core::command::{Call, Command, CommandError, DecisionTag, Idempotency};
use tollgate_core::idempotency::KEY_BYTES_MAX;
use tollgate_core::key::{Fingerprint, KeySecret};

use super::dispatch::CallTiming;
use super::traits::GroupId;
use super::{CallError, Gateway};

pub(super) const CONFLICT: CallError = CallError::Rejected(CommandError::Conflict);

/// The purpose of one step of a call.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Take,
    /// Charges what a full table of reservations could not hold.
    Retake,
    Undo,
    Settle,
}

/// A claim that this attempt has made.
pub(super) struct Claim {
    pub(super) group: GroupId,
    pub(super) call: Call,
}

impl Gateway {
    /// Claims the call's idempotency key; `None` if an earlier attempt has, or none is needed.
    pub(super) async fn claim(
        &self,
        call: &Call,
        timing: CallTiming,
    ) -> Result<Option<Claim>, CallError> {
        let Some(key) = &call.idempotency else { return Ok(None) };
        if self.groups.len() < 2 {
            return Ok(None);
        }
        let group = 1 + (hash(&key.key).low() % self.groups.len() as u64) as GroupId;
        let call =
            Call { idempotency: Some(with_suffix(key, "~claim")), ..Call::new(Command::Claim) };
        let deadline = timing.started.plus(timing.deadline.since(timing.started) / 2);
        match self.call_group(group, &call, CallTiming { deadline, ..timing }).await {
            Ok(reply) if !reply.is_replay => Ok(Some(Claim { group, call })),
            Err(CONFLICT) => Err(CONFLICT),
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Frees the key of a call whose request has failed, and returns whether this attempt did that.
    pub(super) async fn free_key(&self, group: GroupId, call: &Call, timing: CallTiming) -> bool {
        let timing = self.until_done(timing);
        let forget = Call { idempotency: call.idempotency.clone(), ..Call::new(Command::Forget) };
        self.call_group(group, &forget, timing).await.is_ok()
    }
}

/// A call that counts once for all attempts of `request`. `number` counts the steps in its group.
pub(super) fn step_call(request: &Call, number: u8, purpose: Purpose, command: Command) -> Call {
    let idempotency = request.idempotency.as_ref().map(|key| {
        // A failed call leaves its key free. A first step has the key of its request.
        let suffix = match purpose {
            Purpose::Take | Purpose::Retake => "",
            Purpose::Undo => "~undone",
            Purpose::Settle => "~settled",
        };
        if number == 0 {
            with_suffix(key, suffix)
        } else {
            with_suffix(key, &format!("~step{number}{suffix}"))
        }
    });
    let part = number * (Purpose::Settle as u8 + 1) + purpose as u8;
    let decision = request.decision.map(|tag| DecisionTag { part, ..tag });
    Call { idempotency, decision, bill: request.bill, command }
}

fn with_suffix(original: &Idempotency, suffix: &str) -> Idempotency {
    let mut key = format!("{}{suffix}", original.key);
    if key.len() > KEY_BYTES_MAX {
        let hash = hash(&original.key);
        key = format!("{:016x}{:016x}{suffix}", hash.high(), hash.low());
    }
    Idempotency { key: key.into(), fingerprint: original.fingerprint }
}

/// Unkeyed, because every node must agree.
fn hash(key: &str) -> Fingerprint {
    KeySecret::new([0; 16]).fingerprint(key.as_bytes())
}
