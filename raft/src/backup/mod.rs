//! Backups: one file format for single nodes and clusters, and the directories that a restore reads.
//!
//! Every source becomes a [`Backup`], which says nothing of members. A node restores it with the
//! members and groups of its own configuration.

mod directories;
mod format;
mod read;
mod replace;
#[cfg(test)]
pub(crate) mod tests;
mod write;

use tollgate_core::command::GroupBounds;
use tollgate_core::key::KeySecret;
use tollgate_core::replica::View;

pub use self::directories::{DirReader, NodeCounters, ReadNodeCounters, SINGLE_NODE_NAME};
pub use self::format::{BackupError, Header, Manifest, Section};
pub use self::read::{read, verify};
pub use self::replace::{BASELINE, REPLACED, RESTORED, RESTORING, is_restored_from};
pub(crate) use self::replace::{CLAIMANTS, Replacement};
pub use self::write::{Counters, Source};
use crate::meta::MetaState;

/// All data of a single node or a cluster.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The secret that the counters' keys are hashed with.
    pub secret: KeySecret,
    /// Group 0, for its records and its feature level.
    pub meta: MetaState,
    /// The counter groups, from 1 on. A single node has one.
    pub groups: Vec<View>,
    /// Whether a single node had the data, so that its group has no meaningful bounds.
    pub is_single: bool,
    /// Descriptions of the data that is missing or may be stale.
    pub losses: Vec<String>,
}

/// Bounds within which this many evictable counters fit, however they spread over the shards.
pub fn ample_bounds(keys: usize) -> GroupBounds {
    let keys_max = keys.saturating_mul(2).clamp(1 << 16, 1 << 29);
    GroupBounds { keys_max, bytes_max: 1 << 40, reservations_max: 0 }
}
