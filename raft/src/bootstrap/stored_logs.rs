//! A node's report of the Raft logs that it stores, from which groups without a majority recover.

use std::collections::BTreeMap;

use tollgate_proto::peer as message;

use crate::codec;
use crate::group::GroupId;
use crate::meta::ClusterId;
use crate::types::{LogId, Membership, NodeId};

/// All logs of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredLogs {
    pub(crate) logs: Vec<StoredLog>,
    /// The damaged or missing file of each group that has one.
    pub(crate) damage: BTreeMap<GroupId, String>,
    /// Whether the node keeps counters on disk, and so did an earlier incarnation that awaits repair.
    pub(crate) is_durable: bool,
    /// Whether the node is about to recover groups, so that no other may.
    pub(crate) is_recovering: bool,
    /// Whether the node's cluster has stored counters, on this node or on others.
    pub(crate) has_counters: bool,
}

/// The readable log of a running replica, or of an earlier incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredLog {
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
    /// The incarnation whose acknowledged entries are in this log, if that is certain.
    pub(crate) complete_for: Option<NodeId>,
    /// Whether a power loss may have cut off the last second.
    pub(crate) is_unsynced: bool,
    pub(crate) is_running: bool,
    pub(crate) last: Option<LogId>,
    /// The term of the latest vote.
    pub(crate) term: u64,
    /// The latest membership, committed or not.
    pub(crate) members: Membership,
    /// See [`crate::types::is_unsent_recovery`].
    pub(crate) is_unsent_recovery: bool,
}

impl StoredLogs {
    /// Whether a bootstrap, which takes over only readable records, would lose something.
    pub(crate) fn forbids_bootstrap(&self) -> bool {
        self.has_counters || !self.damage.is_empty()
    }

    pub(crate) fn into_message(self) -> message::StoredLogs {
        let damage =
            self.damage.into_iter().map(|(group, reason)| message::Damage { group, reason });
        message::StoredLogs {
            logs: self.logs.iter().map(StoredLog::to_message).collect(),
            damage: damage.collect(),
            is_durable: self.is_durable,
            is_recovering: self.is_recovering,
            has_counters: self.has_counters,
        }
    }

    /// Returns `None` if malformed.
    pub(crate) fn from_message(stored: message::StoredLogs) -> Option<Self> {
        Some(Self {
            logs: stored.logs.into_iter().map(StoredLog::from_message).collect::<Option<_>>()?,
            damage: stored.damage.into_iter().map(|it| (it.group, it.reason)).collect(),
            is_durable: stored.is_durable,
            is_recovering: stored.is_recovering,
            has_counters: stored.has_counters,
        })
    }
}

impl StoredLog {
    fn to_message(&self) -> message::StoredLog {
        let has_voters = self.members.voter_ids().next().is_some();
        message::StoredLog {
            cluster: self.cluster.to_bytes().to_vec().into(),
            group: self.group,
            complete_for: self.complete_for,
            is_unsynced: self.is_unsynced,
            is_running: self.is_running,
            last: codec::some_log_id(self.last.as_ref()),
            term: self.term,
            members: has_voters.then(|| codec::membership(self.members.membership())),
            is_unsent_recovery: self.is_unsent_recovery,
        }
    }

    fn from_message(log: message::StoredLog) -> Option<Self> {
        let members = log.members.map(codec::read_membership).transpose().ok()?;
        Some(Self {
            cluster: ClusterId::from_bytes(&log.cluster)?,
            group: log.group,
            complete_for: log.complete_for,
            is_unsynced: log.is_unsynced,
            is_running: log.is_running,
            last: log.last.map(codec::read_log_id),
            term: log.term,
            members: Membership::new(None, members.unwrap_or_default()),
            is_unsent_recovery: log.is_unsent_recovery,
        })
    }
}
