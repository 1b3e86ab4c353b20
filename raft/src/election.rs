//! Drives a group's elections. `heartbeats.rs` drives the heartbeats of all groups.
//!
//! openraft fixes its timers at startup, and ours follow the round trip. So its ticks are off, and
//! this task triggers what they would. Raft's safety depends on none of these timers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use openraft::network::{RPCOption, RaftNetworkV2 as _};
use openraft::raft::VoteRequest;
use openraft::{Instant as _, ServerState};
use openraft_rt::AsyncRuntime as _;
use rand::Rng as _;

use crate::group::Group;
use crate::network::NetworkFactory;
use crate::runtime::Runtime;
use crate::types::{Instant, Membership, NodeId, RaftVote, is_quorum};

/// Longest sleep before a follower computes its election deadline again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs a group's election timer until the group stops.
pub(crate) async fn run_timers(group: Arc<Group>, factory: NetworkFactory) {
    let (raft, id) = (group.raft(), factory.from);
    let is_sole_voter =
        raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([id]));
    if is_sole_voter.await.unwrap_or(false) && !group.is_below_floor() {
        let _ = raft.trigger().elect(false).await;
    }
    let mut metrics = group.role.clone();
    loop {
        let current = metrics.borrow_and_update().clone();
        if current.state == ServerState::Leader {
            group.trigger_heartbeat();
        }
        let members = &*current.membership_config;
        let role = Role { group: &group, factory: &factory, vote: current.vote, members };
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            () = role.follow(), if current.state != ServerState::Leader => {}
        }
    }
}

/// This node's part in a group, until its vote or the members change.
struct Role<'a> {
    group: &'a Group,
    factory: &'a NetworkFactory,
    vote: RaftVote,
    members: &'a Membership,
}

impl Role<'_> {
    async fn follow(&self) {
        loop {
            let mut jitter = f64::from(Runtime::thread_rng().next_u32()) / f64::from(u32::MAX);
            let since = Instant::now();
            let deadline = |jitter| self.group.election_deadline(since, jitter);
            while Instant::now() < deadline(jitter) {
                // The deadline also moves closer, when a shorter round trip is measured.
                let left = deadline(jitter).saturating_duration_since(Instant::now());
                tokio::select! {
                    biased;
                    () = self.group.timing.sleep(left.min(RECHECK_INTERVAL)) => {}
                    () = self.group.timing.election_due.notified(), if self.vote.committed => {
                        // The groups last heard of their leader at slightly different times.
                        if Instant::now() + self.group.timing.heartbeat() >= deadline(0.0) {
                            jitter = 0.0;
                        }
                    }
                }
            }
            let Some(_campaign) = self.group.start_campaign() else { continue };
            // The leader probably led other groups too, and callers wait for the last election.
            if self.vote.committed {
                self.group.timing.election_due.notify_waiters();
            }
            // A leader or a better candidate may have turned up during the pre-vote.
            if self.wins_pre_vote().await && Instant::now() >= deadline(jitter) {
                self.group.stand().await;
            }
        }
    }

    /// Whether a majority would elect this node. Without this step, a node that was cut off would
    /// unseat the leader when it is back (§9.6).
    async fn wins_pre_vote(&self) -> bool {
        let (local, term) = (self.factory.from, self.vote.leader_id.term);
        let last = self.group.log().stats().last;
        let request = VoteRequest::new(RaftVote::new(term + 1, local), last);
        let call = |id: NodeId| {
            let mut client = self.factory.network(id, self.members.membership().get_node(&id)?);
            let (request, option) =
                (request.clone(), RPCOption::new(self.group.timing.ack_timeout()));
            Some(async move { (id, client.pre_vote(request, option).await) }.boxed())
        };
        let others = self.members.voter_ids().filter(|id| *id != local);
        let mut responses: FuturesUnordered<_> = others.filter_map(call).collect();
        let mut granted = BTreeSet::new();
        while !is_quorum(self.members, |id| id == local || granted.contains(&id)) {
            let Some((id, response)) = responses.next().await else { return false };
            let Ok(response) = response else { continue };
            // A voter with a later term and an older log can neither win nor grant this. The real
            // election does not disturb it, and brings this node up to its term.
            let is_term_behind = response.vote.leader_id.term > term && response.last_log_id < last;
            if response.vote_granted || is_term_behind {
                granted.insert(id);
            }
        }
        true
    }
}
