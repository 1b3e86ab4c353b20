//! A leader's view of its group: commit position, membership and each member's replication progress.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::types::{LogId, NodeId};

/// What a leader knows of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Led {
    /// The last entry that is committed.
    pub(crate) committed: LogId,
    /// Time since a majority followed it: before that, nobody else can have committed anything.
    pub(crate) elapsed: Duration,
}

/// What a leader sees of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    /// The names of those who vote; while a change is half done, before it or after.
    pub(crate) voters: BTreeMap<NodeId, String>,
    /// Those who only follow.
    pub(crate) learners: BTreeSet<NodeId>,
    /// Those who have nearly all entries, and answer.
    pub(crate) level: BTreeSet<NodeId>,
    /// A change is half done.
    pub(crate) is_joint: bool,
}

/// The last entry that each start was seen to have, of one group.
#[derive(Debug, Default)]
pub(crate) struct SeenLogs(BTreeMap<NodeId, LogId>);

impl SeenLogs {
    /// This start has all up to `last`.
    pub(crate) fn note(&mut self, id: NodeId, last: LogId) {
        let known = self.0.entry(id).or_insert(last);
        *known = last.max(*known);
    }

    /// Forgets all others than these.
    pub(crate) fn keep(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, _| is_kept(*id));
    }

    pub(crate) fn of(&self, id: NodeId) -> Option<LogId> {
        self.0.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_log_is_known_by_its_latest_entry_whatever_is_heard_later() {
        let mut logs = SeenLogs::default();
        for (term, index) in [(1, 5), (1, 9), (2, 7), (1, 8)] {
            logs.note(1, log_id(term, index));
        }
        assert_eq!((logs.of(1), logs.of(2)), (Some(log_id(2, 7)), None));
        logs.keep(|id| id != 1);
        assert_eq!(logs.of(1), None);
    }
}
