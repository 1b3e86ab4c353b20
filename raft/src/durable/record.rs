//! Write-ahead log records: one per frame, in the order openraft issued them.

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message;
use tollgate_proto::peer as message;

use super::RecoveryError;
use super::segments::segment_name;
use crate::codec;
use crate::meta::ClusterId;
use crate::snapshot::GroupRef;
use crate::types::{Entry, LogId, RaftVote};

/// One change of a log.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum LogRecord {
    /// The node votes.
    Vote(RaftVote),
    /// Entries that follow the last one.
    Append(Vec<Entry>),
    /// Only entries up to this one stay.
    Truncate(Option<LogId>),
    /// A snapshot took the place of all entries, up to this one.
    Skip(LogId),
    /// Only updates the commit position.
    Commit,
}

/// A segment's first frame: the log state carried over from older segments.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SegmentHeader {
    pub(super) owner: GroupRef,
    /// Bytes of this segment's file, from its beginning to its end.
    pub(super) len: u64,
    /// The offset at which the previous segment ended.
    pub(super) previous_end: u64,
    /// The last entry before this segment.
    pub(super) last: Option<LogId>,
    pub(super) vote: Option<RaftVote>,
    pub(super) committed: Option<LogId>,
    /// Whether the writer kept the file `end`.
    pub(super) has_end: bool,
    /// Whether that file names this segment on the disk before a record follows the header.
    pub(super) is_announced: bool,
}

/// Entries and votes use the peer wire format.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RecordMessage {
    #[prost(message, optional, tag = "1")]
    committed: Option<message::LogId>,
    #[prost(message, optional, tag = "2")]
    vote: Option<message::Vote>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<message::Entry>,
    #[prost(message, optional, tag = "4")]
    truncate: Option<Truncate>,
    #[prost(message, optional, tag = "5")]
    skip: Option<message::LogId>,
}

#[derive(Clone, PartialEq, Message)]
struct Truncate {
    #[prost(message, optional, tag = "1")]
    last: Option<message::LogId>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HeaderMessage {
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
    #[prost(bool, tag = "8")]
    has_end: bool,
    #[prost(bool, tag = "9")]
    is_announced: bool,
}

impl LogRecord {
    /// Whether it appends a payment, which every durability syncs before it is acknowledged.
    pub(super) fn has_top_up(&self) -> bool {
        let Self::Append(entries) = self else { return false };
        entries.iter().any(|entry| match &entry.payload {
            EntryPayload::Normal(data) => tollgate_proto::log::has_top_up(&data.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => false,
        })
    }

    pub(super) fn to_message(&self, committed: Option<LogId>) -> RecordMessage {
        let mut encoded =
            RecordMessage { committed: committed.as_ref().map(codec::log_id), ..<_>::default() };
        match self {
            Self::Vote(vote) => encoded.vote = Some(codec::vote(vote)),
            Self::Append(entries) => {
                encoded.entries = entries.iter().map(codec::entry).collect();
            }
            Self::Truncate(last) => {
                encoded.truncate = Some(Truncate { last: last.as_ref().map(codec::log_id) });
            }
            Self::Skip(upto) => encoded.skip = Some(codec::log_id(upto)),
            Self::Commit => {}
        }
        encoded
    }

    /// Decodes a record and its commit position; `None` if malformed.
    pub(super) fn decode(body: Bytes) -> Option<(Self, Option<LogId>)> {
        let RecordMessage { committed, vote, entries, truncate, skip } =
            RecordMessage::decode(body).ok()?;
        let record = match (vote, truncate, skip) {
            (vote @ Some(_), None, None) => Self::Vote(codec::read_vote(vote).ok()?),
            (None, Some(Truncate { last }), None) => Self::Truncate(last.map(codec::read_log_id)),
            (None, None, Some(upto)) => Self::Skip(codec::read_log_id(upto)),
            (None, None, None) if entries.is_empty() => Self::Commit,
            (None, None, None) => {
                let entries = entries.into_iter().map(codec::read_entry);
                Self::Append(entries.collect::<Result<_, _>>().ok()?)
            }
            _ => return None,
        };
        Some((record, committed.map(codec::read_log_id)))
    }
}

impl SegmentHeader {
    /// Fails unless `owner` wrote this header, which is that of the segment `number`.
    pub(super) fn check_owner(&self, number: u64, owner: GroupRef) -> Result<(), RecoveryError> {
        if self.owner == owner {
            return Ok(());
        }
        Err(RecoveryError::WrongOwner { file: segment_name(number), owner: self.owner })
    }

    pub(super) fn to_message(&self) -> HeaderMessage {
        HeaderMessage {
            cluster: self.owner.cluster.to_bytes().to_vec().into(),
            group: self.owner.group,
            len: self.len,
            has_end: self.has_end,
            is_announced: self.is_announced,
            previous_end: self.previous_end,
            last: self.last.as_ref().map(codec::log_id),
            vote: self.vote.as_ref().map(codec::vote),
            committed: self.committed.as_ref().map(codec::log_id),
        }
    }

    pub(super) fn decode(body: Bytes) -> Option<Self> {
        let HeaderMessage {
            cluster,
            group,
            previous_end,
            last,
            vote,
            committed,
            len,
            has_end,
            is_announced,
        } = HeaderMessage::decode(body).ok()?;
        let vote = match vote {
            vote @ Some(_) => Some(codec::read_vote(vote).ok()?),
            None => None,
        };
        Some(Self {
            owner: GroupRef { cluster: ClusterId::from_bytes(&cluster)?, group },
            len,
            has_end,
            is_announced,
            previous_end,
            last: last.map(codec::read_log_id),
            vote,
            committed: committed.map(codec::read_log_id),
        })
    }
}
