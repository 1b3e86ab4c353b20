//! Calls on durable counters besides charges: barriers, top-ups, updates and repairs of the clock.

use tollgate_core::command::{
    AccountAction, AccountUpdate, Atomicity, Call, ChargeOp, Command, Reply,
};

use super::dispatch::CallTiming;
use super::multi_group::{merge_errors, merge_responses};
use super::split::group_of;
use super::traits::{GroupId, ProposeError};
use super::{CallError, CallResponse, Gateway, TIMEOUT_DEFAULT, TIMEOUT_MAX, wire};

impl Gateway {
    /// Commits an entry in a group, and returns its index. A replica that has applied it has every
    /// hit that was acknowledged before this call.
    ///
    /// # Errors
    /// [`CallError`] if the group does not answer.
    pub async fn barrier(&self, group: GroupId) -> Result<u64, CallError> {
        let started = self.clock.monotonic();
        let timing =
            CallTiming { started, deadline: started.plus(self.timing.timeout(TIMEOUT_DEFAULT)) };
        let command = Command::Preview { charges: Vec::new(), atomicity: Atomicity::Independent };
        Ok(self.call_group(group, &Call::new(command), timing).await?.index)
    }

    /// Has a group's leader step its time to the majority's. Call it on the cluster's runtime.
    ///
    /// # Errors
    /// [`CallError`] if the group does not answer, or its leader sees no clocks that agree.
    pub async fn set_clock(&self, group: GroupId) -> Result<(), CallError> {
        let client = self.client(group).ok_or(CallError::NoLeader)?;
        let (leader, _) = client.group.leader().ok_or(CallError::NoLeader)?;
        let batch = wire::SET_CLOCK.clone();
        let committed = async {
            match leader == self.me {
                true => client.proposals.propose(batch).await,
                false => self.forward.forward(leader, group, batch).await,
            }
        };
        match tokio::time::timeout(TIMEOUT_MAX, committed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(ProposeError::NotLeader(_))) => Err(CallError::NoLeader),
            Ok(Err(ProposeError::Unknown)) | Err(_) => Err(CallError::TimedOut),
        }
    }

    pub(super) async fn top_up(
        &self,
        call: &Call,
        op: &ChargeOp,
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let reply = self.call_group(group_of(op.slot, self.groups.len()), call, timing).await?;
        self.invalidate(&reply, [op.key].into_iter());
        Ok(reply.into())
    }

    pub(super) async fn update_accounts(
        &self,
        call: &Call,
        updates: &[AccountUpdate],
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let results = self.call_all_groups(call, timing).await;
        for reply in results.iter().flat_map(|(_, reply)| reply) {
            let deleted = updates.iter().filter(|update| update.action == AccountAction::Delete);
            self.invalidate(reply, deleted.map(|update| update.key));
        }
        match merge_errors(results.iter().map(|(_, reply)| reply.as_ref())) {
            Some(error) => Err(error),
            None => Ok(merge_responses(Reply::Done, &results)),
        }
    }
}
