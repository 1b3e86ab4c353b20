//! How this node connects to its peers, and says why one of them does not speak with it.
//!
//! Often only the peer's first answer shows that: with TLS 1.3 it refuses a certificate after the
//! handshake, and whoever speaks to it in the clear is sent an alert.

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
use tollgate_listen::tls::{self, Door};
use tollgate_raft::network::{BoxIo, Dial, TcpDial};
use tollgate_runtime::seldom::Seldom;
use tollgate_telemetry::metrics;

use super::peers::LISTENER;

/// The first byte of an alert of TLS (RFC 8446 §5.1). No answer of HTTP/2 begins with it: that would
/// be a frame of more than a mebibyte.
const ALERT: u8 = 21;

const ADVICE: &str = "`cluster.tls` must be set on all members or on none; each has a certificate \
    from the same CA, for the host of its address";

/// Connects to peers, through TLS if they come through it, too.
pub(super) struct Dialing {
    door: Door,
    failures: Arc<Failures>,
}

impl Dialing {
    /// `door` is the one through which peers come.
    pub(super) fn new(door: Door) -> Self {
        let count = metrics::handshake_failures(LISTENER);
        Self { door, failures: Arc::new(Failures { count, of: Mutex::default() }) }
    }
}

impl Dial for Dialing {
    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<BoxIo>> {
        let (connector, failures) = (self.door.connector(), Arc::clone(&self.failures));
        Box::pin(async move {
            let stream = TcpDial.dial(address.clone()).await?;
            let io = match connector {
                None => stream,
                Some(connector) => {
                    let shaken = async { connector.connect(host(&address)?, stream).await };
                    let shaken = shaken.await.map_err(|error| failures.tell(&address, error));
                    Box::new(shaken?) as BoxIo
                }
            };
            Ok(Box::new(Dialed { io, unheard: Some((address, failures)) }) as BoxIo)
        })
    }
}

/// What the peer at `address` has to prove to be.
fn host(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host).map_err(io::Error::other)
}

/// Peers that would not speak with this node when they were last dialed.
struct Failures {
    count: Counter,
    /// By address: as many as members have had.
    of: Mutex<BTreeMap<String, Seldom>>,
}

impl Failures {
    /// Says so seldom: peers are dialed several times a second.
    fn tell(&self, address: &str, error: io::Error) -> io::Error {
        self.count.increment(1);
        let number = self.of.lock().entry(address.to_owned()).or_default().count();
        if let Some(number) = number {
            let error = tls::words(&error);
            tracing::warn!(event = "peer_handshake_failed", address, number, error, "{ADVICE}");
        }
        error
    }

    fn forget(&self, address: &str) {
        self.of.lock().remove(address);
    }
}

/// A connection to a peer, whose first answer is looked at.
struct Dialed {
    io: BoxIo,
    /// Until there is an answer.
    unheard: Option<(String, Arc<Failures>)>,
}

impl Dialed {
    /// Judges the first answer by its first byte; there is none if the peer has said nothing and gone.
    fn hear(&mut self, read: io::Result<()>, first: Option<u8>) -> io::Result<()> {
        let Some((address, failures)) = self.unheard.take() else { return read };
        match (read, first) {
            (Ok(()), Some(ALERT)) => {
                let error = io::Error::other("the peer speaks TLS, and this node does not");
                Err(failures.tell(&address, error))
            }
            (Ok(()), Some(_)) => {
                failures.forget(&address);
                Ok(())
            }
            (Err(error), _) if tls::error_in(&error).is_some() => {
                Err(failures.tell(&address, error))
            }
            (read, _) => read,
        }
    }
}

impl AsyncRead for Dialed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.io).poll_read(cx, buffer));
        let first = buffer.filled().get(before).copied();
        Poll::Ready(self.hear(read, first))
    }
}

impl AsyncWrite for Dialed {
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
