//! What clients are answered with: what an upstream says, or what is said here.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Response, StatusCode, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tollgate_core::time::Clock;

use crate::failure::Failure;
use crate::framing::Answering;
use crate::grpc::grpc_status;
use crate::record::{Record, Watch};
use crate::upstream::{OnWay, Passage, Relayed, Upload};

/// What logs have for the status of a request that was cancelled before its answer, since nginx has it.
const CANCELLED: u16 = 499;

/// The body of an answer.
pub(crate) struct Answer {
    body: From,
    /// Until it is written, the connection is not idle.
    answering: Option<Answering>,
    ending: Option<Ending>,
}

#[derive(Debug)]
enum From {
    Here(Full<Bytes>),
    Upstream(Box<Relayed>),
}

/// What is told of a request once its answer is over, or nobody waits for that any more.
pub(crate) struct Ending {
    pub(crate) record: Box<Record>,
    pub(crate) upload: Option<Upload>,
    /// Whether its answer has begun.
    pub(crate) is_answered: bool,
    pub(crate) watch: Rc<dyn Watch>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// The version that an answer is written with: an upstream's own is for its own connection. Whoever speaks HTTP/1.0
/// knows the end of a body by its length, or by the connection's: hyper keeps none that is answered with that version.
pub(crate) fn version(asked: Version, body: &Answer) -> Version {
    match asked {
        Version::HTTP_10 if body.size_hint().exact().is_none() => Version::HTTP_10,
        _ => Version::HTTP_11,
    }
}

/// The head of an answer alone, which says how long its body would be.
pub(crate) fn without_body(response: Response<Answer>) -> Response<Answer> {
    if response.body().is_end_stream() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    if let Some(length) = body.size_hint().exact()
        && !head.headers.contains_key(CONTENT_LENGTH)
    {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    Answer::here(Response::from_parts(head, Bytes::new()))
}

impl Answer {
    const fn new(body: From) -> Self {
        Self { body, answering: None, ending: None }
    }

    pub(crate) fn here(response: Response<Bytes>) -> Response<Self> {
        response.map(|body| Self::new(From::Here(Full::new(body))))
    }

    pub(crate) fn relayed(response: Response<Relayed>) -> Response<Self> {
        response.map(|body| Self::new(From::Upstream(Box::new(body))))
    }

    /// Notes that the upstream took too long to say the rest of it.
    pub(crate) fn give_up(&mut self) {
        if let From::Upstream(relayed) = &mut self.body {
            relayed.give_up();
        }
    }

    /// Whether an upstream says it.
    pub(crate) const fn is_relayed(&self) -> bool {
        matches!(self.body, From::Upstream(_))
    }

    /// Has a route's breaker hear how the rest of it goes.
    pub(crate) fn behind(mut self, passage: Passage<OnWay>) -> Self {
        if let From::Upstream(relayed) = &mut self.body {
            relayed.behind(passage);
        }
        self
    }

    /// Has the connection not be idle until the answer is written, and tells of it then.
    pub(crate) fn until_written(mut self, answering: Option<Answering>, ending: Ending) -> Self {
        (self.answering, self.ending) = (answering, Some(ending));
        self
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let polled = match &mut this.body {
            From::Here(body) => Pin::new(body).poll_frame(cx).map_err(|never| match never {}),
            From::Upstream(body) => Pin::new(&mut **body).poll_frame(cx),
        };
        if let Some(Ending { record, .. }) = &mut this.ending {
            match &polled {
                Poll::Ready(None) => record.is_whole = true,
                Poll::Ready(Some(Ok(frame))) => {
                    record.sent += frame.data_ref().map_or(0, |data| data.len() as u64);
                    let status = frame.trailers_ref().and_then(grpc_status);
                    record.grpc_status = status.or(record.grpc_status);
                }
                Poll::Ready(Some(Err(_))) => record.is_broken_off = true,
                Poll::Pending => {}
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.body {
            From::Here(body) => body.is_end_stream(),
            From::Upstream(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            From::Here(body) => body.size_hint(),
            From::Upstream(body) => body.size_hint(),
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        let is_whole = self.is_end_stream();
        let Some(mut ending) = self.ending.take() else { return };
        ending.record.is_whole |= is_whole;
        drop(ending);
        drop(self.answering.take());
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        let Self { record, upload, is_answered, watch, clock } = self;
        if !*is_answered {
            record.status = StatusCode::from_u16(CANCELLED).unwrap_or(StatusCode::BAD_REQUEST);
            record.reason = "cancelled";
        }
        record.received = upload.as_ref().map_or(0, Upload::received);
        record.took = clock.monotonic().since(record.began);
        record.count_version(*is_answered);
        watch.ended(record);
    }
}

impl Record {
    /// The answer of a request that was refused here, as every other one.
    pub(crate) fn refused(
        &mut self,
        answered: Result<Response<Answer>, Failure>,
    ) -> Response<Answer> {
        answered.unwrap_or_else(|failure| {
            (self.reason, self.status) = (failure.word, failure.status);
            Answer::here(failure.answer())
        })
    }
}

/// Answers a request whose target is `*` (RFC 9112 §3.2.4).
pub(crate) fn asterisk_form(method: &Method) -> Result<Response<Answer>, Failure> {
    if method == Method::OPTIONS {
        Ok(Answer::here(Response::new(Bytes::new())))
    } else {
        Err(Failure::new(StatusCode::BAD_REQUEST, "not_a_path", "only OPTIONS asks for *"))
    }
}
