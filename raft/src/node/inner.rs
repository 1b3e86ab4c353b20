//! A node's shared state, before and after it becomes a member.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use openraft::Config;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_core::time::Clock;
use tollgate_core::time_range::SharedTime;

use super::admission::OnAdmitted;
use super::conflicts::IdentityConflicts;
use super::data_dir::DataDir;
use super::data_dir::write_error;
use super::fencing::Fence;
use super::groups::{RunningGroups, StoredGroups};
use super::inherited::InheritedState;
use super::inspect::InspectHandler;
use super::options::{NodeOptions, Random, StartError};
use super::previous::PreviousLogs;
use super::recovery::RecoveryState;
use super::settings::Settings;
use super::{ForwardHandler, Phase};
use crate::bootstrap::LocalNode;
use crate::events::{self, log};
use crate::group::GroupId;
use crate::machine::ApplyWatcher;
use crate::meta::{ClusterId, ClusterSpec, Incarnation, META_GROUP};
use crate::network::{Peer, PeerPool};
use crate::snapshot::BlockingExecutor;
use crate::types::{LogId, NodeId};

/// The state that a node's tasks share.
pub(super) struct NodeInner {
    pub(super) options: NodeOptions,
    pub(super) settings: Mutex<Settings>,
    pub(super) config: Arc<Config>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) random: Random,
    pub(super) seed: Option<u64>,
    pub(super) executor: BlockingExecutor,
    pub(super) watcher: Arc<dyn Fn(GroupId) -> Arc<dyn ApplyWatcher> + Send + Sync>,
    /// Nothing, if everything is in memory.
    pub(super) data_dir: Option<Arc<DataDir>>,
    /// This process's session id for batch deduplication.
    pub(super) session: u64,
    pub(super) peers: Arc<PeerPool>,
    pub(super) tasks: TaskTracker,
    pub(super) shutdown: CancellationToken,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) conflicts: IdentityConflicts,
    pub(super) fence: Fence,
    pub(super) time: SharedTime,
    /// Whether this node was removed from its cluster.
    pub(super) removed: AtomicBool,
    /// The process has begun its shutdown.
    pub(super) draining: AtomicBool,
    /// Whether this node has the CPU to lead all groups.
    pub(super) has_room: Arc<AtomicBool>,
    pub(super) forward_handler: OnceLock<Arc<dyn ForwardHandler>>,
    pub(super) inspect_handler: OnceLock<Arc<dyn InspectHandler>>,
    pub(super) on_admitted: OnceLock<OnAdmitted>,
    pub(super) state: Mutex<NodeState>,
    /// The logs of earlier incarnations, oldest first.
    pub(super) previous: Mutex<Vec<PreviousLogs>>,
    pub(super) recovery: Mutex<RecoveryState>,
    /// Held while the node takes up or abandons a membership, or changes members or replicas.
    pub(super) membership_lock: tokio::sync::Mutex<()>,
    /// The runtime of all this node's tasks.
    pub(super) runtime: tokio::runtime::Handle,
}

pub(super) struct NodeState {
    pub(super) id: NodeId,
    /// This process's previous incarnation, whose calls may still arrive.
    pub(super) former_id: Option<NodeId>,
    pub(super) running: Option<Arc<RunningGroups>>,
    /// State inherited from an earlier cluster.
    pub(super) inherited: Option<Arc<InheritedState>>,
}

impl NodeState {
    pub(super) const fn new(id: NodeId) -> Self {
        Self { id, former_id: None, running: None, inherited: None }
    }

    pub(super) const fn replace_id(&mut self, id: NodeId) {
        self.former_id = Some(std::mem::replace(&mut self.id, id));
    }
}

/// The initial state of a member's group 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InitialState {
    /// This node's inherited state: it is the bootstrapper.
    Inherited,
    /// Empty. The leader replicates the state, past this entry.
    FromLeader(Option<LogId>),
}

/// A random incarnation id, with a collision chance of one in 2⁶⁴.
pub(super) fn new_id(random: &Random) -> Result<NodeId, StartError> {
    loop {
        let mut bytes = [0; 8];
        random(&mut bytes)?;
        match u64::from_le_bytes(bytes) {
            0 => {}
            id => return Ok(id),
        }
    }
}

impl NodeInner {
    pub(super) fn local(&self) -> LocalNode {
        let NodeOptions { name, peers, .. } = &self.options;
        let stored_origin = self.stored_origin();
        let id = self.state.lock().id;
        LocalNode { name: name.clone(), id, peers: peers.clone(), stored_origin }
    }

    /// [`NodeInner::local`], also with the members that joined after this node read its file.
    pub(super) fn local_with_members(&self) -> LocalNode {
        let (mut local, spec) =
            (self.local(), self.running().map(|running| running.membership.spec()));
        for Incarnation { member, .. } in spec.iter().flat_map(|spec| spec.members()) {
            local.peers.entry(member.name.clone()).or_insert_with(|| member.address.clone());
        }
        local
    }

    /// The peers of [`NodeInner::local_with_members`] by name, including this node.
    pub(super) fn known_peers(&self) -> BTreeMap<String, Arc<Peer>> {
        let peers = self.local_with_members().peers.into_iter();
        peers
            .map(|(name, address)| {
                let peer = self.peers.named(&name, &address);
                (name, peer)
            })
            .collect()
    }

    /// Whether this node runs group 0 for itself, and can never have peers.
    pub(super) fn is_single(&self) -> bool {
        self.options.peers.len() == 1
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    pub(super) fn running(&self) -> Option<Arc<RunningGroups>> {
        self.state.lock().running.clone()
    }

    /// Starts the groups of `spec`, once.
    pub(super) async fn become_member(
        &self,
        spec: ClusterSpec,
        initial: InitialState,
    ) -> Result<Arc<RunningGroups>, String> {
        let _guard = self.membership_lock.lock().await;
        let (id, running) = {
            let state = self.state.lock();
            (state.id, state.running.clone())
        };
        match running {
            Some(running) if running.cluster == spec.cluster() => return Ok(running),
            Some(running) => {
                return Err(format!("the node is already a member of cluster {}", running.cluster));
            }
            None if self.shutdown.is_cancelled() => return Err("the node is shutting down".into()),
            None => {}
        }
        let cluster = spec.cluster();
        let inherited =
            self.state.lock().inherited.clone().filter(|_| initial == InitialState::Inherited);
        let starts_after = match initial {
            InitialState::Inherited => inherited.as_ref().map(|inherited| inherited.position.last),
            InitialState::FromLeader(last) => last,
        };
        self.set_aside().await?;
        let mut storage = StoredGroups::default();
        for group in
            (META_GROUP..=spec.groups()).filter(|it| spec.is_holder(&self.options.name, *it))
        {
            let next = self.open_group(cluster, group).await;
            storage.replicas.insert(group, next.map_err(|error| error.to_string())?);
        }
        // After the logs and before their first entry, so that either without the other is damage.
        self.write_identity(cluster, id).await?;
        if let Some((inherited, meta)) = inherited.zip(storage.replicas.get_mut(&META_GROUP)) {
            let seeded = inherited.seed(&spec, meta, id).await;
            seeded
                .map_err(|error| format!("cannot restore the stored cluster metadata: {error}"))?;
        }
        let running = RunningGroups::start(self, id, spec, starts_after, storage).await?;
        running.open();
        self.state.lock().running = Some(Arc::clone(&running));
        self.phase.send_replace(Phase::Bootstrapped);
        Ok(running)
    }

    /// Records that the incarnation `id` runs in the data directory.
    pub(super) async fn write_identity(
        &self,
        cluster: ClusterId,
        id: NodeId,
    ) -> Result<(), String> {
        let Some(files) = self.data_dir.clone() else { return Ok(()) };
        let name = self.options.name.clone();
        self.executor
            .run(move || files.write_identity(cluster, &name, id, false))
            .await
            .map_err(write_error)
    }

    /// Stops the groups and records a clean shutdown.
    pub(super) async fn stop(&self) {
        let Some(running) = self.running() else { return };
        let is_clean = running.stop().await;
        running.repair().await;
        // A stop during `abandon` must not bring the identity back.
        let is_current =
            |files: &Arc<DataDir>| files.has_run() && running.outdated_groups.lock().is_empty();
        let Some(data_dir) = self.data_dir.clone().filter(is_current) else { return };
        if !is_clean {
            log!(
                events::DATA_NOT_CLOSED,
                "cannot close the data directory cleanly; the next start runs crash recovery"
            );
            return;
        }
        let (cluster, id, name) = (running.cluster, running.id, self.options.name.clone());
        if let Err(error) =
            self.executor.run(move || data_dir.write_identity(cluster, &name, id, true)).await
        {
            log!(
                events::DATA_NOT_CLOSED,
                %error,
                "cannot close the data directory cleanly; the next start runs crash recovery"
            );
        }
        // Nothing is lost if the process is ended meanwhile.
        running.compact().await;
    }

    /// Becomes a new incarnation, unless this one has groups.
    pub(super) async fn renew_id(&self) -> Result<(), String> {
        let _guard = self.membership_lock.lock().await;
        let mut state = self.state.lock();
        if state.running.is_none() {
            state.replace_id(new_id(&self.random).map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    /// Abandons a membership that never took effect. This is as safe as a process exit, because the
    /// id is never reused. Its group 0 becomes the node's inherited state.
    pub(super) async fn abandon(&self, running: &RunningGroups) -> Result<(), String> {
        let _guard = self.membership_lock.lock().await;
        let id = new_id(&self.random).map_err(|error| error.to_string())?;
        running.stop().await;
        self.inherit(InheritedState::from_group(&running.meta));
        self.keep_logs(running).await?;
        let mut state = self.state.lock();
        state.running = None;
        state.replace_id(id);
        Ok(())
    }
}
