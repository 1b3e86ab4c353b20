//! What a node knows beside counters, and every other node of its cluster with it: API keys, tokens that were
//! taken back, tokens of the admin API, and rollouts. All of it stands in the records of group 0, on a node alone, too.
//!
//! ```text
//! admin ─▶ keys, revocations ─▶ Cluster::write ─▶ the log of group 0 ─▶ index ◀─ every request
//! ```
//!
//! A change counts on a node as soon as that has applied the entry. How long ago a node surely had all entries
//! is its age: whoever decides by what is here may refuse when that is too great.

pub mod access;
mod admin_tokens;
mod alone;
pub mod audit;
mod index;
mod kept;
mod keys;
mod place;
mod recent;
mod revocations;
mod rollouts;
#[cfg(test)]
mod tests;
mod wanted;
mod written;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tollgate_auth::{KnownKey, KnownKeys, Sealed};
use tollgate_core::time::{Clock, ManualClock, Monotonic, saturating_nanos};
use tollgate_raft::machine::Watcher;
use tollgate_raft::meta::{Records, Write};
use tollgate_raft::node::NotWritten;
use tollgate_telemetry::metrics;

pub(crate) use self::admin_tokens::AdminTokenWrite;
pub use self::alone::Alone;
use self::index::Index;
use self::kept::Kept;
pub use self::kept::Memory;
pub use self::keys::{Foreign, Imported, Issued, KeyError};
use self::place::Kind;
use self::recent::Recent;
pub use self::revocations::{Revoked, Subject};
pub use self::rollouts::{Recorded, RolloutsVersion, Seen, read_stats, write_stats};
pub use self::wanted::{Change, Wanted};

/// Between two looks at how old it is.
const LOOK_PERIOD: Duration = Duration::from_millis(100);

/// The same while a node starts.
const FIRST_LOOK_PERIOD: Duration = Duration::from_millis(5);

/// How long a start waits for everything.
const COMPLETE_MAX: Duration = Duration::from_secs(2);

/// Never complete.
const NEVER: u64 = 0;

/// What this node knows. Without a group 0 it knows nothing, and takes nothing.
pub struct Registry {
    index: Index,
    recent: Recent,
    /// Who has the records, once this node is a member.
    kept: OnceLock<Box<dyn Kept>>,
    clock: Arc<dyn Clock>,
    /// When this node surely had every entry: nanoseconds of the monotonic clock, and one; or [`NEVER`].
    complete_at: AtomicU64,
    /// Whether it outlasts the node.
    is_lasting: bool,
    /// The latest rollouts, as long as it surely had every entry once.
    rollouts: watch::Sender<Option<RolloutsVersion>>,
}

impl Registry {
    /// One that knows nothing yet. `is_lasting` says whether its records are on a disk.
    pub fn new(clock: Arc<dyn Clock>, is_lasting: bool) -> Self {
        Self {
            index: Index::default(),
            recent: Recent::default(),
            kept: OnceLock::new(),
            clock,
            complete_at: AtomicU64::new(NEVER),
            is_lasting,
            rollouts: watch::Sender::new(None),
        }
    }

    /// One that never knows anything.
    pub fn none() -> Arc<Self> {
        Arc::new(Self::new(Arc::new(ManualClock::default()), false))
    }

    /// One whose records are in this process alone: for tests and measurements.
    pub fn in_memory(clock: Arc<dyn Clock>) -> Arc<Self> {
        let registry = Self::new(clock, false);
        registry.join(Memory::new(registry.watchers()()));
        registry.note_age();
        Arc::new(registry)
    }

    /// Makes who is to be told of the entries of group 0, each time that one begins.
    pub fn watchers(&self) -> impl Fn() -> Arc<dyn Watcher> + Send + Sync + use<> {
        // Not the registry itself: that holds the cluster, which holds this.
        let index = self.index.clone();
        move || {
            index.clear();
            Arc::new(index.clone())
        }
    }

    /// Tells it who has the records; once.
    pub fn join(&self, kept: impl Kept + 'static) {
        let _ = self.kept.set(Box::new(kept));
    }

    /// Waits until it surely has everything there is, but not for long: until then, nobody is let in by a key.
    pub async fn completed(&self) {
        let complete = async {
            while self.age(self.now()).is_none() {
                tokio::time::sleep(FIRST_LOOK_PERIOD).await;
                self.note_age();
            }
        };
        if tokio::time::timeout(COMPLETE_MAX, complete).await.is_err() {
            tracing::warn!(event = "records_awaited", "API keys are refused until all are loaded");
        }
    }

    /// Notes how old it is, and says when rollouts have changed, for as long as it is polled. To be polled on the
    /// cluster's runtime.
    pub async fn follow_records(&self) {
        loop {
            self.note_age();
            self.note_rollouts();
            tokio::time::sleep(LOOK_PERIOD).await;
        }
    }

    fn note_age(&self) {
        if let Some(age) = self.kept.get().and_then(|kept| kept.age()) {
            let now = self.clock.monotonic().as_nanos();
            let complete = now.saturating_sub(saturating_nanos(age));
            self.complete_at.store(complete.saturating_add(1), Ordering::Relaxed);
        }
    }

    /// Whether it surely had every entry once. Until then, what it lacks may be there.
    pub(crate) fn is_complete(&self) -> bool {
        self.complete_at.load(Ordering::Relaxed) != NEVER
    }

    /// Whether it has heard nothing of its cluster for longer than this, or is no part of it any more.
    pub fn is_behind(&self, most: Duration) -> bool {
        self.is_older_than(Some(most), self.now())
    }

    /// Whether it has records at all: those of an edge apart are at its nodes.
    pub fn is_kept(&self) -> bool {
        self.kept.get().is_some()
    }

    /// Whether what is known outlasts this node.
    pub const fn is_lasting(&self) -> bool {
        self.is_lasting
    }

    /// Whether nothing that it knows counts: this node's cluster has removed it.
    pub fn is_removed(&self) -> bool {
        self.kept.get().is_some_and(|kept| kept.is_removed())
    }

    /// How many API keys there are, those that do not count included.
    pub fn key_count(&self) -> usize {
        self.index.count(Kind::ApiKey)
    }

    /// Brings the figures up to date.
    pub fn measure(&self) {
        let (revocations, age) = (self.index.count(Kind::Revocation), self.age(self.now()));
        metrics::set_registry(self.key_count(), revocations, age);
    }

    /// Of the last change; none is two of them.
    pub fn revision(&self) -> u64 {
        self.records().revision()
    }

    fn records(&self) -> Records {
        self.kept.get().map(|kept| kept.records()).unwrap_or_default()
    }

    /// Refuses so many new records of keys while there is still room for revocations.
    fn check_room(&self, more: usize) -> Result<(), NotWritten> {
        match self.kept.get().is_some_and(|kept| kept.is_full_with(more)) {
            true => Err(NotWritten::Full),
            false => Ok(()),
        }
    }

    async fn write(&self, writes: Vec<Write>) -> Result<u64, NotWritten> {
        match self.kept.get() {
            Some(kept) => kept.write(writes).await,
            None => Err(NotWritten::Unheard),
        }
    }
}

impl KnownKeys for Registry {
    fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    fn find(&self, id: &str) -> Option<Arc<KnownKey>> {
        self.recent.read(id, &self.index.find(&place::api_key(id))?)
    }

    fn remember(&self, id: &str) {
        self.recent.remember(id, || self.index.find(&place::api_key(id)));
    }

    fn find_imported(&self, sealed: &Sealed) -> Option<Arc<KnownKey>> {
        let record = self.index.find(&place::imported(sealed))?;
        self.find(std::str::from_utf8(record.value()).ok()?)
    }

    fn has_imported(&self) -> bool {
        self.index.count(Kind::Imported) > 0
    }

    fn age(&self, now: Monotonic) -> Option<Duration> {
        match self.complete_at.load(Ordering::Relaxed) {
            NEVER => None,
            at => Some(now.since(Monotonic::from_nanos(at - 1))),
        }
    }

    fn is_older_than(&self, most: Option<Duration>, now: Monotonic) -> bool {
        let is_old = |most| self.age(now).is_none_or(|age| age > most);
        self.is_removed() || most.is_some_and(is_old)
    }
}

/// Without what it knows.
impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").field("keys", &self.key_count()).finish_non_exhaustive()
    }
}
