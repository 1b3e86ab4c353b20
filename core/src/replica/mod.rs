//! The replicated state machine of a group: buckets, holds, reservations and cached replies.
//!
//! A [`Replica`] is given [`Batch`]es, in the order of the group's log, and replies to them. Its
//! state and replies are a function of the batches alone: it reads no clock, draws nothing at
//! random, and nothing depends on the capacity of an allocation. So replicas that applied the same
//! batches are equal, also where one of them was restored from a [`View`] of another.
//!
//! Large structures are copy-on-write behind an [`Arc`]: a view costs one reference count per
//! shard, and later batches copy only the shards they touch.
//!
//! It knows nothing of the log, peers or serialization; see `tollgate-proto` for the last.

mod call_result;
mod decisions;
mod idempotency_cache;
mod restore;
mod selection;
mod sessions;
mod shards;
mod snapshot;
mod state;

pub use call_result::{CallResult, REPLIES_BYTES_MAX, weight};
pub use decisions::{DecisionSession, Decisions};
pub use idempotency_cache::{KEYS_MAX as IDEMPOTENCY_KEYS_MAX, PARTS as IDEMPOTENCY_PARTS};
pub use selection::Selection;
pub use sessions::{REPLIES_MAX, SESSIONS_MAX};
pub use shards::keys_ceiling;
pub use snapshot::{ReplicaSnapshot, RestoreError, SessionSnapshot, SnapshotHead, View};

use std::collections::BTreeMap;
use std::sync::Arc;

use self::idempotency_cache::IdempotencyCache;
use self::sessions::Sessions;
use self::state::State;
use crate::bill::Bills;
use crate::bucket::Bucket;
use crate::command::{Atomicity, Call, ChargeOp, Command, CommandError, DecisionTag, GroupBounds};
use crate::key::{DomainTag, HoldKey, Key, ReservationId};
use crate::limit::Quota;
pub use crate::reservation::PARTITIONS as RESERVATION_PARTS;
use crate::reservation::Reservation;
use crate::store::{HeldHits, Leases, Preview, Shard, Slot, Stats, Weights};
use crate::time::Now;

/// Calls that were proposed together.
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    /// The leader's timestamp. It is clamped to that of earlier batches, except for
    /// [`Command::SetClock`].
    pub at: Now,
    /// Deduplicates resends. A batch without one is executed every time.
    pub session: Option<Session>,
    /// In the order of their execution.
    pub calls: Vec<Call>,
}

/// Identifies a batch while its replies are cached: see [`REPLIES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session {
    /// The sending node's incarnation.
    pub node: u64,
    /// Grows with each of its batches.
    pub seq: u64,
}

/// The gauges and lifetime counters of a replica, or of a whole ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Keys.
    pub keys: usize,
    /// Bytes that the keys account for.
    pub bytes: usize,
    /// Durable counters, which are not among the keys.
    pub durable: usize,
    /// The memory of the durable counters.
    pub durable_bytes: usize,
    /// Durable counters that have notices.
    pub notifying: usize,
    /// Expiry and eviction counts.
    pub stats: Stats,
    /// Reservations, including expired ones not yet swept.
    pub reservations: usize,
    /// Reservations that expired without commit or cancellation.
    pub reservations_expired: u64,
    /// Cached idempotency keys.
    pub idempotency_keys: usize,
    /// Nodes with cached replies.
    pub sessions: usize,
    /// Executed calls, excluding those served from a cache.
    pub calls: u64,
}

/// Adds one group's totals.
impl std::ops::AddAssign for Totals {
    fn add_assign(&mut self, group: Self) {
        self.keys += group.keys;
        self.bytes += group.bytes;
        self.durable += group.durable;
        self.durable_bytes += group.durable_bytes;
        self.notifying += group.notifying;
        self.stats += group.stats;
        self.reservations += group.reservations;
        self.reservations_expired += group.reservations_expired;
        self.idempotency_keys += group.idempotency_keys;
        self.sessions += group.sessions;
        self.calls += group.calls;
    }
}

/// How much of its [`GroupBounds`] a replica uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Keys.
    pub keys: usize,
    /// Bytes that the keys account for.
    pub bytes: usize,
    /// Reservations; those of many limits count several times.
    pub reservations: usize,
    /// How many [`Command::Resize`] it takes to evict the excess and to free unused memory.
    pub trims_due: usize,
}

/// The state of one group of counters.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    state: State,
    idempotency: IdempotencyCache,
    sessions: Sessions,
    decisions: Decisions,
    bills: Bills,
    /// Calls that were executed.
    calls: u64,
}

impl Replica {
    /// Creates an empty replica without bounds.
    pub fn new() -> Self {
        Self::default()
    }

    /// Executes a batch and returns each call's result, in order. A duplicate gets the original
    /// results and changes nothing.
    pub fn apply(&mut self, batch: &Batch) -> Arc<[CallResult]> {
        if let [Call { command: Command::SetClock, .. }] = &*batch.calls {
            self.state.set_clock(batch.at);
        }
        let now = self.state.advance_clock(batch.at);
        let Some(session) = batch.session else { return self.execute(batch, now) };
        if let Some(replies) = self.sessions.replies(session) {
            return replies;
        }
        if self.sessions.is_evicted(session) {
            let expired = || CallResult::failed(CommandError::ReplyExpired, now);
            return batch.calls.iter().map(|_| expired()).collect();
        }
        let replies = self.execute(batch, now);
        self.sessions.insert(session, Arc::clone(&replies));
        replies
    }

    /// Executes one call as a batch of its own, for a replica without a log.
    pub fn apply_call(&mut self, call: &Call, at: Now) -> CallResult {
        let now = self.state.advance_clock(at);
        self.execute_one(call, now)
    }

    fn execute(&mut self, batch: &Batch, now: Now) -> Arc<[CallResult]> {
        let charges = batch.calls.iter().flat_map(|call| match &call.command {
            Command::Charge { charges, .. } => &**charges,
            _ => &[],
        });
        self.state.shards.prefetch(charges.map(|charge| charge.key));
        let mut budget = REPLIES_BYTES_MAX;
        let execute = |call| {
            let result = if budget == 0 {
                CallResult::failed(CommandError::RepliesFull, now)
            } else {
                self.execute_one(call, now)
            };
            budget = budget.saturating_sub(weight(&result));
            result
        };
        batch.calls.iter().map(execute).collect()
    }

    fn execute_one(&mut self, call: &Call, now: Now) -> CallResult {
        let Self { state, idempotency, decisions, bills, calls, .. } = self;
        let mut is_replay = true;
        let mut run = || {
            *calls += 1;
            is_replay = false;
            let result = |reply| CallResult { reply, at: now, is_replay: false };
            if call.uses_bills() && state.bounds.is_some() {
                return crate::ledger::execute_billed(state, bills, call).map(result);
            }
            state.execute(&call.command).map(result)
        };
        if let Some(tag) = call.decision {
            let run = || run().unwrap_or_else(|error| CallResult::failed(error, now));
            return decisions.get_or_execute(tag, now, run);
        }
        let executed = match &call.idempotency {
            None => run(),
            Some(once) if call.command == Command::Forget => {
                if idempotency.forget(once) {
                    run()
                } else {
                    Err(CommandError::Conflict)
                }
            }
            Some(once) => {
                idempotency.has_claims |= call.command == Command::Claim;
                idempotency.get_or_execute(once, now.log, run)
            }
        };
        let executed = executed.map(|result| CallResult { is_replay, ..result });
        if call.command == Command::Tick {
            idempotency.sweep(now);
            bills.sweep(now.log);
        }
        executed.unwrap_or_else(|error| CallResult::failed(error, now))
    }

    /// An immutable point-in-time view.
    pub fn view(&self) -> View {
        View(self.clone())
    }

    /// Continues from a view.
    pub fn from_view(view: View) -> Self {
        view.0
    }

    /// The latest time applied.
    pub fn latest(&self) -> Now {
        self.state.latest
    }

    /// The capacity; `None` before the first command.
    pub fn bounds(&self) -> Option<GroupBounds> {
        self.state.bounds
    }

    /// The slot of `key`.
    pub fn slot(&self, key: Key) -> Option<Slot<'_>> {
        self.state.shards.for_key(key)?.slot(key)
    }

    /// A copy of a bucket.
    pub fn bucket(&self, key: Key) -> Option<Bucket> {
        self.slot(key).map(|slot| slot.bucket.clone())
    }

    /// A copy of the bucket that a charge of `key` would use at the latest time, and what is held
    /// of it.
    pub fn inspect(&self, key: Key, quota: &Quota) -> (Bucket, HeldHits) {
        crate::ledger::inspect(&self.state, key, quota)
    }

    /// A dry run of independent charges at the latest time.
    pub fn preview(&self, charges: &[ChargeOp]) -> Preview {
        crate::ledger::preview(&self.state, charges, &Atomicity::Independent)
    }

    /// Whether an attempt of this step of a decision was executed.
    pub fn has_decided(&self, tag: DecisionTag) -> bool {
        self.decisions.has_reply(tag)
    }

    /// The held hits of `key` at the latest time.
    pub fn held(&self, key: Key) -> HeldHits {
        let now = self.state.latest;
        self.state.shards.for_key(key).map_or(HeldHits::NOTHING, |shard| shard.held(key, now))
    }

    /// Hits that one reservation holds of `key` at the latest time.
    pub fn held_by(&self, key: Key, hold: HoldKey) -> u64 {
        let shard = self.state.shards.for_key(key);
        shard.map_or(0, |shard| shard.held_by(key, hold, self.state.latest))
    }

    /// The reservations that hold something of `key` at the latest time, by expiry.
    pub fn holders(&self, key: Key) -> impl Iterator<Item = ReservationId> {
        let shard = self.state.shards.for_key(key).into_iter();
        shard.flat_map(move |shard| shard.holders(key, self.state.latest))
    }

    /// Every slot, shard by shard, in a fixed order.
    pub fn slots(&self) -> impl Iterator<Item = Slot<'_>> {
        self.state.shards.iter().flat_map(|shard| shard.slots())
    }

    /// The shard at an index.
    pub fn shard(&self, at: usize) -> Option<&Shard> {
        self.state.shards.at(at)
    }

    /// The leases of each shard.
    pub fn leases(&self) -> impl Iterator<Item = &Leases> {
        self.state.shards.iter().map(Shard::leases)
    }

    /// Every reservation that is open, in a fixed order.
    pub fn reservations(&self) -> impl Iterator<Item = &Reservation> {
        let now = self.state.latest.log;
        self.state.open.iter_after(None).filter(move |reservation| reservation.is_open(now))
    }

    /// Whether it has any keys, leases, reservations or idempotency keys that can expire. Stops at
    /// the first one.
    pub fn has_expiring_state(&self) -> bool {
        let State { open, shards, .. } = &self.state;
        let is_used =
            |shard: &Shard| shard.keys() + shard.accounts().len() + shard.leases().by_key.len() > 0;
        open.count() + self.idempotency.len() > 0 || shards.iter().any(is_used)
    }

    /// How much of its bounds the replica uses.
    pub fn usage(&self) -> Usage {
        Usage { reservations: self.state.open.used(), ..self.state.shards.usage() }
    }

    /// An estimate of each limit's keys and bytes.
    pub fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage> {
        self.state.shards.usage_by_limit()
    }

    /// The weights of the last [`Command::Resize`].
    pub fn weights(&self) -> &Weights {
        &self.state.shards.weights
    }

    /// Current gauges and counters.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals {
            reservations: self.state.open.count(),
            reservations_expired: self.state.open.expired(),
            idempotency_keys: self.idempotency.len(),
            sessions: self.sessions.len(),
            calls: self.calls,
            ..Totals::default()
        };
        for shard in self.state.shards.iter() {
            totals.keys += shard.keys();
            totals.bytes += shard.bytes();
            totals.durable += shard.accounts().len();
            totals.durable_bytes += shard.accounts().bytes();
            totals.notifying += shard.accounts().notifying_count();
            totals.stats += shard.stats();
        }
        totals
    }
}

#[cfg(test)]
pub(crate) mod fixtures;

#[cfg(test)]
#[path = "determinism_tests.rs"]
mod determinism_tests;

#[cfg(test)]
#[path = "dedup_tests.rs"]
mod dedup_tests;

#[cfg(test)]
#[path = "eviction_tests.rs"]
mod eviction_tests;

#[cfg(test)]
#[path = "model_tests.rs"]
mod model_tests;
