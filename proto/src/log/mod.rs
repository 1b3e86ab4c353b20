//! Codec for a counter group's log, package `tollgate.log.v1`: batches of calls, their replies, and
//! snapshot chunks.
//!
//! A replica decodes what another node wrote, so all input is bounded and untrusted. Invalid input
//! yields the same [`MalformedError`] on every node. Unknown fields are skipped.

mod account;
mod account_update;
mod archive;
mod batch;
mod bill;
mod bounds;
mod bucket;
mod call;
mod charge_op;
mod error;
mod hold_update;
mod lease;
mod primitives;
mod reply;
mod reservation;
mod snapshot;

pub use account::{JournalRecord, TopUpRecords};
pub use batch::{
    call_field, decode_batch, encode_batch, encode_call, encode_session, has_top_up,
    peek_timestamp, with_timestamp,
};
pub use bounds::{
    BATCH_BYTES_MAX, CALLS_MAX, CHARGES_MAX, ITEMS_MAX, RESET_MAX, TEXT_BYTES_MAX, UPDATES_MAX,
};
pub use error::MalformedError;
pub use reply::{decode_replies, encode_replies};
pub use snapshot::{
    Builder, CHUNK_BYTES, CHUNK_BYTES_MAX, Chunks, SavedPart, SnapshotError, chunks,
};

/// The path by which other packages' generated code refers to this package's messages.
pub(crate) mod v1 {
    pub(crate) use super::generated::{BillTag, Call, Id, Now, Quota};
    pub use super::generated::{Decision, HoldUpdates, UpdateResults};
}

#[expect(unreachable_pub, reason = "written by a program")]
mod generated {
    include!("../generated/tollgate.log.v1.rs");
}

#[cfg(test)]
mod fixtures;

#[cfg(test)]
mod batch_tests;
