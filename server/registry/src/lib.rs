//! Cluster-wide state besides counters: API keys, clients, JWT revocations, blocks, admin tokens,
//! rollouts and the ACME certificate. All of it is stored in the records of group 0, on a single node
//! too.
//!
//! ```text
//! admin ─▶ keys, revocations ─▶ Cluster::write ─▶ the log of group 0 ─▶ index ◀─ every request
//! ```
//!
//! A change takes effect on a node once it has applied the entry. The registry's age is the time
//! since the node was last known to have all entries; callers may refuse requests when it is too
//! high.

pub mod access;
mod acme;
mod admin_tokens;
pub mod audit;
mod block_writes;
mod blocks;
mod clients;
mod codec;
mod decoded_cache;
mod ended_rollouts;
pub mod events;
mod idempotent_issue;
mod index;
mod key_error;
mod key_import;
mod key_spec;
mod key_store;
mod key_uses;
mod keys;
mod names;
mod plans;
mod provider_scope;
mod record_cache;
mod rehashes;
mod revocations;
mod rollout_owners;
mod rollout_ownership;
mod rollout_reports;
mod rollouts;
mod single_node;
#[cfg(test)]
mod single_node_tests;
mod steady_clock;
mod store;
mod table;
pub mod tables;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
pub use tollgate_auth::Client;
use tollgate_auth::{ApiKeyStore as _, CachedKey};
use tollgate_core::time::{Clock, ManualClock, Monotonic, saturating_nanos};
use tollgate_proto::records::AcmeState;
use tollgate_raft::machine::ApplyWatcher;
use tollgate_raft::meta::{Record, RecordWrite, Records};
use tollgate_raft::node::WriteError;
use tollgate_telemetry::metrics;

pub(crate) use self::admin_tokens::AdminTokenWrite;
pub use self::block_writes::{BLOCKS_MAX, BlockError};
pub use self::blocks::{Block, BlockId, BlockTable, BlockTarget};
pub use self::clients::{CLIENT_BYTES_MAX, TrailEntry};
use self::decoded_cache::DecodedCache;
pub use self::ended_rollouts::EndedRollout;
pub use self::idempotent_issue::IdempotentIssue;
use self::index::Index;
pub use self::key_error::KeyError;
pub use self::key_import::{ExternalKey, ImportSummary};
pub use self::key_spec::{IssuedKey, KeySpec, KeyUpdate};
use self::key_uses::UseRecorder;
pub use self::key_uses::{KeyUse, KeyUses};
pub use self::plans::{Plan, PlanPage};
pub use self::provider_scope::{ProviderScope, TokenProvider};
pub use self::record_cache::RecordCache;
use self::rehashes::Rehashes;
pub use self::revocations::{RevocationRecord, Subject};
pub use self::rollout_owners::Owners;
pub use self::rollout_ownership::Ownership;
pub use self::rollout_reports::{EdgeReport, decode_stats, encode_stats};
pub use self::rollouts::{RolloutRecord, RolloutsVersion};
pub use self::single_node::SingleNode;
use self::steady_clock::SteadyClock;
pub use self::store::MemoryStore;
use self::store::RecordStore;
pub use self::table::{Row, Table};
use self::tables::{API_KEYS, REVOCATIONS};
use crate::events::log;

/// Interval between age updates.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The interval between age updates while a node starts.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long startup waits for all records.
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// Never complete.
const NEVER: u64 = 0;

/// This node's view of the records. Without a group 0 it is empty and rejects writes.
pub struct Registry {
    index: Index,
    /// In an agent, requests read this instead of the index.
    record_cache: Option<RecordCache>,
    /// Only its owner can get a key into the cache.
    key_cache: DecodedCache<CachedKey>,
    client_cache: DecodedCache<Client>,
    key_uses: UseRecorder,
    rehashes: Rehashes,
    /// Whether a webhook wants the ends of rollouts.
    reports_ended_rollouts: AtomicBool,
    /// The record store, once this node is a member.
    store: OnceLock<Box<dyn RecordStore>>,
    clock: Arc<dyn Clock>,
    steady_clock: SteadyClock,
    /// When this node was last known to have every entry, as monotonic nanoseconds plus one; or
    /// [`NEVER`].
    synced_at: AtomicU64,
    is_fenced: AtomicBool,
    /// Whether the records survive a restart.
    is_durable: bool,
    /// The latest rollouts version, once the registry has synced.
    rollouts: watch::Sender<Option<RolloutsVersion>>,
    acme: watch::Sender<Arc<AcmeState>>,
    /// This node's name in the records of rollouts, and a random number for this start of it.
    node: String,
    process: u64,
}

impl Registry {
    /// An empty registry. `is_durable` says whether its records are on a disk.
    pub fn new(clock: Arc<dyn Clock>, is_durable: bool) -> Self {
        Self {
            index: Index::default(),
            record_cache: None,
            key_cache: DecodedCache::new(|id, value| {
                codec::decode_key(id, value).map(CachedKey::new)
            }),
            client_cache: DecodedCache::new(|name, value| Some(codec::decode_client(name, value))),
            key_uses: UseRecorder::default(),
            rehashes: Rehashes::default(),
            reports_ended_rollouts: AtomicBool::new(false),
            store: OnceLock::new(),
            steady_clock: SteadyClock::new(&*clock),
            clock,
            synced_at: AtomicU64::new(NEVER),
            is_fenced: AtomicBool::new(false),
            is_durable,
            rollouts: watch::Sender::new(None),
            acme: watch::Sender::default(),
            node: String::new(),
            process: RandomState::new().hash_one(()),
        }
    }

    /// Sets the name of the cluster member that this registry belongs to.
    #[must_use]
    pub fn of_member(self, name: &str) -> Self {
        Self { node: name.to_owned(), ..self }
    }

    /// An agent's registry, which has only the records in `cache`.
    pub fn cached(clock: Arc<dyn Clock>, cache: RecordCache) -> Self {
        Self { record_cache: Some(cache), ..Self::new(clock, false) }
    }

    /// An agent's cache.
    pub const fn record_cache(&self) -> Option<&RecordCache> {
        self.record_cache.as_ref()
    }

    /// All blocks, in an agent too.
    pub const fn blocks(&self) -> &Arc<BlockTable> {
        &self.index.blocks
    }

    /// The record of a key, for a request.
    fn find_record(&self, key: &[u8]) -> Option<Record> {
        self.record_cache.as_ref().map_or_else(|| self.index.find(key), |cache| cache.find(key))
    }

    /// Whether a request has to look for records of the table with this prefix.
    fn may_have(&self, prefix: u8) -> bool {
        self.record_cache
            .as_ref()
            .map_or_else(|| self.index.count(prefix) > 0, |it| it.may_have(prefix))
    }

    /// A registry that stays empty.
    pub fn none() -> Arc<Self> {
        Arc::new(Self::new(Arc::new(ManualClock::default()), false))
    }

    /// A registry whose records are in this process alone: for tests and measurements.
    pub fn in_memory(clock: Arc<dyn Clock>) -> Arc<Self> {
        let registry = Self::new(clock, false);
        registry.set_store(MemoryStore::new(registry.watcher_factory()()));
        registry.update_age();
        Arc::new(registry)
    }

    /// Returns a factory of watchers, called each time group 0 starts.
    pub fn watcher_factory(&self) -> impl Fn() -> Arc<dyn ApplyWatcher> + Send + Sync + use<> {
        // Not the registry itself: that holds the cluster, which holds this.
        let index = self.index.clone();
        move || {
            index.clear();
            Arc::new(index.clone())
        }
    }

    /// Sets the record store, once.
    pub fn set_store(&self, store: impl RecordStore + 'static) {
        let _ = self.store.set(Box::new(store));
    }

    /// Waits briefly until all records are here; until then no API key is accepted.
    pub async fn wait_synced(&self) {
        let complete = async {
            while self.age(self.now()).is_none() {
                tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
                self.update_age();
            }
        };
        if tokio::time::timeout(SYNC_TIMEOUT, complete).await.is_err() {
            log!(
                events::RECORDS_AWAITED,
                "API keys are still loading; requests with an API key are denied until then"
            );
        }
    }

    /// Waits until this node has every record that any member has acknowledged; false if it cannot
    /// know that.
    pub async fn catch_up(&self) -> bool {
        match self.store.get() {
            Some(store) => store.catch_up().await,
            None => true,
        }
    }

    /// Updates the age and publishes rollout changes for as long as it is polled. Poll it on the
    /// cluster's runtime.
    pub async fn follow_records(&self) {
        loop {
            self.update_age();
            self.publish_rollouts();
            match self.store.get() {
                Some(store) => store.pause(POLL_INTERVAL).await,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn update_age(&self) {
        let Some(store) = self.store.get() else { return };
        self.set_fenced(store.is_fenced());
        if let Some(age) = store.age() {
            self.set_synced(self.clock.monotonic(), age);
        }
    }

    /// Records that it had every entry `age` before `at`.
    pub fn set_synced(&self, at: Monotonic, age: Duration) {
        let complete = at.as_nanos().saturating_sub(saturating_nanos(age));
        self.synced_at.store(complete.saturating_add(1), Ordering::Relaxed);
    }

    /// Whether this node has been cut off from its cluster for longer than this, or was removed.
    pub fn is_stale(&self, max: Duration) -> bool {
        self.is_older_than(Some(max), self.now())
    }

    /// Whether this is a member or an agent that has had no contact with the cluster for longer than
    /// `max`. A single node misses nothing, even if it is paused.
    #[inline]
    pub fn is_cut_off(&self, max: Option<Duration>) -> bool {
        let max = match &self.record_cache {
            Some(cache) => cache.outage_max,
            None if self.node.is_empty() => return false,
            None => max,
        };
        max.is_some_and(|max| self.age(self.now()).is_none_or(|age| age > max))
    }

    /// All of group 0.
    pub fn meta(&self) -> tollgate_raft::meta::MetaState {
        self.store.get().and_then(|store| store.meta()).unwrap_or_default()
    }

    /// Whether the registry has a store; a standalone edge's records are on its nodes.
    pub fn has_store(&self) -> bool {
        self.store.get().is_some()
    }

    /// Whether the records survive a restart.
    pub const fn is_durable(&self) -> bool {
        self.is_durable
    }

    /// Whether the cluster removed this node, which invalidates its records.
    pub fn is_removed(&self) -> bool {
        self.store.get().is_some_and(|store| store.is_removed())
    }

    /// Whether the records are known to be the wrong ones, so that no request may be judged by them.
    #[inline]
    pub fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Relaxed)
    }

    /// Takes that state from the cluster, or from an agent's node.
    pub fn set_fenced(&self, is_fenced: bool) {
        self.is_fenced.store(is_fenced, Ordering::Relaxed);
    }

    /// Why the records cannot be written to disk; `None` if they can.
    pub fn disk_fault(&self) -> Option<String> {
        self.store.get()?.disk_fault()
    }

    /// How many API keys there are, inactive ones included.
    pub fn key_count(&self) -> usize {
        API_KEYS.count(self)
    }

    /// Updates the gauges.
    pub fn measure(&self) {
        metrics::set_registry(self.key_count(), REVOCATIONS.count(self), self.age(self.now()));
    }

    /// The revision of the last change; each change has its own. The use of a key is no change.
    pub fn revision(&self) -> u64 {
        self.index.revision_of(&self.records())
    }

    fn records(&self) -> Records {
        self.store.get().map(|store| store.records()).unwrap_or_default()
    }

    /// Refuses new records early enough to leave capacity for revocations.
    pub fn check_capacity(&self, more: usize) -> Result<(), WriteError> {
        match self.store.get().is_some_and(|store| store.is_full_with(more)) {
            true => Err(WriteError::Full),
            false => Ok(()),
        }
    }

    /// Whether every member understands the records of this feature level.
    fn has_level(&self, level: u32) -> bool {
        self.meta().spec().is_some_and(|spec| spec.level() >= level)
    }

    /// Makes all of these writes or none; false if something was changed meanwhile.
    pub async fn try_write(&self, writes: Vec<RecordWrite>) -> Result<bool, WriteError> {
        match self.write(writes).await {
            Ok(_) => Ok(true),
            Err(WriteError::Conflict { .. }) => Ok(false),
            Err(other) => Err(other),
        }
    }

    async fn write(&self, writes: Vec<RecordWrite>) -> Result<u64, WriteError> {
        let store = self.store.get().ok_or(WriteError::NoResponse)?;
        store.write(writes).await
    }
}

/// Omits the records.
impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").field("keys", &self.key_count()).finish_non_exhaustive()
    }
}
