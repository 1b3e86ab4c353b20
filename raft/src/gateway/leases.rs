//! Sends the renewals of leases to their groups.

use tollgate_core::command::{Call, Command, LeaseOp, Reply};

use super::dispatch::CallTiming;
use super::split::{GroupPart, split};
use super::{CallError, CallResponse, Gateway};

impl Gateway {
    /// Renews leases. Those of a group that does not answer get no grant, so that one election does
    /// not hold up the others.
    pub(super) async fn renew(
        &self,
        call: &Call,
        leases: &[LeaseOp],
        timing: CallTiming,
    ) -> Result<CallResponse, CallError> {
        let parts = split(leases.iter().map(|lease| lease.op.slot), self.groups.len());
        let command = |part: &GroupPart| {
            let own = part.positions.iter().filter_map(|position| leases.get(*position));
            Command::Renew { leases: own.cloned().collect() }
        };
        let mut grants = vec![None; leases.len()];
        let mut result = Err(CallError::NotExecuted);
        for (part, reply) in self.call_parts(call, parts, command, timing).await {
            if let Ok(Reply::Granted(granted)) = reply.as_ref().map(|reply| &reply.response) {
                for (position, grant) in part.positions.into_iter().zip(granted) {
                    if let Some(slot) = grants.get_mut(position) {
                        *slot = *grant;
                    }
                }
            }
            result = result.or(reply);
        }
        Ok(CallResponse { response: Reply::Granted(grants), ..result?.into() })
    }
}
