//! One group on this node: its log, its state, and who leads it.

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
use crate::machine::{SharedMachine, StateMachine};
use crate::progress::{Led, Seen, SeenLogs};
use crate::types::{Data, Instant, LogId, Member, NodeId, Types};

/// Names a group: 0 is the one that knows of the cluster, counters are in those from 1 on.
pub type GroupId = u32;

/// A batch that the log has, and its answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Where it stands in the log.
    pub index: u64,
    /// The answers, encoded.
    pub reply: Bytes,
}

/// Why a batch was not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotProposed {
    /// It is surely not in the log: this node does not lead, or does not reach a majority. It may
    /// know who leads.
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
    /// The name of its leader, if there is one that this node hears, or it leads a majority itself.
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
    /// The names of those who vote.
    pub voters: Vec<String>,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub state: &'static str,
    /// Bytes of the entries that this node keeps.
    pub log_bytes: usize,
}

/// Entries that a node may lack and still count as level: it has them a moment later.
const BEHIND_MAX: u64 = 512;

/// A leader counts as lost for operators when nothing came of it for so many leases.
const CONTACT_LEASES: u32 = 3;

/// One group on this node.
pub struct Group {
    id: GroupId,
    raft: Raft<Types, StateMachine>,
    machine: SharedMachine,
    log: MemoryLog,
    /// How far others' logs were, for one that comes back with less.
    seen_logs: Mutex<SeenLogs>,
    /// A leader that did not hear from a majority for so long leads nobody, nor does one that its follower
    /// did not hear.
    pub(crate) lease: Duration,
    /// Who sent entries or a sign of life last, and when it came.
    last_contact: Mutex<Option<(NodeId, Instant)>>,
    /// Entries pass one way, whoever holds them back the other: see [`Group::transfer_to`].
    pub(crate) gate: RwLock<()>,
    /// One snapshot at a time comes in.
    pub(crate) receiving: Arc<Semaphore>,
}

impl Group {
    pub(crate) fn new(
        id: GroupId,
        raft: Raft<Types, StateMachine>,
        machine: SharedMachine,
        log: MemoryLog,
        lease: Duration,
    ) -> Self {
        let receiving = Arc::new(Semaphore::new(1));
        let (seen_logs, last_contact, gate) =
            (Mutex::default(), Mutex::default(), RwLock::default());
        Self { id, raft, machine, log, seen_logs, lease, last_contact, gate, receiving }
    }

    /// Its name.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Who leads it, and in which term; `None` while there is nobody, or only this node and it does
    /// not reach a majority. Another node may be gone since: it is tried all the same.
    pub fn leader(&self) -> Option<(NodeId, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        if leader == metrics.id {
            if metrics.state != ServerState::Leader {
                return None;
            }
            // Whoever votes alone hears from nobody, and needs nobody.
            let mut voters = metrics.membership_config.membership().voter_ids();
            let is_heard = || Some(metrics.last_quorum_acked.as_ref()?.elapsed() <= self.lease);
            if !voters.all(|id| id == metrics.id) && is_heard() != Some(true) {
                return None;
            }
        }
        Some((leader, metrics.current_term))
    }

    /// The term in which this node leads; `None` if it does not, or does not reach a majority.
    pub fn is_leader(&self) -> Option<u64> {
        self.leader().filter(|(leader, _)| leader == self.raft.node_id()).map(|(_, term)| term)
    }

    /// Puts `data` into the log, if this node still leads in `term`, and waits for its answers.
    /// Those polled first stand first.
    ///
    /// # Errors
    ///
    /// If it is surely not in the log, or nobody knows.
    pub async fn propose(&self, term: u64, data: Bytes) -> Result<Committed, NotProposed> {
        let (responder, written) = OneshotResponder::new_pair();
        let sent = {
            let _passes = self.gate.read().await;
            self.raft.write(Data(data)).with_leader(term).responder(responder).await
        };
        // The group's task is gone, and never saw it.
        sent.map_err(|_| NotProposed::NotLeader(None))?;
        let written = written.await.map_err(|_| NotProposed::Unknown)?;
        let written = written.map_err(|error| match error {
            ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id, .. }) => {
                NotProposed::NotLeader(leader_id)
            }
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::LogEntryDiscarded(_) => NotProposed::Unknown,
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
    pub fn machine(&self) -> &SharedMachine {
        &self.machine
    }

    /// Waits until the leader or the term is another than now, as far as this node knows, or the group
    /// ends; one that has ended changes no more. A leader that only lost its majority is not told of.
    pub async fn changed(&self) {
        let mut metrics = self.raft.server_metrics();
        let seen = |metrics: &RaftServerMetrics<Types>| {
            (metrics.current_leader, metrics.vote.leader_id.term)
        };
        let before = seen(&metrics.borrow_and_update());
        match metrics.changed().now_or_never() {
            // Whoever waits for the next change in a loop would never rest.
            Some(Err(_)) => return std::future::pending().await,
            Some(Ok(())) if seen(&metrics.borrow_and_update()) != before => return,
            Some(Ok(())) | None => {}
        }
        while metrics.changed().await.is_ok() {
            if seen(&metrics.borrow_and_update()) != before {
                return;
            }
        }
    }

    /// Notes that a member sent what only a leader sends.
    pub(crate) fn note_contact(&self, from: NodeId) {
        *self.last_contact.lock() = Some((from, Instant::now()));
    }

    /// Whether the leader is there for this node: it reaches a majority, or was heard a moment ago. Its signs
    /// of life may be late on a busy machine without anybody being elected: that is no reason for an alert.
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
            log_bytes: self.log.figures().bytes,
        }
    }

    /// What this node sees of the group as its leader; nothing if it does not lead.
    pub(crate) fn seen(&self) -> Option<Seen> {
        self.is_leader()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let name = |id: NodeId| {
            (id, membership.get_node(&id).map(|member| member.name.clone()).unwrap_or_default())
        };
        let last = metrics.last_log_index.unwrap_or_default();
        let mut level = BTreeSet::new();
        if let (Some(matching), Some(heard)) = (&metrics.replication, &metrics.heartbeat) {
            for (id, at) in matching {
                let has_all = at.is_some_and(|at| at.index.saturating_add(BEHIND_MAX) >= last);
                let heard = heard.get(id).and_then(Option::as_ref);
                if has_all && heard.is_some_and(|heard| heard.elapsed() < self.lease) {
                    level.insert(*id);
                }
            }
        }
        Some(Seen {
            voters: membership.voter_ids().map(name).collect(),
            learners: membership.learner_ids().collect(),
            level,
            is_joint: membership.get_joint_config().len() > 1,
        })
    }

    /// Notes how far the logs are of those whom this node leads, its own too.
    pub(crate) fn look_at_logs(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut seen = self.seen_logs.lock();
        for (id, matching) in metrics.replication.iter().flatten() {
            matching.iter().for_each(|matching| seen.note(*id, *matching));
        }
        let membership = metrics.membership_config.membership();
        seen.keep(|id| membership.get_node(&id).is_some());
    }

    /// Notes what another start said of its log.
    pub(crate) fn note_log(&self, id: NodeId, last: LogId) {
        self.seen_logs.lock().note(id, last);
    }

    /// The last entry that this start surely has.
    pub(crate) fn seen_log(&self, id: NodeId) -> Option<LogId> {
        self.look_at_logs();
        self.seen_logs.lock().of(id)
    }

    /// What this node knows of the group as its leader; nothing if it does not lead, or before it
    /// committed anything in its term.
    pub(crate) fn led(&self) -> Option<Led> {
        let term = self.is_leader()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.filter(|last| last.leader_id.term == term)?;
        let mut voters = metrics.membership_config.membership().voter_ids();
        let elapsed = match voters.all(|id| id == metrics.id) {
            true => Duration::ZERO,
            false => metrics.last_quorum_acked.as_ref()?.elapsed(),
        };
        Some(Led { committed, elapsed })
    }

    /// Who leads by what this node last heard, for a test whose clock is another than the node's.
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

    /// Who votes in it, by an entry that a majority has.
    #[cfg(test)]
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        let metrics = self.raft.metrics();
        metrics.borrow_watched().committed_membership_config.voter_ids().collect()
    }

    /// Whether the group counts this node's vote, by an entry that a majority has.
    pub(crate) fn is_voter(&self) -> bool {
        self.has_voter(*self.raft.node_id())
    }

    /// The same of any start.
    pub(crate) fn has_voter(&self, id: NodeId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.committed_membership_config.voter_ids().any(|voter| voter == id)
    }

    /// Makes these the members of a group that has none. A group that has some stays as it is.
    pub(crate) async fn initialize(
        &self,
        members: BTreeMap<NodeId, Member>,
    ) -> Result<(), RaftError<Types, InitializeError<Types>>> {
        match self.raft.initialize(members).await {
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) | Ok(()) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Whether it ever had members.
    pub(crate) async fn is_initialized(&self) -> Result<bool, Fatal<Types>> {
        self.raft.is_initialized().await
    }

    pub(crate) fn log(&self) -> &MemoryLog {
        &self.log
    }

    pub(crate) fn raft(&self) -> &Raft<Types, StateMachine> {
        &self.raft
    }
}
