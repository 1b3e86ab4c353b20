//! Notices that the client of a queued request has left.
//!
//! hyper looks for the end of a connection only while it has no unparsed bytes, so a stray line end
//! or a pipelined request would hide it. It flushes whenever it is polled, so that step reads on.

use std::io;
use std::task::{Context, Poll};

use tokio::io::AsyncRead;

use super::ValidatingStream;

impl<S: AsyncRead + Unpin> ValidatingStream<S> {
    /// Buffers what has arrived, up to the size of a head. Fails at the end of the stream.
    #[cold]
    pub(super) fn check_departure(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.buffer.len() < self.head_bytes_max {
            match self.read_into_buffer(cx)? {
                // hyper may be waiting for these bytes.
                Poll::Ready(true) => cx.waker().wake_by_ref(),
                Poll::Ready(false) => return Err(io::ErrorKind::ConnectionAborted.into()),
                Poll::Pending => break,
            }
        }
        Ok(())
    }
}
