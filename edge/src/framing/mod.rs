//! Reads a connection before hyper does, so that ambiguous framing is refused and not repaired.
//!
//! ```text
//! socket ─▶ Scanned ─▶ hyper ─▶ the exchange, which asks Seen whether this request was refused
//! ```
//!
//! Bytes go on as they came, as soon as they are known to be in order: a head as a whole, a body as it
//! arrives. In the place of a refused head stands one of our own, so that hyper answers in order and ends the
//! connection; nothing that came behind it is ever read as a request.

mod chunks;
mod frames;
mod head;
mod refused;
mod refused_head;
mod seen;
mod waiting;

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use self::chunks::Chunks;
pub(crate) use self::frames::{Opened, Watched};
pub(crate) use self::head::HEADERS_MAX;
use self::head::{Fault, Framing};
pub(crate) use self::refused::Refused;
pub use self::refused_head::RefusedHead;
pub(crate) use self::seen::{Answering, Seen};
pub use self::waiting::Patience;
pub(crate) use self::waiting::{Phase, Waiting};

/// What hyper is given where a head was refused.
const STAND_IN: &[u8] = b"GET / HTTP/1.1\r\nhost: refused\r\nconnection: close\r\n\r\n";

/// The same for a client that takes what follows a head for another answer.
const STAND_IN_WITHOUT_BODY: &[u8] =
    b"HEAD / HTTP/1.1\r\nhost: refused\r\nconnection: close\r\n\r\n";

/// Read at once where bytes have to be kept.
const READ_BYTES: usize = 8 * 1024;

/// Bytes that are thrown away at the end of a refused connection, so that its client reads the answer before
/// the system tells it that nobody listens any more.
const LINGER_BYTES: usize = 16 * 1024 * 1024;

/// A connection whose requests are judged by their framing.
#[derive(Debug)]
pub(crate) struct Scanned<S> {
    stream: S,
    seen: Arc<Seen>,
    at: At,
    /// Bytes of a head, at most.
    head_bytes_max: usize,
    /// Whether an empty line has stood before the head that is read: some clients end a body with one.
    has_empty_line: bool,
    /// Read, and not given on.
    kept: BytesMut,
    /// Of `kept`, what is in order.
    passed: usize,
    /// Of what follows, where no head ends.
    searched: usize,
    waiting: Waiting,
    /// Whether nothing is written any more.
    is_shut: bool,
    lingered: usize,
}

#[derive(Debug)]
enum At {
    Head,
    Length(u64),
    Chunks(Chunks),
    /// Another protocol has taken over.
    Tunnel,
    /// Nothing more is read.
    End,
}

impl<S> Scanned<S> {
    /// `waiting` may have begun with the first bytes of the connection.
    pub(crate) fn new(stream: S, seen: Arc<Seen>, waiting: Waiting, head_bytes_max: usize) -> Self {
        Self {
            stream,
            seen,
            at: At::Head,
            head_bytes_max,
            has_empty_line: false,
            kept: BytesMut::new(),
            passed: 0,
            searched: 0,
            waiting,
            is_shut: false,
            lingered: 0,
        }
    }

    /// How many of `bytes`, which follow what was passed before, are in order; an error where the next ones are
    /// not. What cannot be judged yet is to be shown again, with more.
    fn pass(&mut self, bytes: &[u8]) -> (usize, Result<(), Fault>) {
        let mut passed = 0;
        while let Some(rest) = bytes.get(passed..).filter(|rest| !rest.is_empty()) {
            let (taken, judged) = match &mut self.at {
                At::Head if self.seen.is_tunnel() => {
                    self.at = At::Tunnel;
                    continue;
                }
                At::Head => match self.pass_head(rest) {
                    Ok(0) => break,
                    Ok(length) => (length, Ok(())),
                    Err(fault) => (0, Err(fault)),
                },
                At::Length(left) => {
                    let taken = (*left).min(rest.len() as u64);
                    *left -= taken;
                    if *left == 0 {
                        self.at = At::Head;
                    }
                    (taken as usize, Ok(()))
                }
                At::Chunks(chunks) => {
                    let (taken, judged) = chunks.pass(rest);
                    if chunks.is_done() {
                        self.at = At::Head;
                    }
                    (taken, judged.map_err(Fault::from))
                }
                At::Tunnel => (rest.len(), Ok(())),
                At::End => break,
            };
            passed += taken;
            if judged.is_err() {
                return (passed, judged);
            }
        }
        (passed, Ok(()))
    }

    /// The length of the head that `rest` begins with, if it is there and in order; zero until it is whole.
    fn pass_head(&mut self, rest: &[u8]) -> Result<usize, Fault> {
        if rest.starts_with(b"\r\n") && !self.has_empty_line {
            // RFC 9112 §2.2. Hyper leaves it out, too.
            (self.has_empty_line, self.searched) = (true, 0);
            return Ok(2);
        }
        let Some(length) = head::end(rest, self.searched) else {
            if rest.len() > self.head_bytes_max {
                return Err(head::too_long(rest).into());
            }
            // A line end may be there in part.
            self.searched = rest.len().saturating_sub(2);
            return Ok(0);
        };
        self.searched = 0;
        if length > self.head_bytes_max {
            return Err(head::too_long(&rest[..self.head_bytes_max]).into());
        }
        self.at = match head::judge(&rest[..length])? {
            Framing::Length(0) => At::Head,
            Framing::Length(length) => At::Length(length),
            Framing::Chunked => At::Chunks(Chunks::default()),
        };
        self.has_empty_line = false;
        self.seen.pass();
        Ok(length)
    }

    /// Ends the reading behind what was passed; hyper is given what it makes an answer of.
    fn refuse(&mut self, refused: Refused) {
        let (instead, head) = match &self.at {
            At::Chunks(chunks) => (chunks.poison(), None),
            _ => {
                let head = RefusedHead::read(&self.kept[self.passed..]);
                let is_short = head.is_without_body();
                let instead = if is_short { STAND_IN_WITHOUT_BODY } else { STAND_IN };
                (instead, Some(Box::new(head)))
            }
        };
        self.seen.refuse(refused, head);
        self.kept.truncate(self.passed);
        self.kept.extend_from_slice(instead);
        self.passed = self.kept.len();
        self.at = At::End;
    }

    /// Judges what is kept and was not passed yet.
    fn judge_kept(&mut self) {
        loop {
            let rest = self.kept.split_off(self.passed);
            let (passed, judged) = self.pass(&rest);
            self.passed += passed;
            match judged {
                Err(Fault::Unencoded) => {
                    self.kept.extend_from_slice(&rest[..passed]);
                    self.kept.extend_from_slice(&head::encoded(&rest[passed..]));
                }
                Ok(()) => return self.kept.unsplit(rest),
                Err(Fault::Refused(refused)) => {
                    self.kept.unsplit(rest);
                    return self.refuse(refused);
                }
            }
        }
    }

    /// What the client is waited for, if it is.
    fn phase(&self) -> Option<Phase> {
        match self.at {
            At::Head if !self.kept.is_empty() => Some(Phase::Head),
            At::Head if self.seen.is_idle() => Some(Phase::Idle),
            At::Length(_) | At::Chunks(_) => Some(Phase::Body),
            At::Head | At::Tunnel | At::End => None,
        }
    }

    /// Gives on what was passed.
    fn give(&mut self, out: &mut ReadBuf<'_>) {
        let length = self.passed.min(out.remaining());
        out.put_slice(&self.kept[..length]);
        self.kept.advance(length);
        self.passed -= length;
        if self.kept.is_empty() {
            // Most connections are idle most of the time.
            self.kept = BytesMut::new();
        }
    }
}

impl<S: AsyncRead + Unpin> Scanned<S> {
    /// Reads, and judges what was read; the end of the stream is `false`.
    fn read(&mut self, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<bool>> {
        if !self.kept.is_empty() {
            let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut read = ReadBuf::uninit(&mut space);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read))?;
            self.kept.extend_from_slice(read.filled());
            self.judge_kept();
            return Poll::Ready(Ok(!read.filled().is_empty()));
        }
        // Straight into hyper's buffer: a request mostly comes whole.
        let before = out.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, out))?;
        let read = &out.filled()[before..];
        if read.is_empty() {
            return Poll::Ready(Ok(false));
        }
        let (passed, judged) = self.pass(read);
        self.kept.extend_from_slice(&read[passed..]);
        if judged.is_err() {
            self.judge_kept();
        }
        out.set_filled(before + passed);
        Poll::Ready(Ok(true))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Scanned<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = out.filled().len();
        loop {
            if matches!(this.at, At::Head) && this.seen.is_tunnel() {
                this.at = At::Tunnel;
                this.passed = this.kept.len();
            }
            if this.passed > 0 {
                this.give(out);
                return Poll::Ready(Ok(()));
            }
            if matches!(this.at, At::End) {
                // Hyper answers, and ends the connection; an end here would end it before the answer.
                return Poll::Pending;
            }
            if let Poll::Ready(read) = this.read(cx, out) {
                this.waiting.progressed();
                if !matches!(read, Ok(true)) && this.phase() == Some(Phase::Head) {
                    // Whoever only says no more still reads the answer.
                    this.refuse(Refused::UNFINISHED);
                    continue;
                }
                if !read? || out.filled().len() > before {
                    return Poll::Ready(Ok(()));
                }
                continue;
            }
            let phase = this.phase();
            if !this.waiting.is_over(cx, phase) {
                return Poll::Pending;
            }
            match phase {
                Some(Phase::Head) => this.refuse(Refused::SLOW),
                Some(Phase::Body) => {
                    this.seen.refuse(Refused::SLOW, None);
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                _ => return Poll::Ready(Ok(())),
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Scanned<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.is_shut {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
            this.is_shut = true;
        }
        // The rest of a body that was refused, too: a client that sends it would else lose its answer.
        let is_sending = matches!(this.at, At::End | At::Length(_) | At::Chunks(_));
        while is_sending && this.lingered < LINGER_BYTES {
            let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut read = ReadBuf::uninit(&mut space);
            match Pin::new(&mut this.stream).poll_read(cx, &mut read) {
                Poll::Ready(Ok(())) if !read.filled().is_empty() => {
                    this.lingered += read.filled().len();
                }
                Poll::Pending if !this.waiting.is_over(cx, Some(Phase::Linger)) => {
                    return Poll::Pending;
                }
                _ => break,
            }
        }
        Poll::Ready(Ok(()))
    }
}
