//! A group's part in the heartbeats that all groups share.
//!
//! A shared heartbeat does not pass through openraft. It says what openraft's own says, that the
//! follower had not left the leader's term when it arrived, and it renews the same leases.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::{Instant as _, RaftMetrics, ServerState};
use openraft_rt::WatchReceiver as _;

use super::Group;
use super::leadership::Contact;
use crate::timing::HEARTBEATS_MIN;
use crate::types::{Instant, NodeId, RaftVote, TypeConfig};

/// Heartbeat intervals for which an acknowledgement spares a follower openraft's heartbeats. It
/// travels with the follower's own heartbeat, which an idle one sends at every third interval.
const ACK_INTERVALS: u32 = HEARTBEATS_MIN + 2;

/// The interval of openraft's heartbeats in any case. They keep its own leases from expiring, and
/// show that the group's task still works.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The acknowledgements of shared heartbeats, each as a time at which the member followed.
#[derive(Default)]
pub(super) struct Acks {
    term: u64,
    by_member: BTreeMap<NodeId, Instant>,
    /// The latest time that a quorum has acknowledged.
    quorum: Option<Instant>,
}

/// A group that this node leads.
pub(crate) struct Lead {
    pub(crate) term: u64,
    /// The commit index; `None` if the group's task may be stuck, so that it must show otherwise.
    pub(crate) committed: Option<u64>,
    /// The last committed index that all followers have.
    pub(crate) replicated: u64,
    /// The other voters and the learners.
    pub(crate) followers: Vec<NodeId>,
}

impl Group {
    /// Whether this node was elected and knows of no successor, with or without a quorum.
    pub(crate) fn is_elected(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// What this node's heartbeats say; `None` unless it leads with a quorum.
    pub(crate) fn lead(&self) -> Option<Lead> {
        let term = self.is_leader()?;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.filter(|last| last.leader_id.term == term);
        let written = metrics.replication.as_ref().and_then(|all| *all.get(&metrics.id)?);
        // A task that waits for the disk reports no metrics, but its entry is in memory by then.
        let is_idle = committed == written && committed == self.log.stats().last;
        let silence_max = match is_idle {
            true => REFRESH_INTERVAL * 2,
            false => self.intervals(HEARTBEATS_MIN),
        };
        let is_working = metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < silence_max);
        let members = metrics.membership_config.membership().nodes().map(|(id, _)| *id);
        let matching = metrics.replication.iter().flatten().map(|(_, last)| *last);
        Some(Lead {
            term,
            replicated: matching.fold(committed, Ord::min).map_or(0, |last| last.index),
            committed: committed.filter(|_| is_working).map(|last| last.index),
            followers: members.filter(|id| *id != metrics.id).collect(),
        })
    }

    /// Whether shared heartbeats keep all followers.
    pub(crate) fn is_acked(&self, lead: &Lead) -> bool {
        let is_acked = |id: &NodeId| {
            self.ack_of(*id, lead.term).is_some_and(|age| age < self.intervals(ACK_INTERVALS))
        };
        lead.committed.is_some() && lead.followers.iter().all(is_acked)
    }

    /// Has openraft send its own heartbeats, unless its queue is full.
    pub(crate) fn trigger_heartbeat(&self) {
        drop(self.raft.trigger().heartbeat().now_or_never());
    }

    /// Takes a shared heartbeat. False if this node needs openraft's instead: it does not follow
    /// this leader yet, or lacks a commit that the previous heartbeat named.
    pub(crate) fn accept_heartbeat(&self, leader: NodeId, term: u64, committed: u64) -> bool {
        if !self.follows(leader, term) {
            return false;
        }
        let contact = Contact { term, at: Instant::now(), committed: Some(committed) };
        let previous = self.last_contact.lock().replace(contact).unwrap_or(contact);
        let own = self.raft.metrics().borrow_watched().local_committed;
        own.map(|last| last.index) >= previous.committed
    }

    /// Whether this node is a working follower of that leader.
    pub(crate) fn follows(&self, leader: NodeId, term: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.vote == RaftVote::new_committed(term, leader)
            && metrics.running_state.is_ok()
            && self.disk.fault().is_none()
    }

    /// Records that a member followed this leader in `term`, `age` ago or later.
    pub(crate) fn record_ack(&self, follower: NodeId, term: u64, age: Duration) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.current_term != term || age > self.timing.ack_timeout() {
            return;
        }
        let (membership, now) = (metrics.membership_config.membership(), Instant::now());
        let mut acks = self.acks.lock();
        if acks.term != term {
            *acks = Acks { term, ..Acks::default() };
        }
        acks.by_member.extend([(follower, now - age), (metrics.id, now)]);
        acks.by_member.retain(|id, _| membership.get_node(id).is_some());
        let quorums = membership.get_joint_config().iter().map(|voters| {
            let mut times: Vec<_> =
                voters.iter().map(|id| acks.by_member.get(id).copied()).collect();
            times.sort_unstable();
            times.get(voters.len().saturating_sub(1) / 2).copied().flatten()
        });
        acks.quorum = quorums.min().flatten();
    }

    /// The age of a follower's last acknowledgement of a shared heartbeat.
    pub(super) fn ack_of(&self, follower: NodeId, term: u64) -> Option<Duration> {
        let acks = self.acks.lock();
        acks.by_member.get(&follower).filter(|_| acks.term == term).map(|at| at.elapsed())
    }

    /// The time since a quorum last acknowledged this leader, in either way.
    pub(super) fn quorum_age(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
        // A sole voter needs no acknowledgements.
        if metrics.membership_config.get_joint_config().iter().flatten().all(|id| *id == metrics.id)
        {
            return Some(Duration::ZERO);
        }
        let acks = self.acks.lock();
        let shared = acks.quorum.filter(|_| acks.term == metrics.current_term);
        let own = metrics.last_quorum_acked.map(|at| at.into_inner());
        Some(shared.max(own)?.elapsed())
    }

    fn intervals(&self, count: u32) -> Duration {
        self.timing.heartbeat() * count + self.timing.round_trip() * 2
    }
}
