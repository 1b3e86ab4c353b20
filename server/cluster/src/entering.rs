//! A connection that is still being let in.
//!
//! Whoever reads from it or writes to it waits for the handshake: so that is a part of the
//! connection, of its task, and of the bound on how many there are.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_listen::tls::Wire;

/// See the module.
pub(super) enum Entering {
    Outside(BoxFuture<'static, Option<Wire>>),
    Inside(Wire),
    Refused,
}

impl Entering {
    /// `entered` is nothing if the peer is not let in; it must end by itself.
    pub(super) fn new(entered: impl Future<Output = Option<Wire>> + Send + 'static) -> Self {
        Self::Outside(Box::pin(entered))
    }

    fn poll_inside(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Wire>>> {
        if let Self::Outside(entered) = self {
            *self = ready!(entered.as_mut().poll(cx)).map_or(Self::Refused, Self::Inside);
        }
        Poll::Ready(match self {
            Self::Inside(wire) => Ok(Pin::new(wire)),
            Self::Outside(_) | Self::Refused => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

impl AsyncRead for Entering {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_inside(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Entering {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_inside(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_inside(cx))?.poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_inside(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Whoever is outside is told no goodbye.
        match &mut *self {
            Self::Inside(wire) => Pin::new(wire).poll_shutdown(cx),
            Self::Outside(_) | Self::Refused => Poll::Ready(Ok(())),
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
    use tollgate_listen::budget::Budget;
    use tollgate_listen::tls::made::Files;
    use tollgate_listen::tls::{ClientAuth, Clients, Door, Protocol, Tls};
    use tollgate_raft::network::STRANGER_TIMEOUT;
    use tollgate_runtime::stream::{Peer, Stream};

    use super::*;

    /// A server speaks first in HTTP/2: what bounds the wait to read a peer's secret is not asked.
    #[tokio::test(start_paused = true)]
    async fn a_stranger_that_does_not_shake_hands_is_not_waited_for() {
        let files = Files::new();
        let clients =
            Clients { ca: files.path("ca.pem"), auth: ClientAuth::Require, names: Vec::new() };
        let tls = Tls { pair: files.pair("node"), others: Vec::new(), clients: Some(clients) };
        let (budget, clock) = (Budget::new(usize::MAX), Arc::new(ManualClock::default()));
        let (door, _) = Door::tls("peer", &tls, Protocol::Cluster, budget, clock).unwrap();
        let (ours, _theirs) = UnixStream::pair().unwrap();
        let mut entering = Entering::new(door.enter(Stream::Right(ours), Peer::Local));
        let written = entering.write_all(b"settings");
        let written = tokio::time::timeout(STRANGER_TIMEOUT + Duration::from_secs(1), written);
        let refused = written.await.unwrap().unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionAborted);
    }
}
