//! Upstream timeouts. The client's upload time does not count.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::timeout;
use tollgate_core::time::{Clock, Monotonic};

use super::{Call, Upload, UpstreamError};
use crate::protocol::Protocol;

/// How long an endpoint may stall an upload that the client is still sending.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A request's deadlines, across all attempts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadlines {
    response_timeout: Option<Duration>,
    attempt_timeout: Option<Duration>,
    /// The client's deadline.
    deadline: Option<Monotonic>,
    /// When the first attempt started.
    started: Monotonic,
    /// When this attempt finished uploading; `None` until then.
    pub(super) sent_at: Option<Monotonic>,
    /// The deadline for the response head, once known.
    until: Option<Monotonic>,
    is_http2: bool,
}

impl Deadlines {
    pub(super) fn new(call: &Call<'_>, started: Monotonic) -> Self {
        Self {
            response_timeout: call.response_timeout,
            attempt_timeout: call.attempt_timeout(),
            deadline: call.deadline.map(|max| started.plus(max)),
            started,
            sent_at: None,
            until: None,
            is_http2: call.service.protocol == Protocol::Http2,
        }
    }

    /// The time from which the client's deadline explains an error. A gRPC server enforces the
    /// deadline too, and may be first.
    pub(super) fn excused_from(&self) -> Option<Monotonic> {
        let whole = self.deadline?.since(self.started);
        Some(self.started.plus(whole - whole / 10))
    }

    /// Whether there is no upstream timeout.
    pub(super) const fn is_unbounded(&self) -> bool {
        self.response_timeout.is_none() && self.attempt_timeout.is_none()
    }

    /// Whether there is time for another attempt.
    pub(super) fn has_time_left(&self, now: Monotonic) -> bool {
        let until = self.until.or_else(|| Some(self.started.plus(self.response_timeout?)));
        until.is_none_or(|until| now < until) && self.deadline.is_none_or(|end| now < end)
    }

    /// Awaits one attempt within its deadlines.
    ///
    /// # Errors
    /// [`UpstreamError::Timeout`], or [`UpstreamError::Deadline`] if the client's own time was
    /// shorter.
    pub(super) async fn wait<T>(
        &mut self,
        mut future: Pin<&mut impl Future<Output = T>>,
        upload: &Upload,
        clock: &dyn Clock,
        started: Monotonic,
    ) -> Result<T, UpstreamError> {
        let mut now = started;
        self.sent_at = None;
        if !upload.is_sent() {
            if let Some(early) =
                self.wait_for_upload(future.as_mut(), upload, clock, started).await?
            {
                return Ok(early);
            }
            now = clock.monotonic();
        }
        self.sent_at = Some(now);
        if self.until.is_none() {
            self.until = self.response_timeout.map(|max| now.plus(max));
        }
        let upstream_left =
            self.until.map(|until| until.since(now)).into_iter().chain(self.attempt_timeout);
        let (upstream_left, client_left) =
            (upstream_left.min(), self.deadline.map(|end| end.since(now)));
        let (max, error) = match (upstream_left, client_left) {
            (None, None) => return Ok(future.await),
            (Some(server), Some(client)) if client < server => (client, UpstreamError::Deadline),
            (None, Some(client)) => (client, UpstreamError::Deadline),
            (Some(server), _) => (server, UpstreamError::Timeout),
        };
        timeout(max, future).await.map_err(|_| error)
    }

    /// Waits until the client has sent all of its body, or the server answers before that.
    async fn wait_for_upload<T>(
        &self,
        mut future: Pin<&mut impl Future<Output = T>>,
        upload: &Upload,
        clock: &dyn Clock,
        mut now: Monotonic,
    ) -> Result<Option<T>, UpstreamError> {
        loop {
            let (received, is_http2) = (upload.received(), self.is_http2);
            let uploaded = poll_fn(|cx| match future.as_mut().poll(cx) {
                Poll::Ready(response) => Poll::Ready(Some(response)),
                // Over HTTP/1 the connection was driven just now, and nobody else does that.
                Poll::Pending if !is_http2 && !upload.has_ended() => Poll::Pending,
                Poll::Pending => upload.poll_end(cx).map(|()| None),
            });
            let left = self.deadline.map_or(STALL_TIMEOUT, |end| end.since(now).min(STALL_TIMEOUT));
            if let Ok(response) = timeout(left, uploaded).await {
                return Ok(response);
            }
            now = clock.monotonic();
            if self.deadline.is_some_and(|end| end <= now) {
                return Err(UpstreamError::Deadline);
            }
            // Flow control lets a server pause one stream, and pings show that it is alive.
            let may_pause = is_http2 && self.is_unbounded();
            // An idle client is handled by its own connection's timeout.
            if !may_pause && upload.received() == received && upload.idle_time(now).is_none() {
                return Err(UpstreamError::Timeout);
            }
        }
    }
}
