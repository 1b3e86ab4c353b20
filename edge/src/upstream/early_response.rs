//! Keeps an upload going after the upstream has begun its response (RFC 9110 §7.5).
//!
//! A task sends the rest, because the client may not read the response until it has sent
//! everything, and because the response may end first.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body::{Body, Frame, SizeHint};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{BodyError, Upload};

/// After the response has ended, an upload stops if it makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The body of a response whose request is still being sent. Dropping it stops the upload, unless
/// the response is complete and has accepted the request.
#[derive(Debug)]
pub(super) struct EarlyResponse<B: Body> {
    body: B,
    upload: Upload,
    is_accepted: bool,
    /// Lets the upload outlive the response; dropped unused, it stops the upload.
    detach: Option<oneshot::Sender<()>>,
}

impl<B: Body> EarlyResponse<B> {
    /// Runs `sending`, which writes the rest of `upload`, in a task of this core.
    pub(super) fn new(
        body: B,
        is_accepted: bool,
        upload: Upload,
        sending: impl Future<Output = ()> + 'static,
    ) -> Self {
        let (detach, detached) = oneshot::channel();
        let watched = upload.clone();
        upload.continue_in_task(async move {
            tokio::select! {
                // A retry may be reading the same upload by now.
                biased;
                () = stopped(detached, &watched) => {}
                () = sending => {}
            }
        });
        Self { body, upload, is_accepted, detach: Some(detach) }
    }
}

/// Completes when the upload must stop.
async fn stopped(detached: oneshot::Receiver<()>, upload: &Upload) {
    if detached.await.is_err() {
        return;
    }
    let mut received = None;
    while received.replace(upload.received()) != Some(upload.received()) {
        sleep(STALL_TIMEOUT).await;
    }
}

impl<B: Body> Drop for EarlyResponse<B> {
    fn drop(&mut self) {
        // A reader that knows the length does not wait for the end of an HTTP/2 stream.
        let is_complete = self.body.is_end_stream() || self.body.size_hint().exact() == Some(0);
        if let Some(detach) = self.detach.take().filter(|_| self.is_accepted && is_complete) {
            let _ = detach.send(());
        }
    }
}

impl<B: Body<Error = BodyError> + Unpin> Body for EarlyResponse<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let Self { body, upload, .. } = self.get_mut();
        // The edge ends the response itself if the client's body fails.
        Pin::new(body).poll_frame(cx).map_err(|error| upload.cause().map_or(error, Into::into))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use bytes::Bytes;
    use http_body_util::Empty;
    use tokio::task::LocalSet;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_upload_ends_after_its_response() {
        let test = async {
            let (alive, mut ended) = oneshot::channel::<()>();
            let sending = async move {
                let _alive = alive;
                pending::<()>().await;
            };
            let response =
                EarlyResponse::new(Empty::<Bytes>::new(), true, Upload::empty(), sending);
            assert!(timeout(STALL_TIMEOUT * 10, &mut ended).await.is_err());
            drop(response);
            assert!(timeout(STALL_TIMEOUT / 2, &mut ended).await.is_err());
            assert!(timeout(STALL_TIMEOUT, &mut ended).await.is_ok());
        };
        LocalSet::new().run_until(test).await;
    }
}
