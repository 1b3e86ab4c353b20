//! How long a server may take. The time that its client needs to send the request is no part of that.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::timeout;
use tollgate_core::time::{Clock, Monotonic};

use super::{Call, Failed, Upload};
use crate::protocol::Protocol;

/// How long a server may take nothing of a request that its client goes on sending.
const STALLED: Duration = Duration::from_secs(30);

/// When a request has to be answered, over all tries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    answer_max: Option<Duration>,
    try_max: Option<Duration>,
    /// When its client waits no longer.
    deadline: Option<Monotonic>,
    /// When the first try began.
    started: Monotonic,
    /// Since when this try waits for the server alone; nothing, as long as the client has more to send.
    pub(super) sent: Option<Monotonic>,
    /// When the answer has to begin, once that is known.
    until: Option<Monotonic>,
    is_shared: bool,
}

impl Times {
    pub(super) fn new(call: &Call<'_>, started: Monotonic) -> Self {
        Self {
            answer_max: call.answer_max,
            try_max: call.service.try_max,
            deadline: call.deadline.map(|most| started.plus(most)),
            started,
            sent: None,
            until: None,
            is_shared: call.service.protocol == Protocol::Http2,
        }
    }

    /// Whether the client itself has said how long it waits.
    pub(super) const fn has_deadline(&self) -> bool {
        self.deadline.is_some()
    }

    /// Whether a server may take as long as it likes.
    pub(super) const fn is_endless(&self) -> bool {
        self.answer_max.is_none() && self.try_max.is_none()
    }

    /// Whether there is time for another try.
    pub(super) fn has_more(&self, now: Monotonic) -> bool {
        let until = self.until.or_else(|| Some(self.started.plus(self.answer_max?)));
        until.is_none_or(|until| now < until) && self.deadline.is_none_or(|end| now < end)
    }

    /// What one try gives that began at `began`.
    ///
    /// # Errors
    /// [`Failed::Late`], or [`Failed::Deadline`] if the client's own time was shorter.
    pub(super) async fn wait<T>(
        &mut self,
        mut sent: Pin<&mut impl Future<Output = T>>,
        upload: &Upload,
        clock: &dyn Clock,
        began: Monotonic,
    ) -> Result<T, Failed> {
        let mut now = began;
        self.sent = None;
        if !upload.is_sent() {
            if let Some(early) = self.upload(sent.as_mut(), upload, clock, began).await? {
                return Ok(early);
            }
            now = clock.monotonic();
        }
        self.sent = Some(now);
        if self.until.is_none() {
            self.until = self.answer_max.map(|most| now.plus(most));
        }
        let of_server = self.until.map(|until| until.since(now)).into_iter().chain(self.try_max);
        let (of_server, of_client) = (of_server.min(), self.deadline.map(|end| end.since(now)));
        let (most, failed) = match (of_server, of_client) {
            (None, None) => return Ok(sent.await),
            (Some(server), Some(client)) if client < server => (client, Failed::Deadline),
            (None, Some(client)) => (client, Failed::Deadline),
            (Some(server), _) => (server, Failed::Late),
        };
        timeout(most, sent).await.map_err(|_| failed)
    }

    /// Waits until the client has sent all of its body, or the server answers before that.
    async fn upload<T>(
        &self,
        mut sent: Pin<&mut impl Future<Output = T>>,
        upload: &Upload,
        clock: &dyn Clock,
        mut now: Monotonic,
    ) -> Result<Option<T>, Failed> {
        loop {
            let (received, is_shared) = (upload.received(), self.is_shared);
            let uploaded = poll_fn(|cx| match sent.as_mut().poll(cx) {
                Poll::Ready(answer) => Poll::Ready(Some(answer)),
                // Over HTTP/1 the connection was driven just now, and nobody else does that.
                Poll::Pending if !is_shared && !upload.has_ended() => Poll::Pending,
                Poll::Pending => upload.poll_end(cx).map(|()| None),
            });
            let left = self.deadline.map_or(STALLED, |end| end.since(now).min(STALLED));
            if let Ok(answer) = timeout(left, uploaded).await {
                return Ok(answer);
            }
            now = clock.monotonic();
            if self.deadline.is_some_and(|end| end <= now) {
                return Err(Failed::Deadline);
            }
            // Silence of the client is its own connection's business.
            if upload.received() == received && upload.silence(now).is_none() {
                return Err(Failed::Late);
            }
        }
    }
}
