//! An inbound connection whose handshake runs on first use.
//!
//! Reads and writes await the handshake, so it runs in the connection's task and counts against the
//! connection limit.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_raft::network::BoxIo;

/// See the module.
pub(super) enum LazyAccept {
    Handshaking(BoxFuture<'static, io::Result<BoxIo>>),
    Established(BoxIo),
    Refused,
}

impl LazyAccept {
    /// `handshake` must time out by itself.
    pub(super) fn new(handshake: impl Future<Output = io::Result<BoxIo>> + Send + 'static) -> Self {
        Self::Handshaking(Box::pin(handshake))
    }

    fn poll_established(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut BoxIo>>> {
        if let Self::Handshaking(handshake) = self {
            match ready!(handshake.as_mut().poll(cx)) {
                Ok(stream) => *self = Self::Established(stream),
                Err(error) => {
                    *self = Self::Refused;
                    return Poll::Ready(Err(error));
                }
            }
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
