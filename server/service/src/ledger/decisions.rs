//! Makes the attempts of a decision count once on a single node. A cluster's replicas do it themselves.

use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::command::{CommandError, DecisionTag, Reply};
use tollgate_core::replica::{CallResult, Decisions};
use tollgate_core::time::Now;

use super::{LedgerError, LedgerReply};

/// Few senders' cores share a lock.
const SHARDS: usize = 16;

/// Far longer than an edge waits for an attempt.
const DECISION_TIME_MAX: Duration = Duration::from_secs(60);

/// The replies that edges and agents may ask for again.
#[derive(Debug, Default)]
pub(crate) struct LocalDecisions {
    shards: [Mutex<Decisions>; SHARDS],
    /// The start of a process that continues the bills of another, whose replies are lost.
    restarted_at: Option<Now>,
}

impl LocalDecisions {
    pub(super) fn new(restarted_at: Option<Now>) -> Self {
        Self { restarted_at, ..Self::default() }
    }

    /// The start of this process, while attempts of the earlier one may still be repeated.
    pub(super) fn recent_restart(&self, now: Now) -> Option<Now> {
        self.restarted_at.filter(|at| now.log.since(at.log) < DECISION_TIME_MAX)
    }

    /// Returns the reply to an earlier attempt, or runs `execute`. After a restart, it refuses a retry
    /// that `may_pay_twice`, because no numbered bill shows what its first attempt has paid.
    pub(crate) fn once(
        &self,
        tag: DecisionTag,
        may_pay_twice: bool,
        now: Now,
        execute: impl FnOnce() -> Result<LedgerReply, LedgerError>,
    ) -> Result<LedgerReply, LedgerError> {
        let may_be_billed = tag.is_retry && may_pay_twice && self.recent_restart(now).is_some();
        let execute = || if may_be_billed { Err(LedgerError::TimedOut) } else { execute() };
        let mut failure = None;
        let result =
            self.shards[tag.session as usize % SHARDS].lock().get_or_execute(tag, now, || {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_across_a_restart_is_unknown() {
        let at = Now::default();
        let decisions = LocalDecisions::new(Some(at));
        let attempt = |sequence, is_retry, is_billed| {
            let tag = DecisionTag { sequence, is_retry, ..DecisionTag::default() };
            let execute = || Ok(LedgerReply { reply: Reply::Done, at, is_replay: false });
            decisions.once(tag, is_billed, at, execute).map(|reply| reply.is_replay)
        };
        assert_eq!(attempt(1, true, true), Err(LedgerError::TimedOut));
        assert_eq!(attempt(2, true, false), Ok(false));
        assert_eq!([attempt(3, false, true), attempt(3, true, true)], [Ok(false), Ok(true)]);
    }
}
