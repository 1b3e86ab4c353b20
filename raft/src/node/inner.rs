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

use super::admission::OnAdmitted;
use super::conflicts::IdentityConflicts;
use super::data_dir::DataDir;
use super::groups::{RunningGroups, StoredGroups};
use super::inherited::Inheritance;
use super::inspect::InspectHandler;
use super::options::{NodeOptions, Random, StartError};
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
    /// Whether this node was removed from its cluster.
    pub(super) removed: AtomicBool,
    /// The process has begun its shutdown.
    pub(super) draining: AtomicBool,
    pub(super) forward_handler: OnceLock<Arc<dyn ForwardHandler>>,
    pub(super) inspect_handler: OnceLock<Arc<dyn InspectHandler>>,
    pub(super) on_admitted: OnceLock<OnAdmitted>,
    pub(super) state: Mutex<NodeState>,
    /// Held while the node takes up or abandons a membership, or changes members or replicas.
    pub(super) membership_lock: tokio::sync::Mutex<()>,
    /// The runtime of all this node's tasks.
    pub(super) runtime: tokio::runtime::Handle,
}

pub(super) struct NodeState {
    pub(super) id: NodeId,
    pub(super) running: Option<Arc<RunningGroups>>,
    /// State inherited from an earlier cluster.
    pub(super) inheritance: Inheritance,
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
        LocalNode { name: name.clone(), id: self.state.lock().id, peers: peers.clone() }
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
        let inherited = self
            .state
            .lock()
            .inheritance
            .inherited
            .clone()
            .filter(|_| initial == InitialState::Inherited);
        let starts_after = match initial {
            InitialState::Inherited => inherited.as_ref().map(|inherited| inherited.position.last),
            InitialState::FromLeader(last) => last,
        };
        self.prepare_data_dir(cluster, id).await?;
        let mut storage = StoredGroups::default();
        for group in
            (META_GROUP..=spec.groups()).filter(|it| spec.is_holder(&self.options.name, *it))
        {
            let next = self.open_group(cluster, group).await;
            let mut next = next.map_err(|error| error.to_string())?;
            if let Some(inherited) = inherited.as_ref().filter(|_| group == META_GROUP) {
                let result = inherited.seed(&spec, &mut next, id).await;
                result.map_err(|error| {
                    format!("cannot restore the stored cluster metadata: {error}")
                })?;
            }
            storage.replicas.insert(group, next);
        }
        let running = RunningGroups::start(self, id, spec, starts_after, storage).await?;
        running.open();
        self.state.lock().running = Some(Arc::clone(&running));
        self.phase.send_replace(Phase::Bootstrapped);
        Ok(running)
    }

    /// Sets the old groups aside and writes the new identity.
    pub(super) async fn prepare_data_dir(
        &self,
        cluster: ClusterId,
        id: NodeId,
    ) -> Result<(), String> {
        let Some(data_dir) = self.data_dir.clone() else { return Ok(()) };
        let name = self.options.name.clone();
        let is_aside = self.state.lock().inheritance.is_aside;
        let result = self.executor.run(move || {
            data_dir.set_aside(is_aside)?;
            data_dir.write_identity(cluster, &name, id, false)
        });
        result.await.map_err(|error| format!("cannot write to the data directory: {error}"))?;
        let inheritance = &mut self.state.lock().inheritance;
        inheritance.is_aside = inheritance.inherited.is_some();
        Ok(())
    }

    /// Stops the groups and records a clean shutdown.
    pub(super) async fn stop(&self) {
        let Some(running) = self.running() else { return };
        let is_clean = running.stop().await;
        let Some(data_dir) = self.data_dir.clone() else { return };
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

    /// Abandons a membership that never took effect. This is as safe as a process exit, because the
    /// id is never reused. Its group 0 becomes the node's inherited state.
    pub(super) async fn abandon(&self, running: &RunningGroups) -> Result<(), StartError> {
        let _guard = self.membership_lock.lock().await;
        let id = new_id(&self.random)?;
        // Its files are put aside when the node is a member again, or read in vain at the next
        // start.
        running.stop().await;
        self.inherit_from(&running.meta);
        let mut state = self.state.lock();
        state.running = None;
        state.id = id;
        Ok(())
    }
}
