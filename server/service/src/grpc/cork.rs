//! Joins the writes of one poll of a connection into one system call, as `TCP_CORK` would.
//!
//! `h2` flushes after every call that it accepts and after every large DATA frame, and each flush
//! would be a system call. It also decodes all that it can read before it hands out a call, so the
//! reads of one poll are bounded.

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes held back at most. They are the connection's until its peer reads them.
const BUFFER_BYTES_MAX: usize = 32 * 1_024;

/// Bytes that one poll reads. Each can stand for a header field, and so take 160 bytes of memory
/// until its call is refused.
const READ_BYTES_MAX: usize = 64 * 1_024;

thread_local! {
    /// A buffer that no connection of this core uses now, so that idle ones hold none.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A stream that its owner corks while another reads and writes it, through a shared reference.
#[derive(Debug)]
pub(super) struct Cork<S>(RefCell<State<S>>);

#[derive(Debug)]
struct State<S> {
    stream: S,
    is_corked: bool,
    /// A read was pending since it was corked, so the task is woken for the next.
    is_read_pending: bool,
    /// Bytes read since it was corked.
    bytes_read: usize,
    buffer: Vec<u8>,
    /// The buffer's prefix that is written.
    written: usize,
}

impl<S: AsyncWrite + Unpin> Cork<S> {
    pub(super) const fn new(stream: S) -> Self {
        let buffer = Vec::new();
        Self(RefCell::new(State {
            stream,
            is_corked: false,
            is_read_pending: false,
            bytes_read: 0,
            buffer,
            written: 0,
        }))
    }

    /// Defers flushes until [`Self::uncork`], which the same poll of the task must call.
    pub(super) fn cork(&self) {
        self.0.borrow_mut().is_corked = true;
    }

    /// Flushes. If the peer takes only a part, the task is woken when it takes more.
    pub(super) fn uncork(&self, cx: &mut Context<'_>) -> io::Result<()> {
        let state = &mut *self.0.borrow_mut();
        state.is_corked = false;
        state.is_read_pending = false;
        state.bytes_read = 0;
        match state.poll_flush(cx) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(()),
        }
    }
}

impl<S: AsyncWrite + Unpin> State<S> {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffer.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.buffer.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.buffer.clear();
        SPARE.set(std::mem::take(&mut self.buffer));
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &Cork<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        if state.is_read_pending {
            return Poll::Pending;
        }
        if state.bytes_read >= READ_BYTES_MAX {
            cx.waker().wake_by_ref();
            state.is_read_pending = true;
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut state.stream).poll_read(cx, buffer);
        if state.is_corked {
            state.is_read_pending = read.is_pending();
            state.bytes_read += buffer.filled().len() - before;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Cork<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.0.borrow_mut();
        if state.buffer.len() == BUFFER_BYTES_MAX {
            ready!(state.poll_drain(cx))?;
        }
        if state.buffer.capacity() == 0 {
            state.buffer = SPARE.take();
            state.buffer.reserve_exact(BUFFER_BYTES_MAX);
        }
        let count = bytes.len().min(BUFFER_BYTES_MAX - state.buffer.len());
        state.buffer.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        if state.is_corked { Poll::Ready(Ok(())) } else { state.poll_flush(cx) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        ready!(state.poll_flush(cx))?;
        Pin::new(&mut state.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn corked_writes_arrive_when_uncorked() {
        let (ours, mut theirs) = duplex(64);
        let (cork, mut read) = (Cork::new(ours), [0; 8]);
        cork.cork();
        for part in [b"ab", b"cd"] {
            (&cork).write_all(part).await.unwrap();
            (&cork).flush().await.unwrap();
        }
        assert!(theirs.read(&mut read).now_or_never().is_none());
        poll_fn(|cx| Poll::Ready(cork.uncork(cx))).await.unwrap();
        assert_eq!(theirs.read(&mut read).await.unwrap(), 4);
    }

    #[tokio::test]
    async fn one_poll_reads_a_bounded_part() {
        let (ours, mut theirs) = duplex(4 * READ_BYTES_MAX);
        theirs.write_all(&vec![0; 4 * READ_BYTES_MAX]).await.unwrap();
        let cork = Cork::new(ours);
        for _ in 0..4 {
            cork.cork();
            let mut read = 0;
            let mut part = [0; 16_384];
            while let Some(count) = (&cork).read(&mut part).now_or_never() {
                read += count.unwrap();
            }
            assert_eq!(read, READ_BYTES_MAX);
            poll_fn(|cx| Poll::Ready(cork.uncork(cx))).await.unwrap();
        }
    }

    #[tokio::test]
    async fn slow_reader_gets_everything_in_order() {
        let (ours, mut theirs) = duplex(1_000);
        let (cork, mut read) = (Cork::new(ours), Vec::new());
        let sent: Vec<u8> = (0..3 * BUFFER_BYTES_MAX).map(|at| (at % 251) as u8).collect();
        cork.cork();
        let send = async {
            (&cork).write_all(&sent).await?;
            assert!(cork.0.borrow().buffer.capacity() <= BUFFER_BYTES_MAX);
            (&cork).shutdown().await
        };
        tokio::try_join!(send, theirs.read_to_end(&mut read)).unwrap();
        assert_eq!(read, sent);
    }
}
