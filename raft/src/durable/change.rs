//! What a log's frames say: one change each, in the order in which openraft asked for them.

use bytes::Bytes;
use prost::Message;
use tollgate_proto::peer as message;

use crate::codec;
use crate::meta::ClusterId;
use crate::snapshot::Whose;
use crate::types::{Entry, LogId, RaftVote};

/// One change of a log.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    /// The node votes.
    Vote(RaftVote),
    /// These follow the last entry.
    Append(Vec<Entry>),
    /// Only entries up to this one stay.
    Cut(Option<LogId>),
    /// A snapshot took the place of all entries, up to this one.
    Skip(LogId),
    /// Nothing but what is committed by now.
    Note,
}

/// The first frame of a segment: everything about the log that older segments may have told.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Head {
    pub(super) whose: Whose,
    /// Bytes of this segment's file, from its beginning to its end.
    pub(super) len: u64,
    /// Where the segment before this one ended.
    pub(super) previous_end: u64,
    /// The last entry before this segment.
    pub(super) last: Option<LogId>,
    pub(super) vote: Option<RaftVote>,
    pub(super) committed: Option<LogId>,
}

/// Entries and votes are written as peers send them.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ChangeMessage {
    #[prost(message, optional, tag = "1")]
    committed: Option<message::LogId>,
    #[prost(message, optional, tag = "2")]
    vote: Option<message::Vote>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<message::Entry>,
    #[prost(message, optional, tag = "4")]
    cut: Option<Cut>,
    #[prost(message, optional, tag = "5")]
    skip: Option<message::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct Cut {
    #[prost(message, optional, tag = "1")]
    last: Option<message::LogId>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HeadMessage {
    #[prost(bytes = "bytes", tag = "1")]
    cluster: Bytes,
    #[prost(uint32, tag = "2")]
    group: u32,
    #[prost(uint64, tag = "3")]
    previous_end: u64,
    #[prost(message, optional, tag = "4")]
    last: Option<message::LogId>,
    #[prost(message, optional, tag = "5")]
    vote: Option<message::Vote>,
    #[prost(message, optional, tag = "6")]
    committed: Option<message::LogId>,
    #[prost(uint64, tag = "7")]
    len: u64,
}

impl Change {
    pub(super) fn to_message(&self, committed: Option<LogId>) -> ChangeMessage {
        let mut written =
            ChangeMessage { committed: committed.as_ref().map(codec::log_id), ..<_>::default() };
        match self {
            Self::Vote(vote) => written.vote = Some(codec::vote(vote)),
            Self::Append(entries) => {
                written.entries = entries.iter().map(codec::entry).collect();
            }
            Self::Cut(last) => {
                written.cut = Some(Cut { last: last.as_ref().map(codec::log_id) });
            }
            Self::Skip(upto) => written.skip = Some(codec::log_id(upto)),
            Self::Note => {}
        }
        written
    }

    /// The change, and what was committed by then; `None` if the bytes are none.
    pub(super) fn read(body: Bytes) -> Option<(Self, Option<LogId>)> {
        let ChangeMessage { committed, vote, entries, cut, skip } =
            ChangeMessage::decode(body).ok()?;
        let change = match (vote, cut, skip) {
            (vote @ Some(_), None, None) => Self::Vote(codec::read_vote(vote).ok()?),
            (None, Some(Cut { last }), None) => Self::Cut(last.map(codec::read_log_id)),
            (None, None, Some(upto)) => Self::Skip(codec::read_log_id(upto)),
            (None, None, None) if entries.is_empty() => Self::Note,
            (None, None, None) => {
                let entries = entries.into_iter().map(codec::read_entry);
                Self::Append(entries.collect::<Result<_, _>>().ok()?)
            }
            _ => return None,
        };
        Some((change, committed.map(codec::read_log_id)))
    }
}

impl Head {
    pub(super) fn to_message(&self) -> HeadMessage {
        HeadMessage {
            cluster: self.whose.cluster.to_bytes().to_vec().into(),
            group: self.whose.group,
            len: self.len,
            previous_end: self.previous_end,
            last: self.last.as_ref().map(codec::log_id),
            vote: self.vote.as_ref().map(codec::vote),
            committed: self.committed.as_ref().map(codec::log_id),
        }
    }

    pub(super) fn read(body: Bytes) -> Option<Self> {
        let HeadMessage { cluster, group, previous_end, last, vote, committed, len } =
            HeadMessage::decode(body).ok()?;
        let vote = match vote {
            vote @ Some(_) => Some(codec::read_vote(vote).ok()?),
            None => None,
        };
        Some(Self {
            whose: Whose { cluster: ClusterId::from_bytes(&cluster)?, group },
            len,
            previous_end,
            last: last.map(codec::read_log_id),
            vote,
            committed: committed.map(codec::read_log_id),
        })
    }
}
