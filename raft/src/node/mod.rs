//! A cluster node: it bootstraps a cluster with its peers, or joins in place of an earlier
//! incarnation, and runs its groups.
//!
//! Everything runs as tasks on the runtime that [`Cluster::start`] is called on, and ends with
//! [`Cluster::shutdown`].

mod addresses;
mod admin;
mod admission;
mod auto_join;
#[cfg(test)]
mod auto_join_tests;
mod backup;
mod bootstrap;
#[cfg(test)]
mod bootstrap_tests;
#[cfg(test)]
mod change_tests;
mod claimants;
mod clocks;
mod cluster_snapshot;
#[cfg(test)]
mod cluster_tests;
mod conflicts;
mod data_dir;
mod division;
mod fencing;
#[cfg(test)]
pub(crate) mod fixture;
mod freshness;
mod group_reports;
mod groups;
mod handler;
mod hosting;
mod inherited;
mod init_groups;
mod inner;
mod inspect;
mod leader_choice;
mod levels;
mod links;
mod log_positions;
mod member_status;
#[cfg(test)]
mod move_tests;
#[cfg(test)]
mod network_tests;
mod options;
mod permissions;
mod ping;
mod previous;
mod readiness;
mod reads;
mod rebalance;
mod reconcile;
mod record_writes;
#[cfg(test)]
mod records_tests;
mod recovery;
mod rejoin;
mod removal;
#[cfg(test)]
mod removal_tests;
mod replicas;
#[cfg(test)]
mod restart_tests;
mod restore;
mod resume;
#[cfg(test)]
mod round_tests;
mod settings;
mod stalls;
mod step_down;
mod store_access;
mod stranded;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::admin::{ChangeError, ClusterChange};
pub use self::admission::Admission;
pub use self::auto_join::AutoJoin;
use self::conflicts::IdentityConflicts;
use self::data_dir::DataDir;
pub use self::data_dir::DataOptions;
use self::fencing::Fence;
use self::handler::NodeHandler;

#[cfg(test)]
use self::inner::InitialState;
use self::inner::{NodeInner, NodeState, new_id};
pub use self::inspect::{InspectHandler, Inspection};
pub use self::options::{NodeOptions, NodeParts, Random, StartError, system_random};
pub use self::record_writes::{WriteError, parse_write_reply};
pub use self::restore::{Recovery, RecoveryTarget};
pub use self::settings::Settings;
use crate::events::{self, log};
use crate::group::{Committed, Group, GroupId, GroupSlot, ProposeError};
use crate::meta::{ClusterSpec, META_GROUP, MetaState, RecordWrite, Records};
use crate::network::{Forwarder, PeerPool, serve};
use crate::runtime::with_seed;
use crate::status::ClusterStatus;
pub use crate::status::Phase;
pub use crate::timing::{HEARTBEATS_MIN, Timers, Timing};
use crate::types::NodeId;

/// Longest wait for tasks to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles batches forwarded by other nodes.
pub trait ForwardHandler: Send + Sync + 'static {
    /// Puts a batch of `from` into the log of a group that this node leads, and waits for its
    /// answers. Called in the order in which batches came.
    fn forwarded(
        &self,
        from: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>>;
}

/// This node of a cluster. Clones are the same node.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<NodeInner>,
}

impl Cluster {
    /// Starts the node on the current runtime. It answers its peers at once and becomes a member
    /// when it can: see [`Cluster::phase`].
    ///
    /// # Errors
    ///
    /// If the options are invalid.
    // Inlined, so that the caller, which is built for size, compiles the node's lifecycle. Decisions
    // run only through `serve` and `new_raft`, which this crate boxes.
    #[inline]
    pub fn start(options: NodeOptions, parts: NodeParts) -> Result<Self, StartError> {
        let config = options.validate()?;
        let NodeParts { clock, dial, incoming, random, seed, executor, boot, watcher } = parts;
        let (id, session) = (new_id(&random)?, new_id(&random)?);
        let data_dir = options.data.as_ref().map(|data| DataDir::open(data, boot)).transpose()?;
        let data_dir = data_dir.map(Arc::new);
        let old_handshake = options.old_handshake.clone();
        let timing = Arc::new(Timing::new(options.timers));
        let peers = Arc::new(PeerPool::new(dial, Arc::clone(&clock), old_handshake, timing));
        // The file's addresses come before those that the cluster has stored.
        options.peers.iter().for_each(|(name, address)| drop(peers.named(name, address)));
        let missing = options.peers.keys().filter(|name| **name != options.name).cloned();
        let (phase, _) = watch::channel(Phase::Waiting { missing: missing.collect() });
        let shutdown = CancellationToken::new();
        let inner = Arc::new(NodeInner {
            settings: Mutex::new(options.settings.clone()),
            fence: Fence::load(&options)?,
            time: Default::default(),
            options,
            config,
            clock,
            random,
            seed,
            executor,
            watcher,
            data_dir,
            session,
            peers,
            tasks: TaskTracker::new(),
            shutdown: shutdown.clone(),
            phase,
            conflicts: IdentityConflicts::default(),
            removed: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            has_room: Arc::new(AtomicBool::new(true)),
            forward_handler: OnceLock::new(),
            inspect_handler: OnceLock::new(),
            on_admitted: OnceLock::new(),
            state: Mutex::new(NodeState::new(id)),
            previous: Mutex::default(),
            recovery: Mutex::default(),
            membership_lock: tokio::sync::Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
        });
        let handler = Arc::new(NodeHandler(Arc::clone(&inner)));
        let peers = Arc::clone(&inner.peers);
        let identity_loaded = CancellationToken::new();
        let serving = serve(handler, peers, executor, incoming, shutdown.clone());
        let is_ready = identity_loaded.clone().cancelled_owned();
        let (until, node) = (shutdown.clone(), Arc::clone(&inner));
        let serving = async move {
            // Do not respond before the previous identity is loaded: peers would bootstrap without
            // its state.
            if until.run_until_cancelled(is_ready).await.is_some() {
                let always = async {
                    let (pings, freshness) =
                        (ping::ping_peers(&node), freshness::freshness_loop(&node));
                    let moves = rebalance::rebalance_loop(&node);
                    let recovery = recovery::recovery_loop(&node);
                    tokio::join!(pings, freshness, moves, recovery, hosting::hosting_loop(&node))
                };
                tokio::join!(serving, until.run_until_cancelled(always));
            }
        };
        let lifecycle = bootstrap::run_lifecycle(Arc::clone(&inner), identity_loaded);
        let lifecycle = async move { shutdown.run_until_cancelled(lifecycle).await.unwrap_or(()) };
        inner.tasks.spawn(with_seed(seed, Box::pin(serving)));
        inner.tasks.spawn(with_seed(seed.map(|seed| seed.rotate_left(32)), Box::pin(lifecycle)));
        Ok(Self { inner })
    }

    /// Watches the node's lifecycle phase.
    pub fn phase(&self) -> watch::Receiver<Phase> {
        self.inner.phase.subscribe()
    }

    /// This incarnation's id. It changes if a failed bootstrap is abandoned.
    pub fn id(&self) -> NodeId {
        self.inner.state.lock().id
    }

    /// Whether the node was removed, which makes its state invalid.
    pub fn is_removed(&self) -> bool {
        self.inner.is_removed()
    }

    /// This process's session id for batch deduplication. Unique even among processes that resume
    /// as the same node.
    pub fn session(&self) -> u64 {
        self.inner.session
    }

    /// The cluster's spec, once there is a cluster.
    pub fn spec(&self) -> Option<Arc<ClusterSpec>> {
        self.inner.running().map(|running| running.membership.spec())
    }

    /// This node's replica of a group.
    pub fn group(&self, id: GroupId) -> Option<Arc<Group>> {
        self.inner.running()?.group(id)
    }

    /// Sleeps for at most `length`, so that periodic work shares the wake-ups of the heartbeats.
    pub fn pause(&self, length: Duration) -> tokio::time::Sleep {
        self.inner.peers.timing().sleep(length)
    }

    /// A group, once there is a cluster.
    pub fn slot(&self, id: GroupId) -> Option<Arc<GroupSlot>> {
        self.inner.running()?.slot(id).cloned()
    }

    /// Why this member should get no calls.
    pub fn unready_reason(&self) -> Option<String> {
        self.inner.running()?.unready.lock().clone()
    }

    /// Reports this member as unready from now on, so that the others stop counting on it.
    pub fn start_draining(&self) {
        self.inner.draining.store(true, Ordering::Relaxed);
    }

    /// Why this node cannot write to its data directory; `None` if it can.
    pub fn disk_fault(&self) -> Option<String> {
        self.inner.running()?.disk_fault()
    }

    /// This node's timeouts.
    pub(crate) fn timing(&self) -> Arc<Timing> {
        Arc::clone(self.inner.peers.timing())
    }

    /// The forwarder to group leaders, once there is a cluster.
    pub fn forwarder(&self) -> Option<Arc<Forwarder>> {
        self.inner.running().map(|running| Arc::clone(&running.forwarder))
    }

    /// Sets, once, the handler for forwarded batches. Until then they fail with "not leader".
    pub fn set_forward_handler(&self, forwarded: Arc<dyn ForwardHandler>) {
        let _ = self.inner.forward_handler.set(forwarded);
    }

    /// Sets, once, the handler for other members' inspections. Until then they fail.
    pub fn set_inspect_handler(&self, handler: Arc<dyn InspectHandler>) {
        let _ = self.inner.inspect_handler.set(handler);
    }

    /// Sends `query` to every other member's [`InspectHandler`]. May be called on any runtime.
    pub async fn inspect_peers(&self, query: String) -> Vec<Inspection> {
        let inner = Arc::clone(&self.inner);
        let answers = async move { inspect::inspect_peers(&inner, &query).await };
        self.inner.tasks.spawn_on(answers, &self.inner.runtime).await.unwrap_or_default()
    }

    /// Sets, once, the callback for each incarnation that this node admits as group 0's leader. It
    /// must not block.
    pub fn on_admitted(&self, callback: impl Fn(&Admission) + Send + Sync + 'static) {
        let _ = self.inner.on_admitted.set(Arc::new(callback));
    }

    /// The cluster's status, for operators.
    pub fn status(&self) -> ClusterStatus {
        member_status::status(&self.inner)
    }

    /// An injected bug: the node reuses the id and membership of a dead incarnation.
    #[cfg(test)]
    pub(crate) async fn impersonate(&self, old: NodeId, spec: ClusterSpec) {
        self.inner.state.lock().id = old;
        drop(self.inner.become_member(spec, InitialState::FromLeader(None)).await);
    }

    /// Changes who belongs to the cluster, or who leads a group. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// [`ChangeError`].
    pub async fn change(&self, change: ClusterChange) -> Result<(), ChangeError> {
        let inner = Arc::clone(&self.inner);
        let result = async move { admin::submit_change(&inner, change).await };
        let result = self.inner.tasks.spawn_on(result, &self.inner.runtime).await;
        result.unwrap_or(Err(ChangeError::NoResponse))
    }

    /// An immutable view of this node's group 0 records, once there is a cluster.
    /// [`ApplyWatcher::on_records_written`](crate::machine::ApplyWatcher::on_records_written)
    /// reports later writes.
    pub fn records(&self) -> Option<Records> {
        let meta = self.group(META_GROUP)?;
        meta.machine().read(|machine| machine.meta().map(MetaState::records).cloned())
    }

    /// Applies the writes atomically through group 0's leader and returns their revision. This
    /// node's [`Cluster::records`] have them by then. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// [`WriteError`].
    pub async fn write(&self, writes: Vec<RecordWrite>) -> Result<u64, WriteError> {
        let inner = Arc::clone(&self.inner);
        let written = async move { record_writes::write(&inner, writes).await };
        let written = self.inner.tasks.spawn_on(written, &self.inner.runtime).await;
        written.unwrap_or(Err(WriteError::NoResponse))
    }

    /// How long ago this node provably had all committed entries of group 0; `None` if never. A few
    /// hundred milliseconds when healthy.
    pub fn meta_age(&self) -> Option<Duration> {
        let fresh = *self.inner.running()?.heartbeats.fresh.lock();
        Some(fresh?.age(self.inner.clock.monotonic()))
    }

    /// Saves the newest replica of every group into `dir`, which must be empty or absent, and returns
    /// the groups that may be stale. May be called on any runtime.
    ///
    /// # Errors
    ///
    /// A message that says why the snapshot failed.
    pub async fn snapshot(&self, dir: PathBuf) -> Result<Vec<GroupId>, String> {
        let inner = Arc::clone(&self.inner);
        let result = async move { cluster_snapshot::write_snapshot(&inner, dir).await };
        let result = self.inner.tasks.spawn_on(result, &self.inner.runtime).await;
        result.unwrap_or_else(|error| Err(error.to_string()))
    }

    /// Keeps this node's stop from costing the cluster its majority, by removing absent members
    /// or by handing its replicas over. Call it after the last decision.
    pub async fn leave(&self) {
        auto_join::leave(&self.inner).await;
    }

    /// Whether this node joined by itself and was removed, so that only a restart is missing.
    pub fn needs_restart(&self) -> bool {
        self.is_removed() && self.inner.options.is_unlisted(&self.inner.options.name)
    }

    /// Transfers leadership of this node's groups, so that its shutdown causes no election. Takes
    /// at most a second and a few round trips; groups that cannot be transferred stay.
    pub async fn transfer_leadership(&self) {
        if let Some(running) = self.inner.running() {
            step_down::transfer_all(&running).await;
        }
    }

    /// Ends every task of the node.
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        self.inner.stop().await;
        self.inner.tasks.close();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.inner.tasks.wait()).await.is_err() {
            log!(events::CLUSTER_NOT_STOPPED, "timed out stopping the cluster's background tasks");
        }
    }
}
