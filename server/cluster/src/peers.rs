//! The connections between this node and its peers: in the clear, or through TLS to which each brings
//! a certificate.

use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use tollgate_config::Cluster;
use tollgate_core::time::Clock;
use tollgate_listen::budget::Budget;
use tollgate_listen::tls::{self, Door, PEER_HANDSHAKE_MAX, Protocol, Renewal};
use tollgate_raft::network::{Dial, Incoming, STRANGER_TIMEOUT, incoming_by};
use tollgate_runtime::stream::{Peer, Stream};

use super::dialing::Dialing;
use super::entering::Entering;

/// What the listener is called in logs and metrics.
pub(super) const LISTENER: &str = "peer";

// A handshake must not keep an unauthenticated connection open longer than Raft allows.
const _: () = assert!(PEER_HANDSHAKE_MAX.as_nanos() <= STRANGER_TIMEOUT.as_nanos());

/// What a node needs to reach its peers and to be reached.
pub(super) struct Peers {
    listener: TcpListener,
    door: Door,
    /// None in the clear.
    renewal: Option<Renewal>,
}

impl Peers {
    /// Peers that come to `listener`, by what `cluster` says of TLS. Warns if others can listen.
    ///
    /// # Errors
    /// A file of `cluster.tls` is wrong.
    pub(super) fn new(
        listener: TcpListener,
        cluster: &Cluster,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        if let Some(warning) = cluster.warning() {
            tracing::warn!(event = "peers_without_tls", "{warning}");
        }
        let Some(tls) = &cluster.tls else {
            return Ok(Self { listener, door: Door::clear(), renewal: None });
        };
        // Callers must not be able to use up what peers need: what TLS keeps of those is bounded by
        // the number of their connections.
        let budget = Budget::new(usize::MAX);
        let made = Door::tls(LISTENER, tls, Protocol::Cluster, budget, Arc::clone(clock));
        let (door, renewal) = made.context("cluster.tls")?;
        Ok(Self { listener, door, renewal: Some(renewal) })
    }

    /// What dials peers, and those that come. Certificates are renewed for as long as somebody waits
    /// for the latter.
    ///
    /// # Errors
    /// The listener does not fit into this thread's runtime.
    pub(super) fn open(self) -> anyhow::Result<(Arc<dyn Dial>, Incoming)> {
        let Self { listener, door, renewal } = self;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let dialing = Arc::new(Dialing::new(door.clone()));
        let incoming = incoming_by(listener, move |stream, from| {
            let entered = door.clone().enter(Stream::Left(stream), Peer::Address(from));
            Box::new(Entering::new(entered))
        });
        Ok((dialing, incoming.take_until(renew(renewal)).boxed()))
    }
}

/// Never ends: a node whose certificate cannot be renewed goes on with the one that it has.
async fn renew(renewal: Option<Renewal>) {
    if let Err(error) = tls::renew(renewal.into_iter().collect()).await {
        tracing::error!(event = "tls_not_renewed", listener = LISTENER, %error);
    }
    std::future::pending::<()>().await;
}
