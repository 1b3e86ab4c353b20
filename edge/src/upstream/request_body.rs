//! A replayable request body, streamed to an upstream.

use std::any::Any;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;
use tollgate_core::time::{Clock, Monotonic};

use super::UpstreamError;
use super::idle_timer::IdleTimer;
use super::size_limit::SizeLimit;
use crate::client_body::{ClientBody, UploadError};
use crate::framing::PollFrame;
use crate::request_shares::{PieceCounter, RequestShares};

/// Bytes of a body buffered for retries.
const REPLAY_BYTES_MAX: usize = 64 * 1024;

/// A client's body, streamed within its size bound and replayable for retries. Trailers are
/// dropped, since they would bypass header checks.
#[derive(Clone, Debug)]
pub(crate) struct Upload(Option<Rc<RefCell<Source>>>);

struct Source {
    /// `None` if fully buffered.
    incoming: Option<ClientBody>,
    size: SizeHint,
    limit: SizeLimit,
    received: u64,
    /// The data received so far, unless it exceeded the bound.
    buffer: Vec<Bytes>,
    is_replayable: bool,
    /// Bytes that `buffer` keeps for a mirror, if that is more than retries need.
    kept_max: u64,
    /// Whether the last of it was handed to a connection.
    is_sent: bool,
    /// Why the body ended early.
    error: Option<UploadError>,
    timer: Option<IdleTimer>,
    counter: Option<PieceCounter>,
    /// The task waiting for the end of the body.
    waker: Option<Waker>,
    /// The task that sends the rest, after an early response.
    task: Option<AbortHandle>,
    /// Dropped when that task ends.
    held: Option<Box<dyn Any>>,
}

/// Marks an upload as being sent by a task of its own.
#[derive(Debug)]
struct ContinuationGuard(Upload);

/// One attempt's view of the body.
#[derive(Debug)]
pub(crate) struct ReplayBody {
    upload: Upload,
    /// Index of the next buffered chunk.
    next: usize,
}

impl Upload {
    /// Wraps a client's body with a size bound and an optional idle timeout.
    pub(crate) fn new(
        incoming: ClientBody,
        max: u64,
        clock: &Arc<dyn Clock>,
        timeout: Option<Duration>,
        shares: &RequestShares,
    ) -> Self {
        if incoming.is_end_stream() {
            return Self(None);
        }
        let size = incoming.size_hint();
        Self::with(Source {
            incoming: Some(incoming),
            limit: SizeLimit::new(max),
            timer: Some(IdleTimer::new(clock, timeout)),
            counter: Some(shares.piece_counter()),
            ..Source::new(size, Vec::new())
        })
    }

    /// Applies the size bound to each gRPC message of a body that is still unread.
    pub(crate) fn limit_messages(&self) {
        if let Some(source) = &self.0 {
            source.borrow_mut().limit.apply_to_messages();
        }
    }

    /// A locally built body.
    pub(crate) fn from_bytes(bytes: Bytes) -> Self {
        let size = SizeHint::with_exact(bytes.len() as u64);
        Self::from_parts(vec![bytes], size)
    }

    /// A body that is complete in memory.
    pub(super) fn from_parts(parts: Vec<Bytes>, size: SizeHint) -> Self {
        Self::with(Source { is_sent: true, ..Source::new(size, parts) })
    }

    fn with(source: Source) -> Self {
        Self(Some(Rc::new(RefCell::new(source))))
    }

    pub(crate) const fn empty() -> Self {
        Self(None)
    }

    /// Bytes that have come.
    pub(crate) fn received(&self) -> u64 {
        self.0.as_ref().map_or(0, |source| source.borrow().received)
    }

    /// Whether everything received can be replayed.
    pub(crate) fn is_replayable(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().is_replayable)
    }

    /// Whether the whole body was sent once.
    pub(super) fn is_sent(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().is_sent)
    }

    /// Whether the whole body was sent, or no more will be.
    pub(super) fn has_ended(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().has_ended())
    }

    /// Polls until [`Self::has_ended`] holds.
    pub(super) fn poll_end(&self, cx: &Context<'_>) -> Poll<()> {
        let Some(source) = &self.0 else { return Poll::Ready(()) };
        let mut source = source.borrow_mut();
        if source.has_ended() {
            return Poll::Ready(());
        }
        if source.waker.as_ref().is_none_or(|waker| !waker.will_wake(cx.waker())) {
            source.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    /// The client's fault, if any; it takes precedence over upstream connection errors.
    pub(crate) fn error(&self) -> Option<UpstreamError> {
        Some(match self.cause()? {
            UploadError::TooLong => UpstreamError::BodyTooLong,
            UploadError::Aborted => UpstreamError::BodyAborted,
            UploadError::Timeout => UpstreamError::BodyTimeout,
            UploadError::Shortage => UpstreamError::Shortage,
        })
    }

    /// Why the body ended early. Not every connection passes an error on.
    pub(super) fn cause(&self) -> Option<UploadError> {
        self.0.as_ref()?.borrow().error
    }

    /// How long its connection has been waiting for the client, if it does.
    pub(super) fn idle_time(&self, now: Monotonic) -> Option<Duration> {
        let source = self.0.as_ref()?.borrow();
        let since = source.timer.as_ref()?.since?;
        (!source.has_ended()).then(|| now.since(since))
    }

    pub(crate) fn body(&self) -> ReplayBody {
        ReplayBody { upload: self.clone(), next: 0 }
    }

    /// Buffers the body before its first attempt, which may begin at any time. Stops early once
    /// `has_room` refuses to go beyond the bytes received.
    pub(crate) async fn read_ahead(
        &self,
        mut has_room: impl FnMut(u64) -> bool,
    ) -> Result<(), UpstreamError> {
        let Some(source) = &self.0 else { return Ok(()) };
        let mut next = 0;
        while has_room(self.received())
            && let Some(Ok(_)) = poll_fn(|cx| source.borrow_mut().poll(cx, &mut next, true)).await
        {
        }
        self.error().map_or(Ok(()), Err)
    }

    /// Keeps a body of up to `max` bytes for [`Self::copy`], as it passes.
    pub(crate) fn keep(&self, max: u64) {
        for mut source in self.0.iter().map(|source| source.borrow_mut()) {
            source.kept_max = if source.size.lower() <= max { max } else { 0 };
        }
    }

    /// An independent copy, if the whole body has passed and has at most `max` bytes.
    pub(crate) fn copy(&self, max: u64) -> Option<Self> {
        let Some(source) = self.0.as_ref().map(|it| it.borrow()) else { return Some(Self(None)) };
        let length = source.buffer.iter().map(|part| part.len() as u64).sum();
        let is_whole = source.is_sent && source.error.is_none() && length >= source.received;
        (is_whole && length <= max)
            .then(|| Self::from_parts(source.buffer.clone(), SizeHint::with_exact(length)))
    }

    /// Runs `sending`, which sends the rest of the body, in a task of this core.
    pub(super) fn continue_in_task(&self, sending: impl Future<Output = ()> + 'static) {
        let guard = ContinuationGuard(self.clone());
        let task = TaskTracker::new().spawn_local(async move {
            let _guard = guard;
            sending.await;
        });
        self.0.iter().for_each(|source| source.borrow_mut().task = Some(task.abort_handle()));
    }

    /// The task that still sends the body, although its response has begun.
    #[inline]
    pub(crate) fn task(&self) -> Option<AbortHandle> {
        self.0.as_ref()?.borrow().task.clone()
    }

    /// Keeps a value alive for as long as [`Self::task`] runs.
    pub(crate) fn hold(&self, value: Box<dyn Any>) {
        if let Some(source) = self.0.as_ref().filter(|it| it.borrow().task.is_some()) {
            source.borrow_mut().held = Some(value);
        }
    }
}

impl Drop for ContinuationGuard {
    fn drop(&mut self) {
        let Some(source) = &self.0.0 else { return };
        source.borrow_mut().task = None;
        // The value's destructor may read the upload.
        let held = source.borrow_mut().held.take();
        drop(held);
    }
}

impl ReplayBody {
    pub(super) fn upload(&self) -> Upload {
        self.upload.clone()
    }
}

impl Source {
    const fn new(size: SizeHint, buffer: Vec<Bytes>) -> Self {
        Self {
            incoming: None,
            size,
            limit: SizeLimit::new(0),
            received: 0,
            buffer,
            is_replayable: true,
            kept_max: 0,
            is_sent: false,
            error: None,
            timer: None,
            counter: None,
            waker: None,
            task: None,
            held: None,
        }
    }

    /// Data that `is_read_ahead` is always kept, because no attempt has had it.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        next: &mut usize,
        is_read_ahead: bool,
    ) -> Poll<Option<Result<Bytes, UploadError>>> {
        if let Some(data) = self.buffer.get(*next) {
            *next += 1;
            return Poll::Ready(Some(Ok(data.clone())));
        }
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(None) };
        let polled = Pin::new(&mut *incoming).poll_frame(cx);
        if let Some(timer) = &mut self.timer
            && timer.is_expired(cx, polled.is_pending())
        {
            return self.fail(UploadError::Timeout);
        }
        let data = match ready!(polled) {
            Some(Ok(frame)) => frame.into_data().ok(),
            Some(Err(error)) => return self.fail(error),
            None => None,
        };
        let Some(mut data) = data else {
            self.end();
            return Poll::Ready(None);
        };
        self.received += data.len() as u64;
        if let Err(error) = self.limit.check(&data, self.received) {
            return self.fail(error);
        }
        if PieceCounter::counts(self.received)
            && let Some(counter) = &self.counter
        {
            let Ok(counted) = counter.count(data) else { return self.fail(UploadError::Shortage) };
            data = counted;
        }
        self.is_replayable &= is_read_ahead || self.received <= REPLAY_BYTES_MAX as u64;
        if self.is_replayable || self.received <= self.kept_max {
            self.buffer.push(data.clone());
            *next += 1;
        } else {
            self.buffer = Vec::new();
        }
        if self.incoming.as_ref().is_some_and(Body::is_end_stream) {
            self.end();
        }
        Poll::Ready(Some(Ok(data)))
    }

    const fn has_ended(&self) -> bool {
        self.is_sent || self.error.is_some()
    }

    fn end(&mut self) {
        self.is_sent = true;
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    fn fail(&mut self, error: UploadError) -> Poll<Option<Result<Bytes, UploadError>>> {
        self.error = Some(error);
        self.waker.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Some(Err(error)))
    }
}

tollgate_core::partial_debug!(Source { received, .. });

impl Body for ReplayBody {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<UploadError> {
        let Self { upload, next } = self.get_mut();
        let Some(source) = &upload.0 else { return Poll::Ready(None) };
        let polled = source.borrow_mut().poll(cx, next, false);
        polled.map(|data| data.map(|data| data.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.upload.0.as_ref().is_none_or(|source| {
            let source = source.borrow();
            let is_over = source.incoming.as_ref().is_none_or(Body::is_end_stream);
            is_over && self.next >= source.buffer.len()
        })
    }

    fn size_hint(&self) -> SizeHint {
        let source = self.upload.0.as_ref();
        source.map_or_else(|| SizeHint::with_exact(0), |source| source.borrow().size)
    }
}
