//! The simulation harness: nodes in one thread, with seeded network, time and clocks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tollgate_core::command::GroupBounds;
use tollgate_core::key::KeySecret;

use super::bugs::{self, InjectedBug};
use super::clock::{NodeClock, TrueTime};
use super::disk::{Disk, Survives};
use super::history::{SharedHistory, host_name};
use super::invariants;
use super::keys::{SimLimit, limits};
use super::moves::{REPLACE_AFTER, Shape};
use super::network::Network;
use super::recording::{LossyForward, Recorder, RecordingGroup};
use super::rng::SimRng;
use super::run::run_caller;
use super::sockets::{Register, Sockets};
use super::workload::{Caller, WorkloadState};
use crate::durable::Durability;
use crate::gateway::group_handle::RaftGroupHandle;
use crate::gateway::{self, DENIALS_MAX, DenialCache, Gateway};
use crate::network::{Accepted, OldHandshake};
use crate::node::fixture::{PORT, listen};
use crate::node::{AutoJoin, Cluster, NodeOptions, NodeParts, Phase, Random, Settings, Timers};
use crate::snapshot::BlockingExecutor;
use crate::types::NodeId;

/// Groups of counters.
pub(super) const GROUPS: u32 = 2;

/// The store's capacity: more than any run needs, because an evicted bucket could admit hits again.
const BOUNDS: GroupBounds =
    GroupBounds { keys_max: 65_536, bytes_max: 32 << 20, reservations_max: 2_000 };

/// An action on hosts, executed by the simulation loop.
#[derive(Clone, Copy, Debug)]
pub(super) enum HostCommand {
    Crash(usize, Survives),
    Bounce(usize),
    /// Nothing is left of the cluster.
    Reset,
    /// The time that messages take between two nodes at most, beyond their link's latency.
    Slow(usize, usize, Duration),
}

/// One host, across its restarts.
pub(super) struct Host {
    pub(super) clock: Arc<NodeClock>,
    pub(super) disk: Disk,
    pub(super) state: Mutex<HostProcess>,
}

/// A host's latest process.
#[derive(Default)]
pub(super) struct HostProcess {
    pub(super) cluster: Option<Cluster>,
    pub(super) caller: Option<Caller>,
    /// The last member here was lost, and nothing has its place yet.
    pub(super) is_lost: bool,
    /// A process is to run.
    pub(super) is_up: bool,
    id: Option<NodeId>,
}

/// The state that a run's tasks share.
pub(super) struct Harness {
    pub(super) hosts: Vec<Host>,
    pub(super) network: Network,
    pub(super) true_time: TrueTime,
    pub(super) history: SharedHistory,
    pub(super) commands: Mutex<Vec<HostCommand>>,
    /// Whether the workload is running.
    pub(super) is_calling: AtomicBool,
    /// Whether nodes lose some responses to their batches.
    pub(super) loses_responses: Arc<AtomicBool>,
    pub(super) durability: Durability,
    /// Set in a run with moves.
    pub(super) shape: Option<Shape>,
    /// Held while processes are being stopped.
    pub(super) crash_lock: tokio::sync::Mutex<()>,
    limits: Arc<Vec<SimLimit>>,
    workload: Arc<Mutex<WorkloadState>>,
    rng: Mutex<SimRng>,
}

impl Harness {
    pub(super) fn new(nodes: usize, shape: Option<Shape>, rng: &mut SimRng) -> Arc<Self> {
        let durability = *rng.pick(&[Durability::Memory, Durability::Os, Durability::Disk]);
        let host = |_| Host {
            clock: Arc::new(NodeClock::new(rng)),
            disk: Disk::new(durability),
            state: Mutex::new(HostProcess { is_up: true, ..HostProcess::default() }),
        };
        let hosts = (0..nodes).map(host).collect();
        Arc::new(Self {
            hosts,
            network: Network::draw(nodes, rng),
            true_time: TrueTime::default(),
            history: SharedHistory::default(),
            commands: Mutex::default(),
            is_calling: AtomicBool::new(true),
            loses_responses: Arc::new(AtomicBool::new(true)),
            durability,
            shape,
            crash_lock: tokio::sync::Mutex::default(),
            limits: Arc::new(limits(rng, u16::try_from(GROUPS).unwrap())),
            workload: Arc::default(),
            rng: Mutex::new(rng.fork()),
        })
    }

    pub(super) fn event(&self, what: String) {
        self.history.lock().event(what);
    }

    /// Hosts on which a member runs, or is to be one at bootstrap.
    pub(super) fn alive(&self) -> Vec<usize> {
        let is_alive = |host: &usize| !self.hosts[*host].state.lock().is_lost;
        (0..self.hosts.len()).filter(is_alive).collect()
    }

    pub(super) fn cluster(&self, host: usize) -> Option<Cluster> {
        self.hosts[host].state.lock().cluster.clone()
    }

    pub(super) fn caller(&self, host: usize) -> Option<Caller> {
        self.hosts[host].state.lock().caller.clone()
    }

    /// The host of an incarnation.
    pub(super) fn host_of(&self, id: NodeId) -> Option<usize> {
        (0..self.hosts.len()).find(|host| self.hosts[*host].state.lock().id == Some(id))
    }

    /// Hosts whose node is a member and answers.
    pub(super) fn members(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|host| self.caller(*host).is_some()).collect()
    }

    /// Ends a node's process; false if there is none.
    pub(super) fn crash(&self, host: usize, survives: Survives) -> bool {
        let mut state = self.hosts[host].state.lock();
        if !std::mem::take(&mut state.is_up) {
            return false;
        }
        let cluster = state.cluster.take();
        state.caller = None;
        // Delayed removals may have left fewer members than replicas.
        let is_sole_voter = cluster.as_ref().is_some_and(|cluster| {
            let mut groups = (1..=GROUPS).filter_map(|group| cluster.group(group));
            groups.any(|group| group.voter_count() == 1 && group.has_voter(cluster.id()))
        });
        let is_intact = match survives {
            Survives::Written => self.durability != Durability::Memory,
            Survives::Synced => self.durability == Durability::Disk,
            Survives::Nothing => false,
        };
        let mut history = self.history.lock();
        if !is_intact {
            state.is_lost = true;
            // This bug must be caught through the log instead.
            if !bugs::is_active(InjectedBug::IgnoredIdentity) {
                history.dead.extend(cluster.map(|cluster| cluster.id()));
            }
        }
        drop(state);
        history.event(format!("{} ends, and leaves: {survives:?}", host_name(host)));
        let replicas = self.shape.map_or(self.hosts.len(), |shape| shape.replicas as usize);
        if is_sole_voter || self.hosts.len() - self.members().len() > replicas / 2 {
            history.stops.push(self.true_time.now());
        }
        drop(history);
        self.commands.lock().push(HostCommand::Crash(host, survives));
        true
    }

    /// Starts a process where there is none.
    pub(super) fn start(&self, host: usize) {
        if !std::mem::replace(&mut self.hosts[host].state.lock().is_up, true) {
            self.event(format!("{} comes back", host_name(host)));
            self.commands.lock().push(HostCommand::Bounce(host));
        }
    }

    /// Checks the history up to the loss of a majority.
    pub(super) fn end_log(&self) {
        let mut history = self.history.lock();
        let violations = invariants::check(&history);
        history.violations.extend(violations);
        history.digests.clear();
        history.is_log_ended = true;
    }

    /// Checks the history up to a total loss, then resets it.
    pub(super) fn reset(&self) {
        self.end_log();
        self.history.lock().reset();
        *self.workload.lock() = WorkloadState::default();
    }

    /// Runs a host: an incarnation of its node, and its callers.
    pub(super) async fn run(self: Arc<Self>, host: usize) -> turmoil::Result {
        let (sockets, mut rng) = (Arc::<Sockets>::default(), self.rng.lock().fork());
        let denials = Arc::new(DenialCache::new(usize::try_from(GROUPS)?, DENIALS_MAX));
        let parts = self.parts(host, &denials, sockets.register(), &mut rng).await;
        let cluster = Cluster::start(self.options(host), parts)?;
        // So that the groups have one leader in some runs, and several in others.
        cluster.set_room(cluster.id().is_multiple_of(2));
        let (was_id, was_lost) = {
            let mut state = self.hosts[host].state.lock();
            state.cluster = Some(cluster.clone());
            (state.id.replace(cluster.id()), state.is_lost)
        };
        self.event(format!("{} starts as {}", host_name(host), cluster.id()));
        if let Some(old) = was_id
            && was_lost
            && bugs::is_active(InjectedBug::OldId)
        {
            self.impersonate(old, &cluster).await;
        }
        let mut phase = cluster.phase();
        phase.wait_for(|phase| *phase == Phase::Member).await?;
        let spec = cluster.spec().ok_or("a member of nothing")?;
        self.history.lock().record_member(host, spec.cluster());
        let (gateway, tasks) = self.gateway(host, &cluster, denials, &mut rng);
        cluster.set_forward_handler(Arc::clone(&gateway) as Arc<_>);
        let caller = Caller {
            host,
            gateway,
            clock: Arc::clone(&self.hosts[host].clock),
            true_time: self.true_time.clone(),
            round_trip: self.network.round_trip(),
            deadline_min: Duration::ZERO,
            pause_factor: self.shape.map_or(1, |shape| shape.hosts as u64 / 2),
            history: Arc::clone(&self.history),
            limits: Arc::clone(&self.limits),
            workload: Arc::clone(&self.workload),
        };
        {
            let mut state = self.hosts[host].state.lock();
            (state.caller, state.id) = (Some(caller.clone()), Some(cluster.id()));
            state.is_lost = false;
        }
        tokio::join!(tasks.run(), run_caller(Arc::clone(&self), caller, rng));
        if self.hosts[host].state.lock().is_up {
            return Err("the gateway ended".into());
        }
        // Its node was stopped gracefully, and its process ends in a moment.
        std::future::pending().await
    }

    /// An injected bug: reuses the previous incarnation's id and membership.
    async fn impersonate(&self, old: NodeId, cluster: &Cluster) {
        let current = self.alive().into_iter().find_map(|host| self.cluster(host)?.spec());
        if let Some(spec) = current {
            cluster.impersonate(old, (*spec).clone()).await;
        }
    }

    fn options(&self, host: usize) -> NodeOptions {
        let address = |host| (host_name(host).to_owned(), format!("{}:{PORT}", host_name(host)));
        let listed = self.shape.map_or(self.hosts.len(), |shape| shape.listed);
        let auto_join = AutoJoin { is_listed: host < listed, remove_after: REPLACE_AFTER * 2 };
        NodeOptions {
            name: host_name(host).into(),
            peers: (0..listed).chain([host]).map(address).collect(),
            auto_join: (listed < self.hosts.len()).then_some(auto_join),
            old_handshake: OldHandshake::default(),
            groups: GROUPS,
            settings: Settings {
                zone: self.shape.map(|shape| (host % shape.zones).to_string()).unwrap_or_default(),
                replicas: self.shape.map(|shape| shape.replicas),
                replace_after: REPLACE_AFTER,
                bounds: BOUNDS,
            },
            timers: Timers { heartbeat: Duration::from_millis(50), election: None },
            preferred_leaders: Vec::new(),
            data: Some(self.hosts[host].disk.data()),
            recover_from: None,
            requires_data: None,
            level_max: None,
        }
    }

    async fn parts(
        &self,
        host: usize,
        denials: &Arc<DenialCache>,
        register: Register,
        rng: &mut SimRng,
    ) -> NodeParts {
        let (history, denials) = (Arc::clone(&self.history), Arc::clone(denials));
        let bytes = Mutex::new(rng.fork());
        let random: Random = Arc::new(move |to| {
            to.fill_with(|| (bytes.lock().next_u64() >> 56) as u8);
            Ok(())
        });
        let watcher = move |group| {
            let (history, denials) = (Arc::clone(&history), Arc::clone(&denials));
            Arc::new(Recorder { host, group, history, denials }) as Arc<_>
        };
        let dial = self.network.dialer(Arc::clone(&register));
        let accept = move |accepted: Accepted| Accepted { io: register(accepted.io), ..accepted };
        NodeParts {
            clock: Arc::clone(&self.hosts[host].clock) as Arc<_>,
            dial,
            incoming: listen().await.map_ok(accept).boxed(),
            random,
            seed: Some(rng.next_u64()),
            executor: BlockingExecutor::Inline,
            boot: Some(self.hosts[host].disk.boot()),
            watcher: Arc::new(watcher),
        }
    }

    fn gateway(
        &self,
        host: usize,
        cluster: &Cluster,
        denials: Arc<DenialCache>,
        rng: &mut SimRng,
    ) -> (Arc<Gateway>, gateway::GatewayTasks) {
        let recording = |group| {
            Arc::new(RecordingGroup {
                group: Arc::new(RaftGroupHandle(cluster.slot(group).unwrap())),
                host,
                history: Arc::clone(&self.history),
                true_time: self.true_time.clone(),
            }) as Arc<_>
        };
        let forward = LossyForward {
            inner: cluster.forwarder().unwrap(),
            groups: (1..=GROUPS).map(recording).collect(),
            rng: Mutex::new(rng.fork()),
            duplicate_percent: 10,
            lost_percent: 3,
            loses_responses: Arc::clone(&self.loses_responses),
        };
        let parts = gateway::GatewayParts {
            me: cluster.id(),
            session: cluster.session(),
            groups: (1..=GROUPS).map(recording).collect(),
            forward: Arc::new(forward),
            clock: Arc::clone(&self.hosts[host].clock) as Arc<_>,
            clocks: cluster.clocks(),
            timing: cluster.timing(),
            capacity: cluster.capacity().unwrap(),
            secret: KeySecret::new([7; 16]),
            denials,
        };
        Gateway::new(parts, gateway::GatewayOptions::default())
    }
}
