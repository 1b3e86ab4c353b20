//! Buckets by key: bounded, with expiry in small steps and deterministic eviction.
//!
//! A [`Shard`] belongs to one thread at a time; ledgers put a lock around many of them. What it
//! holds depends only on the operations it was given, in their order, so replicas stay equal.

mod accounts;
mod applied_quotas;
mod atomic;
mod cells;
mod charge_request;
mod clock;
mod cold_start;
mod durable;
mod eviction;
#[cfg(test)]
mod fixtures;
mod holds;
mod key_range;
mod lasting;
mod leases;
mod legacy;
#[cfg(test)]
mod limit_change_tests;
mod packed;
mod preview;
mod provisional;
mod reserve;
mod restart;
mod rollback;
mod savepoint;
mod settle;
mod shard;
mod shares;
mod slots;
mod snapshot;
mod stats;
mod text_arena;
mod trim;
mod values;
mod weights;

pub use accounts::{ACCOUNTS_PER_SWEEP, Accounts, DurableCounter};
pub use atomic::{Shards, charge_all_or_none, hold_all_or_none};
pub(crate) use atomic::{admit_all_or_none, release_holds};
pub use charge_request::{ChargeRequest, KeyText};
pub use cold_start::{ColdStart, SlotOrigin};
pub use durable::Balance;
pub use holds::HeldHits;
pub use key_range::KeyRange;
pub use lasting::LastingBatch;
pub use leases::{LEASE_TOTALS_MAX, LEASES_MAX, LeasedBucket, Leases};
pub use preview::{Preview, preview};
pub use provisional::Rank;
pub use restart::{adopt, merge, replace};
pub use rollback::Clearings;
pub use savepoint::Savepoint;
pub(crate) use settle::extend;
pub use settle::{Cost, Part, SettleError, SettleOutcome, release, settle};
pub use shard::{Shard, ShardBounds, Slot, StoreFullError};
pub use slots::FULL;
pub use snapshot::{HoldSnapshot, InvalidShardError, ShardSnapshot, SlotSnapshot};
pub use stats::Stats;
pub(crate) use values::Place;
pub use weights::Weights;
