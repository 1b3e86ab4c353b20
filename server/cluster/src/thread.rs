//! The threads that run a node's Raft groups.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::Builder;
use tokio_util::sync::CancellationToken;
use tollgate_core::time::Clock;
use tollgate_raft::durable::Durability;
use tollgate_raft::gateway::group_handle::watcher_factory;
use tollgate_raft::gateway::{self, DenialCache, Gateway};
use tollgate_raft::group::GroupId;
use tollgate_raft::machine::ApplyWatcher;
use tollgate_raft::meta::META_GROUP;
use tollgate_raft::node::{
    Admission, AutoJoin, Cluster, NodeOptions, NodeParts, Phase, system_random,
};
use tollgate_raft::snapshot::BlockingExecutor;
use tollgate_registry::Registry;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent};
use tollgate_runtime::host::Host;
use tollgate_runtime::os::boot_id;
use tollgate_runtime::systemd;

use super::diagnostics::{JoinProgress, WaitLog, problems};
use super::room::LoadMeter;
use super::{JoinError, PeerTransport, ReplicatedLedger};
use crate::events::{self, log};

/// How often a node logs that it waits for peers.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Up to this many workers, the first one shares a thread with the groups. Waking another thread
/// would cost more than its core adds.
const SHARED_WORKERS_MAX: usize = 2;

/// A thread with its own runtime, running until stopped. With many cores, the runtime spreads the
/// groups' tasks over further threads.
pub(super) struct ClusterThread {
    pub(super) host: Option<Host>,
    shutdown: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

type StartResult = anyhow::Result<Arc<ReplicatedLedger>>;

/// The start of a member, which the main thread waits for.
struct Joining {
    sender: mpsc::Sender<StartResult>,
    progress: JoinProgress,
    workers: usize,
}

impl ClusterThread {
    /// Starts the thread and waits until the node is a member.
    pub(super) fn start(
        options: NodeOptions,
        peers: PeerTransport,
        clock: Arc<dyn Clock>,
        registry: Arc<Registry>,
        progress: JoinProgress,
        workers: usize,
    ) -> anyhow::Result<(Self, Arc<ReplicatedLedger>)> {
        let shutdown = CancellationToken::new();
        let (sender, started) = mpsc::channel();
        let (host, hosting) = Host::new();
        let host = (workers <= SHARED_WORKERS_MAX).then_some(host);
        let threads = if host.is_some() { 1 } else { workers };
        // More threads than groups would only wake each other.
        let mut runtime = match threads.min(options.groups as usize) {
            1 => Builder::new_current_thread(),
            threads => {
                let (mut builder, next) = (Builder::new_multi_thread(), AtomicUsize::new(0));
                let name = move || format!("cluster-{}", next.fetch_add(1, Ordering::Relaxed));
                builder.worker_threads(threads).thread_name_fn(name);
                builder
            }
        };
        let runtime = runtime.enable_all().build()?;
        let (until, joining) = (shutdown.clone(), Joining { sender, progress, workers });
        let body = move || {
            // As a task, because every timer of a future outside the workers wakes two threads.
            let task = runtime.spawn(run(options, peers, clock, registry, joining, until.clone()));
            hosting.run(&runtime, &until);
            if let Err(Ok(panic)) = runtime.block_on(task).map_err(|it| it.try_into_panic()) {
                std::panic::resume_unwind(panic);
            }
        };
        let thread = std::thread::Builder::new().name("cluster".to_owned()).spawn(body)?;
        let this = Self { host, shutdown, thread: Some(thread) };
        Ok((this, started.recv().map_err(|_| JoinError::Stopped)??))
    }
}

// A start that fails after the node has joined must close the data directory too.
impl Drop for ClusterThread {
    fn drop(&mut self) {
        self.shutdown.cancel();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            log!(events::CLUSTER_PANICKED, "the cluster thread panicked; please report this bug");
        }
    }
}

async fn run(
    options: NodeOptions,
    peers: PeerTransport,
    clock: Arc<dyn Clock>,
    registry: Arc<Registry>,
    Joining { sender, progress, workers }: Joining,
    shutdown: CancellationToken,
) {
    let denials = Arc::new(DenialCache::new(gateway::GROUPS_MAX, gateway::DENIALS_MAX));
    let watcher = watchers(&denials, &registry);
    let started = start(options, peers, Arc::clone(&clock), watcher);
    let cluster = match started {
        Ok(cluster) => cluster,
        Err(error) => return drop(sender.send(Err(error))),
    };
    cluster.on_admitted(audit_admitted);
    // The other members may start much later, so `systemctl start` must not wait for them.
    systemd::ready("waiting for the other cluster members");
    let joined = tokio::select! {
        joined = wait_until_member(&cluster, &progress) => joined,
        () = progress.cancelled.cancelled() => Err(JoinError::Stopped),
    };
    let ledger =
        joined.map_err(Into::into).and_then(|()| ledger(&cluster, clock, denials, workers));
    match ledger {
        Ok((ledger, running)) => {
            registry.set_store(cluster.clone());
            let follow = async {
                registry.wait_synced().await;
                drop(sender.send(Ok(ledger)));
                registry.follow_records().await;
            };
            // Keep serving peers until leadership has been transferred.
            let transferred = async {
                shutdown.cancelled().await;
                cluster.leave().await;
                cluster.transfer_leadership().await;
            };
            tokio::select! {
                () = running.run() => {}
                () = follow => {}
                () = transferred => {}
            }
        }
        Err(error) => drop(sender.send(Err(error))),
    }
    cluster.shutdown().await;
}

/// An incarnation becomes a member without an operator's command, so only this shows it in the
/// audit log.
fn audit_admitted(admitted: &Admission) {
    let Admission { name, address, id, replaces: instead_of, is_committed } = admitted;
    let before = instead_of.map_or_else(|| audit::NOTHING.to_owned(), |id| format!("start {id}"));
    let write = if *is_committed { audit::write } else { audit::write_unknown };
    write(&AuditEvent {
        who: &Actor::Node { name: name.as_str().into() },
        action: Action::MemberAdmitted,
        target: name,
        label: address,
        before: &before,
        after: &format_args!("start {id}"),
    });
}

/// The observer of each group's entries.
type Watchers = Arc<dyn Fn(GroupId) -> Arc<dyn ApplyWatcher> + Send + Sync>;

fn watchers(denials: &Arc<DenialCache>, registry: &Registry) -> Watchers {
    let (of_counters, of_records) = (watcher_factory(denials), registry.watcher_factory());
    Arc::new(move |group| match group {
        META_GROUP => of_records(),
        _ => of_counters(group),
    })
}

fn start(
    options: NodeOptions,
    peers: PeerTransport,
    clock: Arc<dyn Clock>,
    watcher: Watchers,
) -> anyhow::Result<Cluster> {
    let (dial, incoming) = peers.open(options.old_handshake.clone())?;
    let boot = boot_id();
    let durability = options.data.as_ref().map(|data| data.durability);
    if boot.is_none() && durability == Some(Durability::Os) {
        let advice = "cannot read /proc/sys/kernel/random/boot_id, so this node will treat every \
                      crash as a power loss; under systemd, remove `ProcSubset=pid`";
        log!(events::BOOT_ID_UNKNOWN, "{advice}");
    }
    let parts = NodeParts {
        clock,
        dial,
        incoming,
        random: system_random(),
        seed: None,
        executor: BlockingExecutor::ThreadPool,
        boot,
        watcher,
    };
    Ok(Cluster::start(options, parts)?)
}

/// Waits until the node is a member.
async fn wait_until_member(cluster: &Cluster, progress: &JoinProgress) -> Result<(), JoinError> {
    let (mut phases, mut log) = (cluster.phase(), WaitLog::default());
    progress.attach(cluster);
    let mut ticker = tokio::time::interval(WAIT_LOG_INTERVAL);
    // Do not log a phase that lasts only a moment.
    ticker.reset();
    loop {
        let phase = phases.borrow_and_update().clone();
        match &phase {
            Phase::Member => return Ok(()),
            // The node keeps asking.
            Phase::Refused(why) if AutoJoin::is_lack_of_room(why) => {}
            Phase::Refused(why) | Phase::Removed(why) => {
                return Err(JoinError::Refused(why.clone()));
            }
            Phase::Waiting { .. }
            | Phase::Joining { .. }
            | Phase::Resuming { .. }
            | Phase::Recovering { .. }
            | Phase::Bootstrapped => {}
        }
        tokio::select! {
            changed = phases.changed() => changed.map_err(|_| JoinError::Stopped)?,
            _ = ticker.tick() => log.log(problems(&cluster.status()).join("; ")),
        }
    }
}

fn ledger(
    cluster: &Cluster,
    clock: Arc<dyn Clock>,
    denials: Arc<DenialCache>,
    workers: usize,
) -> anyhow::Result<(Arc<ReplicatedLedger>, gateway::GatewayTasks)> {
    let options = gateway::GatewayOptions::default();
    let (gateway, running) = Gateway::from_cluster(cluster, clock, denials, options)
        .context("this node has not joined a cluster")?;
    let ledger = ReplicatedLedger::new(cluster.clone(), gateway, LoadMeter::new(workers))
        .context("this node has not joined a cluster")?;
    Ok((Arc::new(ledger), running))
}
