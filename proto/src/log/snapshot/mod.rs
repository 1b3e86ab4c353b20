//! Encodes a replica as a stream of chunks, and rebuilds it from one.
//!
//! A chunk is self-contained and at most about [`CHUNK_BYTES`] long. Besides the replica, each
//! side holds one chunk, one shard and one other part at a time. The transport does framing and
//! checksums; this module checks record counts against the declared ones.

mod builder;
mod chunks;
mod saved;
mod shard;

use tollgate_core::replica::RestoreError;

pub use builder::Builder;
pub use chunks::{Chunks, chunks};
pub use saved::SavedPart;

use super::error::MalformedError;

/// Bytes after which a chunk is full. The record that fills it may take it beyond.
pub const CHUNK_BYTES: usize = 1_024 * 1_024;

/// Bytes of a chunk at most: a full one and the longest record, which is a reply.
pub const CHUNK_BYTES_MAX: usize = 4 * CHUNK_BYTES;

/// The chunks do not form a valid replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// A record cannot be read.
    #[error(transparent)]
    Malformed(#[from] MalformedError),
    /// A record is out of order.
    #[error("the snapshot has an out-of-order `{0}` record")]
    OutOfOrder(&'static str),
    /// A record count differs from the declared one.
    #[error("wrong number of {what} in the snapshot: expected {expected}, found {found}")]
    CountMismatch {
        /// The kind of record.
        what: &'static str,
        /// The number of records read.
        found: u64,
        /// The number of records declared.
        expected: u64,
    },
    /// The snapshot ended before its last record.
    #[error("the snapshot is truncated")]
    Truncated,
    /// A shard is invalid.
    #[error("cannot restore shard {at}: {why}")]
    Shard {
        /// The shard's index.
        at: usize,
        /// The shard's defect.
        why: tollgate_core::store::InvalidShardError,
    },
    /// The parts are inconsistent.
    #[error(transparent)]
    Inconsistent(#[from] RestoreError),
}

#[cfg(test)]
mod snapshot_tests;
