//! Calls on durable counters besides charges: top-ups, acknowledgements and deletions.

use tollgate_core::command::{
    AccountAction, AccountUpdate, Atomicity, Call, ChargeOp, Command, Reply,
};

use super::dispatch::CallTiming;
use super::multi_group::{merge_errors, merge_responses};
use super::split::group_of;
use super::{CallError, CallResponse, Gateway, TIMEOUT_DEFAULT};

impl Gateway {
    /// Commits an entry in every group, and returns each one's index. A replica that has applied it
    /// has every hit that was acknowledged before this call.
    ///
    /// # Errors
    /// [`CallError`] if a group does not answer.
    pub async fn barrier(&self) -> Result<Vec<u64>, CallError> {
        let started = self.clock.monotonic();
        let timing =
            CallTiming { started, deadline: started.plus(self.timing.timeout(TIMEOUT_DEFAULT)) };
        let command = Command::Preview { charges: Vec::new(), atomicity: Atomicity::Independent };
        let results = self.call_all_groups(&Call { idempotency: None, command }, timing).await;
        results.into_iter().map(|(_, reply)| Ok(reply?.index)).collect()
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
