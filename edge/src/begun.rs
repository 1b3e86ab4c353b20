//! What a client speaks that has agreed upon nothing before: HTTP/2 begins with a preface of its own, also in the
//! clear (RFC 9113 §3.3, §3.4). Behind a balancer that ends TLS, gRPC comes like this.
//!
//! As many bytes are read as it takes to know, mostly the first ones; who serves the connection reads them again.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::framing::{Phase, Waiting};
use crate::protocol::Protocol;

const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection, of which the first bytes may have been read already.
#[derive(Debug)]
pub(crate) struct Begun<S> {
    stream: S,
    first: [u8; PREFACE.len()],
    /// Of `first`, what was read.
    read: usize,
    /// Of that, what was given on.
    given: usize,
}

impl<S> Begun<S> {
    pub(crate) const fn new(stream: S) -> Self {
        Self { stream, first: [0; PREFACE.len()], read: 0, given: 0 }
    }
}

impl<S: AsyncRead + Unpin> Begun<S> {
    /// Which protocol the client has begun with. One that has not said enough in time is served as one of HTTP/1,
    /// where `waiting` goes on and refuses it.
    pub(crate) fn poll_protocol(
        &mut self,
        cx: &mut Context<'_>,
        waiting: &mut Waiting,
    ) -> Poll<io::Result<Protocol>> {
        loop {
            if !PREFACE.starts_with(&self.first[..self.read]) {
                return Poll::Ready(Ok(Protocol::Http1));
            }
            if self.read == PREFACE.len() {
                return Poll::Ready(Ok(Protocol::Http2));
            }
            let mut rest = ReadBuf::new(&mut self.first[self.read..]);
            match Pin::new(&mut self.stream).poll_read(cx, &mut rest)? {
                // Whoever has left is told nothing in either.
                Poll::Ready(()) if rest.filled().is_empty() => {
                    return Poll::Ready(Ok(Protocol::Http1));
                }
                Poll::Ready(()) => {
                    self.read += rest.filled().len();
                    waiting.progressed();
                }
                Poll::Pending => {
                    let phase = if self.read == 0 { Phase::Idle } else { Phase::Head };
                    if !waiting.is_over(cx, Some(phase)) {
                        return Poll::Pending;
                    }
                    return Poll::Ready(Ok(Protocol::Http1));
                }
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Begun<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.given == this.read {
            return Pin::new(&mut this.stream).poll_read(cx, out);
        }
        let again = &this.first[this.given..this.read];
        let again = &again[..again.len().min(out.remaining())];
        out.put_slice(again);
        this.given += again.len();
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

tollgate_runtime::write_through!([S: AsyncWrite + Unpin] Begun<S>);

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;
    use crate::Patience;

    /// What is recognised, and what is read again, of bytes that come in pieces of `at_once`.
    fn read(sent: &[u8], at_once: usize) -> (Protocol, Vec<u8>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (mut theirs, ours) = duplex(at_once);
            let send = async {
                theirs.write_all(sent).await.unwrap();
                drop(theirs);
            };
            let receive = async {
                let (mut begun, mut waiting) =
                    (Begun::new(ours), Waiting::new(Patience::default()));
                let protocol = poll_fn(|cx| begun.poll_protocol(cx, &mut waiting)).await.unwrap();
                let mut all = Vec::new();
                begun.read_to_end(&mut all).await.unwrap();
                (protocol, all)
            };
            tokio::join!(send, receive).1
        })
    }

    proptest! {
        #[test]
        fn no_byte_is_lost_and_only_the_whole_preface_is_http2(
            preface in 0..=PREFACE.len(),
            behind in proptest::collection::vec(any::<u8>(), 0..40),
            at_once in 1..50_usize,
        ) {
            let sent = [&PREFACE[..preface], &behind].concat();
            let is_http2 = sent.starts_with(&PREFACE);
            let due = if is_http2 { Protocol::Http2 } else { Protocol::Http1 };
            prop_assert_eq!(read(&sent, at_once), (due, sent));
        }
    }
}
