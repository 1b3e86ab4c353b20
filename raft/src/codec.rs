//! Protobuf encoding of log ids, votes and entries, shared by the write-ahead log and the peer
//! protocol.
//!
//! Decoding rejects values that would violate an invariant of openraft.

use std::collections::{BTreeMap, BTreeSet};

use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, Membership};
use tollgate_proto::peer as message;

use crate::meta::MEMBERS_MAX;
use crate::types::{Data, Member, NodeId, TypeConfig};

type LogId = LogIdOf<TypeConfig>;
type Vote = VoteOf<TypeConfig>;
type Entry = EntryOf<TypeConfig>;

/// Bytes of a member's address, at most.
const ADDRESS_BYTES_MAX: usize = 300;

/// Members of a group's membership, at most: a change has the old and the new ones.
const MEMBERSHIP_MAX: usize = 2 * MEMBERS_MAX;

/// A peer's message is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid message from a cluster member: {0}")]
pub struct MalformedError(pub(crate) &'static str);

pub(crate) fn log_id(id: &LogId) -> message::LogId {
    message::LogId { term: id.leader_id.term, index: id.index }
}

pub(crate) fn some_log_id(id: Option<&LogId>) -> Option<message::LogId> {
    id.map(log_id)
}

pub(crate) fn read_log_id(id: message::LogId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

pub(crate) fn vote(vote: &Vote) -> message::Vote {
    message::Vote {
        term: vote.leader_id.term(),
        node: *vote.leader_id.node_id(),
        committed: vote.committed,
    }
}

pub(crate) fn read_vote(vote: Option<message::Vote>) -> Result<Vote, MalformedError> {
    match vote.ok_or(MalformedError("missing field `vote`"))? {
        message::Vote { term, node, committed: false } => Ok(Vote::new(term, node)),
        message::Vote { term, node, committed: true } => Ok(Vote::new_committed(term, node)),
    }
}

pub(crate) fn entry(entry: &Entry) -> message::Entry {
    let payload = match &entry.payload {
        EntryPayload::Blank => message::entry::Payload::Blank(message::Blank {}),
        EntryPayload::Normal(Data(data)) => message::entry::Payload::Normal(data.clone()),
        EntryPayload::Membership(members) => {
            message::entry::Payload::Membership(membership(members))
        }
    };
    message::Entry { id: Some(log_id(&entry.log_id)), payload: Some(payload) }
}

pub(crate) fn read_entry(entry: message::Entry) -> Result<Entry, MalformedError> {
    let log_id = read_log_id(entry.id.ok_or(MalformedError("a Raft log entry has no ID"))?);
    let payload = match entry.payload.ok_or(MalformedError("a Raft log entry has no payload"))? {
        message::entry::Payload::Blank(_) => EntryPayload::Blank,
        message::entry::Payload::Normal(data) => EntryPayload::Normal(Data(data)),
        message::entry::Payload::Membership(members) => {
            EntryPayload::Membership(read_membership(members)?)
        }
    };
    Ok(Entry { log_id, payload })
}

pub(crate) fn membership(membership: &Membership<NodeId, Member>) -> message::Membership {
    let voters = |ids: &BTreeSet<NodeId>| message::Voters { ids: ids.iter().copied().collect() };
    let member = |(id, member): (&NodeId, &Member)| {
        let Member { name, address } = member.clone();
        message::Member { id: *id, name, address }
    };
    message::Membership {
        configs: membership.get_joint_config().iter().map(voters).collect(),
        members: membership.nodes().map(member).collect(),
    }
}

pub(crate) fn read_membership(
    membership: message::Membership,
) -> Result<Membership<NodeId, Member>, MalformedError> {
    let is_bounded = (1..=2).contains(&membership.configs.len())
        && membership.configs.iter().all(|voters| !voters.ids.is_empty())
        && membership.members.len() <= MEMBERSHIP_MAX
        && membership.members.iter().all(|member| member.address.len() <= ADDRESS_BYTES_MAX);
    if !is_bounded {
        return Err(MalformedError("the list of members is empty or exceeds its size limits"));
    }
    let configs = membership.configs.into_iter().map(|voters| voters.ids.into_iter().collect());
    let node = |member: message::Member| {
        (member.id, Member { name: member.name, address: member.address })
    };
    let nodes: BTreeMap<_, _> = membership.members.into_iter().map(node).collect();
    Membership::new(configs.collect(), nodes).map_err(|_| {
        MalformedError("the list of voting members is empty or names an unknown member")
    })
}
