//! Peer connections: plaintext or mutual TLS.
//!
//! The configuration alone decides how a node connects, so no peer can make it fall back to plaintext.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use tokio::net::TcpStream;
use tollgate_config::Cluster;
use tollgate_config::cluster::Plaintext;
use tollgate_core::time::Clock;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::{
    self, CertReloader, CertStatus, MaybeTlsStream, PEER_HANDSHAKE_MAX, Protocol, TlsAcceptor,
};
use tollgate_raft::network::{AUTH_TIMEOUT, Dial, Incoming, incoming_with};
use tollgate_runtime::stream::{Peer, Stream};

use super::LISTENER;
use super::dialer::PeerDialer;
use super::lazy_accept::LazyAccept;
use crate::events::{self, log};

// A handshake must not keep an unauthenticated connection open longer than Raft allows.
const _: () = assert!(PEER_HANDSHAKE_MAX.as_nanos() <= AUTH_TIMEOUT.as_nanos());

/// The first byte from a TLS client (RFC 8446 §5.1). HTTP/2 begins with `P`.
const TLS_HANDSHAKE: u8 = 22;

/// The transport to and from a node's peers.
pub(super) struct PeerTransport {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    plaintext: Plaintext,
    /// `None` for plaintext.
    renewal: Option<CertReloader>,
}

impl PeerTransport {
    /// Accepts peers on `listener` with `cluster`'s TLS settings. Warns of plaintext over a
    /// network.
    ///
    /// # Errors
    /// A file of `cluster.tls` is wrong.
    pub(super) fn new(
        listener: TcpListener,
        cluster: &Cluster,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        if let Some(warning) = cluster.warning() {
            log!(events::PEERS_WITHOUT_TLS, "{warning}");
        }
        let plaintext = cluster.plaintext;
        let Some(tls) = &cluster.tls else {
            return Ok(Self {
                listener,
                acceptor: TlsAcceptor::plaintext(),
                plaintext,
                renewal: None,
            });
        };
        // A separate budget, so that callers cannot starve peers; the peers' TLS buffers are
        // bounded by their connection count.
        let budget = MemoryBudget::new(usize::MAX);
        let built = TlsAcceptor::tls(LISTENER, tls, Protocol::Cluster, budget, Arc::clone(clock));
        let (acceptor, renewal) = built.context("cluster.tls")?;
        Ok(Self { listener, acceptor, plaintext, renewal: Some(renewal) })
    }

    /// The status of this node's certificate; `None` for plaintext.
    pub(super) fn certificate(&self) -> Option<CertStatus> {
        self.renewal.as_ref().map(CertReloader::status)
    }

    /// Returns the dialer and the incoming connections. Certificates are reloaded while the latter
    /// are polled.
    ///
    /// # Errors
    /// The listener cannot be registered with this thread's runtime.
    pub(super) fn open(self) -> anyhow::Result<(Arc<dyn Dial>, Incoming)> {
        let Self { listener, acceptor, plaintext, renewal } = self;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let dialer = Arc::new(PeerDialer::new(match plaintext {
            Plaintext::Send => TlsAcceptor::plaintext(),
            Plaintext::Accept | Plaintext::Refuse => acceptor.clone(),
        }));
        let incoming = incoming_with(listener, move |stream, from| {
            let acceptor = acceptor.clone();
            Box::new(match plaintext {
                Plaintext::Refuse => {
                    LazyAccept::new(acceptor.accept(Stream::Left(stream), Peer::Address(from)))
                }
                Plaintext::Send | Plaintext::Accept => {
                    LazyAccept::new(accept_either(acceptor, stream, from))
                }
            })
        });
        Ok((dialer, incoming.take_until(renew(renewal)).boxed()))
    }
}

/// Accepts TLS or plaintext, as the peer's first byte shows.
async fn accept_either(
    tls: TlsAcceptor,
    stream: TcpStream,
    from: SocketAddr,
) -> Option<MaybeTlsStream> {
    let accepted = async {
        let mut first = [0];
        stream.peek(&mut first).await.ok()?;
        let acceptor = if first == [TLS_HANDSHAKE] { tls } else { TlsAcceptor::plaintext() };
        acceptor.accept(Stream::Left(stream), Peer::Address(from)).await
    };
    tokio::time::timeout(PEER_HANDSHAKE_MAX, accepted).await.ok()?
}

/// Never ends: a node whose certificate cannot be renewed goes on with the one that it has.
async fn renew(renewal: Option<CertReloader>) {
    if let Err(error) = tls::renew(renewal.into_iter().collect()).await {
        log!(
            events::TLS_NOT_RENEWED,
            listener = LISTENER,
            %error,
            "stopped reloading the certificate of `cluster.tls`; restart this node before it \
             expires"
        );
    }
    std::future::pending::<()>().await;
}
