//! Finds what only axum's types show: a rewritten path, and a client that has left its upload.

use std::any::Any;
use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::{NestedPath, OriginalUri};
use bytes::Bytes;
use http::request::Parts;
use http_body::{Body, Frame, SizeHint};

/// A quick decision leaves the body alone, so that a denied client need not send it.
const READ_AHEAD_AFTER: Duration = Duration::from_millis(50);

/// The memory that a waiting request may take.
const READ_AHEAD_BYTES_MAX: usize = 1 << 20;

/// The path and query by which the application routes, if the client sent another path.
pub(super) fn rewritten_target(parts: &Parts) -> Option<String> {
    let sent = parts.extensions.get::<OriginalUri>()?.path();
    let (mount, rest) = (parts.extensions.get::<NestedPath>(), parts.uri.path());
    if mount.is_none() && sent == rest {
        return None;
    }
    let mut path = String::new();
    let mut sent_segments = sent.split('/').skip(1);
    for segment in mount.map_or("", NestedPath::as_str).split_terminator('/').skip(1) {
        let value = sent_segments.next().filter(|_| segment.contains('{'));
        path.extend(["/", value.unwrap_or(segment)]);
    }
    // A nested router sees its own root as `/`.
    if rest != "/" || path.is_empty() || sent.ends_with('/') {
        path.push_str(rest);
    }
    (path != sent).then(|| parts.uri.query().into_iter().fold(path, |all, it| all + "?" + it))
}

/// Waits for a decision; `None` if the upload breaks meanwhile. An HTTP/1 server notices that its
/// client has left only if the body is read.
pub(super) async fn unless_upload_breaks<T>(
    body: &mut (dyn Any + Send),
    decision: Pin<&mut impl Future<Output = T>>,
) -> Option<T> {
    let Some(body) = body.downcast_mut::<axum::body::Body>().filter(|it| !it.is_end_stream())
    else {
        return Some(decision.await);
    };
    let mut ahead = ReadAhead { frames: VecDeque::new(), bytes: 0, rest: std::mem::take(body) };
    let decision = tokio::select! {
        biased;
        decision = decision => decision,
        () = ahead.read_until_error() => return None,
    };
    *body = if ahead.frames.is_empty() { ahead.rest } else { axum::body::Body::new(ahead) };
    Some(decision)
}

/// A body whose first frames have been read.
struct ReadAhead {
    frames: VecDeque<Frame<Bytes>>,
    bytes: usize,
    rest: axum::body::Body,
}

impl ReadAhead {
    async fn read_until_error(&mut self) {
        tokio::time::sleep(READ_AHEAD_AFTER).await;
        while self.bytes + self.frames.len() * size_of::<Frame<Bytes>>() < READ_AHEAD_BYTES_MAX {
            match poll_fn(|context| Pin::new(&mut self.rest).poll_frame(context)).await {
                Some(Ok(frame)) => {
                    self.bytes += frame.data_ref().map_or(0, Bytes::len);
                    self.frames.push_back(frame);
                }
                Some(Err(_)) => return,
                None => {
                    self.rest = axum::body::Body::empty();
                    break;
                }
            }
        }
        pending::<()>().await;
    }
}

impl Body for ReadAhead {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(frame) = self.frames.pop_front() else {
            return Pin::new(&mut self.rest).poll_frame(context);
        };
        self.bytes -= frame.data_ref().map_or(0, Bytes::len);
        Poll::Ready(Some(Ok(frame)))
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.rest.size_hint().exact().and_then(|it| it.checked_add(self.bytes as u64));
        exact.map(SizeHint::with_exact).unwrap_or_default()
    }
}
