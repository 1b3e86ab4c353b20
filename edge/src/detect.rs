//! Protocol detection without ALPN: HTTP/2 starts with a preface, also in cleartext (RFC 9113 §3.3,
//! §3.4). gRPC arrives this way behind a TLS-terminating load balancer.
//!
//! Only as many bytes as needed are read; they are replayed to the protocol handler.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::framing::{Phase, ReadTimer};
use crate::protocol::Protocol;

const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection, of which the first bytes may have been read already.
#[derive(Debug)]
pub(crate) struct DetectStream<S> {
    stream: S,
    prefix: [u8; PREFACE.len()],
    /// Bytes buffered.
    read: usize,
    /// Buffered bytes already replayed.
    replayed: usize,
}

impl<S> DetectStream<S> {
    pub(crate) const fn new(stream: S) -> Self {
        Self { stream, prefix: [0; PREFACE.len()], read: 0, replayed: 0 }
    }
}

impl<S: AsyncRead + Unpin> DetectStream<S> {
    /// Detects the protocol. A client that sends too little in time is treated as HTTP/1, where the
    /// same timer refuses it.
    pub(crate) fn poll_protocol(
        &mut self,
        cx: &mut Context<'_>,
        timer: &mut ReadTimer,
    ) -> Poll<io::Result<Protocol>> {
        loop {
            if !PREFACE.starts_with(&self.prefix[..self.read]) {
                return Poll::Ready(Ok(Protocol::Http1));
            }
            if self.read == PREFACE.len() {
                return Poll::Ready(Ok(Protocol::Http2));
            }
            let mut rest = ReadBuf::new(&mut self.prefix[self.read..]);
            match Pin::new(&mut self.stream).poll_read(cx, &mut rest)? {
                // On EOF the protocol makes no difference.
                Poll::Ready(()) if rest.filled().is_empty() => {
                    return Poll::Ready(Ok(Protocol::Http1));
                }
                Poll::Ready(()) => {
                    self.read += rest.filled().len();
                    timer.record_progress();
                }
                Poll::Pending => {
                    let phase = if self.read == 0 { Phase::Idle } else { Phase::Head };
                    if !timer.is_expired(cx, Some(phase)) {
                        return Poll::Pending;
                    }
                    return Poll::Ready(Ok(Protocol::Http1));
                }
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for DetectStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.replayed == this.read {
            return Pin::new(&mut this.stream).poll_read(cx, out);
        }
        let replay = &this.prefix[this.replayed..this.read];
        let replay = &replay[..replay.len().min(out.remaining())];
        out.put_slice(replay);
        this.replayed += replay.len();
        if out.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        // With what follows, so that a request that came whole is read as a whole.
        match Pin::new(&mut this.stream).poll_read(cx, out) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(())),
        }
    }
}

tollgate_runtime::write_through!([S: AsyncWrite + Unpin] DetectStream<S>);

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;
    use crate::ReadTimeouts;

    /// The detected protocol and the replayed bytes, for input in chunks of this size.
    fn detect(sent: &[u8], chunk: usize) -> (Protocol, Vec<u8>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (mut theirs, ours) = duplex(chunk);
            let send = async {
                theirs.write_all(sent).await.unwrap();
                drop(theirs);
            };
            let receive = async {
                let (mut stream, mut timer) =
                    (DetectStream::new(ours), ReadTimer::new(ReadTimeouts::default()));
                let protocol = poll_fn(|cx| stream.poll_protocol(cx, &mut timer)).await.unwrap();
                let mut all = Vec::new();
                stream.read_to_end(&mut all).await.unwrap();
                (protocol, all)
            };
            tokio::join!(send, receive).1
        })
    }

    proptest! {
        #[test]
        fn detection_replays_every_byte(
            preface in 0..=PREFACE.len(),
            suffix in proptest::collection::vec(any::<u8>(), 0..40),
            chunk in 1..50_usize,
        ) {
            let sent = [&PREFACE[..preface], &suffix].concat();
            let is_http2 = sent.starts_with(&PREFACE);
            let expected = if is_http2 { Protocol::Http2 } else { Protocol::Http1 };
            prop_assert_eq!(detect(&sent, chunk), (expected, sent));
        }
    }
}
