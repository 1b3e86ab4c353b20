//! Peer connections: TLS with keys from the cluster's secret, inside that of `cluster.tls` if the file
//! has certificates.

use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use tollgate_config::Cluster;
use tollgate_config::cluster::Plaintext;
use tollgate_core::time::Clock;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::{self, CertReloader, CertStatus, Protocol, TlsAcceptor};
use tollgate_raft::network::{Dial, Incoming, OldHandshake, incoming_with};

use super::LISTENER;
use super::acceptor::PeerAcceptor;
use super::dialer::PeerDialer;
use super::lazy_accept::LazyAccept;
use crate::events::{self, log};

/// The transport to and from a node's peers.
pub(super) struct PeerTransport {
    listener: TcpListener,
    acceptor: PeerAcceptor,
    /// `None` without `cluster.tls`.
    renewal: Option<CertReloader>,
}

impl PeerTransport {
    /// Accepts peers on `listener` with `cluster`'s secrets and certificates.
    ///
    /// # Errors
    /// A file of `cluster.tls` is wrong.
    pub(super) fn new(
        listener: TcpListener,
        cluster: &Cluster,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<Self> {
        let mut acceptor = PeerAcceptor {
            certificates: TlsAcceptor::plaintext(),
            plaintext: cluster.plaintext,
            secret: cluster.secret_tls()?,
        };
        let Some(tls) = &cluster.tls else { return Ok(Self { listener, acceptor, renewal: None }) };
        // A separate budget, so that callers cannot starve peers; the peers' TLS buffers are
        // bounded by their connection count.
        let budget = MemoryBudget::new(usize::MAX);
        let built = TlsAcceptor::tls(LISTENER, tls, Protocol::Cluster, budget, Arc::clone(clock));
        let (certificates, renewal) = built.context("cluster.tls")?;
        acceptor.certificates = certificates;
        Ok(Self { listener, acceptor, renewal: Some(renewal) })
    }

    /// The status of this node's certificate; `None` without `cluster.tls`.
    pub(super) fn certificate(&self) -> Option<CertStatus> {
        self.renewal.as_ref().map(CertReloader::status)
    }

    /// Returns the dialer and the incoming connections. Certificates are reloaded while the latter
    /// are polled.
    ///
    /// # Errors
    /// The listener cannot be registered with this thread's runtime.
    pub(super) fn open(
        self,
        old_handshake: OldHandshake,
    ) -> anyhow::Result<(Arc<dyn Dial>, Incoming)> {
        let Self { listener, acceptor, renewal } = self;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let certificates = match acceptor.plaintext {
            Plaintext::Send => TlsAcceptor::plaintext(),
            Plaintext::Accept | Plaintext::Refuse => acceptor.certificates.clone(),
        };
        let dialer = PeerDialer::new(certificates, acceptor.secret.clone(), old_handshake);
        let incoming = incoming_with(listener, move |stream, from, proof| {
            Box::new(LazyAccept::new(acceptor.clone().accept(stream, from, proof)))
        });
        Ok((Arc::new(dialer), incoming.take_until(renew(renewal)).boxed()))
    }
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
