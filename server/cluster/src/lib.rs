//! This node's cluster membership: joined before any listener opens, left after the last call
//! completes.
//!
//! All of it runs on a runtime of its own, which a small node's first worker shares. Callers reach it
//! through the gateway's queues.

mod acceptor;
mod clock;
mod dates;
mod diagnostics;
mod dialer;
pub mod events;
mod inspect;
mod lazy_accept;
mod ledger;
mod levels;
mod peers;
mod quorum;
mod reader;
mod room;
mod status_log;
mod telemetry;
mod thread;
mod view;

use std::sync::Arc;

use anyhow::Context as _;
use tollgate_config::cluster::PeerSecret;
use tollgate_config::{Cluster, Config, Ledger, cluster};
use tollgate_core::command::GroupBounds;
use tollgate_core::key::KeySecret;
use tollgate_core::time::Clock;
use tollgate_listen::tls::CertStatus;
use tollgate_raft::meta::LEVEL_OF_SECRET_TLS;
use tollgate_raft::network::OldHandshake;
use tollgate_raft::node::{AutoJoin, DataOptions, NodeOptions, Recovery, Settings};
use tollgate_registry::Registry;
use tollgate_runtime::host::Host;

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
    name: String,
    reservations_max: usize,
    certificate: Option<CertStatus>,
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
        recover_from: Option<Recovery>,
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
        let options = NodeOptions { recover_from, ..options(cluster, name, &own, config) };
        let peers = PeerTransport::new(listener, cluster, clock)?;
        let certificate = peers.certificate();
        let (thread, ledger) = ClusterThread::start(
            options,
            peers,
            Arc::clone(clock),
            Arc::clone(registry),
            progress,
            config.node.worker_count(),
        )?;
        let reservations_max = config.ledger.reservations_max;
        Ok(Some(Self { thread, ledger, name: name.to_owned(), reservations_max, certificate }))
    }

    /// The secret that the cluster's keys are hashed with.
    pub fn key_secret(&self) -> KeySecret {
        self.ledger.key_secret()
    }

    /// The status of the certificate that this node shows to its peers, if they use TLS.
    pub fn certificate(&self) -> Option<CertStatus> {
        self.certificate.clone()
    }

    /// The counters of the cluster.
    pub fn ledger(&self) -> Arc<ReplicatedLedger> {
        Arc::clone(&self.ledger)
    }

    /// The Raft thread, once, if a worker should run there too.
    pub fn take_host(&mut self) -> Option<Host> {
        self.thread.host.take()
    }

    /// A callback that passes a reloaded configuration on to the cluster.
    pub fn follow_reloads(&self) -> impl Fn(&Config) + use<> {
        let (ledger, name, reservations_max) =
            (self.ledger(), self.name.clone(), self.reservations_max);
        move |config| {
            let Some(cluster) = &config.cluster else { return };
            let mut settings = settings(cluster, &name, config);
            // The node's bounds for anonymous callers follow from it, and need a restart.
            settings.bounds.reservations_max = reservations_max;
            ledger.set_settings(settings);
        }
    }

    /// Leaves its peers and ends its thread.
    pub fn shutdown(self) {
        drop(self.thread);
    }
}

/// The settings of the member `name` that a reload may change.
fn settings(cluster: &Cluster, name: &str, config: &Config) -> Settings {
    let Ledger { keys_max, bytes_max, reservations_max, .. } = config.ledger;
    Settings {
        zone: cluster.zone_of(name).to_owned(),
        replicas: cluster.layout.replicas,
        replace_after: cluster.layout.replace_after,
        bounds: GroupBounds { keys_max, bytes_max, reservations_max },
    }
}

fn options(cluster: &Cluster, name: &str, own: &cluster::Member, config: &Config) -> NodeOptions {
    let address =
        |(name, member): (&String, &cluster::Member)| (name.clone(), member.address.clone());
    NodeOptions {
        name: name.to_owned(),
        peers: cluster.members.iter().chain([(&name.to_owned(), own)]).map(address).collect(),
        auto_join: cluster.auto_join.as_ref().map(|auto_join| AutoJoin {
            is_listed: cluster.members.contains_key(name),
            remove_after: auto_join.remove_after,
        }),
        old_handshake: old_handshake(cluster, name),
        groups: cluster.group_count(),
        settings: settings(cluster, name, config),
        timers: cluster.timers,
        preferred_leaders: cluster.preferred_leaders.clone(),
        data: cluster.data.as_ref().map(|data| DataOptions { dir: data.dir.join(name), ..*data }),
        requires_data: config.node.requires_data.clone(),
        recover_from: None,
        level_max: cluster.feature_level_max,
    }
}

/// Members of 0.1.4 call every member that they know, and so show that the old handshake is needed.
/// They cannot call a node that joins by itself, so its file must say that they exist.
fn old_handshake(cluster: &Cluster, name: &str) -> OldHandshake {
    let is_upgrading = cluster.feature_level_max.is_some_and(|level| level < LEVEL_OF_SECRET_TLS);
    let calls_first = is_upgrading && !cluster.members.contains_key(name);
    let second_secret = cluster.second_secret.as_ref().map(PeerSecret::as_bytes);
    OldHandshake::new(cluster.secret.as_bytes(), second_secret, calls_first)
}
