//! An inbound connection whose handshake runs on first use.
//!
//! Reads and writes await the handshake, so it runs in the connection's task and counts against the
//! connection limit.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_listen::tls::MaybeTlsStream;

/// See the module.
pub(super) enum LazyAccept {
    Handshaking(BoxFuture<'static, Option<MaybeTlsStream>>),
    Established(MaybeTlsStream),
    Refused,
}

impl LazyAccept {
    /// `handshake` yields `None` for a refused peer; it must time out by itself.
    pub(super) fn new(
        handshake: impl Future<Output = Option<MaybeTlsStream>> + Send + 'static,
    ) -> Self {
        Self::Handshaking(Box::pin(handshake))
    }

    fn poll_established(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut MaybeTlsStream>>> {
        if let Self::Handshaking(handshake) = self {
            *self = ready!(handshake.as_mut().poll(cx)).map_or(Self::Refused, Self::Established);
        }
        Poll::Ready(match self {
            Self::Established(stream) => Ok(Pin::new(stream)),
            Self::Handshaking(_) | Self::Refused => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

impl AsyncRead for LazyAccept {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_established(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for LazyAccept {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_established(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_established(cx))?.poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_established(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Nothing to shut down before the handshake completes.
        match &mut *self {
            Self::Established(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Handshaking(_) | Self::Refused => Poll::Ready(Ok(())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::UnixStream;
    use tollgate_core::time::ManualClock;
    use tollgate_listen::budget::MemoryBudget;
    use tollgate_listen::tls::test_certs::TestCerts;
    use tollgate_listen::tls::{ClientAuth, ClientCertPolicy, Protocol, Tls, TlsAcceptor};
    use tollgate_raft::network::AUTH_TIMEOUT;
    use tollgate_runtime::stream::{Peer, Stream};

    use super::*;

    /// An HTTP/2 server writes first, so the timeout for reading a peer's secret does not apply.
    #[tokio::test(start_paused = true)]
    async fn stalled_handshake_times_out() {
        let files = TestCerts::new();
        let clients = ClientCertPolicy {
            ca: files.path("ca.pem"),
            crl: None,
            auth: ClientAuth::Require,
            names: Vec::new(),
        };
        let tls = Tls::new(files.pair("node"), Some(clients));
        let (budget, clock) = (MemoryBudget::new(usize::MAX), Arc::new(ManualClock::default()));
        let (acceptor, _) =
            TlsAcceptor::tls("peer", &tls, Protocol::Cluster, budget, clock).unwrap();
        let (ours, _theirs) = UnixStream::pair().unwrap();
        let mut stream = LazyAccept::new(acceptor.accept(Stream::Right(ours), Peer::Local));
        let written = stream.write_all(b"settings");
        let written = tokio::time::timeout(AUTH_TIMEOUT + Duration::from_secs(1), written);
        let refused = written.await.unwrap().unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionAborted);
    }
}
