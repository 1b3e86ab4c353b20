//! Keeps the memory of an HTTP/2 connection near its windows, however small the peer's frames are.
//!
//! Flow control counts a frame's payload, but `h2` needs about 256 bytes for each frame that waits.
//! It would close the connection of a peer that sends small messages to a slow reader. This stream
//! has those frames merged instead, so the window slows the peer down.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::h2_body::OpenBodies;
use super::h2_frames::{DATA, FrameCursor};

/// The bound of `h2` on small frames. Only frames for streams that nobody reads add up to it.
pub(crate) const DATA_FRAME_BUDGET: usize = 1 << 30;

/// A frame with a shorter payload is small.
const SMALL_BYTES: usize = 512;

const GRPC_PREFIX_BYTES: usize = 5;

/// Small frames between two merges.
const SMALL_FRAMES_MAX: usize = 1_024;

/// A stream that counts the small DATA frames that are read from it.
#[derive(Debug)]
pub struct MergingStream<S> {
    stream: S,
    bodies: Rc<OpenBodies>,
    cursor: FrameCursor,
    small_frames: usize,
    has_yielded: bool,
}

impl<S> MergingStream<S> {
    /// Wraps a connection whose preface is still unread.
    pub fn from_client(stream: S, bodies: Rc<OpenBodies>) -> Self {
        Self { cursor: FrameCursor::before_preface(), ..Self::from_server(stream, bodies) }
    }

    pub(crate) fn from_server(stream: S, bodies: Rc<OpenBodies>) -> Self {
        Self { stream, bodies, cursor: FrameCursor::default(), small_frames: 0, has_yielded: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MergingStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.small_frames >= SMALL_FRAMES_MAX {
            // `h2` hands out new streams only once a read is pending.
            this.has_yielded = !this.has_yielded;
            if this.has_yielded {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            this.small_frames = 0;
            this.bodies.merge_frames();
        }
        let mut at = out.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(cx, out))?;
        while let Some((kind, _)) = this.cursor.next(out.filled(), &mut at) {
            if kind == DATA {
                this.small_frames += usize::from(this.cursor.left < SMALL_BYTES);
                let is_fragment = (1..GRPC_PREFIX_BYTES).contains(&this.cursor.left);
                this.bodies.fragments.update(|count| if is_fragment { count + 1 } else { 0 });
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MergingStream<S> {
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
