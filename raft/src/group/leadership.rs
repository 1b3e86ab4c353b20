//! Determines a group's leader from this node's Raft state and its peers' reports.

use futures_util::future::BoxFuture;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::AppendEntriesRequest;
use openraft::{Instant as _, Raft, ServerState};
use openraft_rt::WatchReceiver as _;
use tokio::sync::watch;

use super::{Group, LAG_MAX};
use crate::machine::StateMachine;
use crate::types::{Instant, NodeId, TypeConfig};

/// Leases without contact after which the status reports the leader as lost.
const CONTACT_LEASES: u32 = 3;

/// A message that only a leader sends.
#[derive(Clone, Copy)]
pub(super) struct Contact {
    pub(super) term: u64,
    pub(super) at: Instant,
    /// The leader's commit index.
    pub(super) committed: Option<u64>,
}

/// A node's vote, state and leader, and the members.
pub(super) type Role = RaftServerMetrics<TypeConfig>;

/// A node's role, and the task that updates it. openraft's own channel changes with every entry.
#[inline(never)]
pub(super) fn watch_role(
    raft: &Raft<TypeConfig, StateMachine>,
) -> (watch::Receiver<Role>, BoxFuture<'static, ()>) {
    let mut metrics = raft.server_metrics();
    let (sender, role) = watch::channel(metrics.borrow_and_update().clone());
    let follow = async move {
        while metrics.changed().await.is_ok() {
            let new = Role { last_leader_contact: None, ..metrics.borrow_and_update().clone() };
            sender.send_if_modified(|role| std::mem::replace(role, new) != *role);
        }
    };
    (role, Box::pin(follow))
}

impl Group {
    /// The leader and term; `None` if there is none, a peer knows a later one, or it is this node
    /// without a quorum. A remote leader is returned even though it may be gone.
    pub fn leader(&self) -> Option<(NodeId, u64)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        if self.newer_leader(Some(leader), metrics.current_term).is_some() {
            return None;
        }
        if leader == metrics.id {
            if metrics.state != ServerState::Leader {
                return None;
            }
            if self.quorum_age(&metrics)? > self.timing.ack_timeout() {
                return None;
            }
        }
        Some((leader, metrics.current_term))
    }

    /// The term in which this node leads; `None` if it does not, or does not reach a majority.
    pub fn is_leader(&self) -> Option<u64> {
        self.leader().filter(|(leader, _)| leader == self.raft.node_id()).map(|(_, term)| term)
    }

    /// The leader to send proposals to: [`Group::leader`], or else one that only a peer knows.
    pub(crate) fn known_leader(&self) -> Option<(NodeId, u64)> {
        self.leader().or_else(|| {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            self.newer_leader(metrics.current_leader, metrics.current_term)
        })
    }

    /// Waits until the known leader or the term changes, or the group stops. A leader merely losing
    /// its quorum is not reported.
    pub async fn changed(&self) {
        let (mut metrics, mut reported) = (self.role.clone(), self.reported_leader.subscribe());
        // If a stopped group counted as a change each time, a caller's loop would spin.
        let is_running = metrics.has_changed().is_ok();
        let mut before = None;
        loop {
            let (leader, term) = {
                let metrics = metrics.borrow_and_update();
                (metrics.current_leader, metrics.vote.leader_id.term)
            };
            let now = (leader, term, self.newer_leader(leader, term));
            if *before.get_or_insert(now) != now {
                return;
            }
            tokio::select! {
                biased;
                changed = metrics.changed(), if is_running => if changed.is_err() { return },
                _ = reported.changed() => {}
            }
        }
    }

    /// Whether this node leads with a quorum or was recently contacted by the leader. Heartbeats
    /// may be late on a busy machine without an election, which should not raise an alert.
    pub(crate) fn has_leader(&self) -> bool {
        let Some((leader, term)) = self.leader() else { return false };
        let is_recent = |contact: Contact| {
            contact.term == term && contact.at.elapsed() <= self.timing.lease() * CONTACT_LEASES
        };
        leader == *self.raft.node_id() || self.last_contact.lock().is_some_and(is_recent)
    }

    /// Whether this node can stand in for another voter: it is in contact with the current leader,
    /// and has nearly all that is committed.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.is_voter() && self.is_following()
    }

    /// Like [`Group::is_caught_up`], but also for a learner.
    pub(crate) fn is_following(&self) -> bool {
        let committed = self.last_contact.lock().and_then(|contact| contact.committed);
        let last = self.log.stats().last.map(|last| last.index.saturating_add(LAG_MAX));
        self.has_leader() && last >= committed
    }

    /// Records a leader's message, unless that leader is deposed.
    pub(crate) fn record_contact(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let term = request.vote.leader_id.term;
        if term >= self.raft.metrics().borrow_watched().current_term {
            let committed = request.leader_commit.map(|id| id.index);
            *self.last_contact.lock() = Some(Contact { term, at: Instant::now(), committed });
        }
    }

    /// The newest leader, other than this node, that a peer is in contact with.
    pub(crate) fn reported_leader(&self) -> Option<(NodeId, u64)> {
        *self.reported_leader.borrow()
    }

    pub(crate) fn set_reported_leader(&self, leader: Option<(NodeId, u64)>) {
        let leader = leader.filter(|(id, _)| id != self.raft.node_id());
        self.reported_leader.send_if_modified(|old| std::mem::replace(old, leader) != leader);
    }

    /// The reported leader, if this node knows none or an earlier one.
    fn newer_leader(&self, leader: Option<NodeId>, term: u64) -> Option<(NodeId, u64)> {
        self.reported_leader().filter(|(_, reported)| leader.is_none() || *reported > term)
    }
}
