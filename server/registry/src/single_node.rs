//! A single node's records: a one-member cluster that talks to itself over in-memory pipes.
//!
//! This way there is one persistence mechanism, and a cluster can bootstrap from the directory.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tollgate_core::command::GroupBounds;
use tollgate_core::time::Clock;
use tollgate_raft::backup::SINGLE_NODE_NAME as NAME;
use tollgate_raft::durable::Durability;
use tollgate_raft::machine::{ApplyWatcher, NoopWatcher};
use tollgate_raft::meta::META_GROUP;
use tollgate_raft::network::{Accepted, BoxIo, Dial, OldHandshake, SecretProof, Target};
use tollgate_raft::node::{
    Cluster, DataOptions, NodeOptions, NodeParts, Phase, Recovery, Settings, Timers, system_random,
};
use tollgate_raft::snapshot::BlockingExecutor;
use tollgate_runtime::os::boot_id;

use super::Registry;
use crate::events::{self, log};

/// Bytes on their way from the node to itself.
const PIPE_BYTES: usize = 64 << 10;

/// Connections that wait to be taken.
const BACKLOG: usize = 16;

/// A sole voter elects itself at once, so this only sets how often it wakes idly.
const TIMERS: Timers = Timers { heartbeat: Duration::from_secs(1), election: None };

/// How often startup logs that it is still reading. There is no timeout: nothing else would make it
/// ready.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// A thread with the records of this node.
pub struct SingleNode {
    cancel: CancellationToken,
    thread: JoinHandle<()>,
}

/// Connects the node to itself.
struct PipeDialer(tokio::sync::mpsc::Sender<BoxIo>);

impl Dial for PipeDialer {
    fn dial(&self, _target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        let queue = self.0.clone();
        Box::pin(async move {
            let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
            let theirs = Box::new(theirs) as BoxIo;
            queue.send(theirs).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(ours) as BoxIo)
        })
    }
}

impl SingleNode {
    /// Starts the thread and waits until `registry` has the directory's records; without a
    /// directory nothing is persisted. Versions that support `level_max` can read what is written.
    ///
    /// # Errors
    /// The folder cannot be used.
    pub fn start(
        dir: Option<PathBuf>,
        level_max: Option<u32>,
        registry: &Arc<Registry>,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        Self::start_from(None, dir, level_max, registry, clock)
    }

    /// The same, after a restore into the directory.
    ///
    /// # Errors
    /// The folder or the backup cannot be used.
    pub fn start_from(
        recovery: Option<Recovery>,
        dir: Option<PathBuf>,
        level_max: Option<u32>,
        registry: &Arc<Registry>,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        let cancel = CancellationToken::new();
        let (ready, started) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (registry, clock, until) = (Arc::clone(registry), Arc::clone(clock), cancel.clone());
        let run = move || {
            runtime.block_on(async {
                let cluster = match start(recovery, dir, level_max, &registry, clock).await {
                    Ok(cluster) => cluster,
                    Err(error) => return drop(ready.send(Err(error))),
                };
                registry.set_store(cluster.clone());
                registry.wait_synced().await;
                drop(ready.send(Ok(())));
                until.run_until_cancelled(registry.follow_records()).await;
                cluster.shutdown().await;
            });
        };
        let thread = std::thread::Builder::new().name("registry".to_owned()).spawn(run)?;
        started
            .recv()
            .context("the thread that stores API keys and revocations exited during startup")??;
        Ok(Self { cancel, thread })
    }

    /// Stops the thread; every acknowledged write is on disk.
    pub fn shutdown(self) {
        self.cancel.cancel();
        if self.thread.join().is_err() {
            log!(
                events::REGISTRY_PANICKED,
                "the thread that stores API keys and revocations panicked"
            );
        }
    }
}

async fn start(
    recover_from: Option<Recovery>,
    dir: Option<PathBuf>,
    level_max: Option<u32>,
    registry: &Arc<Registry>,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Cluster> {
    let is_restore = recover_from.is_some();
    let (pipes, queue) = tokio::sync::mpsc::channel(BACKLOG);
    let options = NodeOptions {
        name: NAME.to_owned(),
        // It is dialed by nobody else, so the address means nothing.
        peers: BTreeMap::from([(NAME.to_owned(), "alone:1".to_owned())]),
        auto_join: None,
        old_handshake: OldHandshake::default(),
        groups: 1,
        settings: Settings {
            zone: String::new(),
            replicas: None,
            replace_after: Duration::MAX,
            bounds: GroupBounds { keys_max: 1, bytes_max: 1, reservations_max: 0 },
        },
        timers: TIMERS,
        preferred_leaders: Vec::new(),
        data: dir.map(|dir| DataOptions { dir, durability: Durability::Disk }),
        requires_data: None,
        recover_from,
        level_max,
    };
    let record_watcher = registry.watcher_factory();
    let watcher = move |group| match group {
        META_GROUP => record_watcher(),
        _ => Arc::new(NoopWatcher) as Arc<dyn ApplyWatcher>,
    };
    let incoming = futures_util::stream::unfold(queue, |mut queue| async {
        let pipe = queue.recv().await?;
        Some((Ok(Accepted { io: pipe, source: None, proof: SecretProof::given() }), queue))
    });
    let cluster = Cluster::start(
        options,
        NodeParts {
            clock,
            dial: Arc::new(PipeDialer(pipes)),
            incoming: incoming.boxed(),
            random: system_random(),
            seed: None,
            executor: BlockingExecutor::ThreadPool,
            boot: boot_id(),
            watcher: Arc::new(watcher),
        },
    )?;
    match wait_until_loaded(&cluster).await? {
        Phase::Refused(reason) if is_restore => anyhow::bail!(reason),
        Phase::Refused(reason) => {
            anyhow::bail!("cannot load the stored API keys, revocations and rollouts: {reason}")
        }
        _ => Ok(cluster),
    }
}

/// Waits until the node has its records, or cannot have them.
async fn wait_until_loaded(cluster: &Cluster) -> anyhow::Result<Phase> {
    let mut phases = cluster.phase();
    let is_settled = |phase: &Phase| matches!(phase, Phase::Member | Phase::Refused(_));
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, phases.wait_for(is_settled)).await {
            Ok(settled) => return Ok(settled?.clone()),
            Err(_) => {
                log!(
                    events::RECORDS_READ,
                    "still loading the stored API keys, revocations and rollouts"
                );
            }
        }
    }
}
