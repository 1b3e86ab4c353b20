//! Idle timeouts for a connection's reads and writes.
//!
//! These catch what protocol timers (pings, header timeouts) miss: a peer that never sends a first
//! byte, or never reads its responses.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::poll_timer::PollTimer;

/// How long a connection may make no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IoTimeouts {
    /// Waiting for the peer to send. Must be longer than the interval and timeout of pings.
    pub read: Duration,
    /// Waiting for the peer to read what was sent.
    pub write: Duration,
}

/// A stream that fails with [`io::ErrorKind::TimedOut`] once a timeout elapses without progress.
#[derive(Debug)]
pub struct TimeoutStream<S> {
    stream: S,
    read: IdleTimer,
    write: IdleTimer,
    is_download_allowed: bool,
}

/// Times one direction. Progress only sets a flag; when the timer fires, it restarts if the flag is
/// set.
#[derive(Debug)]
struct IdleTimer {
    timeout: Duration,
    timer: Option<PollTimer>,
    progressed: bool,
}

impl<S> TimeoutStream<S> {
    /// Watches both directions of `stream`.
    pub fn new(stream: S, timeouts: IoTimeouts) -> Self {
        Self {
            stream,
            read: IdleTimer::new(timeouts.read),
            write: IdleTimer::new(timeouts.write),
            is_download_allowed: false,
        }
    }

    /// Lets a peer stay silent for as long as it keeps reading.
    #[must_use]
    pub fn allowing_downloads(self) -> Self {
        Self { is_download_allowed: true, ..self }
    }

    /// The stream, for a look that is not timed.
    pub const fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }
}

impl IdleTimer {
    const fn new(timeout: Duration) -> Self {
        Self { timeout, timer: None, progressed: false }
    }

    /// Passes the poll result through, or fails if it has been pending too long.
    fn check<T>(&mut self, poll: Poll<io::Result<T>>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            self.progressed = true;
            return poll;
        }
        let timeout = self.timeout;
        let timer = self.timer.get_or_insert_with(|| PollTimer::after(timeout));
        while timer.poll_elapsed(cx) {
            if !std::mem::take(&mut self.progressed) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            // Restart from now: the old deadline may be long past, as only pending polls see it.
            timer.reset_after(timeout);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let poll = Pin::new(&mut this.stream).poll_read(cx, buffer);
        this.read.check(poll, cx)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let poll = Pin::new(&mut this.stream).poll_write(cx, bytes);
        this.read.progressed |= this.is_download_allowed && poll.is_ready();
        this.write.check(poll, cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let poll = Pin::new(&mut this.stream).poll_write_vectored(cx, parts);
        this.read.progressed |= this.is_download_allowed && poll.is_ready();
        this.write.check(poll, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let poll = Pin::new(&mut this.stream).poll_flush(cx);
        this.write.check(poll, cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // With TLS there is something to write at the end, which the peer may not take.
        let poll = Pin::new(&mut this.stream).poll_shutdown(cx);
        this.write.check(poll, cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    const SHORT: IoTimeouts =
        IoTimeouts { read: Duration::from_millis(20), write: Duration::from_millis(20) };

    fn run(test: impl Future<Output = ()>) {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(test);
    }

    #[test]
    fn silent_peer_times_out() {
        run(async {
            let (ours, _theirs) = duplex(64);
            let mut stream = TimeoutStream::new(ours, SHORT);
            let error = stream.read_u8().await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        });
    }

    #[test]
    fn non_reading_peer_times_out() {
        run(async {
            let (ours, _theirs) = duplex(64);
            let mut stream = TimeoutStream::new(ours, SHORT);
            let error = stream.write_all(&[0; 1_000]).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        });
    }

    #[test]
    fn each_stall_gets_full_timeout() {
        run(async {
            let (ours, mut theirs) = duplex(1);
            let mut stream = TimeoutStream::new(ours, SHORT);
            for _ in 0..3 {
                let reader = async {
                    tokio::time::advance(SHORT.write / 2).await;
                    theirs.read_u16().await
                };
                tokio::try_join!(stream.write_u16(1), reader).unwrap();
                // No write is pending meanwhile, so nothing restarts the timer.
                tokio::time::advance(SHORT.write * 10).await;
            }
        });
    }

    #[test]
    fn slow_progress_does_not_time_out() {
        run(async {
            let (ours, mut theirs) = duplex(1);
            let mut stream = TimeoutStream::new(ours, SHORT);
            let sender = async {
                let mut pace = tokio::time::interval(Duration::from_millis(10));
                for byte in 0..20 {
                    pace.tick().await;
                    theirs.write_u8(byte).await.unwrap();
                }
                theirs
            };
            let reader = async {
                for byte in 0..20 {
                    assert_eq!(stream.read_u8().await.unwrap(), byte);
                }
            };
            tokio::join!(sender, reader);
        });
    }
}
