//! Record writes in group 0's entries, and their responses.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use tollgate_proto::peer as message;
use tollgate_proto::peer::write_result::Outcome;

use super::records::are_unique;

/// Bytes of a record's key, at most; at least one.
pub const KEY_BYTES_MAX: usize = 256;

/// Bytes of a record's value, at most.
pub const VALUE_BYTES_MAX: usize = 4 << 10;

/// Maximum writes in one atomic batch.
pub const WRITES_MAX: usize = 4_096;

/// Bytes of their keys and values, at most: an entry travels as a whole, and others wait behind it.
pub const WRITES_BYTES_MAX: usize = 1 << 20;

/// The precondition of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
    /// No precondition.
    #[default]
    Any,
    /// There is none of this key.
    Absent,
    /// The record has this revision.
    Revision(u64),
}

impl Precondition {
    /// Whether a record of this revision is what is expected; zero if there is none.
    pub(super) fn matches(self, revision: u64) -> bool {
        match self {
            Self::Any => true,
            Self::Absent => revision == 0,
            Self::Revision(expected) => revision == expected,
        }
    }
}

/// A change of one record.
#[derive(Clone, PartialEq, Eq)]
pub struct RecordWrite {
    /// The record's key: 1 to [`KEY_BYTES_MAX`] bytes.
    pub key: Bytes,
    /// The new value, at most [`VALUE_BYTES_MAX`] bytes; `None` deletes the record.
    pub value: Option<Bytes>,
    /// The record's required current state.
    pub precondition: Precondition,
}

/// Shows no value: some are secrets.
impl fmt::Debug for RecordWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.value.as_ref().map(Bytes::len);
        let Self { key, precondition, .. } = self;
        write!(f, "a key of {} bytes, a value of {value:?}, expects {precondition:?}", key.len())
    }
}

/// Why writes were not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteRejection {
    /// A precondition failed.
    Conflict {
        /// The index of the write.
        which: usize,
        /// The record's revision; zero if there is none.
        revision: u64,
    },
    /// There is no room.
    Full,
}

impl RecordWrite {
    /// Whether a record may have this key and this value.
    pub(super) fn fits(key: &[u8], value: &[u8]) -> bool {
        (1..=KEY_BYTES_MAX).contains(&key.len()) && value.len() <= VALUE_BYTES_MAX
    }

    /// Whether the writes fit in one entry: within all bounds, and with distinct keys.
    pub fn are_valid(writes: &[Self]) -> bool {
        let value = |write: &Self| write.value.clone().unwrap_or_default();
        let len = |write: &Self| write.key.len() + value(write).len();
        writes.len() <= WRITES_MAX
            && writes.iter().all(|write| Self::fits(&write.key, &value(write)))
            && writes.iter().map(len).sum::<usize>() <= WRITES_BYTES_MAX
            && are_unique(writes)
    }

    /// The record's size after this write.
    pub(super) fn stored_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, |value| self.key.len() + value.len())
    }

    pub(super) fn to_message(&self) -> message::Write {
        let precondition = match self.precondition {
            Precondition::Any => None,
            Precondition::Absent => Some(0),
            Precondition::Revision(revision) => Some(revision),
        };
        message::Write {
            key: self.key.clone(),
            value: self.value.clone(),
            expected_revision: precondition,
        }
    }

    pub(super) fn from_message(
        message::Write { key, value, expected_revision: precondition }: message::Write,
    ) -> Self {
        let precondition = match precondition {
            None => Precondition::Any,
            Some(0) => Precondition::Absent,
            Some(revision) => Precondition::Revision(revision),
        };
        Self { key, value, precondition }
    }
}

/// Encodes the response to a write entry.
pub(super) fn encode_result(written: Result<u64, WriteRejection>) -> Bytes {
    let outcome = match written {
        Ok(revision) => Outcome::Revision(revision),
        Err(WriteRejection::Conflict { which, revision }) => {
            let index = u32::try_from(which).unwrap_or(u32::MAX);
            Outcome::Conflict(message::WriteConflict { index, revision })
        }
        Err(WriteRejection::Full) => Outcome::Full(message::Blank {}),
    };
    message::WriteResult { outcome: Some(outcome) }.encode_to_vec().into()
}

/// The inverse of [`encode_result`]; `None` if the group ignored the entry.
pub(crate) fn decode_result(reply: &[u8]) -> Option<Result<u64, WriteRejection>> {
    Some(match message::WriteResult::decode(reply).ok()?.outcome? {
        Outcome::Revision(revision) => Ok(revision),
        Outcome::Conflict(message::WriteConflict { index, revision }) => {
            Err(WriteRejection::Conflict { which: index as usize, revision })
        }
        Outcome::Full(_) => Err(WriteRejection::Full),
    })
}
