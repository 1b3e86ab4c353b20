//! This node's part in its cluster: joined before anything listens for callers, left after the last
//! of them was answered.
//!
//! All of it runs on one thread with a runtime of its own; callers meet it in the gateway's queues.

mod dialing;
mod entering;
mod figures;
mod ledger;
mod peers;
mod progress;
mod show;
mod thread;

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use tollgate_config::{Cluster, Config, cluster};
use tollgate_core::command::Bounds;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;
use tollgate_raft::network::Secret;
use tollgate_raft::node::{Data, Options, Timers};
use tollgate_registry::Registry;

pub use self::ledger::ReplicatedLedger;
use self::peers::Peers;
pub use self::progress::Progress;
use self::thread::Thread;

/// Why a node has no part in its cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotJoined {
    /// The nodes contradict each other, or the node's folder; people must repair it.
    #[error("this node cannot be a member of its cluster: {0}")]
    Refused(String),
    /// It ended before it was a member.
    #[error("the cluster's thread ended")]
    Ended,
}

/// A node that is a member of its cluster.
pub struct Joined {
    thread: Thread,
    ledger: Arc<ReplicatedLedger>,
}

impl Joined {
    /// Becomes a member of the cluster that `config` names, as `member`; waits for others as long as
    /// that takes, and tells `progress`. `None` on a node that counts alone.
    ///
    /// # Errors
    /// The peers' address cannot be bound, or [`NotJoined`].
    pub fn join(
        config: &Config,
        member: Option<&str>,
        recover_from: Option<PathBuf>,
        clock: &Arc<dyn Clock>,
        registry: &Arc<Registry>,
        progress: Progress,
    ) -> anyhow::Result<Option<Self>> {
        let Some(cluster) = &config.cluster else { return Ok(None) };
        let (name, own) = cluster.own(member)?;
        let listen = listen(cluster, own);
        let listener = std::net::TcpListener::bind(listen);
        let listener = listener.with_context(|| format!("cluster.listen: {listen}"))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        tracing::info!(event = "listening", listener = peers::LISTENER, %address);
        figures::describe();
        let options = Options { recover_from, ..options(cluster, name, config)? };
        let peers = Peers::new(listener, cluster, clock)?;
        let (thread, ledger) =
            Thread::start(options, peers, Arc::clone(clock), Arc::clone(registry), progress)?;
        Ok(Some(Self { thread, ledger }))
    }

    /// What the keys of the cluster are hashed with.
    pub fn key_secret(&self) -> KeySecret {
        self.ledger.key_secret()
    }

    /// The counters of the cluster.
    pub fn ledger(&self) -> Arc<ReplicatedLedger> {
        Arc::clone(&self.ledger)
    }

    /// Leaves its peers and ends its thread.
    pub fn leave(self) {
        self.thread.end();
    }
}

/// Where a member listens for its peers.
fn listen(cluster: &Cluster, own: &cluster::Member) -> SocketAddr {
    let any = || SocketAddr::from((Ipv6Addr::UNSPECIFIED, own.port()));
    cluster.listen.or(own.ip_address()).unwrap_or_else(any)
}

fn options(cluster: &Cluster, name: &str, config: &Config) -> anyhow::Result<Options> {
    let secret = Secret::new(cluster.secret.as_bytes().to_vec()).context("cluster.secret")?;
    let address =
        |(name, member): (&String, &cluster::Member)| (name.clone(), member.address.clone());
    // Each group holds its part of what the node may hold; room for an uneven spread is the
    // shards' own.
    let groups = usize::try_from(cluster.groups)?;
    let each = |whole: usize| whole.div_ceil(groups);
    Ok(Options {
        name: name.to_owned(),
        peers: cluster.members.iter().map(address).collect(),
        secret,
        groups: cluster.groups,
        bounds: Bounds {
            keys_max: each(config.ledger.keys_max),
            bytes_max: each(config.ledger.bytes_max),
            reservations_max: each(config.ledger.reservations_max),
        },
        timers: Timers {
            heartbeat: cluster.heartbeat,
            election_min: cluster.election,
            election_max: cluster.election * 2,
        },
        data: cluster.data.as_ref().map(|data| Data { folder: data.folder.join(name), ..*data }),
        recover_from: None,
        level_max: cluster.feature_level_max,
    })
}
