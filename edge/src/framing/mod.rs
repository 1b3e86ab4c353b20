//! Reads a connection before hyper does, so that ambiguous framing is refused and not repaired.
//!
//! ```text
//! socket ─▶ ValidatingStream ─▶ hyper ─▶ the exchange, which checks FramingState for a refusal
//! ```
//!
//! Bytes pass unchanged once validated: a head as a whole, a body as it arrives. A refused head is
//! replaced with a placeholder, so that hyper responds in order and closes the connection; nothing
//! after it is ever parsed as a request.

mod chunked;
mod departure;
mod h2_body;
mod h2_frames;
mod h2_merging;
mod h2_refusals;
mod head;
mod interim;
mod linger;
mod refused_head;
mod state;
mod timeouts;

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use http_body::Frame;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tollgate_core::error_code::ErrorCode;

use self::chunked::ChunkedParser;
pub(crate) use self::h2_body::poll_window;
pub use self::h2_body::{Http2Body, OpenBodies};
pub(crate) use self::h2_merging::DATA_FRAME_BUDGET;
pub use self::h2_merging::MergingStream;
pub(crate) use self::h2_refusals::{Inbound, RefusalStream};
use self::head::{Framing, HeadError};
pub(crate) use self::head::{HEADERS_MAX, find_end};
pub(crate) use self::interim::{InterimSender, InterimWriter, Recipient};
pub(crate) use self::linger::LINGER_BYTES;
use self::linger::Linger;
pub use self::refused_head::RefusedHead;
pub(crate) use self::state::{ActiveRequest, FramingState};
pub use self::timeouts::ReadTimeouts;
pub(crate) use self::timeouts::{Phase, ReadTimer};
use crate::codes;

/// The result of polling a body for its next frame.
pub(crate) type PollFrame<E> = Poll<Option<Result<Frame<Bytes>, E>>>;

/// The head that hyper receives in place of a refused one.
const PLACEHOLDER: &[u8] = b"GET / HTTP/1.1\r\nhost: refused\r\nconnection: close\r\n\r\n";

/// The placeholder for `HEAD`, whose client would take a body for the next response.
const HEAD_PLACEHOLDER: &[u8] = b"HEAD / HTTP/1.1\r\nhost: refused\r\nconnection: close\r\n\r\n";

/// Read size while buffering.
const READ_BYTES: usize = 8 * 1024;

/// A stream that validates HTTP/1 request framing.
#[derive(Debug)]
pub(crate) struct ValidatingStream<S> {
    stream: S,
    shared: Arc<FramingState>,
    state: State,
    /// Bytes of a head, at most.
    head_bytes_max: usize,
    /// Whether an empty line has stood before the head that is read: some clients end a body with
    /// one.
    has_empty_line: bool,
    /// Read but not yet passed to hyper.
    buffer: BytesMut,
    /// Length of the buffer's validated prefix.
    validated: usize,
    /// Bytes after that already searched for the end of a head.
    searched: usize,
    timer: ReadTimer,
    /// Present while the rest of a request is discarded.
    linger: Option<Box<Linger>>,
}

#[derive(Debug)]
enum State {
    Head,
    Length(u64),
    Chunks(ChunkedParser),
    /// Another protocol has taken over.
    Tunnel,
    /// Nothing more is read.
    End,
}

impl<S> ValidatingStream<S> {
    /// The timer may have been running since the connection's first bytes.
    pub(crate) fn new(
        stream: S,
        shared: Arc<FramingState>,
        timer: ReadTimer,
        head_bytes_max: usize,
    ) -> Self {
        Self {
            stream,
            shared,
            state: State::Head,
            head_bytes_max,
            has_empty_line: false,
            buffer: BytesMut::new(),
            validated: 0,
            searched: 0,
            timer,
            linger: None,
        }
    }

    /// Returns how many of the next `bytes` are valid, and an error if the rest is not. Incomplete
    /// input must be passed again with more.
    fn validate(&mut self, bytes: &[u8]) -> (usize, Result<(), HeadError>) {
        let mut validated = 0;
        while let Some(rest) = bytes.get(validated..).filter(|rest| !rest.is_empty()) {
            let (taken, result) = match &mut self.state {
                State::Head if self.shared.is_tunnel() => {
                    self.state = State::Tunnel;
                    continue;
                }
                State::Head => match self.validate_head(rest) {
                    Ok(0) => break,
                    Ok(length) => (length, Ok(())),
                    Err(fault) => (0, Err(fault)),
                },
                State::Length(left) => {
                    let taken = (*left).min(rest.len() as u64);
                    *left -= taken;
                    if *left == 0 {
                        self.state = State::Head;
                    }
                    (taken as usize, Ok(()))
                }
                State::Chunks(chunks) => {
                    let (taken, result) = chunks.validate(rest);
                    if chunks.is_done() {
                        self.state = State::Head;
                    }
                    (taken, result.map_err(HeadError::from))
                }
                State::Tunnel => (rest.len(), Ok(())),
                State::End => break,
            };
            validated += taken;
            if result.is_err() {
                return (validated, result);
            }
        }
        (validated, Ok(()))
    }

    /// Validates the head at the start of `rest` and returns its length; zero while incomplete.
    fn validate_head(&mut self, rest: &[u8]) -> Result<usize, HeadError> {
        if rest.starts_with(b"\r\n") && !self.has_empty_line {
            // RFC 9112 §2.2. Hyper leaves it out, too.
            (self.has_empty_line, self.searched) = (true, 0);
            return Ok(2);
        }
        let Some(length) = head::find_end(rest, self.searched) else {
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
        self.state = match head::validate(&rest[..length])? {
            Framing::Length(0) => State::Head,
            Framing::Length(length) => State::Length(length),
            Framing::Chunked => State::Chunks(ChunkedParser::default()),
        };
        self.has_empty_line = false;
        self.shared.count_head(length);
        Ok(length)
    }

    /// Stops reading after the validated bytes and gives hyper a substitute to respond to.
    fn refuse(&mut self, refusal: ErrorCode) {
        let (substitute, head) = match &self.state {
            State::Chunks(chunks) => (chunks.poison(), None),
            _ => {
                let head = RefusedHead::parse(&self.buffer[self.validated..]);
                let is_head = head.is_head();
                let substitute = if is_head { HEAD_PLACEHOLDER } else { PLACEHOLDER };
                (substitute, Some(Box::new(head)))
            }
        };
        self.shared.refuse(refusal, head);
        self.buffer.truncate(self.validated);
        self.buffer.extend_from_slice(substitute);
        self.validated = self.buffer.len();
        self.state = State::End;
    }

    /// Validates the rest of the buffer.
    fn validate_buffer(&mut self) {
        loop {
            let rest = self.buffer.split_off(self.validated);
            let (validated, result) = self.validate(&rest);
            self.validated += validated;
            match result {
                Err(HeadError::Unencoded) => {
                    self.buffer.extend_from_slice(&rest[..validated]);
                    self.buffer.extend_from_slice(&head::encode_target(&rest[validated..]));
                }
                Ok(()) => return self.buffer.unsplit(rest),
                Err(HeadError::Refused(refusal)) => {
                    self.buffer.unsplit(rest);
                    return self.refuse(refusal);
                }
            }
        }
    }

    /// The timeout phase that applies, if any.
    fn phase(&self) -> Option<Phase> {
        match self.state {
            State::Head if !self.buffer.is_empty() => Some(Phase::Head),
            State::Head if self.shared.is_idle() => Some(Phase::Idle),
            State::Head => Some(Phase::Response),
            State::Length(_) | State::Chunks(_) => Some(Phase::Body),
            State::Tunnel | State::End => None,
        }
    }

    /// Copies validated bytes to hyper.
    fn copy_out(&mut self, out: &mut ReadBuf<'_>) {
        let length = self.validated.min(out.remaining());
        out.put_slice(&self.buffer[..length]);
        self.buffer.advance(length);
        self.validated -= length;
        if self.buffer.is_empty() {
            // Most connections are idle most of the time.
            self.buffer = BytesMut::new();
        }
    }
}

impl<S: AsyncRead + Unpin> ValidatingStream<S> {
    /// Reads and validates; returns `false` at EOF.
    fn read(&mut self, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<bool>> {
        if !self.buffer.is_empty() {
            return self.read_into_buffer(cx);
        }
        // Straight into hyper's buffer: a request mostly comes whole.
        let before = out.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, out))?;
        let read = &out.filled()[before..];
        if read.is_empty() {
            return Poll::Ready(Ok(false));
        }
        let (validated, result) = self.validate(read);
        self.buffer.extend_from_slice(&read[validated..]);
        if result.is_err() {
            self.validate_buffer();
        }
        out.set_filled(before + validated);
        Poll::Ready(Ok(true))
    }

    #[inline(never)]
    fn read_into_buffer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read))?;
        self.buffer.extend_from_slice(read.filled());
        self.validate_buffer();
        Poll::Ready(Ok(!read.filled().is_empty()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ValidatingStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = out.filled().len();
        this.shared.note_io(false);
        loop {
            if matches!(this.state, State::Head) && this.shared.is_tunnel() {
                this.state = State::Tunnel;
                this.validated = this.buffer.len();
            }
            if this.validated > 0 {
                this.copy_out(out);
                return Poll::Ready(Ok(()));
            }
            if matches!(this.state, State::End) {
                // Hyper responds and closes; EOF here would close before the response.
                return Poll::Pending;
            }
            if let Poll::Ready(read) = this.read(cx, out) {
                this.timer.record_progress();
                if !matches!(read, Ok(true)) && this.phase() == Some(Phase::Head) {
                    // A half-closed client can still read the response.
                    this.refuse(codes::UNFINISHED_HEAD);
                    continue;
                }
                if !read? || out.filled().len() > before {
                    return Poll::Ready(Ok(()));
                }
                continue;
            }
            let phase = this.phase();
            if !this.timer.is_expired(cx, phase) {
                this.shared.note_io(phase == Some(Phase::Idle));
                return Poll::Pending;
            }
            match phase {
                Some(Phase::Head) => this.refuse(codes::REQUEST_TIMEOUT),
                Some(Phase::Body) => {
                    this.shared.refuse(codes::REQUEST_TIMEOUT, None);
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                _ => return Poll::Ready(Ok(())),
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ValidatingStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.shared.note_io(false);
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.shared.note_io(false);
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.shared.is_queued() {
            this.check_departure(cx)?;
        }
        ready!(Pin::new(&mut this.stream).poll_flush(cx))?;
        this.shared.note_flush();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.shared.note_io(false);
        if this.linger.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
        }
        // The rest of a body that was refused, too: a client that sends it would else lose its
        // answer.
        if matches!(this.state, State::End | State::Length(_) | State::Chunks(_)) {
            let peer = this.shared.peer;
            let linger = this.linger.get_or_insert_with(|| Box::new(Linger::new(peer)));
            ready!(linger.poll_discard(cx, &mut this.stream, &mut this.timer));
        }
        Poll::Ready(Ok(()))
    }
}
