//! This node's cluster membership: joined before any listener opens, left after the last call
//! completes.
//!
//! All of it runs on one thread with a runtime of its own; callers reach it through the gateway's
//! queues.

mod diagnostics;
mod dialer;
pub mod events;
mod inspect;
mod lazy_accept;
mod ledger;
mod levels;
mod peers;
mod telemetry;
mod thread;
mod view;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use tollgate_config::{Cluster, Config, cluster};
use tollgate_core::command::GroupBounds;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;
use tollgate_raft::network::ClusterSecret;
use tollgate_raft::node::{AutoJoin, DataOptions, NodeOptions};
use tollgate_registry::Registry;

pub use self::diagnostics::JoinProgress;
pub use self::ledger::ReplicatedLedger;
use self::peers::PeerTransport;
use self::thread::ClusterThread;
use crate::events::log;

/// The listener's name in logs and metrics.
const LISTENER: &str = "peer";

/// Why a node could not join its cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    /// The nodes conflict with each other or with the data directory; an operator must intervene.
    #[error("cannot join the cluster: {0}")]
    Refused(String),
    /// The thread ended before the node became a member.
    #[error("the cluster thread stopped before this node joined the cluster")]
    Stopped,
}

/// A node that is a member of its cluster.
pub struct ClusterHandle {
    thread: ClusterThread,
    ledger: Arc<ReplicatedLedger>,
}

impl ClusterHandle {
    /// Joins the configured cluster as `member`, waiting for peers indefinitely and reporting to
    /// `progress`. `None` on a single node.
    ///
    /// # Errors
    /// The peers' address cannot be bound, or the node could not join.
    pub fn join(
        config: &Config,
        member: Option<&str>,
        recover_from: Option<PathBuf>,
        clock: &Arc<dyn Clock>,
        registry: &Arc<Registry>,
        progress: JoinProgress,
    ) -> anyhow::Result<Option<Self>> {
        let Some(cluster) = &config.cluster else { return Ok(None) };
        let (name, own) = cluster.local_member(member)?;
        let listen = cluster.peer_address(&own);
        let listener = std::net::TcpListener::bind(listen);
        let listener =
            listener.with_context(|| format!("cluster.listen: cannot listen on {listen}"))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        log!(events::LISTENING, listener = LISTENER, %address, "listening for connections");
        telemetry::describe();
        let options = NodeOptions { recover_from, ..options(cluster, name, &own, config)? };
        let peers = PeerTransport::new(listener, cluster, clock)?;
        let (thread, ledger) = ClusterThread::start(
            options,
            peers,
            Arc::clone(clock),
            Arc::clone(registry),
            progress,
        )?;
        Ok(Some(Self { thread, ledger }))
    }

    /// The secret that the cluster's keys are hashed with.
    pub fn key_secret(&self) -> KeySecret {
        self.ledger.key_secret()
    }

    /// The counters of the cluster.
    pub fn ledger(&self) -> Arc<ReplicatedLedger> {
        Arc::clone(&self.ledger)
    }

    /// Leaves its peers and ends its thread.
    pub fn shutdown(self) {
        self.thread.stop();
    }
}

fn options(
    cluster: &Cluster,
    name: &str,
    own: &cluster::Member,
    config: &Config,
) -> anyhow::Result<NodeOptions> {
    let secret =
        ClusterSecret::new(cluster.secret.as_bytes().to_vec()).context("cluster.secret")?;
    let address =
        |(name, member): (&String, &cluster::Member)| (name.clone(), member.address.clone());
    // Each group starts with an equal part of the node's capacity; its leader resizes it.
    let groups = usize::try_from(cluster.groups)?;
    let each = |whole: usize| whole.div_ceil(groups);
    Ok(NodeOptions {
        name: name.to_owned(),
        peers: cluster.members.iter().chain([(&name.to_owned(), own)]).map(address).collect(),
        auto_join: cluster.auto_join.as_ref().map(|auto_join| AutoJoin {
            is_listed: cluster.members.contains_key(name),
            remove_after: auto_join.remove_after,
        }),
        secret,
        groups: cluster.groups,
        bounds: GroupBounds {
            keys_max: each(config.ledger.keys_max),
            bytes_max: each(config.ledger.bytes_max),
            reservations_max: each(config.ledger.reservations_max),
        },
        timers: cluster.timers,
        preferred_leaders: cluster.preferred_leaders.clone(),
        data: cluster.data.as_ref().map(|data| DataOptions { dir: data.dir.join(name), ..*data }),
        recover_from: None,
        level_max: cluster.feature_level_max,
    })
}
