//! Makes the attempts of a decision count once on a single node. A cluster's replicas do it themselves.

use parking_lot::Mutex;
use tollgate_core::command::{CommandError, DecisionTag, Reply};
use tollgate_core::replica::{CallResult, Decisions};
use tollgate_core::time::Now;

use super::{LedgerError, LedgerReply};

/// Few senders' cores share a lock.
const SHARDS: usize = 16;

/// The replies that edges and agents may ask for again.
#[derive(Debug, Default)]
pub(crate) struct LocalDecisions([Mutex<Decisions>; SHARDS]);

impl LocalDecisions {
    /// Returns the reply to an earlier attempt, or runs `execute`.
    pub(crate) fn once(
        &self,
        tag: DecisionTag,
        now: Now,
        execute: impl FnOnce() -> Result<LedgerReply, LedgerError>,
    ) -> Result<LedgerReply, LedgerError> {
        let mut failure = None;
        let result = self.0[tag.session as usize % SHARDS].lock().get_or_execute(tag, now, || {
            let (reply, at) = match execute() {
                Ok(executed) => (executed.reply, executed.at),
                Err(LedgerError::Rejected(error)) => (Reply::Failed(error), now),
                Err(error) => {
                    failure = Some(error);
                    // To a retry, the outcome of a disk fault is unknown.
                    (Reply::Failed(CommandError::ReplyExpired), now)
                }
            };
            CallResult { reply, at, is_replay: false }
        });
        match result.reply {
            Reply::Failed(error) => Err(failure.unwrap_or(error.into())),
            reply => Ok(LedgerReply { reply, at: result.at, is_replay: result.is_replay }),
        }
    }
}
