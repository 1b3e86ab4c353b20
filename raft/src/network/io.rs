//! How connections between nodes are made: over TCP, or by whatever a simulation has.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

use super::refusals::{Refusal, Refusals};

/// Connections that a node takes from others, at most: three from each peer are the rule.
pub const CONNECTIONS_MAX: usize = 128;

/// How long a connection may stay without having shown the cluster's secret.
pub const STRANGER_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait for the address of a name; within what whoever dials waits for all of it.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(400);

/// Wait after an error of the listener that another connection cannot help (no descriptors).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Bytes that go both ways.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A connection.
pub type BoxIo = Box<dyn Io>;

/// Connections as they come.
pub type Incoming = BoxStream<'static, io::Result<BoxIo>>;

/// How a connection to a peer is made.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `host:port`. Whoever calls bounds the time. The error is `NotFound` if the host has no
    /// address.
    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<BoxIo>>;
}

/// Over TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(async move { Ok(Box::new(connect(&address).await?) as BoxIo) })
    }
}

/// The connections that a listener takes.
pub fn incoming(listener: TcpListener) -> Incoming {
    incoming_by(listener, |stream, _| Box::new(stream))
}

/// The connections that a listener takes, as `enter` makes them of a stream and whom it comes from.
/// What takes time must wait for their first read or write, for which there are bounds.
pub fn incoming_by(
    listener: TcpListener,
    enter: impl Fn(TcpStream, SocketAddr) -> BoxIo + Send + 'static,
) -> Incoming {
    stream::unfold((listener, enter), |(listener, enter)| async {
        let accepted = accept(&listener).await;
        if accepted.is_err() {
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
        Some((accepted.map(|(stream, from)| enter(stream, from)), (listener, enter)))
    })
    .boxed()
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host(address)).await;
    let found = found.unwrap_or_else(|_| Err(io::Error::other("no name server answers")));
    let found = found.map_err(|error| io::Error::new(io::ErrorKind::NotFound, error))?;
    let found: Vec<_> = found.collect();
    TcpStream::connect(found.as_slice()).await.map(without_delay)
}

async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    listener.accept().await.map(|(stream, from)| (without_delay(stream), from))
}

/// Small messages must not wait for the acknowledgement of the ones before: Nagle's algorithm and
/// delayed acknowledgements together cost 40 ms. A socket that refuses works all the same.
fn without_delay(stream: TcpStream) -> TcpStream {
    let _ = stream.set_nodelay(true);
    stream
}

/// A connection that was taken: counted, and closed if it stays a stranger's.
pub(super) struct Accepted {
    io: BoxIo,
    is_known: Arc<AtomicBool>,
    /// Until it is known.
    stranger_until: Option<Pin<Box<Sleep>>>,
    /// Counts it, once, if it does not show the secret in time.
    refusals: Option<Arc<Refusals>>,
    _permit: OwnedSemaphorePermit,
}

/// Belongs to a connection: set once it has shown the secret.
#[derive(Clone, Debug)]
pub(super) struct Known(Arc<AtomicBool>);

impl Known {
    pub(super) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Bounds the connections: those beyond [`CONNECTIONS_MAX`] are closed at once.
pub(super) fn bounded(
    incoming: Incoming,
    refusals: Arc<Refusals>,
) -> BoxStream<'static, io::Result<Accepted>> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    incoming
        .filter_map(move |accepted| {
            let permit = Arc::clone(&permits).try_acquire_owned().ok();
            let accepted = match (accepted, permit) {
                (Ok(io), Some(permit)) => Some(Ok(Accepted {
                    io,
                    is_known: Arc::default(),
                    stranger_until: Some(Box::pin(tokio::time::sleep(STRANGER_TIMEOUT))),
                    refusals: Some(Arc::clone(&refusals)),
                    _permit: permit,
                })),
                (Ok(_), None) => {
                    if let Some(number) = refusals.count(Refusal::Connections) {
                        tracing::warn!(
                            event = "peer_connection_refused",
                            number,
                            "there are {CONNECTIONS_MAX} peer connections, which is the maximum"
                        );
                    }
                    None
                }
                (Err(error), _) => {
                    tracing::warn!(event = "peer_not_accepted", %error);
                    None
                }
            };
            futures_util::future::ready(accepted)
        })
        .boxed()
}

impl Accepted {
    /// Ready with an error when a stranger's time is over.
    fn poll_stranger(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let Some(until) = &mut self.stranger_until else { return Poll::Pending };
        if self.is_known.load(Ordering::Relaxed) {
            self.stranger_until = None;
            return Poll::Pending;
        }
        let over = until.as_mut().poll(cx);
        if over.is_ready()
            && let Some(refusals) = self.refusals.take()
            && let Some(number) = refusals.count(Refusal::Silent)
        {
            tracing::info!(
                event = "peer_stranger_closed",
                number,
                "a connection to cluster.listen did not present cluster.secret in time"
            );
        }
        over.map(|()| io::Error::from(io::ErrorKind::TimedOut))
    }
}

impl Connected for Accepted {
    type ConnectInfo = Known;

    fn connect_info(&self) -> Known {
        Known(Arc::clone(&self.is_known))
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(error) = self.poll_stranger(cx) {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn neither_end_waits_for_acknowledgements() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (taken, dialed) = tokio::join!(accept(&listener), connect(&address));
        let ((taken, _), dialed) = (taken.unwrap(), dialed.unwrap());
        assert!(taken.nodelay().unwrap());
        assert!(dialed.nodelay().unwrap());
    }

    #[tokio::test]
    async fn a_host_without_an_address_is_told_from_one_that_is_away() {
        let held = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let away = held.local_addr().unwrap().to_string();
        drop(held);
        // RFC 6761, 6.4: no name below `invalid` has an address.
        for (address, kind) in [
            ("nobody.invalid:1", io::ErrorKind::NotFound),
            (away.as_str(), io::ErrorKind::ConnectionRefused),
        ] {
            assert_eq!(connect(address).await.unwrap_err().kind(), kind, "{address}");
        }
    }

    fn taken(count: usize) -> (Incoming, Vec<tokio::io::DuplexStream>) {
        let (ours, theirs): (Vec<_>, Vec<_>) = (0..count).map(|_| tokio::io::duplex(64)).unzip();
        (stream::iter(ours).map(|io| Ok(Box::new(io) as BoxIo)).boxed(), theirs)
    }

    #[tokio::test(start_paused = true)]
    async fn a_stranger_is_not_listened_to_for_long() {
        let (incoming, _theirs) = taken(1);
        let refusals = Arc::<Refusals>::default();
        let mut accepted = bounded(incoming, Arc::clone(&refusals)).next().await.unwrap().unwrap();
        for _ in 0..2 {
            let ended = accepted.read(&mut [0; 1]).await.unwrap_err();
            assert_eq!(ended.kind(), io::ErrorKind::TimedOut);
        }
        assert!(refusals.counted().contains(&(Refusal::Silent, 1)), "{refusals:?}");

        let (incoming, mut theirs) = taken(1);
        let mut accepted = bounded(incoming, Arc::default()).next().await.unwrap().unwrap();
        accepted.connect_info().set();
        let later = async {
            tokio::time::sleep(2 * STRANGER_TIMEOUT).await; // tidy: virtual time
            theirs[0].write_all(b"x").await.unwrap();
        };
        let mut byte = [0; 1];
        let (read, ()) = tokio::join!(accepted.read(&mut byte), later);
        assert_eq!(read.unwrap(), 1);
    }

    #[tokio::test]
    async fn connections_beyond_their_bound_are_closed() {
        let (incoming, mut theirs) = taken(CONNECTIONS_MAX + 1);
        let refusals = Arc::<Refusals>::default();
        let accepted: Vec<_> = bounded(incoming, Arc::clone(&refusals)).collect().await;
        assert_eq!(accepted.len(), CONNECTIONS_MAX);
        assert!(refusals.counted().contains(&(Refusal::Connections, 1)), "{refusals:?}");
        assert_eq!(theirs[CONNECTIONS_MAX].read(&mut [0; 1]).await.unwrap(), 0);
    }
}
