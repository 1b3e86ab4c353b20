//! Reads a busy connection in time slices.
//!
//! The library decodes all that its socket has, up to a whole window of uploads or a hundred long
//! heads. Each further connection of a flood would add that time to every other client's wait.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_runtime::share::CallerId;
use tollgate_runtime::time_slice::NextSlice;

/// Heads of this length take about half a millisecond to decode, and uploads far less.
const SLICE_BYTES: usize = 128 * 1_024;

/// A stream that waits for a slice after so many bytes. Writes never wait.
#[derive(Debug)]
pub(super) struct SlicedReads<S> {
    stream: S,
    /// Bytes since the last slice.
    bytes: usize,
    next_slice: NextSlice,
}

impl<S> SlicedReads<S> {
    pub(super) fn new(stream: S, peer: CallerId) -> Self {
        Self { stream, bytes: 0, next_slice: NextSlice::of(peer) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SlicedReads<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.bytes >= SLICE_BYTES {
            ready!(this.next_slice.poll(cx));
            this.bytes = 0;
        }
        let before = out.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(cx, out))?;
        this.bytes += out.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SlicedReads<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
