//! The stream under an HTTP/1.1 connection, which keeps reading after a write fails.
//!
//! A server may respond early and close; further writes then fail, and hyper would drop the
//! connection before reading the response. This layer also knows whether any request byte was
//! written: if none was, any method can be retried.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// State shared with the connection's owner, since hyper hides the stream.
#[derive(Debug, Default)]
pub(super) struct IoState {
    /// Whether any request byte was written.
    pub(super) has_written: Cell<bool>,
    /// Whether writing has failed.
    pub(super) is_write_closed: Cell<bool>,
    /// Whether read timeouts are ignored.
    pub(super) no_timeout: Cell<bool>,
}

#[derive(Debug)]
pub(super) struct LenientStream<S> {
    stream: S,
    state: Rc<IoState>,
}

impl<S> LenientStream<S> {
    pub(super) const fn new(stream: S, state: Rc<IoState>) -> Self {
        Self { stream, state }
    }

    pub(super) fn into_inner(self) -> S {
        self.stream
    }

    /// Tracks the result of writing up to `length` bytes.
    fn track_write(
        &self,
        written: Poll<io::Result<usize>>,
        length: usize,
    ) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Ok(_)) => self.state.has_written.set(true),
            // A server that does not read for too long has not answered either.
            Poll::Ready(Err(error))
                if self.state.has_written.get() && error.kind() != io::ErrorKind::TimedOut =>
            {
                self.state.is_write_closed.set(true);
                return Poll::Ready(Ok(length));
            }
            _ => {}
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match Pin::new(&mut this.stream).poll_read(cx, buffer) {
            // The socket wakes the waiting task, as before.
            Poll::Ready(Err(error))
                if error.kind() == io::ErrorKind::TimedOut && this.state.no_timeout.get() =>
            {
                Poll::Pending
            }
            read => read,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LenientStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.state.is_write_closed.get() {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = Pin::new(&mut this.stream).poll_write(cx, bytes);
        this.track_write(written, bytes.len())
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let length = parts.iter().map(|part| part.len()).sum();
        if this.state.is_write_closed.get() {
            return Poll::Ready(Ok(length));
        }
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, parts);
        this.track_write(written, length)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.state.is_write_closed.get() {
            return Poll::Ready(Ok(()));
        }
        match Pin::new(&mut this.stream).poll_flush(cx) {
            Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::TimedOut => {
                this.state.is_write_closed.set(true);
                Poll::Ready(Ok(()))
            }
            flushed => flushed,
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
