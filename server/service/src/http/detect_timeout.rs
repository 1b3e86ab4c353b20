//! A timeout for detecting HTTP/1.1 or HTTP/2 from a connection's first bytes.
//!
//! Neither protocol's timers run before detection, so a peer that drips bytes could otherwise hold
//! the connection indefinitely.

use std::future::Future as _;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// The HTTP/2 preface (RFC 9113 §3.4); anything else is HTTP/1.1.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A stream that fails with [`io::ErrorKind::TimedOut`] if its protocol is not known in time.
#[derive(Debug)]
pub struct DetectTimeout<S> {
    stream: S,
    /// None once the protocol is known.
    detecting: Option<Detecting>,
}

#[derive(Debug)]
struct Detecting {
    /// Bytes of the preface that have arrived.
    arrived: usize,
    timer: Pin<Box<Sleep>>,
}

impl<S> DetectTimeout<S> {
    /// Wraps a stream; the timeout starts now.
    pub fn new(stream: S, timeout: Duration) -> Self {
        let timer = Box::pin(tokio::time::sleep(timeout));
        Self { stream, detecting: Some(Detecting { arrived: 0, timer }) }
    }
}

impl Detecting {
    /// Whether the protocol is still unknown after these bytes.
    fn is_ambiguous(&mut self, bytes: &[u8]) -> bool {
        let rest = &PREFACE[self.arrived..];
        self.arrived += bytes.len();
        !bytes.is_empty() && bytes.len() < rest.len() && rest.starts_with(bytes)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for DetectTimeout<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(cx, buffer);
        let Some(detecting) = &mut this.detecting else { return polled };
        if polled.is_pending() {
            ready!(detecting.timer.as_mut().poll(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if !detecting.is_ambiguous(&buffer.filled()[before..]) {
            this.detecting = None;
        }
        polled
    }
}

tollgate_runtime::write_through!([S: AsyncWrite + Unpin] DetectTimeout<S>);

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    const SHORT: Duration = Duration::from_millis(20);

    fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(test);
    }

    /// The result of the next read after these bytes and a pause.
    async fn read_after(bytes: &[u8]) -> io::Result<u8> {
        let (ours, mut theirs) = duplex(64);
        let mut ours = DetectTimeout::new(ours, SHORT);
        theirs.write_all(bytes).await.unwrap();
        ours.read_exact(&mut vec![0; bytes.len()]).await.unwrap();
        let more = async {
            let mut pace = tokio::time::interval(3 * SHORT);
            pace.tick().await;
            pace.tick().await;
            theirs.write_all(b"x").await.unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            read = ours.read_u8() => read,
            () = more => unreachable!(),
        }
    }

    #[test]
    fn undetected_protocol_times_out() {
        run(async {
            for bytes in [&b""[..], b"P", &PREFACE[..PREFACE.len() - 1]] {
                let error = read_after(bytes).await.unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{bytes:?}");
            }
        });
    }

    #[test]
    fn detected_protocol_cancels_the_timeout() {
        run(async {
            for bytes in
                [&b"GET"[..], b"PO", b"PRI * HTTP/1", PREFACE, &[PREFACE, b"more"].concat()]
            {
                assert_eq!(read_after(bytes).await.unwrap(), b'x', "{bytes:?}");
            }
        });
    }

    #[test]
    fn dripped_bytes_do_not_extend_timeout() {
        run(async {
            let (ours, mut theirs) = duplex(64);
            let mut ours = DetectTimeout::new(ours, SHORT);
            let drip = async {
                let mut pace = tokio::time::interval(SHORT / 4);
                for byte in PREFACE {
                    pace.tick().await;
                    theirs.write_u8(*byte).await.unwrap();
                }
                std::future::pending::<()>().await;
            };
            let read = async {
                loop {
                    if let Err(error) = ours.read_u8().await {
                        break error;
                    }
                }
            };
            let error = tokio::select! {
                error = read => error,
                () = drip => unreachable!(),
            };
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        });
    }
}
