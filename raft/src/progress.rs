//! A leader's view of its group: commit position, membership and each member's replication
//! progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tollgate_core::time::Monotonic;

use crate::types::{LogId, NodeId};

/// A leader's commit position and its age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderCommit {
    /// The last entry that is committed.
    pub(crate) committed: LogId,
    /// Time since the last quorum acknowledgement; no other leader can have committed before that.
    pub(crate) elapsed: Duration,
}

/// The latest moment at which a node provably had all of group 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Freshness {
    /// When the leader was queried.
    pub(crate) requested_at: Monotonic,
    /// The moment is at most this long before that.
    pub(crate) quorum_age: Duration,
}

impl Freshness {
    /// Whether the node has every entry that was committed before `time`.
    pub(crate) fn covers(self, time: Monotonic) -> bool {
        self.requested_at.since(time) > self.quorum_age
    }

    pub(crate) fn age(self, now: Monotonic) -> Duration {
        now.since(self.requested_at) + self.quorum_age
    }
}

/// A group's replication progress, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupProgress {
    /// The voters' names; during joint consensus, of both configurations.
    pub(crate) voters: BTreeMap<NodeId, String>,
    /// Members without a vote.
    pub(crate) learners: BTreeSet<NodeId>,
    /// Members that respond and are nearly caught up.
    pub(crate) caught_up: BTreeSet<NodeId>,
    /// A change is half done.
    pub(crate) is_joint: bool,
    /// The entry that names these members is committed.
    pub(crate) is_committed: bool,
}

/// Each incarnation's last observed entry in one group.
#[derive(Debug, Default)]
pub(crate) struct LogPositions(BTreeMap<NodeId, LogId>);

impl LogPositions {
    /// Records that this incarnation has all entries up to `last`.
    pub(crate) fn record(&mut self, id: NodeId, last: LogId) {
        let latest = self.0.entry(id).or_insert(last);
        *latest = last.max(*latest);
    }

    /// Keeps only the matching ids.
    pub(crate) fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, _| keep(*id));
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<LogId> {
        self.0.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn recorded_position_never_goes_back() {
        let mut logs = LogPositions::default();
        for (term, index) in [(1, 5), (1, 9), (2, 7), (1, 8)] {
            logs.record(1, log_id(term, index));
        }
        assert_eq!((logs.get(1), logs.get(2)), (Some(log_id(2, 7)), None));
        logs.retain(|id| id != 1);
        assert_eq!(logs.get(1), None);
    }
}
