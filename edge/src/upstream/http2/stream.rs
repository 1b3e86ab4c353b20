//! One request and its response on an upstream HTTP/2 connection.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Reason, SendStream};
use http::{Request, Response};
use http_body::{Body, SizeHint};
use tollgate_runtime::share::Permit;

use super::StreamGuard;
use crate::client_body::UploadError;
use crate::framing::PollFrame;
use crate::framing::{Http2Body, InterimSender, poll_window};
use crate::upstream::early_response::EarlyResponse;
use crate::upstream::http1::{INTERIM_MAX, MANY_INTERIM, ResponseError};
use crate::upstream::{BodyError, ReplayBody, UpstreamBody};

/// Why a stream has no complete response.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamError {
    #[error("http2 error")]
    Http2(#[from] h2::Error),
    #[error(transparent)]
    Response(#[from] ResponseError),
    /// Hides the code `NO_ERROR`, with which a client would take the body for complete.
    #[error("the endpoint ended the stream before the response was complete")]
    Truncated,
}

/// Writes a request's body as flow control allows.
struct RequestWriter {
    body: ReplayBody,
    stream: SendStream<Bytes>,
    /// Data that waits for the window.
    data: Option<Bytes>,
}

/// A response's body.
#[derive(Debug)]
struct ResponseReader {
    body: Http2Body,
    _guard: Rc<StreamGuard>,
}

impl StreamError {
    pub(super) const fn h2(&self) -> Option<&h2::Error> {
        match self {
            Self::Http2(error) => Some(error),
            Self::Response(_) | Self::Truncated => None,
        }
    }
}

/// Sends a request and returns the response's head. Dropping the future cancels the stream.
pub(super) async fn send(
    mut sender: SendRequest<Bytes>,
    request: Request<ReplayBody>,
    guard: StreamGuard,
    interim: Option<&InterimSender<'_>>,
    unread: Permit,
) -> Result<Response<UpstreamBody>, StreamError> {
    let (head, body) = request.into_parts();
    let has_body = !body.is_end_stream();
    let (mut response, stream) = sender.send_request(Request::from_parts(head, ()), !has_body)?;
    drop(sender);
    let mut writer = has_body.then_some(RequestWriter { body, stream, data: None });
    let mut interim_count = 0;
    let waiting = guard.0.peer.keepalive.await_response(&guard.0.peer.streams);
    let result = poll_fn(|cx| {
        writer.take_if(|writer| writer.poll_write(cx).is_ready());
        while let Some(head) = ready!(response.poll_informational(cx)) {
            let head = head?;
            interim_count += 1;
            if interim_count > INTERIM_MAX {
                return Poll::Ready(Err(MANY_INTERIM.into()));
            }
            if let Some(interim) = interim {
                interim.send(head);
            }
        }
        Pin::new(&mut response).poll(cx).map_err(StreamError::from)
    })
    .await;
    waiting.finish(result.is_ok());
    let (head, stream) = result?.into_parts();
    let guard = Rc::new(guard);
    let body = guard.0.peer.bodies.open(stream, &head.headers, Some(unread));
    let body = ResponseReader { body, _guard: Rc::clone(&guard) };
    let Some(mut writer) = writer else {
        return Ok(Response::from_parts(head, UpstreamBody::stream(body)));
    };
    let upload = writer.body.upload();
    let sending = async move {
        let _guard = guard;
        poll_fn(|cx| writer.poll_write(cx)).await;
    };
    let body = EarlyResponse::new(body, head.status.as_u16() < 400, upload, sending);
    Ok(Response::from_parts(head, UpstreamBody::stream(body)))
}

impl RequestWriter {
    /// Completes when the body is written, or no more of it can be. The response reports errors.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.stream.poll_reset(cx).is_pending() {
            if self.data.is_none() {
                self.data = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                    Some(Ok(frame)) if frame.data_ref().is_none_or(Bytes::is_empty) => continue,
                    Some(Ok(frame)) => Some(frame.into_data().unwrap_or_default()),
                    Some(Err(_)) => {
                        self.stream.send_reset(Reason::CANCEL);
                        break;
                    }
                    None => {
                        let _ = self.stream.send_data(Bytes::new(), true);
                        break;
                    }
                };
            }
            if !ready!(poll_window(&mut self.stream, cx)) {
                break;
            }
            let (data, is_last) = (self.data.take().unwrap_or_default(), self.body.is_end_stream());
            if self.stream.send_data(data, is_last).is_err() || is_last {
                break;
            }
        }
        Poll::Ready(())
    }
}

impl Body for ResponseReader {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<BodyError> {
        let body = &mut self.get_mut().body;
        let error = match ready!(Pin::new(&mut *body).poll_frame(cx)) {
            Some(Ok(frame)) => return Poll::Ready(Some(Ok(frame))),
            Some(Err(error)) => error,
            None => return Poll::Ready(None),
        };
        // RFC 9113 §8.1: `NO_ERROR` may follow only a complete response.
        Poll::Ready(match error.reason() {
            _ if body.is_dropped() => Some(Err(UploadError::Shortage.into())),
            Some(Reason::NO_ERROR) if body.size_hint().exact() == Some(0) => None,
            Some(Reason::NO_ERROR) => Some(Err(StreamError::Truncated.into())),
            _ => Some(Err(StreamError::Http2(error).into())),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
