//! When a node stands for election, and when it supports another candidate.
//!
//! These rules keep a working leader in place, and openraft grants and stores the real votes. One
//! rule is needed for safety: a node that has deleted its replica must not help to elect a leader
//! that lacks what the replica had acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft::{EntryPayload, Instant as _};
use openraft_rt::WatchReceiver as _;

use super::Group;
use crate::types::{Entry, Instant, LogId, Member, NodeId, RaftVote, TypeConfig, log_id};

/// The leader of term 0, which has no election. `NO_LEADER` would mark the log as a recovery.
const FIRST_ENTRY_SENDER: NodeId = 0;

/// This node's state as a candidate.
#[derive(Default)]
pub(super) struct Candidacy {
    /// Set once the node was removed from its cluster.
    is_retired: bool,
    /// Whether its pre-vote is in flight.
    is_campaigning: bool,
    /// When this node last gave way to another candidate.
    yielded_at: Option<Instant>,
    /// When this node last stood for election. Its vote shows that only once it is on the disk.
    stood_at: Option<Instant>,
}

/// Marks a pre-vote as in flight until it is dropped.
pub(crate) struct CampaignGuard<'a>(&'a Group);

impl Drop for CampaignGuard<'_> {
    fn drop(&mut self) {
        self.0.candidacy.lock().is_campaigning = false;
    }
}

impl Group {
    /// When to stand for election, after waiting from `since`. `jitter` is from 0 to 1.
    pub(crate) fn election_deadline(&self, since: Instant, jitter: f64) -> Instant {
        let since = self.candidacy.lock().yielded_at.map_or(since, |at| at.max(since));
        // An election in progress needs this long to show its result.
        let settled = since + self.timing.round_trip() * 2;
        let lease_end = self.last_contact.lock().map(|contact| contact.at + self.timing.lease());
        lease_end.map_or(settled, |end| end.max(settled))
            + self.timing.election().mul_f64(1.0 + jitter)
    }

    /// Starts a pre-vote; `None` if this node must not lead.
    pub(crate) fn start_campaign(&self) -> Option<CampaignGuard<'_>> {
        let id = *self.raft.node_id();
        let latest = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        // A voter whose removal is not committed may be the only one that can win.
        let is_voter = self.has_voter(id) || latest.voter_ids().any(|voter| voter == id);
        let mut candidacy = self.candidacy.lock();
        let is_able =
            self.disk.fault().is_none() && !self.is_below_floor() && !self.log.is_time_unknown();
        candidacy.is_campaigning = is_voter && !candidacy.is_retired && is_able;
        candidacy.is_campaigning.then(|| CampaignGuard(self))
    }

    /// Stands for election, after a successful pre-vote.
    pub(crate) async fn stand(&self) {
        self.candidacy.lock().stood_at = Some(Instant::now());
        let _ = self.raft.trigger().elect(false).await;
    }

    /// Lets another member stand for election first.
    pub(crate) fn defer_campaign(&self, delay: Duration) {
        self.candidacy.lock().yielded_at = Some(Instant::now() + delay);
    }

    /// Stops this node from standing for election.
    pub(crate) fn retire(&self) {
        self.candidacy.lock().is_retired = true;
    }

    /// Says whether this node would vote for a candidate, and changes no Raft state.
    pub(crate) fn handle_pre_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
    ) -> VoteResponse<TypeConfig> {
        let mut response = self.rejection();
        response.vote_granted = !self.is_lease_valid()
            && request.last_log_id >= response.last_log_id
            && request.vote >= response.vote;
        if request.last_log_id < response.last_log_id && !self.is_lease_valid() {
            // A spare follower often cannot win, and its turn should not be wasted.
            self.timing.election_due.notify_waiters();
        }
        // Two candidates whose requests cross would split the vote, so one of them gives way.
        let is_better = (request.last_log_id, request.vote.leader_id.voted_for)
            > (response.last_log_id, *self.raft.node_id());
        let mut candidacy = self.candidacy.lock();
        response.vote_granted &=
            candidacy.stood_at.is_none_or(|at| at.elapsed() > self.timing.election() / 2);
        if response.vote_granted && (is_better || !candidacy.is_campaigning) {
            candidacy.yielded_at = Some(Instant::now());
        }
        response
    }

    /// Votes, unless a leader is alive that has not asked for this election (Ongaro's
    /// dissertation, §4.2.3).
    pub(crate) async fn handle_vote(
        &self,
        mut request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let is_early = request.leadership_transfer_from.is_none() && self.is_lease_valid();
        if is_early || request.last_log_id < self.floor {
            return Ok(self.rejection());
        }
        // This only makes openraft skip the same check with its own, fixed lease.
        let own = self.raft.with_raft_state(|state| *state.vote_ref()).await?;
        request.leadership_transfer_from = Some(own);
        self.raft.vote(request).await
    }

    /// Stores the entry of [`Group::initialize`], but starts no election. A replica needs it before
    /// its first vote: afterwards only a leader can send it, and without it no replica stands.
    pub(crate) async fn store_first_entry(&self, members: BTreeMap<NodeId, Member>) {
        let entry =
            Entry { log_id: log_id(0, 0), payload: EntryPayload::Membership(members.into()) };
        let request = AppendEntriesRequest {
            vote: RaftVote::new_committed(0, FIRST_ENTRY_SENDER),
            prev_log_id: None,
            entries: vec![entry],
            leader_commit: None,
        };
        // A group that has stopped fails the vote too.
        let _ = self.raft.append_entries(request).await;
    }

    /// Whether this incarnation has never had an entry. It may have voted.
    pub(crate) fn is_empty(&self) -> bool {
        self.last_acked().is_none()
    }

    /// The last entry that this incarnation has acknowledged, in this replica or a deleted one.
    pub(crate) fn last_acked(&self) -> Option<LogId> {
        self.log.stats().last.max(self.floor)
    }

    /// Whether this replica still lacks entries that a deleted one had.
    pub(crate) fn is_below_floor(&self) -> bool {
        self.log.stats().last < self.floor
    }

    fn is_lease_valid(&self) -> bool {
        let Some((leader, term)) = self.leader() else { return false };
        let contact = self.last_contact.lock().filter(|contact| contact.term == term);
        leader == *self.raft.node_id()
            || contact.is_some_and(|contact| contact.at.elapsed() < self.timing.lease())
    }

    fn rejection(&self) -> VoteResponse<TypeConfig> {
        let vote = self.raft.metrics().borrow_watched().vote;
        VoteResponse::new(vote, self.last_acked(), false)
    }
}
