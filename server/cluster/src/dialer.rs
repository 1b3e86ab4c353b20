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
use tokio::io::{AsyncRead, ReadBuf};
use tollgate_listen::tls::{self, TlsAcceptor};
use tollgate_raft::network::{BoxIo, Dial, Target, TcpDial};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::{connect, dns};
use tollgate_telemetry::metrics;

use super::LISTENER;
use crate::events::{self, log};

/// The first byte of an alert of TLS (RFC 8446 §5.1). No answer of HTTP/2 begins with it: that
/// would be a frame of more than a mebibyte.
const TLS_ALERT: u8 = 21;

const ADVICE: &str = "the TLS handshake with a member failed; set `cluster.tls` on all members or \
                      on none, with certificates from the same CA that match the members' \
                      addresses; for a running cluster, see \
                      docs/operations/cluster.md#change-the-secret-tls-or-the-ca";

/// Connects to peers, in plaintext or over TLS.
pub(super) struct PeerDialer {
    acceptor: TlsAcceptor,
    failures: Arc<HandshakeFailures>,
}

impl PeerDialer {
    /// Uses TLS with the current certificate of `acceptor`, if that has one.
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
        let (config, failures) = (self.acceptor.client_config(), Arc::clone(&self.failures));
        Box::pin(async move {
            let address = target.address.clone();
            let stream = TcpDial.dial(target).await?;
            let stream = match config {
                None => stream,
                Some(config) => {
                    let (host, _) = dns::split_host_port(&address)?;
                    let handshake = connect::start_tls(&config, host, stream).await;
                    let handshake =
                        handshake.map_err(|error| failures.report(&address, error.into()));
                    Box::new(handshake?) as BoxIo
                }
            };
            Ok(Box::new(PeerStream { stream, pending: Some((address, failures)) }) as BoxIo)
        })
    }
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
    stream: BoxIo,
    /// Set until the first read.
    pending: Option<(String, Arc<HandshakeFailures>)>,
}

impl PeerStream {
    /// Checks the first byte; there is none if the peer closed without sending.
    fn check_first_read(&mut self, read: io::Result<()>, first: Option<u8>) -> io::Result<()> {
        let Some((address, failures)) = self.pending.take() else { return read };
        match (read, first) {
            (Ok(()), Some(TLS_ALERT)) => {
                let error = io::Error::other(
                    "the member requires TLS, but this node has no `cluster.tls`, or has `plaintext: send`",
                );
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
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        let first = buffer.filled().get(before).copied();
        Poll::Ready(self.check_first_read(read, first))
    }
}

tollgate_runtime::write_through!([] PeerStream);
