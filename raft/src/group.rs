//! One Raft group on this node: its log, state machine and leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::FutureExt as _;
use openraft::errors::{ClientWriteError, Fatal, ForwardToLeader, InitializeError, RaftError};
use openraft::impls::OneshotResponder;
use openraft::metrics::RaftServerMetrics;
use openraft::{Instant as _, Raft, ServerState};
use openraft_rt::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::{RwLock, Semaphore};
use tollgate_core::time::{Monotonic, Now};

use crate::log::{MemoryLog, Stamp};
use crate::machine::{SharedState, StateMachine};
use crate::progress::{GroupProgress, LeaderCommit, LogPositions};
use crate::types::{Data, Instant, LogId, Member, NodeId, TypeConfig};

/// A group's id: 0 holds cluster metadata, and the rest hold counters.
pub type GroupId = u32;

/// A committed batch's index and replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its log index.
    pub index: u64,
    /// The encoded replies.
    pub reply: Bytes,
}

/// Why a batch was not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Definitely not in the log: this node is not the leader or has no quorum. Holds the leader,
    /// if known.
    #[error("another node leads")]
    NotLeader(Option<NodeId>),
    /// It may be in the log, now or later.
    #[error("it is unknown whether it is in the log")]
    Unknown,
}

/// What operators see of a group on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Which group.
    pub id: GroupId,
    /// The leader's name, if this node is in contact with it or itself leads with a quorum.
    pub leader: Option<String>,
    /// The term of this node.
    pub term: u64,
    /// The last entry of this node's log.
    pub last: Option<u64>,
    /// The last entry that this node knows to be on a majority.
    pub committed: Option<u64>,
    /// The last entry that this node applied.
    pub applied: Option<u64>,
    /// The last entry of this node's newest snapshot.
    pub snapshot: Option<u64>,
    /// Snapshots that this node took over from a leader.
    pub installed: u64,
    /// Elections that gave it a leader, as far as this node has applied.
    pub elections: u64,
    /// The voters' names.
    pub voters: Vec<String>,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub state: &'static str,
    /// Bytes of the entries that this node keeps.
    pub log_bytes: usize,
}

/// Entries a node may lag and still count as caught up; it has them a moment later.
const LAG_MAX: u64 = 512;

/// Leases without contact after which the status reports the leader as lost.
const CONTACT_LEASES: u32 = 3;

/// One group on this node.
pub struct Group {
    id: GroupId,
    raft: Raft<TypeConfig, StateMachine>,
    machine: SharedState,
    log: MemoryLog,
    /// Each member's known log position, to detect one that returns with a shorter log.
    log_progress: Mutex<LogPositions>,
    /// Leadership lapses after this long without a quorum acknowledgement or, on a follower,
    /// without contact.
    pub(crate) lease: Duration,
    /// The last sender of entries or a heartbeat, and when.
    last_contact: Mutex<Option<(NodeId, Instant)>>,
    /// Proposals take the read lock; the write lock pauses them: see [`Group::transfer_to`].
    pub(crate) proposal_lock: RwLock<()>,
    /// Allows one incoming snapshot at a time.
    pub(crate) receiving: Arc<Semaphore>,
}

impl Group {
    pub(crate) fn new(
        id: GroupId,
        raft: Raft<TypeConfig, StateMachine>,
        machine: SharedState,
        log: MemoryLog,
        lease: Duration,
    ) -> Self {
        let receiving = Arc::new(Semaphore::new(1));
        let (log_progress, last_contact, proposal_lock) =
            (Mutex::default(), Mutex::default(), RwLock::default());
        Self { id, raft, machine, log, log_progress, lease, last_contact, proposal_lock, receiving }
    }

    /// Its id.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// The leader and term; `None` if there is none, or it is this node without a quorum. A remote
    /// leader is returned even though it may be gone.
    pub fn leader(&self) -> Option<(NodeId, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        if leader == metrics.id {
            if metrics.state != ServerState::Leader {
                return None;
            }
            // A sole voter needs no acknowledgements.
            let mut voters = metrics.membership_config.membership().voter_ids();
            let has_quorum = || Some(metrics.last_quorum_acked.as_ref()?.elapsed() <= self.lease);
            if !voters.all(|id| id == metrics.id) && has_quorum() != Some(true) {
                return None;
            }
        }
        Some((leader, metrics.current_term))
    }

    /// The term in which this node leads; `None` if it does not, or does not reach a majority.
    pub fn is_leader(&self) -> Option<u64> {
        self.leader().filter(|(leader, _)| leader == self.raft.node_id()).map(|(_, term)| term)
    }

    /// Puts `data` into the log, if this node still leads in `term`, and waits for its replies.
    /// Entries are ordered by first poll.
    ///
    /// # Errors
    ///
    /// If it is definitely not in the log, or the outcome is unknown.
    pub async fn propose(&self, term: u64, data: Bytes) -> Result<Committed, ProposeError> {
        let (responder, written) = OneshotResponder::new_pair();
        let sent = {
            let _guard = self.proposal_lock.read().await;
            self.raft.write(Data(data)).with_leader(term).responder(responder).await
        };
        // The group's task is gone, and never saw it.
        sent.map_err(|_| ProposeError::NotLeader(None))?;
        let written = written.await.map_err(|_| ProposeError::Unknown)?;
        let written = written.map_err(|error| match error {
            ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id, .. }) => {
                ProposeError::NotLeader(leader_id)
            }
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::LogEntryDiscarded(_) => ProposeError::Unknown,
        })?;
        Ok(Committed { index: written.log_id.index, reply: written.data.0 })
    }

    /// The latest time that an entry of this node's log was stamped with, and when it came. Zeros
    /// for a log that never had one.
    pub fn last_stamp(&self) -> (Now, Monotonic) {
        let Stamp { at, received } = self.log.last_stamp();
        (at, received)
    }

    /// The state on this node.
    pub fn machine(&self) -> &SharedState {
        &self.machine
    }

    /// Waits until the leader or term changes, or the group stops; never completes for a group
    /// already stopped. A leader merely losing its quorum is not reported.
    pub async fn changed(&self) {
        let mut metrics = self.raft.server_metrics();
        let leadership = |metrics: &RaftServerMetrics<TypeConfig>| {
            (metrics.current_leader, metrics.vote.leader_id.term)
        };
        let before = leadership(&metrics.borrow_and_update());
        match metrics.changed().now_or_never() {
            // Returning would make a caller's loop spin.
            Some(Err(_)) => return std::future::pending().await,
            Some(Ok(())) if leadership(&metrics.borrow_and_update()) != before => return,
            Some(Ok(())) | None => {}
        }
        while metrics.changed().await.is_ok() {
            if leadership(&metrics.borrow_and_update()) != before {
                return;
            }
        }
    }

    /// Records a leader-only message from a member.
    pub(crate) fn record_contact(&self, from: NodeId) {
        *self.last_contact.lock() = Some((from, Instant::now()));
    }

    /// Whether this node leads with a quorum or was recently contacted by the leader. Heartbeats
    /// may be late on a busy machine without an election, which should not raise an alert.
    pub(crate) fn has_leader(&self) -> bool {
        let Some((leader, _)) = self.leader() else { return false };
        let is_recent = |(from, at): &(NodeId, Instant)| {
            *from == leader && at.elapsed() <= self.lease * CONTACT_LEASES
        };
        leader == *self.raft.node_id() || self.last_contact.lock().as_ref().is_some_and(is_recent)
    }

    /// What operators see.
    pub fn status(&self) -> GroupStatus {
        let has_leader = self.has_leader();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let name = |id: NodeId| {
            membership.get_node(&id).map_or_else(|| id.to_string(), |member| member.name.clone())
        };
        GroupStatus {
            id: self.id,
            leader: metrics.current_leader.filter(|_| has_leader).map(name),
            term: metrics.current_term,
            last: metrics.last_log_index,
            committed: metrics.local_committed.map(|id| id.index),
            applied: metrics.last_applied.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            installed: self.machine.installed(),
            elections: self.machine.elections(),
            voters: membership.voter_ids().map(name).collect(),
            state: match (&metrics.running_state, metrics.state) {
                (Err(_), _) | (Ok(()), ServerState::Shutdown) => "stopped",
                (Ok(()), ServerState::Leader) => "leader",
                (Ok(()), ServerState::Follower) => "follower",
                (Ok(()), ServerState::Candidate) => "candidate",
                (Ok(()), ServerState::Learner) => "learner",
            },
            log_bytes: self.log.stats().bytes,
        }
    }

    /// The leader's view of the group; `None` on other nodes.
    pub(crate) fn leader_view(&self) -> Option<GroupProgress> {
        self.is_leader()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let name = |id: NodeId| {
            (id, membership.get_node(&id).map(|member| member.name.clone()).unwrap_or_default())
        };
        let last = metrics.last_log_index.unwrap_or_default();
        let mut caught_up = BTreeSet::new();
        if let (Some(matching), Some(heartbeats)) = (&metrics.replication, &metrics.heartbeat) {
            for (id, at) in matching {
                let has_all = at.is_some_and(|at| at.index.saturating_add(LAG_MAX) >= last);
                let acked_at = heartbeats.get(id).and_then(Option::as_ref);
                if has_all && acked_at.is_some_and(|acked_at| acked_at.elapsed() < self.lease) {
                    caught_up.insert(*id);
                }
            }
        }
        Some(GroupProgress {
            voters: membership.voter_ids().map(name).collect(),
            learners: membership.learner_ids().collect(),
            caught_up,
            is_joint: membership.get_joint_config().len() > 1,
        })
    }

    /// Records the log positions of this leader and its followers.
    pub(crate) fn update_log_progress(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut progress = self.log_progress.lock();
        for (id, matching) in metrics.replication.iter().flatten() {
            matching.iter().for_each(|matching| progress.record(*id, *matching));
        }
        let membership = metrics.membership_config.membership();
        progress.retain(|id| membership.get_node(&id).is_some());
    }

    /// Records the log position that another incarnation reported.
    pub(crate) fn record_log_progress(&self, id: NodeId, last: LogId) {
        self.log_progress.lock().record(id, last);
    }

    /// The last entry that this incarnation is known to have.
    pub(crate) fn last_known_log(&self, id: NodeId) -> Option<LogId> {
        self.update_log_progress();
        self.log_progress.lock().get(id)
    }

    /// The leader's last committed entry and time since its last quorum; `None` on other nodes, or
    /// before a commit in its term.
    pub(crate) fn leader_state(&self) -> Option<LeaderCommit> {
        let term = self.is_leader()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.filter(|last| last.leader_id.term == term)?;
        let mut voters = metrics.membership_config.membership().voter_ids();
        let elapsed = match voters.all(|id| id == metrics.id) {
            true => Duration::ZERO,
            false => metrics.last_quorum_acked.as_ref()?.elapsed(),
        };
        Some(LeaderCommit { committed, elapsed })
    }

    /// The last known leader, for tests that do not share the node's clock.
    #[cfg(test)]
    pub(crate) fn last_leader(&self) -> Option<(NodeId, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let leads = leader != metrics.id || metrics.last_quorum_acked.is_some();
        leads.then_some((leader, metrics.current_term))
    }

    /// What this node voted last.
    #[cfg(test)]
    pub(crate) fn vote(&self) -> crate::types::RaftVote {
        self.raft.metrics().borrow_watched().vote
    }

    /// The voters of the committed membership.
    #[cfg(test)]
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        let metrics = self.raft.metrics();
        metrics.borrow_watched().committed_membership_config.voter_ids().collect()
    }

    /// Whether this node is a voter in the committed membership.
    pub(crate) fn is_voter(&self) -> bool {
        self.has_voter(*self.raft.node_id())
    }

    /// The same for any incarnation.
    pub(crate) fn has_voter(&self, id: NodeId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.committed_membership_config.voter_ids().any(|voter| voter == id)
    }

    /// Makes these the members of a group that has none. A group that has some stays as it is.
    pub(crate) async fn initialize(
        &self,
        members: BTreeMap<NodeId, Member>,
    ) -> Result<(), RaftError<TypeConfig, InitializeError<TypeConfig>>> {
        match self.raft.initialize(members).await {
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) | Ok(()) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Whether it ever had members.
    pub(crate) async fn is_initialized(&self) -> Result<bool, Fatal<TypeConfig>> {
        self.raft.is_initialized().await
    }

    pub(crate) fn log(&self) -> &MemoryLog {
        &self.log
    }

    pub(crate) fn raft(&self) -> &Raft<TypeConfig, StateMachine> {
        &self.raft
    }
}
