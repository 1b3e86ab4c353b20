//! Feature levels gate what nodes may write to the logs, so that a cluster can mix versions.
//!
//! An older version ignores unknown fields, and its state would diverge. So a level's features are
//! written only once all members support it; group 0's leader detects that and raises the cluster's
//! level. It never goes down.
//!
//! This version reads the data of every level, but writes only from [`LEVEL_FLOOR`] on. A level
//! below the floor has a name here only if reading its data needs one.

/// The newest level that this version knows. It is at most one above that of the last release.
pub const LEVEL_MAX: u32 = 24;

/// The lowest level at which this version serves. A node that opens older data waits until group 0
/// has raised the level, and refuses a peer that cannot reach it.
pub const LEVEL_FLOOR: u32 = 21;

/// The first level.
pub const LEVEL_MIN: u32 = 1;

/// The first level at which group 0 keeps records.
pub(crate) const LEVEL_OF_RECORDS: u32 = 3;

/// The first level at which there is room for more records than
/// [`RECORDS_MAX`](super::RECORDS_MAX).
pub(crate) const LEVEL_OF_SPARE_RECORDS: u32 = 4;

/// The first level with durable counters, which a single node stores too.
pub const LEVEL_OF_CUSTOMERS: u32 = 11;

/// The first level at which a group may live on some of the members, and the store's bounds may
/// change.
pub(crate) const LEVEL_OF_REPLICAS: u32 = 12;

/// The first level at which groups keep the bills of recent requests.
pub(crate) const LEVEL_OF_BILLS: u32 = 17;

/// The first level at which a refund after a reset returns the top-ups that have paid its charge.
pub const LEVEL_OF_RESET_REFUNDS: u32 = 22;

/// The first level at which a rollback leaves a durable counter as if its charge had never been made.
pub const LEVEL_OF_EXACT_REFUNDS: u32 = 23;

/// The first level at which a commit counts after its reservation has expired.
pub const LEVEL_OF_LATE_COMMITS: u32 = 24;

/// The first level at which the descriptors of one model form a quota group.
pub const LEVEL_OF_QUOTA_GROUPS: u32 = 24;

/// The first level at which all members prove the cluster's secret by TLS, and none sends it.
pub const LEVEL_OF_SECRET_TLS: u32 = 24;

/// The first level at which token buckets refill exactly, a full store evicts its newest counters, a
/// closed total is final, and history, events and the IDs of top-ups are kept by time.
pub const LEVEL_OF_SAFE_COUNTING: u32 = 24;

/// The first level at which a secret of an API key can have a hash under each of several peppers.
pub const LEVEL_OF_REHASHED_KEYS: u32 = 24;

/// The first level at which an API key can be imported as its SHA-256.
pub const LEVEL_OF_SHA256_KEYS: u32 = 24;
