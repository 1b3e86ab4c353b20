//! Connects to peers and reports TLS mismatches.
//!
//! Often only the peer's first response reveals one: TLS 1.3 refuses a certificate after the
//! handshake, and a plaintext client is sent an alert.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use ::metrics::Counter;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_listen::tls::{self, TlsAcceptor};
use tollgate_raft::network::{BoxIo, Dial, Target, TcpDial};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;

use super::LISTENER;
use crate::events::{self, log};

/// The first byte of an alert of TLS (RFC 8446 §5.1). No answer of HTTP/2 begins with it: that
/// would be a frame of more than a mebibyte.
const TLS_ALERT: u8 = 21;

const ADVICE: &str = "`cluster.tls` must be set on all members or on none; each has a certificate \
    from the same CA, for the host of its address";

/// Connects to peers, over TLS if the peer listener uses it.
pub(super) struct PeerDialer {
    acceptor: TlsAcceptor,
    failures: Arc<HandshakeFailures>,
}

impl PeerDialer {
    /// `acceptor` is the peer listener's.
    pub(super) fn new(acceptor: TlsAcceptor) -> Self {
        let count = metrics::handshake_failures(LISTENER);
        Self {
            acceptor,
            failures: Arc::new(HandshakeFailures { count, by_address: Mutex::default() }),
        }
    }
}

impl Dial for PeerDialer {
    fn dial(&self, target: Target) -> BoxFuture<'static, io::Result<BoxIo>> {
        let (connector, failures) = (self.acceptor.connector(), Arc::clone(&self.failures));
        Box::pin(async move {
            let address = target.address.clone();
            let stream = TcpDial.dial(target).await?;
            let io = match connector {
                None => stream,
                Some(connector) => {
                    let handshake = async { connector.connect(host(&address)?, stream).await };
                    let handshake =
                        handshake.await.map_err(|error| failures.report(&address, error));
                    Box::new(handshake?) as BoxIo
                }
            };
            Ok(Box::new(PeerStream { io, pending: Some((address, failures)) }) as BoxIo)
        })
    }
}

/// The name that the peer's certificate must have.
fn host(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host).map_err(io::Error::other)
}

/// Peers whose last handshake failed.
struct HandshakeFailures {
    count: Counter,
    /// By address: as many as members have had.
    by_address: Mutex<BTreeMap<String, LogThrottle>>,
}

impl HandshakeFailures {
    /// Logs with throttling: peers are dialed several times a second.
    fn report(&self, address: &str, error: io::Error) -> io::Error {
        self.count.increment(1);
        let number = self.by_address.lock().entry(address.to_owned()).or_default().count();
        if let Some(number) = number {
            let error = tls::describe_error(&error);
            log!(events::PEER_HANDSHAKE_FAILED, address, number, error, "{ADVICE}");
        }
        error
    }

    fn clear(&self, address: &str) {
        self.by_address.lock().remove(address);
    }
}

/// A peer connection whose first response is inspected.
struct PeerStream {
    io: BoxIo,
    /// Set until the first read.
    pending: Option<(String, Arc<HandshakeFailures>)>,
}

impl PeerStream {
    /// Checks the first byte; there is none if the peer closed without sending.
    fn check_first_read(&mut self, read: io::Result<()>, first: Option<u8>) -> io::Result<()> {
        let Some((address, failures)) = self.pending.take() else { return read };
        match (read, first) {
            (Ok(()), Some(TLS_ALERT)) => {
                let error = io::Error::other("the peer speaks TLS, and this node does not");
                Err(failures.report(&address, error))
            }
            (Ok(()), Some(_)) => {
                failures.clear(&address);
                Ok(())
            }
            (Err(error), _) if tls::find_tls_error(&error).is_some() => {
                Err(failures.report(&address, error))
            }
            (read, _) => read,
        }
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.io).poll_read(cx, buffer));
        let first = buffer.filled().get(before).copied();
        Poll::Ready(self.check_first_read(read, first))
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
