//! Discards what a client still sends after its last response.
//!
//! Closing a socket with unread bytes resets the connection, and the client may lose the response. The
//! bytes of a refused request are worth less than any other work, so they are read in time slices.

use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tollgate_runtime::share::CallerId;
use tollgate_runtime::time_slice::NextSlice;

use super::{Phase, ReadTimer};

/// The most bytes that are discarded. Many clients read only after they have sent everything.
pub(crate) const LINGER_BYTES: usize = 1 << 30;

const READ_BYTES: usize = 64 * 1_024;

/// Discarding this many takes about a slice.
const SLICE_BYTES: usize = 4 * READ_BYTES;

/// The state of one lingering close.
#[derive(Debug)]
pub(super) struct Linger {
    bytes: usize,
    slices: usize,
    next_slice: NextSlice,
}

impl Linger {
    pub(super) fn new(peer: CallerId) -> Self {
        Self { bytes: 0, slices: 0, next_slice: NextSlice::of(peer) }
    }

    /// Ready once the client has closed, has paused too long or has sent too much.
    #[inline(never)] // Keeps the buffer off its caller's stack.
    pub(super) fn poll_discard(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncRead + Unpin),
        timer: &mut ReadTimer,
    ) -> Poll<()> {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        while self.bytes < LINGER_BYTES {
            if self.bytes >= READ_BYTES + self.slices * SLICE_BYTES {
                ready!(self.next_slice.poll(cx));
                self.slices += 1;
            }
            let mut read = ReadBuf::uninit(&mut space);
            match Pin::new(&mut *stream).poll_read(cx, &mut read) {
                Poll::Ready(Ok(())) if !read.filled().is_empty() => {
                    self.bytes += read.filled().len();
                    timer.record_progress();
                }
                Poll::Pending if !timer.is_expired(cx, Some(Phase::Linger)) => {
                    return Poll::Pending;
                }
                _ => break,
            }
        }
        Poll::Ready(())
    }
}
