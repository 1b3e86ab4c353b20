//! The way into a listener: in the clear, or through a TLS handshake on the connection's own core.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use ::metrics::Counter;
use arc_swap::ArcSwap;
use rustls::{DEFAULT_VERSIONS, SupportedProtocolVersion, version};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tokio_rustls::server::TlsStream;
use tollgate_core::time::Clock;
use tollgate_runtime::seldom::Seldom;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_telemetry::metrics;

use super::choice::Hosts;
use super::counted::Counted;
use super::failure::words;
use super::material::MaterialError;
use super::peer_certificate::PeerCertificate;
use super::renewal::Renewal;
use super::san::{self, San};
use super::settings::{Served, Tls};
use crate::budget::Budget;

/// How long a handshake may take: a peer that is slower than this is no proxy.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// The handshake timeout between the nodes of a cluster.
pub const PEER_HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// For connections whose both ends are Tollgate.
static NEWEST: [&SupportedProtocolVersion; 1] = [&version::TLS13];

/// What speaks on a connection behind the door, told in the handshake to peers that ask (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/2.
    H2,
    /// HTTP/1.1, or 1.0 with peers that know no other.
    Http1,
    /// Either, as the peer likes.
    Either,
    /// HTTP/2 between the nodes of a cluster. Each of them has a certificate and speaks TLS 1.3.
    Cluster,
}

impl Protocol {
    /// What it is called in the handshake, the preferred one first.
    pub(super) const fn names(self) -> &'static [&'static [u8]] {
        match self {
            Self::H2 | Self::Cluster => &[b"h2"],
            Self::Http1 => &[b"http/1.1", b"http/1.0"],
            Self::Either => &[b"h2", b"http/1.1", b"http/1.0"],
        }
    }

    /// The versions of TLS below it.
    pub(super) fn versions(self) -> &'static [&'static SupportedProtocolVersion] {
        match self {
            Self::H2 | Self::Http1 | Self::Either => DEFAULT_VERSIONS,
            Self::Cluster => &NEWEST,
        }
    }

    const fn handshake_max(self) -> Duration {
        match self {
            Self::H2 | Self::Http1 | Self::Either => HANDSHAKE_MAX,
            Self::Cluster => PEER_HANDSHAKE_MAX,
        }
    }
}

/// How connections come into a listener.
#[derive(Clone, Debug, Default)]
pub struct Door(Option<Arc<Guard>>);

/// The handshakes of one listener.
#[derive(Debug)]
pub(super) struct Guard {
    pub(super) listener: &'static str,
    /// What new connections are shown; live ones keep what they were shown.
    pub(super) current: ArcSwap<Served>,
    handshake_max: Duration,
    budget: Budget,
    wants_certificates: bool,
    unauthenticated: Counter,
    failures: Counter,
    failed: Seldom,
}

impl Door {
    /// A door that is open to everybody, in the clear.
    pub const fn clear() -> Self {
        Self(None)
    }

    /// A door that opens through TLS, and what renews its certificate. Handshakes hold a part of
    /// `budget` while they go on.
    ///
    /// # Errors
    /// [`MaterialError`] if a file is wrong.
    pub fn tls(
        listener: &'static str,
        tls: &Tls,
        protocol: Protocol,
        budget: Budget,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, Renewal), MaterialError> {
        let fingerprint = tls.fingerprint();
        let served = tls.load(protocol)?;
        let guard = Arc::new(Guard {
            listener,
            current: ArcSwap::from_pointee(served),
            handshake_max: protocol.handshake_max(),
            budget,
            wants_certificates: tls.clients.is_some(),
            unauthenticated: metrics::unauthenticated_peers(listener),
            failures: metrics::handshake_failures(listener),
            failed: Seldom::default(),
        });
        let (renewed, tls) = (Arc::clone(&guard), tls.clone());
        let renewal = Renewal::new(renewed, tls, protocol, clock, fingerprint);
        Ok((Self(Some(guard)), renewal))
    }

    /// What dials other nodes of the cluster, with the certificate that is shown here now; `None`
    /// where they speak in the clear.
    pub fn connector(&self) -> Option<TlsConnector> {
        let current = self.0.as_ref()?.current.load();
        current.dialing.clone().map(TlsConnector::from)
    }

    /// Lets a connection in; `None` if the handshake fails.
    pub async fn enter(self, stream: Stream, peer: Peer) -> Option<Wire> {
        match self.0 {
            None => Some(Wire::Clear(stream)),
            Some(guard) => guard.shake_hands(stream, peer).await,
        }
    }

    /// The certificate that the peer of a connection has shown here, which came in at `now` (seconds since the UNIX
    /// epoch): for whoever goes on asking whether it counts.
    pub fn certificate_on(&self, wire: &Wire, now: u64) -> Option<PeerCertificate> {
        let (Some(guard), Wire::Tls(stream, _)) = (&self.0, wire) else { return None };
        let chain = stream.get_ref().1.peer_certificates()?;
        Some(PeerCertificate::new(Arc::clone(guard), chain, now))
    }
}

impl Guard {
    async fn shake_hands(&self, stream: Stream, peer: Peer) -> Option<Wire> {
        let stream = Counted::new(stream, self.budget);
        let served = self.current.load_full();
        let handshake = tokio_rustls::TlsAcceptor::from(Arc::clone(&served.config)).accept(stream);
        let failed = match tokio::time::timeout(self.handshake_max, handshake).await {
            Ok(Ok(mut stream)) => {
                stream.get_mut().0.finish();
                let shown = stream.get_ref().1.peer_certificates().and_then(|all| all.first());
                let names = shown.map(|certificate| san::names(certificate).into());
                if self.wants_certificates && names.is_none() {
                    self.unauthenticated.increment(1);
                }
                let hosts = served.choice.names(stream.get_ref().1.server_name());
                let known = Known { names: names.unwrap_or_default(), hosts };
                return Some(Wire::Tls(Box::new(stream), known));
            }
            Ok(Err(error)) => words(&error),
            Err(_) => format!("not done in {} s", self.handshake_max.as_secs()),
        };
        self.failures.increment(1);
        if let Some(number) = self.failed.count() {
            let listener = self.listener;
            tracing::warn!(event = "tls_handshake_failed", listener, number, %peer, error = failed);
        }
        None
    }
}

/// What carries a connection's bytes.
#[derive(Debug)]
pub enum Wire {
    /// The connection itself.
    Clear(Stream),
    /// TLS on it, and what its handshake has told.
    Tls(Box<TlsStream<Counted>>, Known),
}

/// What a handshake tells of both sides.
#[derive(Debug)]
pub struct Known {
    /// The names in the certificate that the peer showed.
    names: Arc<[San]>,
    hosts: Option<Hosts>,
}

impl Wire {
    /// Whether others on the way can read it.
    pub const fn is_secure(&self) -> bool {
        matches!(self, Self::Tls(..))
    }

    /// Whether the handshake has agreed upon HTTP/2; nothing, if it has agreed upon no protocol.
    pub fn agreed(&self) -> Option<bool> {
        match self {
            Self::Clear(_) => None,
            Self::Tls(stream, _) => stream.get_ref().1.alpn_protocol().map(|name| name == b"h2"),
        }
    }

    /// The names in the peer's certificate, which has been verified; none where it showed none.
    pub fn names(&self) -> Arc<[San]> {
        match self {
            Self::Clear(_) => Arc::default(),
            Self::Tls(_, known) => Arc::clone(&known.names),
        }
    }

    /// The address by which alone the peer is known; none if it showed a certificate, which has been
    /// verified, or came over a Unix socket.
    pub fn only_address(&self, peer: Peer) -> Option<IpAddr> {
        let Peer::Address(address) = peer else { return None };
        let shows_certificate = match self {
            Self::Clear(_) => false,
            Self::Tls(stream, _) => stream.get_ref().1.peer_certificates().is_some(),
        };
        (!shows_certificate).then(|| address.ip())
    }

    /// What the certificate that the peer was shown is for; nothing, if there is only one.
    pub fn hosts(&self) -> Option<Hosts> {
        match self {
            Self::Clear(_) => None,
            Self::Tls(_, known) => known.hosts.clone(),
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream, _) => {
                // One record at a time: `poll_read` fills the buffer from as many as there are.
                let data = ready!(Pin::new(&mut *stream).poll_fill_buf(cx))?;
                let length = data.len().min(buffer.remaining());
                buffer.put_slice(&data[..length]);
                Pin::new(&mut *stream).consume(length);
                if length > 0 {
                    stream.get_mut().0.restart();
                }
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream, _) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Tls(stream, _) => Pin::new(stream).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Clear(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
