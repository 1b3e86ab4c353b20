//! Connections between nodes: TCP, or a simulated transport.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;
use tollgate_runtime::connect;
pub use tollgate_runtime::connect::{BoxIo, Io};
use tollgate_runtime::dns::{self, Name, OnNotFound};
use tonic::transport::server::Connected;

use super::refusals::{Refusal, RefusalStats};
use crate::events::{self, log};

/// Maximum inbound connections; each peer normally opens up to four.
pub const CONNECTIONS_MAX: usize = 128;

/// How long a connection may stay open without proving the cluster secret.
pub const AUTH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a dial waits for a name's first address. It is shorter than the dial's timeout, so that
/// the error names DNS. The lookup goes on, and a later dial uses its result.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(400);

/// Wait after an error of the listener that another connection cannot help (no descriptors).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A stream of inbound connections.
pub type Incoming = BoxStream<'static, io::Result<Accepted>>;

/// An inbound connection.
pub struct Accepted {
    /// The connection.
    pub io: BoxIo,
    /// The source address, on a network that has them.
    pub source: Option<IpAddr>,
    /// Whether the peer has the cluster's secret.
    pub proof: SecretProof,
}

/// Says that the peer of a connection has proven the cluster's secret. The transport gives it before
/// it yields the peer's first byte. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SecretProof(Arc<AtomicBool>);

impl SecretProof {
    /// The proof of a connection that only members can open, such as one within this process.
    pub fn given() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }

    /// Records the proof.
    pub fn give(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether the peer has proven the secret.
    pub fn is_given(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The cause of a dial's error, if the peer has refused this node's secret.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the peer has a different `cluster.secret`")]
pub struct WrongSecret;

/// A peer to dial.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// `host:port`. With TLS, the peer's certificate must name the host.
    pub address: String,
    /// The IP address to use instead of resolving the host.
    pub ip: Option<IpAddr>,
}

impl Target {
    pub(crate) fn new(address: &str) -> Self {
        Self { address: address.to_owned(), ip: None }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)?;
        self.ip.map_or(Ok(()), |ip| write!(f, " ({ip})"))
    }
}

/// Opens connections to peers.
pub trait Dial: Send + Sync + 'static {
    /// Connects to a peer. The caller sets the timeout. The error is `NotFound` if the host
    /// has no address.
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>>;
}

/// Over TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(async move { Ok(Box::new(connect(&target).await?) as BoxIo) })
    }
}

/// A listener's connections, each wrapped by `wrap`. Slow work must be deferred to the first read
/// or write, which has a timeout. A first read that fails with `PermissionDenied` counts as a wrong
/// secret.
pub fn incoming_with(
    listener: TcpListener,
    wrap: impl Fn(TcpStream, SocketAddr, SecretProof) -> BoxIo + Send + 'static,
) -> Incoming {
    stream::unfold((listener, wrap), |(listener, wrap)| async {
        let accepted = accept(&listener).await;
        if accepted.is_err() {
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
        let accepted = accepted.map(|(stream, from)| {
            let proof = SecretProof::default();
            let io = wrap(stream, from, proof.clone());
            Accepted { io, source: Some(from.ip().to_canonical()), proof }
        });
        Some((accepted, (listener, wrap)))
    })
    .boxed()
}

async fn connect(target: &Target) -> io::Result<TcpStream> {
    let (host, port) = dns::split_host_port(&target.address)?;
    if let Some(ip) = target.ip {
        return connect::to_addresses(&[(ip, port).into()]).await;
    }
    let name = Name::shared(host);
    if name.addresses(port, OnNotFound::Keep).is_err() {
        drop(tokio::time::timeout(LOOKUP_TIMEOUT, name.lookup()).await);
        name.addresses(port, OnNotFound::Keep)?;
    }
    connect::to_name(&name, port, OnNotFound::Keep).await
}

async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    listener.accept().await.map(|(stream, from)| (with_nodelay(stream), from))
}

/// Small messages must not wait for the acknowledgement of the ones before: Nagle's algorithm and
/// delayed acknowledgements together cost 40 ms. A socket that refuses works all the same.
fn with_nodelay(stream: TcpStream) -> TcpStream {
    let _ = stream.set_nodelay(true);
    stream
}

/// An accepted connection: counted, and closed unless it authenticates.
pub(super) struct PeerConnection {
    stream: BoxIo,
    /// A byte that the next read returns again.
    peeked: Option<u8>,
    info: ConnectionInfo,
    /// Cleared on authentication.
    auth_deadline: Option<Pin<Box<Sleep>>>,
    /// Counts it, once, if it does not show the secret in time.
    refusals: Option<Arc<RefusalStats>>,
    _permit: OwnedSemaphorePermit,
}

/// The state of a connection that its calls see.
#[derive(Clone, Debug)]
pub(super) struct ConnectionInfo {
    pub(super) source: Option<IpAddr>,
    pub(super) proof: SecretProof,
    is_authenticated: Arc<AtomicBool>,
}

impl ConnectionInfo {
    /// Records that the connection has made a call with the secret, by either handshake.
    pub(super) fn set_authenticated(&self) {
        self.is_authenticated.store(true, Ordering::Relaxed);
    }
}

/// Bounds the connections: those beyond [`CONNECTIONS_MAX`] are closed at once.
pub(super) fn bounded(
    incoming: Incoming,
    refusals: Arc<RefusalStats>,
) -> BoxStream<'static, io::Result<PeerConnection>> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    incoming
        .filter_map(move |accepted| {
            let permit = Arc::clone(&permits).try_acquire_owned().ok();
            let accepted = match (accepted, permit) {
                (Ok(Accepted { io, source, proof }), Some(permit)) => Some(Ok(PeerConnection {
                    stream: io,
                    peeked: None,
                    info: ConnectionInfo { source, proof, is_authenticated: Arc::default() },
                    auth_deadline: Some(Box::pin(tokio::time::sleep(AUTH_TIMEOUT))),
                    refusals: Some(Arc::clone(&refusals)),
                    _permit: permit,
                })),
                (Ok(_), None) => {
                    if let Some(number) = refusals.count(Refusal::Connections) {
                        log!(
                            events::PEER_CONNECTION_REFUSED,
                            number,
                            "rejected a connection to `cluster.listen`: the limit of \
                             {CONNECTIONS_MAX} connections is reached"
                        );
                    }
                    None
                }
                (Err(error), _) => {
                    log!(
                        events::PEER_NOT_ACCEPTED,
                        %error,
                        "cannot accept a connection on `cluster.listen`"
                    );
                    None
                }
            };
            futures_util::future::ready(accepted)
        })
        .boxed()
}

impl PeerConnection {
    /// Waits for the first byte, which shows the protocol.
    pub(super) async fn peek(&mut self) -> Option<u8> {
        let first = self.read_u8().await;
        if let Err(error) = &first
            && let Some(refusals) = self.refusals.take()
        {
            match error.kind() {
                io::ErrorKind::PermissionDenied => refusals.count_wrong_secret(self.info.source),
                io::ErrorKind::TimedOut => refusals.count_silent_stranger(),
                _ => {}
            }
        }
        self.peeked = first.ok();
        self.peeked
    }

    /// Ready with an error when the authentication deadline passes.
    fn poll_auth_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let Some(until) = &mut self.auth_deadline else { return Poll::Pending };
        if self.info.is_authenticated.load(Ordering::Relaxed) {
            self.auth_deadline = None;
            return Poll::Pending;
        }
        let expired = until.as_mut().poll(cx);
        if expired.is_ready()
            && let Some(refusals) = self.refusals.take()
        {
            refusals.count_silent_stranger();
        }
        expired.map(|()| io::Error::from(io::ErrorKind::TimedOut))
    }
}

impl Connected for PeerConnection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for PeerConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(error) = self.poll_auth_timeout(cx) {
            return Poll::Ready(Err(error));
        }
        if let Some(byte) = self.peeked.take_if(|_| buf.remaining() > 0) {
            buf.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

tollgate_runtime::write_through!([] PeerConnection);

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn both_ends_set_tcp_nodelay() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Target::new(&listener.local_addr().unwrap().to_string());
        let (inbound, dialed) = tokio::join!(accept(&listener), connect(&address));
        let ((inbound, _), dialed) = (inbound.unwrap(), dialed.unwrap());
        assert!(inbound.nodelay().unwrap());
        assert!(dialed.nodelay().unwrap());
    }

    #[tokio::test]
    async fn dns_failure_differs_from_refusal() {
        // RFC 6761, 6.4: no name below `invalid` has an address.
        for (address, kind) in [
            ("nobody.invalid:1", io::ErrorKind::NotFound),
            ("127.0.0.1:1", io::ErrorKind::ConnectionRefused),
        ] {
            assert_eq!(connect(&Target::new(address)).await.unwrap_err().kind(), kind, "{address}");
        }
    }

    fn connections(count: usize) -> (Incoming, Vec<tokio::io::DuplexStream>) {
        let (ours, theirs): (Vec<_>, Vec<_>) = (0..count).map(|_| tokio::io::duplex(64)).unzip();
        let accept =
            |io| Ok(Accepted { io: Box::new(io), source: None, proof: SecretProof::default() });
        (stream::iter(ours).map(accept).boxed(), theirs)
    }

    #[tokio::test(start_paused = true)]
    async fn unauthenticated_connection_times_out() {
        let (incoming, _theirs) = connections(1);
        let refusals = Arc::<RefusalStats>::default();
        let mut accepted = bounded(incoming, Arc::clone(&refusals)).next().await.unwrap().unwrap();
        for _ in 0..2 {
            let ended = accepted.read(&mut [0; 1]).await.unwrap_err();
            assert_eq!(ended.kind(), io::ErrorKind::TimedOut);
        }
        assert!(refusals.totals().contains(&(Refusal::AuthTimeout, 1)), "{refusals:?}");

        let (incoming, mut theirs) = connections(1);
        let mut accepted = bounded(incoming, Arc::default()).next().await.unwrap().unwrap();
        accepted.connect_info().set_authenticated();
        let later = async {
            tokio::time::sleep(2 * AUTH_TIMEOUT).await; // tidy: virtual time
            theirs[0].write_all(b"x").await.unwrap();
        };
        let mut byte = [0; 1];
        let (read, ()) = tokio::join!(accepted.read(&mut byte), later);
        assert_eq!(read.unwrap(), 1);
    }

    #[tokio::test]
    async fn connections_beyond_their_bound_are_closed() {
        let (incoming, mut theirs) = connections(CONNECTIONS_MAX + 1);
        let refusals = Arc::<RefusalStats>::default();
        let accepted: Vec<_> = bounded(incoming, Arc::clone(&refusals)).collect().await;
        assert_eq!(accepted.len(), CONNECTIONS_MAX);
        assert!(refusals.totals().contains(&(Refusal::Connections, 1)), "{refusals:?}");
        assert_eq!(theirs[CONNECTIONS_MAX].read(&mut [0; 1]).await.unwrap(), 0);
    }
}
