//! A step of a request that was sent to its group, and what its reply says.

use std::sync::atomic::Ordering;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, Command, HoldAction, HoldUpdate, Reply};

use super::dispatch::{CallTiming, GroupReply};
use super::steps::Step;
use super::{CallError, Gateway};

/// A step that was sent.
pub(super) struct Taken {
    pub(super) step: Step,
    /// Counts the request's steps in this group.
    pub(super) number: u8,
    pub(super) call: Call,
    pub(super) result: Result<GroupReply, CallError>,
    /// Whether its holds are released if the driver ends now.
    pub(super) is_guarded: bool,
}

impl Taken {
    pub(super) async fn send(&mut self, gateway: &Gateway, timing: CallTiming) {
        // The outcome is unknown if this future is dropped.
        self.result = Err(CallError::TimedOut);
        self.result = gateway.call_group(self.step.part.group, &self.call, timing).await;
        if !matches!(self.result, Ok(_) | Err(CallError::Rejected(_)))
            && let Some(client) = gateway.client(self.step.part.group)
        {
            client.is_failing.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn outcomes(&self) -> &[Outcome] {
        match self.result.as_ref().map(|reply| &reply.response) {
            Ok(Reply::Outcomes(outcomes) | Reply::Held { outcomes, .. }) => outcomes,
            Ok(Reply::Settled { settled, .. }) => &settled.outcomes,
            _ => &[],
        }
    }

    /// Whether the group holds the hits; `None` without the reply to a hold.
    pub(super) fn is_held(&self) -> Option<bool> {
        match self.result.as_ref().ok()?.response {
            Reply::Held { is_held, .. } => Some(is_held),
            _ => None,
        }
    }

    /// The call that frees what the group may hold. It is safe to repeat.
    pub(super) fn release(&self) -> Option<Call> {
        let (Command::Hold { id: sent, .. } | Command::Admit { id: sent, .. }) = self.call.command
        else {
            return None;
        };
        let id = match self.result {
            Ok(GroupReply { response: Reply::Held { id, is_held: true, .. }, .. }) => id,
            Err(CallError::TimedOut) => sent,
            _ => return None,
        };
        Some(Call::new(match self.call.command {
            Command::Admit { .. } => Command::UpdateHolds {
                updates: vec![HoldUpdate { id, action: HoldAction::Cancel }],
            },
            _ => Command::Release { id },
        }))
    }
}

impl Gateway {
    /// Probes the groups that have failed a step. Requests that leave their steps to a retry would
    /// otherwise drain the healthy groups throughout an outage.
    pub(super) async fn probe(
        &self,
        rounds: &[Vec<Step>],
        timing: CallTiming,
    ) -> Result<(), CallError> {
        for step in rounds.iter().flatten() {
            let Some(client) = self.client(step.part.group) else { continue };
            if client.is_failing.load(Ordering::Relaxed) {
                let nothing =
                    Command::Preview { charges: Vec::new(), atomicity: Atomicity::Independent };
                let result = self.call_group(step.part.group, &Call::new(nothing), timing).await;
                result.map_err(|error| {
                    if error == CallError::TimedOut { CallError::NoLeader } else { error }
                })?;
                client.is_failing.store(false, Ordering::Relaxed);
            }
        }
        Ok(())
    }
}
