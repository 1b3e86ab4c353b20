//! The records of a node that counts alone: a cluster of one, which speaks to itself over pipes.
//!
//! So there is one way to keep what must last, and a folder that a cluster can begin with.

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
use tollgate_core::command::Bounds;
use tollgate_core::time::Clock;
use tollgate_raft::durable::{Durability, boot_id};
use tollgate_raft::machine::{Unwatched, Watcher};
use tollgate_raft::meta::META_GROUP;
use tollgate_raft::network::{BoxIo, Dial, Secret};
use tollgate_raft::node::{Cluster, Data, Options, Parts, Phase, Timers, system_random};
use tollgate_raft::snapshot::Work;

use super::Registry;

/// What such a node is called in its folder.
const NAME: &str = "alone";

/// Bytes on their way from the node to itself.
const PIPE_BYTES: usize = 64 << 10;

/// Connections that wait to be taken.
const WAITING_MAX: usize = 16;

/// Nobody else votes: these say how soon it leads itself, and how often it wakes up for nothing.
const TIMERS: Timers = Timers {
    heartbeat: Duration::from_secs(1),
    election_min: Duration::from_millis(1_500),
    election_max: Duration::from_millis(1_600),
};

/// How often a start says that it still reads: however long that takes, nothing else would make it ready.
const SAY_EVERY: Duration = Duration::from_secs(5);

/// A thread with the records of this node.
pub struct Alone {
    ended: CancellationToken,
    thread: JoinHandle<()>,
}

/// Connects the node to itself.
struct Pipes(tokio::sync::mpsc::Sender<BoxIo>);

impl Dial for Pipes {
    fn dial(&self, _address: String) -> BoxFuture<'static, io::Result<BoxIo>> {
        let taken = self.0.clone();
        Box::pin(async move {
            let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
            let theirs = Box::new(theirs) as BoxIo;
            taken.send(theirs).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(ours) as BoxIo)
        })
    }
}

impl Alone {
    /// Starts the thread, and waits until `registry` has what is in `folder`; without one, nothing outlasts
    /// the node. What is written there can be read by versions that know `level_max`.
    ///
    /// # Errors
    /// The folder cannot be used.
    pub fn start(
        folder: Option<PathBuf>,
        level_max: Option<u32>,
        registry: &Arc<Registry>,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        let ended = CancellationToken::new();
        let (told, started) = mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (registry, clock, until) = (Arc::clone(registry), Arc::clone(clock), ended.clone());
        let live = move || {
            runtime.block_on(async {
                let cluster = match start(folder, level_max, &registry, clock).await {
                    Ok(cluster) => cluster,
                    Err(error) => return drop(told.send(Err(error))),
                };
                registry.join(cluster.clone());
                registry.completed().await;
                drop(told.send(Ok(())));
                until.run_until_cancelled(registry.follow_records()).await;
                cluster.shutdown().await;
            });
        };
        let thread = std::thread::Builder::new().name("registry".to_owned()).spawn(live)?;
        started.recv().context("the thread of the registry ended")??;
        Ok(Self { ended, thread })
    }

    /// Ends the thread; everything that was answered is on the disk.
    pub fn end(self) {
        self.ended.cancel();
        if self.thread.join().is_err() {
            tracing::error!(event = "registry_panicked");
        }
    }
}

async fn start(
    folder: Option<PathBuf>,
    level_max: Option<u32>,
    registry: &Arc<Registry>,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Cluster> {
    let (pipes, taken) = tokio::sync::mpsc::channel(WAITING_MAX);
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).context("no random bytes")?;
    let options = Options {
        name: NAME.to_owned(),
        // It is dialed by nobody else, so the address means nothing.
        peers: BTreeMap::from([(NAME.to_owned(), "alone:1".to_owned())]),
        secret: Secret::new(secret.to_vec()).context("no secret")?,
        groups: 1,
        bounds: Bounds { keys_max: 1, bytes_max: 1, reservations_max: 0 },
        timers: TIMERS,
        data: folder.map(|folder| Data { folder, durability: Durability::Disk }),
        recover_from: None,
        level_max,
    };
    let of_records = registry.watchers();
    let watcher = move |group| match group {
        META_GROUP => of_records(),
        _ => Arc::new(Unwatched) as Arc<dyn Watcher>,
    };
    let incoming = futures_util::stream::unfold(taken, |mut taken| async {
        let pipe = taken.recv().await?;
        Some((Ok(pipe), taken))
    });
    let cluster = Cluster::start(
        options,
        Parts {
            clock,
            dial: Arc::new(Pipes(pipes)),
            incoming: incoming.boxed(),
            random: system_random(),
            seed: None,
            work: Work::Aside,
            boot: boot_id(),
            watcher: Arc::new(watcher),
        },
    )?;
    match settled(&cluster).await? {
        Phase::Refused(why) => anyhow::bail!("the node's records cannot be read: {why}"),
        _ => Ok(cluster),
    }
}

/// Waits until the node has its records, or cannot have them.
async fn settled(cluster: &Cluster) -> anyhow::Result<Phase> {
    let mut phases = cluster.phase();
    let is_settled = |phase: &Phase| matches!(phase, Phase::Member | Phase::Refused(_));
    loop {
        match tokio::time::timeout(SAY_EVERY, phases.wait_for(is_settled)).await {
            Ok(settled) => return Ok(settled?.clone()),
            Err(_) => {
                tracing::info!(event = "records_read", "the node's records are still loading")
            }
        }
    }
}
