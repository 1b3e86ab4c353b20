//! The thread that a node's groups live on.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use tokio_util::sync::CancellationToken;
use tollgate_core::time::Clock;
use tollgate_raft::durable::{Durability, boot_id};
use tollgate_raft::gateway::seat::watcher;
use tollgate_raft::gateway::{self, Denials, Gateway};
use tollgate_raft::group::GroupId;
use tollgate_raft::machine::Watcher;
use tollgate_raft::meta::META_GROUP;
use tollgate_raft::node::{Admitted, Cluster, Options, Parts, Phase, system_random};
use tollgate_raft::snapshot::Work;
use tollgate_registry::Registry;
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit};

use super::progress::{Progress, Said, troubles};
use super::{NotJoined, Peers, ReplicatedLedger};

/// How often a node that waits for others says so.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// A group is given up that had no leader for so many times the longest wait for one, and for so long
/// at least: then callers are told at once.
const LEADERLESS_ELECTIONS: u32 = 5;
const LEADERLESS_MIN: Duration = Duration::from_secs(1);

/// A thread with a runtime, which ends when it is told to.
pub(super) struct Thread {
    ended: CancellationToken,
    thread: JoinHandle<()>,
}

type Started = anyhow::Result<Arc<ReplicatedLedger>>;

impl Thread {
    /// Starts the thread and waits until the node is a member.
    pub(super) fn start(
        options: Options,
        peers: Peers,
        clock: Arc<dyn Clock>,
        registry: Arc<Registry>,
        progress: Progress,
    ) -> anyhow::Result<(Self, Arc<ReplicatedLedger>)> {
        let ended = CancellationToken::new();
        let (told, started) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let until = ended.clone();
        let live = move || {
            runtime.block_on(live(options, peers, clock, registry, told, progress, until));
        };
        let thread = std::thread::Builder::new().name("cluster".to_owned()).spawn(live)?;
        match started.recv().unwrap_or_else(|_| Err(NotJoined::Ended.into())) {
            Ok(ledger) => Ok((Self { ended, thread }, ledger)),
            Err(error) => {
                ended.cancel();
                drop(thread.join());
                Err(error)
            }
        }
    }

    pub(super) fn end(self) {
        self.ended.cancel();
        if self.thread.join().is_err() {
            tracing::error!(event = "cluster_panicked");
        }
    }
}

async fn live(
    options: Options,
    peers: Peers,
    clock: Arc<dyn Clock>,
    registry: Arc<Registry>,
    told: mpsc::Sender<Started>,
    progress: Progress,
    ended: CancellationToken,
) {
    let denials = Arc::new(Denials::new(
        usize::try_from(options.groups).unwrap_or_default(),
        gateway::DENIALS_MAX,
    ));
    let leaderless_max = LEADERLESS_MIN.max(options.timers.election_max * LEADERLESS_ELECTIONS);
    let watcher = watchers(&denials, &registry);
    let started = start(options.clone(), peers, Arc::clone(&clock), watcher);
    let cluster = match started {
        Ok(cluster) => cluster,
        Err(error) => return drop(told.send(Err(error))),
    };
    cluster.on_admitted(audit_admitted);
    let joined = tokio::select! {
        joined = joined(&cluster, &progress) => joined,
        () = ended.cancelled() => Err(NotJoined::Ended),
    };
    let ledger =
        joined.map_err(Into::into).and_then(|()| ledger(&cluster, clock, denials, leaderless_max));
    match ledger {
        Ok((ledger, running)) => {
            registry.join(cluster.clone());
            let known = async {
                registry.completed().await;
                drop(told.send(Ok(ledger)));
                registry.follow_records().await;
            };
            // Others are answered here until somebody else leads.
            let handed_over = async {
                ended.cancelled().await;
                cluster.hand_over().await;
            };
            tokio::select! {
                () = running.run() => {}
                () = known => {}
                () = handed_over => {}
            }
        }
        Err(error) => drop(told.send(Err(error))),
    }
    cluster.shutdown().await;
}

/// A start becomes a member without an operator's command, so only this shows it in the audit log.
fn audit_admitted(admitted: &Admitted) {
    let Admitted { name, address, id, instead_of, is_committed } = admitted;
    let before = instead_of.map_or_else(|| audit::NOTHING.to_owned(), |id| format!("start {id}"));
    let write = if *is_committed { audit::write } else { audit::write_unknown };
    write(&Audit {
        who: &Who::Node { name: name.as_str().into() },
        action: Action::MemberAdmitted,
        target: name,
        label: address,
        before: &before,
        after: &format_args!("start {id}"),
    });
}

/// Who is told of the entries of each group.
type Watchers = Arc<dyn Fn(GroupId) -> Arc<dyn Watcher> + Send + Sync>;

fn watchers(denials: &Arc<Denials>, registry: &Registry) -> Watchers {
    let (of_counters, of_records) = (watcher(denials), registry.watchers());
    Arc::new(move |group| match group {
        META_GROUP => of_records(),
        _ => of_counters(group),
    })
}

fn start(
    options: Options,
    peers: Peers,
    clock: Arc<dyn Clock>,
    watcher: Watchers,
) -> anyhow::Result<Cluster> {
    let (dial, incoming) = peers.open()?;
    let boot = boot_id();
    let durability = options.data.as_ref().map(|data| data.durability);
    if boot.is_none() && durability == Some(Durability::Os) {
        let advice = "/proc/sys/kernel/random/boot_id cannot be read, so after a crash this node \
                      forgets its counters as if the machine had failed; systemd hides it with \
                      `ProcSubset=pid`";
        tracing::warn!(event = "boot_id_unknown", "{advice}");
    }
    let parts = Parts {
        clock,
        dial,
        incoming,
        random: system_random(),
        seed: None,
        work: Work::Aside,
        boot,
        watcher,
    };
    Ok(Cluster::start(options, parts)?)
}

/// Waits until the node is a member.
async fn joined(cluster: &Cluster, progress: &Progress) -> Result<(), NotJoined> {
    let (mut phases, mut said) = (cluster.phase(), Said::default());
    progress.follow(cluster);
    let mut say = tokio::time::interval(SAY_EVERY);
    // A phase that lasts for a moment only is nothing to tell.
    say.reset();
    loop {
        let phase = phases.borrow_and_update().clone();
        match &phase {
            Phase::Member => return Ok(()),
            Phase::Refused(why) | Phase::Removed(why) => {
                return Err(NotJoined::Refused(why.clone()));
            }
            Phase::Waiting { .. }
            | Phase::Joining { .. }
            | Phase::Resuming { .. }
            | Phase::Founded => {}
        }
        tokio::select! {
            changed = phases.changed() => changed.map_err(|_| NotJoined::Ended)?,
            _ = say.tick() => said.say(troubles(&cluster.status()).join("; ")),
        }
    }
}

fn ledger(
    cluster: &Cluster,
    clock: Arc<dyn Clock>,
    denials: Arc<Denials>,
    leaderless_max: Duration,
) -> anyhow::Result<(Arc<ReplicatedLedger>, gateway::Running)> {
    let options = gateway::Options { leaderless_max, ..gateway::Options::default() };
    let (gateway, running) =
        Gateway::of_cluster(cluster, clock, denials, options).context("no cluster")?;
    let ledger = ReplicatedLedger::new(cluster.clone(), gateway).context("no cluster")?;
    Ok((Arc::new(ledger), running))
}
