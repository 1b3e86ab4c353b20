//! Accepts a listener's connections: in plaintext, or with a TLS handshake on the connection's own
//! core.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use ::metrics::Counter;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::{DEFAULT_VERSIONS, SupportedProtocolVersion, version};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;
use tollgate_core::time::Clock;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::stream::{Peer, Stream};
use tollgate_telemetry::metrics;

use super::budgeted_stream::BudgetedStream;
use super::cert_reload::CertReloader;
use super::handshake_error::describe_error;
use super::joined_write::poll_write_joined;
use super::managed::ManagedCert;
use super::peer_certificate::PeerCertificate;
use super::pem::PemError;
use super::revocation_watch::RevocationWatch;
use super::san::{self, San};
use super::settings::{LoadedTls, Tls};
use super::sni::Hosts;
use crate::budget::MemoryBudget;
use crate::events::{self, log};

/// How long a handshake may take: a peer that is slower than this is no proxy.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The handshake timeout between the nodes of a cluster.
pub const PEER_HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// For connections whose both ends are Tollgate.
static TLS13_ONLY: [&SupportedProtocolVersion; 1] = [&version::TLS13];

/// The application protocol, offered through ALPN.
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
    /// The protocol's ALPN names, preferred first.
    pub(super) const fn alpn_names(self) -> &'static [&'static [u8]] {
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
            Self::Cluster => &TLS13_ONLY,
        }
    }

    const fn handshake_timeout(self) -> Duration {
        match self {
            Self::H2 | Self::Http1 | Self::Either => HANDSHAKE_TIMEOUT,
            Self::Cluster => PEER_HANDSHAKE_MAX,
        }
    }
}

/// Accepts a listener's connections, with or without TLS.
#[derive(Clone, Debug, Default)]
pub struct TlsAcceptor(Option<Arc<AcceptorState>>);

/// The handshakes of one listener.
#[derive(Debug)]
pub(super) struct AcceptorState {
    pub(super) listener: &'static str,
    /// The TLS configuration for new connections; open ones keep theirs.
    pub(super) current: ArcSwap<LoadedTls>,
    /// The settings that `current` follows. Whoever replaces `current` holds this lock.
    pub(super) settings: Mutex<Tls>,
    pub(super) protocol: Protocol,
    managed: Option<ManagedCert>,
    budget: MemoryBudget,
    unauthenticated: Counter,
    failures: Counter,
    failure_log: LogThrottle,
}

impl TlsAcceptor {
    /// A plaintext acceptor.
    pub const fn plaintext() -> Self {
        Self(None)
    }

    /// A TLS acceptor and its certificate reloader. Handshakes in progress hold a part of `budget`.
    ///
    /// # Errors
    /// [`PemError`] if a file is wrong.
    pub fn tls(
        listener: &'static str,
        tls: &Tls,
        protocol: Protocol,
        budget: MemoryBudget,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, CertReloader), PemError> {
        let fingerprint = tls.fingerprint();
        let loaded = tls.load(protocol)?;
        let state = Arc::new(AcceptorState {
            listener,
            current: ArcSwap::from_pointee(loaded),
            managed: tls.managed.clone(),
            settings: Mutex::new(tls.clone()),
            protocol,
            budget,
            unauthenticated: metrics::unauthenticated_peers(listener),
            failures: metrics::handshake_failures(listener),
            failure_log: LogThrottle::default(),
        });
        let renewal = CertReloader::new(Arc::clone(&state), tls.clone(), clock, fingerprint);
        Ok((Self(Some(state)), renewal))
    }

    /// Applies other settings, also to open connections. A plaintext acceptor stays as it is, and
    /// so does the managed certificate.
    pub fn reconfigure(&self, tls: &Tls) {
        let Some(state) = &self.0 else { return };
        let tls = Tls { managed: state.managed.clone(), ..tls.clone() };
        let mut settings = state.settings.lock();
        if *settings == tls {
            return;
        }
        // The certificate reloader reports an error, and tries again.
        if let Ok(loaded) = tls.load(state.protocol) {
            state.current.store(Arc::new(loaded));
        }
        *settings = tls;
    }

    /// The settings for dialing other nodes with the current certificate; `None` for plaintext.
    pub fn client_config(&self) -> Option<Arc<rustls::ClientConfig>> {
        let current = self.0.as_ref()?.current.load();
        current.client_config.clone()
    }

    /// The listener's certificate from an ACME CA, if it has one.
    pub fn managed(&self) -> Option<&ManagedCert> {
        self.0.as_ref()?.managed.as_ref()
    }

    /// Accepts a connection; `None` if the handshake fails.
    pub async fn accept(self, stream: Stream, peer: Peer) -> Option<MaybeTlsStream> {
        match self.0 {
            None => Some(MaybeTlsStream::Plain(stream)),
            Some(state) => state.handshake_boxed(stream, peer).await,
        }
    }

    /// The peer's certificate on a connection accepted at `now` (seconds since the UNIX epoch), for
    /// later revalidation.
    pub fn peer_certificate(
        &self,
        transport: &MaybeTlsStream,
        now: u64,
    ) -> Option<PeerCertificate> {
        let (Some(state), MaybeTlsStream::Tls(stream, _)) = (&self.0, transport) else {
            return None;
        };
        let chain = stream.get_ref().1.peer_certificates()?;
        Some(PeerCertificate::new(Arc::clone(state), chain, now))
    }
}

impl AcceptorState {
    /// Boxed here, so that rustls's handshake is not compiled again for each listener.
    #[inline(never)]
    fn handshake_boxed(
        self: &Arc<Self>,
        stream: Stream,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Option<MaybeTlsStream>> + Send + '_>> {
        Box::pin(self.handshake(stream, peer))
    }

    async fn handshake(self: &Arc<Self>, stream: Stream, peer: Peer) -> Option<MaybeTlsStream> {
        let stream = BudgetedStream::new(stream, self.budget.for_peer(peer));
        let loaded = self.current.load_full();
        let config = Arc::clone(&loaded.config);
        let handshake = async {
            match &self.managed {
                None => tokio_rustls::TlsAcceptor::from(config).accept(stream).await.map(Some),
                Some(managed) => managed.accept(stream, config).await,
            }
        };
        let timeout = self.protocol.handshake_timeout();
        let failed = match tokio::time::timeout(timeout, handshake).await {
            Ok(Ok(None)) => return None,
            Ok(Ok(Some(mut stream))) => {
                stream.get_mut().0.finish_handshake();
                let presented = stream.get_ref().1.peer_certificates().and_then(|all| all.first());
                let names = presented.map(|certificate| san::names(certificate).into());
                if loaded.verifier.is_some() && names.is_none() {
                    self.unauthenticated.increment(1);
                }
                let hosts = loaded.resolver.names(stream.get_ref().1.server_name());
                // Members keep their links, so that a wrong CA file cannot cost the majority.
                let is_revocable = self.protocol != Protocol::Cluster;
                let watch = is_revocable.then(|| Box::new(RevocationWatch::new(self, &loaded)));
                let info = HandshakeInfo { names: names.unwrap_or_default(), hosts, watch };
                return Some(MaybeTlsStream::Tls(Box::new(stream), info));
            }
            Ok(Err(_)) if !loaded.resolver.has_certificate() => {
                "there is no certificate from the ACME CA yet; see `tollgate status`".to_owned()
            }
            Ok(Err(error)) => describe_error(&error),
            Err(_) => {
                format!("the handshake timed out after {}s", timeout.as_secs())
            }
        };
        self.failures.increment(1);
        if let Some(number) = self.failure_log.count() {
            let listener = self.listener;
            log!(
                events::TLS_HANDSHAKE_FAILED,
                listener,
                number,
                %peer,
                error = failed,
                "TLS handshake failed"
            );
        }
        None
    }
}

/// A plaintext or TLS stream.
#[derive(Debug)]
pub enum MaybeTlsStream {
    /// The connection itself.
    Plain(Stream),
    /// TLS, with the handshake's results.
    Tls(Box<TlsStream<BudgetedStream>>, HandshakeInfo),
}

/// The names of both sides, from the handshake.
#[derive(Debug, Default)]
pub struct HandshakeInfo {
    /// The SANs of the peer's certificate.
    names: Arc<[San]>,
    hosts: Option<Hosts>,
    watch: Option<Box<RevocationWatch>>,
}

impl HandshakeInfo {
    #[inline]
    fn check_revocation(&mut self, stream: &TlsStream<BudgetedStream>) -> io::Result<()> {
        self.watch.as_mut().map_or(Ok(()), |watch| watch.check(stream.get_ref().1))
    }
}

impl MaybeTlsStream {
    /// Whether the stream is encrypted.
    pub const fn is_secure(&self) -> bool {
        matches!(self, Self::Tls(..))
    }

    /// Whether ALPN negotiated HTTP/2; `None` if it negotiated nothing.
    pub fn negotiated_h2(&self) -> Option<bool> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream, _) => stream.get_ref().1.alpn_protocol().map(|name| name == b"h2"),
        }
    }

    /// The SANs of the peer's verified certificate; empty without one.
    pub fn peer_sans(&self) -> Arc<[San]> {
        match self {
            Self::Plain(_) => Arc::default(),
            Self::Tls(_, info) => Arc::clone(&info.names),
        }
    }

    /// The peer's verified certificate in DER, if it has one.
    pub fn peer_der(&self) -> Option<&[u8]> {
        let Self::Tls(stream, _) = self else { return None };
        Some(stream.get_ref().1.peer_certificates()?.first()?)
    }

    /// The address of an anonymous peer; `None` if it has a verified certificate or uses a Unix
    /// socket.
    pub fn anonymous_address(&self, peer: Peer) -> Option<IpAddr> {
        let Peer::Address(address) = peer else { return None };
        self.peer_der().is_none().then(|| address.ip())
    }

    /// The hosts of the served certificate; `None` if there is only one.
    pub fn hosts(&self) -> Option<Hosts> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(_, info) => info.hosts.clone(),
        }
    }
}

impl AsyncRead for MaybeTlsStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream, info) => {
                info.check_revocation(stream)?;
                // One record at a time: `poll_read` fills the buffer from as many as there are.
                let data = ready!(Pin::new(&mut *stream).poll_fill_buf(cx))?;
                let length = data.len().min(buffer.remaining());
                buffer.put_slice(&data[..length]);
                Pin::new(&mut *stream).consume(length);
                if length > 0 {
                    stream.get_mut().0.reset();
                }
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for MaybeTlsStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Tls(stream, info) => {
                info.check_revocation(stream)?;
                Pin::new(stream).poll_write(cx, bytes)
            }
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => poll_write_joined(stream, cx, parts),
            Self::Tls(stream, info) => {
                info.check_revocation(stream)?;
                Pin::new(stream).poll_write_vectored(cx, parts)
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream, _) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
