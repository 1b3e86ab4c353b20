//! The openraft type configuration, shared by all groups.

use std::fmt;

use bytes::Bytes;
use openraft::alias::{
    CommittedLeaderIdOf, EntryOf, InstantOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf,
};
use openraft::impls::{InlineBatch, OneshotResponder, Vote, leader_id_std};
use openraft::vote::RaftLeaderId;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftTypeConfig};

use crate::runtime::Runtime;

/// Identifies one incarnation of a node. Never reused, so a node that lost its log cannot act as
/// the one that wrote it.
pub type NodeId = u64;

/// The leader of the term of a recovery's snapshot. No node has this id, so an election follows.
pub(crate) const NO_LEADER: NodeId = NodeId::MAX;

/// The types of every group's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Data;
    type R = Reply;
    type NodeId = NodeId;
    type Node = Member;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = openraft::Membership<NodeId, Member>;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Member>;
    type Payload = EntryPayload<Data, Self::Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = OneshotResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = AnyError;
}

/// The data of an entry: an encoded batch, shared by the log and by every message that carries it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Data(pub Bytes);

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The encoded responses to a batch; empty if nobody awaits them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply(pub Bytes);

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// A member of a group, as its log knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The node's configured name.
    pub name: String,
    /// The node's peer address: `host:port`.
    pub address: String,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}

/// Identifies a log entry by term and index.
pub type LogId = LogIdOf<TypeConfig>;

/// One entry of a group's log.
pub type Entry = EntryOf<TypeConfig>;

/// An instant on openraft's timer clock.
pub(crate) type Instant = InstantOf<TypeConfig>;

/// A node's vote: a candidate and a term.
pub type RaftVote = VoteOf<TypeConfig>;

/// The members of a group, and the entry that named them.
pub type Membership = StoredMembershipOf<TypeConfig>;

/// A snapshot's last log id and membership.
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// Whether a log ends with a recovery's snapshot that no other replica can have. Its replica sends
/// nothing before it is elected, and an election replaces the recovery's vote.
pub(crate) fn is_unsent_recovery(vote: Option<RaftVote>, last: Option<LogId>) -> bool {
    vote.zip(last).is_some_and(|(vote, last)| {
        vote.leader_id.voted_for == NO_LEADER && vote.leader_id.term == last.leader_id.term
    })
}

/// Names the entry at `index` that the leader of `term` wrote.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderIdOf::<TypeConfig>::new(term), index)
}

/// Whether the voters that match are a majority of each configuration.
pub(crate) fn is_quorum(members: &Membership, matches: impl Fn(NodeId) -> bool) -> bool {
    let mut configs = members.membership().get_joint_config().iter();
    configs.all(|voters| voters.iter().filter(|id| matches(**id)).count() > voters.len() / 2)
}
