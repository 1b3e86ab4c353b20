//! Shortens a new leader's search for the end of a follower's log.
//!
//! openraft bisects the log with one round trip for each step, and commits nothing meanwhile. With
//! a long log and a slow link, that takes seconds. So the leader first asks whether the follower has
//! the last committed entry. If it has, it has all earlier ones (Raft's log matching property), and
//! the steps up to there need no message. Those entries are committed, so this commits none.

use openraft::raft::AppendEntriesRequest;

use crate::types::{LogId, TypeConfig};

type Request = AppendEntriesRequest<TypeConfig>;

/// The state of the shortcut for one leader and one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogProbe {
    /// The follower has not confirmed this committed entry yet.
    Pending(LogId),
    /// The follower has just confirmed this entry.
    Confirmed(LogId),
    /// Every request goes to the follower.
    Done,
}

impl LogProbe {
    /// The request that checks for the committed entry, if that could answer `request`.
    pub(super) fn query(self, request: &Request) -> Option<Request> {
        let Self::Pending(committed) = self else { return None };
        (last_inherited(request)? <= committed).then(|| Request {
            prev_log_id: Some(committed),
            entries: Vec::new(),
            ..*request
        })
    }

    /// Records that the follower accepted the query.
    pub(super) fn confirm(&mut self) {
        if let Self::Pending(committed) = *self {
            *self = Self::Confirmed(committed);
        }
    }

    /// The last entry of `request`, if the follower has it. Any other request ends the shortcut:
    /// openraft takes each response for a sign of life, so a confirmation must be recent.
    pub(super) fn matching(&mut self, request: &Request) -> Option<LogId> {
        let last = last_inherited(request)
            .filter(|last| matches!(*self, Self::Confirmed(confirmed) if *last <= confirmed));
        if last.is_none() {
            *self = Self::Done;
        }
        last
    }
}

/// The last entry of a request, if an earlier leader wrote it.
fn last_inherited(request: &Request) -> Option<LogId> {
    let last = request.entries.last()?.log_id;
    (last.leader_id.term < request.vote.leader_id.term).then_some(last)
}

#[cfg(test)]
mod tests {
    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::types::{Entry, RaftVote, log_id};

    fn request(index: u64) -> Request {
        Request {
            vote: RaftVote::new_committed(2, 1),
            prev_log_id: Some(log_id(1, index - 1)),
            entries: vec![Entry::new_blank(log_id(1, index))],
            leader_commit: None,
        }
    }

    #[test]
    fn only_confirmed_entries_need_no_message() {
        let [mut refused, mut probe] = [LogProbe::Pending(log_id(1, 90)); 2];
        assert_eq!(refused.matching(&request(50)), None);
        assert!(probe.query(&request(91)).is_none());
        assert_eq!(probe.query(&request(50)).unwrap().prev_log_id, Some(log_id(1, 90)));
        probe.confirm();
        for (index, is_answered) in [(50, true), (90, true), (91, false), (50, false)] {
            assert!(probe.query(&request(index)).is_none());
            assert_eq!(probe.matching(&request(index)), is_answered.then(|| log_id(1, index)));
        }
    }
}
