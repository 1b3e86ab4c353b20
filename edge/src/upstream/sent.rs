//! A request's body on its way to an upstream.

use std::cell::RefCell;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_runtime::alarm::Alarm;

use super::Failed;

/// Bytes of a body that are kept to send them again.
const KEPT_MAX: usize = 64 * 1024;

/// What a client sends, which may be sent on more than once. It goes on as it comes, and no more than it may
/// be. Trailers stay here: in them, headers would pass that nobody has judged.
#[derive(Clone, Debug)]
pub(crate) struct Upload(Option<Rc<RefCell<Source>>>);

struct Source {
    /// Nothing, if all of it is kept.
    incoming: Option<Incoming>,
    size: SizeHint,
    left: u64,
    received: u64,
    /// What has come, unless that was too much.
    kept: Vec<Bytes>,
    is_kept: bool,
    /// Whether the last of it was handed to a connection.
    is_sent: bool,
    /// Why it ended before that.
    failed: Option<Failed>,
    client: Option<Patience>,
    /// Whoever waits for the end of it.
    waits: Option<Waker>,
}

/// How a client is waited for.
struct Patience {
    clock: Arc<dyn Clock>,
    /// Since when it has sent nothing.
    since: Option<Monotonic>,
    /// How long it may; nothing, where the connection knows, or a stream is silent for good reason.
    most: Option<Duration>,
    alarm: Option<Alarm>,
}

/// One way of it to an upstream.
#[derive(Debug)]
pub(crate) struct Sent {
    upload: Upload,
    /// Of what is kept, how much has been sent.
    next: usize,
}

/// A body that ended before its end. [`Upload::failed`] says why: not every connection passes an error on.
#[derive(Debug, thiserror::Error)]
#[error("the client's body ended: {0}")]
pub(crate) struct SentError(&'static str);

impl Upload {
    /// A body of `most` bytes at most, whose client may send nothing for `silence`, if that is said.
    pub(crate) fn new(
        incoming: Incoming,
        most: u64,
        clock: &Arc<dyn Clock>,
        silence: Option<Duration>,
    ) -> Self {
        if incoming.is_end_stream() {
            return Self(None);
        }
        let clock = Arc::clone(clock);
        let client = Patience { clock, since: None, most: silence, alarm: None };
        let size = incoming.size_hint();
        Self::with(Source {
            incoming: Some(incoming),
            left: most,
            client: Some(client),
            ..Source::of(size, Vec::new())
        })
    }

    /// What this node says itself.
    pub(crate) fn of(said: Bytes) -> Self {
        let size = SizeHint::with_exact(said.len() as u64);
        Self::with(Source { is_sent: true, ..Source::of(size, vec![said]) })
    }

    fn with(source: Source) -> Self {
        Self(Some(Rc::new(RefCell::new(source))))
    }

    pub(crate) const fn nothing() -> Self {
        Self(None)
    }

    /// Bytes that have come.
    pub(crate) fn received(&self) -> u64 {
        self.0.as_ref().map_or(0, |source| source.borrow().received)
    }

    /// Whether all that has come can be sent again.
    pub(crate) fn is_kept(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().is_kept)
    }

    /// Whether all of it was sent once.
    pub(super) fn is_sent(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().is_sent)
    }

    /// Whether all of it was sent, or no more will be.
    pub(super) fn has_ended(&self) -> bool {
        self.0.as_ref().is_none_or(|source| source.borrow().has_ended())
    }

    /// The same; the task is woken then.
    pub(super) fn poll_end(&self, cx: &Context<'_>) -> Poll<()> {
        let Some(source) = &self.0 else { return Poll::Ready(()) };
        let mut source = source.borrow_mut();
        if source.has_ended() {
            return Poll::Ready(());
        }
        if source.waits.as_ref().is_none_or(|waits| !waits.will_wake(cx.waker())) {
            source.waits = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    /// What the client did wrong, if it did: then the request has failed by that, whatever became of its
    /// connection.
    pub(crate) fn failed(&self) -> Option<Failed> {
        self.0.as_ref()?.borrow().failed
    }

    /// How long its connection has been waiting for the client, if it does.
    pub(super) fn silence(&self, now: Monotonic) -> Option<Duration> {
        let source = self.0.as_ref()?.borrow();
        let since = source.client.as_ref()?.since?;
        (!source.has_ended()).then(|| now.since(since))
    }

    pub(crate) fn send(&self) -> Sent {
        Sent { upload: self.clone(), next: 0 }
    }
}

impl Source {
    const fn of(size: SizeHint, kept: Vec<Bytes>) -> Self {
        Self {
            incoming: None,
            size,
            left: 0,
            received: 0,
            kept,
            is_kept: true,
            is_sent: false,
            failed: None,
            client: None,
            waits: None,
        }
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        next: &mut usize,
    ) -> Poll<Option<Result<Bytes, SentError>>> {
        if let Some(data) = self.kept.get(*next) {
            *next += 1;
            return Poll::Ready(Some(Ok(data.clone())));
        }
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(None) };
        let polled = Pin::new(&mut *incoming).poll_frame(cx);
        if let Some(client) = &mut self.client
            && client.is_over(cx, polled.is_pending())
        {
            return Poll::Ready(Some(Err(self.fail(Failed::Slow, "nothing came for too long"))));
        }
        let data = match ready!(polled) {
            Some(Ok(frame)) => frame.into_data().ok(),
            Some(Err(_)) => {
                return Poll::Ready(Some(Err(self.fail(Failed::Unread, "it was not sent whole"))));
            }
            None => None,
        };
        let Some(data) = data else {
            self.end();
            return Poll::Ready(None);
        };
        let length = data.len() as u64;
        self.received += length;
        match self.left.checked_sub(length) {
            Some(left) => self.left = left,
            None => return Poll::Ready(Some(Err(self.fail(Failed::TooLong, "it is too long")))),
        }
        self.is_kept &= self.received <= KEPT_MAX as u64;
        if self.is_kept {
            self.kept.push(data.clone());
            *next += 1;
        } else {
            self.kept = Vec::new();
        }
        if self.incoming.as_ref().is_some_and(Body::is_end_stream) {
            self.end();
        }
        Poll::Ready(Some(Ok(data)))
    }

    const fn has_ended(&self) -> bool {
        self.is_sent || self.failed.is_some()
    }

    fn end(&mut self) {
        self.is_sent = true;
        self.waits.take().into_iter().for_each(Waker::wake);
    }

    fn fail(&mut self, failed: Failed, why: &'static str) -> SentError {
        self.failed = Some(failed);
        self.waits.take().into_iter().for_each(Waker::wake);
        SentError(why)
    }
}

impl Patience {
    /// Whether the client has sent nothing for too long. A clock is read only where it has to be waited for.
    fn is_over(&mut self, cx: &mut Context<'_>, is_waited_for: bool) -> bool {
        if !is_waited_for {
            self.since = None;
            return false;
        }
        let since = *self.since.get_or_insert_with(|| self.clock.monotonic());
        let Some(most) = self.most else { return false };
        let alarm = self.alarm.get_or_insert_with(|| Alarm::after(most));
        while alarm.rings(cx) {
            let left = most.saturating_sub(self.clock.monotonic().since(since));
            if left.is_zero() {
                return true;
            }
            alarm.again(left);
        }
        false
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("received", &self.received).finish_non_exhaustive()
    }
}

impl Body for Sent {
    type Data = Bytes;
    type Error = SentError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, SentError>>> {
        let Self { upload, next } = self.get_mut();
        let Some(source) = &upload.0 else { return Poll::Ready(None) };
        let polled = source.borrow_mut().poll(cx, next);
        polled.map(|data| data.map(|data| data.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.upload.0.as_ref().is_none_or(|source| {
            let source = source.borrow();
            let is_over = source.incoming.as_ref().is_none_or(Body::is_end_stream);
            is_over && self.next >= source.kept.len()
        })
    }

    fn size_hint(&self) -> SizeHint {
        let source = self.upload.0.as_ref();
        source.map_or_else(|| SizeHint::with_exact(0), |source| source.borrow().size)
    }
}
