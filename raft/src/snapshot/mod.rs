//! Snapshot transfer: a view of a group's state, and its wire frames.
//!
//! ```text
//! frame   := kind u8 · crc32 of kind and payload u32 · payload      (little endian)
//! header  := magic · version u16 · Header                           what it is, and up to where
//! chunk   := number u64 · part of the state                         up to about 1 MiB
//! trailer := chunks u64 · bytes of them u64 · hash of all frames before u128
//! ```
//!
//! The receiver builds a new state and releases it only after full validation, so a bad stream
//! changes nothing. Neither side buffers more than a few frames.

mod frame;
mod header;
pub(crate) mod partial;
mod priority;
mod receive;
mod send;

pub use self::frame::{FRAME_BYTES_MAX, SnapshotError};
pub use self::priority::lower_priority;
pub use self::receive::{SnapshotDecoder, SnapshotReceiver};
pub use self::send::{SnapshotEncoder, send};
pub use crate::executor::BlockingExecutor;
pub use crate::machine::SnapshotData;
use crate::meta::ClusterId;

/// Identifies a group across clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupRef {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: u32,
}

#[cfg(test)]
mod tests;
