//! One Raft group on this node: its log, state machine and leader.

mod heartbeat;
mod leadership;
mod log_end;
mod slot;
mod voting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::errors::{ClientWriteError, Fatal, ForwardToLeader, InitializeError, RaftError};
use openraft::impls::OneshotResponder;
use openraft::{Instant as _, Raft, ServerState};
use openraft_rt::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::unconstrained;
use tollgate_core::time::{Monotonic, Now};

use self::heartbeat::Acks;
pub(crate) use self::heartbeat::{Lead, REFRESH_INTERVAL};
use self::leadership::Contact;
pub use self::slot::GroupSlot;
use self::voting::Candidacy;
use crate::disk_health::DiskHealth;
use crate::log::{MemoryLog, Stamp};
use crate::machine::{SharedState, StateMachine};
use crate::progress::{GroupProgress, LeaderCommit, LogPositions};
use crate::timing::Timing;
use crate::types::{Data, LogId, Member, NodeId, TypeConfig};

/// A group's id: 0 holds cluster metadata, and the rest hold counters.
pub type GroupId = u32;

/// A committed batch's index and replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The entry's log index.
    pub index: u64,
    /// The encoded replies.
    pub reply: Bytes,
}

/// Why a batch was not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Definitely not in the log: this node is not the leader or has no quorum. Holds the leader,
    /// if known.
    #[error("this node is not the leader of the Raft group")]
    NotLeader(Option<NodeId>),
    /// The batch may be in the log, now or later.
    #[error("the write to the Raft log was not confirmed, and may still be applied")]
    Unknown,
}

/// A group's status on this node, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group's id.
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
    /// `leader`, `follower`, `candidate`, `learner`, `stopped`, or `remote` without a replica.
    pub state: &'static str,
    /// Bytes of the entries that this node keeps.
    pub log_bytes: usize,
    /// The members to which a recent move made no progress.
    pub stalled: Vec<String>,
}

/// Entries a node may lag and still count as caught up; it has them a moment later.
const LAG_MAX: u64 = 512;

/// Longest wait for a committed entry, on a fast network.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// One group on this node.
pub struct Group {
    id: GroupId,
    raft: Raft<TypeConfig, StateMachine>,
    machine: SharedState,
    log: MemoryLog,
    /// Each member's known log position, to detect one that returns with a shorter log.
    log_progress: Mutex<LogPositions>,
    pub(crate) timing: Arc<Timing>,
    pub(crate) disk: Arc<DiskHealth>,
    /// The last entries or heartbeat from a leader.
    last_contact: Mutex<Option<Contact>>,
    /// The newest leader that a peer is in contact with, and its term.
    reported_leader: watch::Sender<Option<(NodeId, u64)>>,
    pub(crate) role: watch::Receiver<leadership::Role>,
    candidacy: Mutex<Candidacy>,
    acks: Mutex<Acks>,
    /// The last entry of a replica that this node has deleted. It votes as if it still had it.
    floor: Option<LogId>,
    /// The version of the placement whose target are the committed voters, while this node leads.
    pub(crate) settled: AtomicU64,
    /// Proposals queue for it, so that none passes another after a pause: see
    /// [`Group::transfer_to`].
    pub(crate) proposal_lock: tokio::sync::Mutex<()>,
    /// Allows one incoming snapshot at a time.
    pub(crate) receiving: Arc<Semaphore>,
}

impl Group {
    /// The group, and the task that updates its `role`.
    pub(crate) fn new(
        id: GroupId,
        raft: Raft<TypeConfig, StateMachine>,
        machine: SharedState,
        log: MemoryLog,
        timing: Arc<Timing>,
        disk: Arc<DiskHealth>,
        floor: Option<LogId>,
    ) -> (Self, BoxFuture<'static, ()>) {
        let (role, task) = leadership::watch_role(&raft);
        let group = Self {
            id,
            role,
            raft,
            machine,
            log,
            timing,
            disk,
            log_progress: Mutex::default(),
            last_contact: Mutex::default(),
            reported_leader: watch::Sender::default(),
            candidacy: Mutex::default(),
            acks: Mutex::default(),
            floor,
            settled: AtomicU64::new(0),
            proposal_lock: tokio::sync::Mutex::default(),
            receiving: Arc::new(Semaphore::new(1)),
        };
        (group, task)
    }

    /// The group's id.
    pub fn id(&self) -> GroupId {
        self.id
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
            // A task that has used up its budget would not take its place in the queue.
            let _guard = unconstrained(self.proposal_lock.lock()).await;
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

    /// Waits until this node has applied an entry; false if that takes too long.
    pub async fn wait_applied(&self, index: u64) -> bool {
        let waiting = self.raft.wait(Some(self.timing.timeout(APPLY_TIMEOUT)));
        waiting.applied_index_at_least(Some(index), "waiting for an entry").await.is_ok()
    }

    /// The state on this node.
    pub fn machine(&self) -> &SharedState {
        &self.machine
    }

    /// The group's status, for operators.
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
            stalled: Vec::new(),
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
        let (mut caught_up, timeout) = (BTreeSet::new(), self.timing.ack_timeout());
        if let (Some(matching), Some(heartbeats)) = (&metrics.replication, &metrics.heartbeat) {
            for (id, at) in matching {
                let has_all = at.is_some_and(|at| at.index.saturating_add(LAG_MAX) >= last);
                let own = heartbeats.get(id).and_then(Option::as_ref).map(|at| at.elapsed());
                let mut ages = own.into_iter().chain(self.ack_of(*id, metrics.current_term));
                if has_all && ages.any(|age| age < timeout) {
                    caught_up.insert(*id);
                }
            }
        }
        Some(GroupProgress {
            voters: membership.voter_ids().map(name).collect(),
            learners: membership.non_write_voter_ids().collect(),
            caught_up,
            is_joint: membership.get_joint_config().len() > 1,
            is_committed: metrics.membership_config == metrics.committed_membership_config,
        })
    }

    /// Records the log positions of this node and, if it leads, of its followers.
    pub(crate) fn update_log_progress(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut progress = self.log_progress.lock();
        for (id, matching) in metrics.replication.iter().flatten() {
            matching.iter().for_each(|matching| progress.record(*id, *matching));
        }
        // A committed entry that is on this node's disk stays in its log.
        let flushed = self.raft.watch_log_progress().get().and_then(|it| it.last_log_id);
        if let Some(own) = flushed.min(metrics.local_committed) {
            progress.record(metrics.id, own);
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
        Some(LeaderCommit { committed, elapsed: self.quorum_age(&metrics)? })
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

    /// This node's latest vote.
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

    /// The committed membership, and the latest one.
    #[cfg(test)]
    pub(crate) fn memberships(&self) -> [Arc<crate::types::Membership>; 2] {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        [&metrics.committed_membership_config, &metrics.membership_config].map(Arc::clone)
    }

    /// Whether this node is a voter, and no change of voters is half done. During a change, the
    /// group also needs a majority of the old voters, and so tolerates one failure less.
    pub(crate) fn is_voter(&self) -> bool {
        let committed =
            Arc::clone(&self.raft.metrics().borrow_watched().committed_membership_config);
        matches!(&committed.membership().get_joint_config()[..], [voters] if voters.contains(self.raft.node_id()))
    }

    /// Whether an incarnation is a voter in the committed membership.
    pub(crate) fn has_voter(&self, id: NodeId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.committed_membership_config.get_joint_config().iter().any(|it| it.contains(&id))
    }

    /// Whether any incarnation of a member votes in the committed or a later membership.
    pub(crate) fn has_voter_named(&self, name: &str) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        [&metrics.committed_membership_config, &metrics.membership_config].iter().any(|members| {
            members
                .voter_ids()
                .any(|id| members.membership().get_node(&id).is_some_and(|it| it.name == name))
        })
    }

    /// The number of committed voters; during joint consensus, of both configurations.
    pub(crate) fn voter_count(&self) -> usize {
        self.raft.metrics().borrow_watched().committed_membership_config.voter_ids().count()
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

    /// Whether this replica has an entry, or has voted.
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
