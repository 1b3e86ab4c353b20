//! A node's shared state and its handler for peer RPCs, before and after it becomes a member.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::Config;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_proto::peer as message;
use tonic::Status;

use super::admin;
use super::admission::{OnAdmitted, admit};
use super::conflicts::IdentityConflicts;
use super::data_dir::DataDir;
use super::groups::RunningGroups;
use super::inherited::Inheritance;
use super::inspect::{self, InspectHandler};
use super::options::{NodeOptions, Random, StartError};
use super::{ForwardHandler, Phase, record_writes};
use crate::bootstrap::{InheritedPosition, LocalNode, rank};
use crate::codec;
use crate::group::{Committed, Group, GroupId, ProposeError};
use crate::machine::ApplyWatcher;
use crate::meta::{ClusterId, ClusterSpec, META_GROUP};
use crate::network::{PeerHandler, PeerPool, misrouted};
use crate::progress::LeaderCommit;
#[cfg(test)]
use crate::sim::bugs::{self, InjectedBug};
use crate::snapshot::BlockingExecutor;
use crate::types::{LogId, NodeId};
use tollgate_core::time::{Clock, saturating_nanos};

/// This node.
pub(super) struct NodeInner {
    pub(super) options: NodeOptions,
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
    /// It was a member, and is none any more.
    pub(super) removed: AtomicBool,
    pub(super) forward_handler: OnceLock<Arc<dyn ForwardHandler>>,
    pub(super) inspect_handler: OnceLock<Arc<dyn InspectHandler>>,
    pub(super) on_admitted: OnceLock<OnAdmitted>,
    pub(super) state: Mutex<NodeState>,
    /// Held while the node takes up or abandons a membership.
    pub(super) membership_lock: tokio::sync::Mutex<()>,
    /// The runtime of all its tasks.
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
            Some(running) => return Err(format!("a member of {}", running.cluster)),
            None if self.shutdown.is_cancelled() => return Err("ending".into()),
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
        let mut storage = Vec::new();
        for group in META_GROUP..=spec.groups() {
            let next = self.open_group(cluster, group).await;
            let mut next = next.map_err(|error| error.to_string())?;
            if let Some(inherited) = inherited.as_ref().filter(|_| group == META_GROUP) {
                let result = inherited.seed(&spec, &mut next, id).await;
                result.map_err(|error| format!("group 0 was not started: {error}"))?;
            }
            storage.push(next);
        }
        let running =
            RunningGroups::start(self, id, spec, starts_after, storage, &self.config).await?;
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
        result.await.map_err(|error| format!("the data folder cannot be written: {error}"))?;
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
            // Event: The node did not record a clean shutdown.
            // Action: Check the disk. The next start recovers as after a crash.
            tracing::warn!(event = "data_not_closed");
            return;
        }
        let (cluster, id, name) = (running.cluster, running.id, self.options.name.clone());
        if let Err(error) =
            self.executor.run(move || data_dir.write_identity(cluster, &name, id, true)).await
        {
            tracing::warn!(event = "data_not_closed", %error);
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
        if let Some(meta) = running.groups.first() {
            self.inherit_from(meta);
        }
        let mut state = self.state.lock();
        state.running = None;
        state.id = id;
        Ok(())
    }

    /// The sender need not be a known member: a new one may become leader before its join entry
    /// arrives here, and only it can deliver that entry.
    fn running_for(&self, route: &message::Route) -> Result<Arc<RunningGroups>, Status> {
        let running = self.running().ok_or_else(|| misrouted("a member of no cluster"))?;
        if ClusterId::from_bytes(&route.cluster) != Some(running.cluster) {
            return Err(misrouted("another cluster"));
        }
        if route.to != running.id {
            return Err(misrouted("another incarnation of this node"));
        }
        if !running.is_open() {
            return Err(misrouted("it does not know yet whether it is still this incarnation"));
        }
        Ok(running)
    }

    /// Validates a peer's bootstrap request.
    fn validate_bootstrap(
        &self,
        request: message::BootstrapRequest,
    ) -> Result<(ClusterSpec, Option<LogId>), String> {
        let local = self.local();
        let spec = request.spec.ok_or("no spec")?;
        let spec = ClusterSpec::from_message(spec).map_err(|error| error.to_string())?;
        if spec.level() > self.options.level() {
            return Err(format!("this node does not know feature level {}", spec.level()));
        }
        if spec.member(request.from).is_none() {
            return Err("the bootstrapper is not among the members".into());
        }
        if spec.member(local.id).is_none_or(|member| member.name != local.name) {
            return Err("this incarnation is not among the members".into());
        }
        let names = spec.members().iter().map(|incarnation| &incarnation.member.name);
        let names_match = names.eq(local.peers.keys());
        #[cfg(test)]
        let names_match = names_match || bugs::is_active(InjectedBug::DoubleBootstrap);
        if !names_match {
            return Err("the members differ from those configured on this node".into());
        }
        Ok((
            spec,
            request.inherited.and_then(InheritedPosition::from_message).map(|after| after.last),
        ))
    }

    /// Whether this node outranks the bootstrapper: newer state, or equal state and a smaller name.
    fn outranks(&self, request: &message::BootstrapRequest) -> bool {
        let members = request.spec.iter().flat_map(|spec| &spec.members);
        let bootstrapper = members.clone().find(|member| member.id == request.from);
        let Some(bootstrapper) = bootstrapper else { return false };
        let inherited = self.state.lock().inheritance.inherited.clone();
        let (local, theirs) = (
            inherited.map(|inherited| inherited.position),
            request.inherited.clone().and_then(InheritedPosition::from_message),
        );
        let is_other =
            matches!((local, theirs), (Some(local), Some(theirs)) if local.origin != theirs.origin);
        is_other || rank(&self.options.name, local) > rank(&bootstrapper.name, theirs)
    }
}

/// [`NodeInner`] as the peer service needs it.
pub(super) struct NodeHandler(pub(super) Arc<NodeInner>);

impl PeerHandler for NodeHandler {
    fn group(&self, route: &message::Route) -> Result<Arc<Group>, Status> {
        let running = self.0.running_for(route)?;
        running.group(route.group).cloned().ok_or_else(|| misrouted("no such group"))
    }

    fn check_route(&self, route: &message::Route) -> Result<(), Status> {
        self.0.running_for(route).map(drop)
    }

    fn is_member(&self, group: Option<GroupId>, id: NodeId) -> bool {
        self.0.running().is_some_and(|running| running.has_member(group, id))
    }

    fn hello(&self, request: message::HelloRequest) -> message::HelloResponse {
        let local = self.0.local();
        self.0.conflicts.observe(&local, &request, self.0.clock.monotonic());
        let running = self.0.running();
        let inheritance =
            self.0.state.lock().inheritance.inherited.clone().filter(|_| running.is_none());
        let groups = || running.iter().flat_map(|running| &running.groups);
        let positions = |of: NodeId| {
            let log = move |group: &Arc<Group>| {
                let last = Some(codec::log_id(&group.last_known_log(of)?));
                Some(message::LogPosition { group: group.id(), last })
            };
            groups().filter_map(log).collect()
        };
        let leader_commit = groups().next().and_then(|meta| meta.leader_state());
        let is_leaderless = running.as_ref().is_some_and(|running| running.is_leaderless());
        let unreachable = self.0.peers.contacts.lock().unreachable.clone();
        let unreachable =
            unreachable.into_iter().map(|(name, reason)| message::Unreachable { name, reason });
        let (observed_logs, own_logs) = (positions(request.id), positions(local.id));
        // A removed node has nothing that others could join or go on from.
        let member = running.as_ref().filter(|_| !self.0.is_removed());
        let spec = member.map(|running| running.membership.spec());
        message::HelloResponse {
            name: local.name,
            id: local.id,
            names: local.peers.into_keys().collect(),
            cluster: spec
                .as_ref()
                .map_or_else(Bytes::new, |spec| spec.cluster().to_bytes().to_vec().into()),
            members: spec.iter().flat_map(|spec| spec.members()).map(|member| member.id).collect(),
            ever_initialised: running.is_some(),
            revision: spec.map_or(0, |spec| spec.revision()),
            level: self.0.options.level(),
            wall: self.0.clock.wall().as_nanos(),
            times: running.map_or_else(Vec::new, |running| running.times(&*self.0.clock)),
            inherited: inheritance.map(|inherited| inherited.position.to_message()),
            observed_logs,
            own_logs,
            leader_commit: leader_commit.map(|LeaderCommit { committed, elapsed }| {
                message::LeaderCommit {
                    committed: Some(codec::log_id(&committed)),
                    elapsed: saturating_nanos(elapsed),
                }
            }),
            unreachable: unreachable.collect(),
            is_leaderless,
        }
    }

    fn bootstrap(
        &self,
        request: message::BootstrapRequest,
    ) -> BoxFuture<'static, message::BootstrapResponse> {
        let node = Arc::clone(&self.0);
        Box::pin(async move {
            if node.outranks(&request) {
                let refused = "this node has more state than the bootstrapper".into();
                return message::BootstrapResponse { refused, is_outdated: true };
            }
            let result = match node.validate_bootstrap(request) {
                Ok((spec, after)) => {
                    node.become_member(spec, InitialState::FromLeader(after)).await.map(drop)
                }
                Err(reason) => Err(reason),
            };
            message::BootstrapResponse {
                refused: result.err().unwrap_or_default(),
                is_outdated: false,
            }
        })
    }

    fn join(
        &self,
        request: message::JoinRequest,
    ) -> BoxFuture<'static, Result<message::JoinResponse, Status>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { admit(&node, request).await })
    }

    fn change(
        &self,
        request: message::ChangeRequest,
    ) -> BoxFuture<'static, Result<message::ChangeResponse, Status>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { admin::handle_change(&node, request).await })
    }

    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, Status>> {
        inspect::handle(&self.0, query)
    }

    fn forwarded(
        &self,
        from: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        if group == META_GROUP {
            let node = Arc::clone(&self.0);
            return Box::pin(async move { record_writes::handle_forwarded(&node, batch).await });
        }
        match self.0.forward_handler.get() {
            Some(forwarded) => forwarded.forwarded(from, group, batch),
            None => Box::pin(async { Err(ProposeError::NotLeader(None)) }),
        }
    }
}
