//! Responses to clients: relayed from an upstream, or local replies.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method, Response, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tokio_util::task::TaskTracker;
use tollgate_core::path::PathError;

use crate::access_record::{AccessRecord, RequestObserver};
use crate::client_body::UploadError;
use crate::codes;
use crate::failure::{self, EdgeError};
use crate::framing::{ActiveRequest, PollFrame};
use crate::grpc::grpc_status;
use crate::headers::hop_by_hop;
use crate::meter::{Meter, RequestEnd};
use crate::request_shares::{PieceCounter, RequestShares};
use crate::upstream::{
    BodyError, BreakerPermit, RouteCircuit, SharedClock, StreamBody, Upload, UpstreamBody, cause,
};
use crate::watch::Watch;

/// A response body.
pub(crate) struct ResponseBody {
    body: BodySource,
    /// Boxed, because a response moves many times on its way to hyper.
    guard: Option<Box<RecordGuard>>,
}

#[derive(Debug)]
enum BodySource {
    Local(Full<Bytes>),
    /// With the meter of a request whose cost reads the response.
    Upstream(Box<UpstreamBody>, Option<Rc<Meter>>),
    Compressed(Box<dyn StreamBody>),
}

/// Reports a request on drop, when its response has finished or was abandoned.
pub(crate) struct RecordGuard {
    pub(crate) record: AccessRecord,
    pub(crate) shares: RequestShares,
    pub(crate) upload: Option<Upload>,
    pub(crate) meter: Option<Rc<Meter>>,
    pub(crate) watch: Rc<Watch>,
    pub(crate) observer: Rc<dyn RequestObserver>,
    pub(crate) clock: SharedClock,
    /// Until the response is written, the connection is not idle.
    pub(crate) active: Option<ActiveRequest>,
    /// Whether the client reads a call's status from HTTP/2 trailers.
    pub(crate) has_grpc_trailers: bool,
}

/// Reports a request on drop, once the edge has read on for its usage.
struct LateReport {
    record: AccessRecord,
    meter: Rc<Meter>,
    observer: Rc<dyn RequestObserver>,
}

/// The response's HTTP version, independent of the upstream's. An HTTP/1.0 client needs a length or
/// a connection close to find the end of a body, and hyper closes after an HTTP/1.0 response.
pub(crate) fn response_version(requested: Version, body: &ResponseBody) -> Version {
    match requested {
        Version::HTTP_10 if body.size_hint().exact().is_none() => Version::HTTP_10,
        _ => Version::HTTP_11,
    }
}

/// Drops the body but keeps its length in the head.
pub(crate) fn without_body(response: Response<ResponseBody>) -> Response<ResponseBody> {
    if response.body().is_end_stream() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    if let Some(length) = body.size_hint().exact()
        && !head.headers.contains_key(CONTENT_LENGTH)
    {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    ResponseBody::local(Response::from_parts(head, Bytes::new()))
}

impl ResponseBody {
    const fn new(body: BodySource) -> Self {
        Self { body, guard: None }
    }

    pub(crate) fn local(response: Response<Bytes>) -> Response<Self> {
        response.map(|body| Self::new(BodySource::Local(Full::new(body))))
    }

    pub(crate) fn relayed(response: Response<UpstreamBody>) -> Response<Self> {
        response.map(|body| Self::new(BodySource::Upstream(Box::new(body), None)))
    }

    pub(crate) fn compressed(body: impl StreamBody + 'static) -> Self {
        Self::new(BodySource::Compressed(Box::new(body)))
    }

    /// Shows a response to its request's meter, before any edit.
    pub(crate) fn attach_meter(response: &mut Response<Self>, meter: &Rc<Meter>) {
        let is_end = !response.body().is_relayed() || response.body().is_end_stream();
        if meter.read_head(response.status(), response.headers_mut(), is_end)
            && let BodySource::Upstream(_, own) = &mut response.body_mut().body
        {
            *own = Some(Rc::clone(meter));
        }
    }

    /// Records that the upstream body timed out.
    pub(crate) fn time_out(&mut self) {
        if let BodySource::Upstream(relayed, meter) = &mut self.body {
            relayed.time_out();
            if let Some(meter) = meter {
                meter.time_out();
            }
        }
    }

    /// Lets an upstream connection reuse the memory of the request's headers.
    pub(crate) fn recycle(&mut self, headers: HeaderMap) {
        if let BodySource::Upstream(relayed, _) = &mut self.body {
            relayed.recycle(headers);
        }
    }

    /// Whether the body comes from an upstream.
    pub(crate) const fn is_relayed(&self) -> bool {
        matches!(self.body, BodySource::Upstream(..))
    }

    /// Reports the body's outcome to a route's circuit breaker.
    pub(crate) fn with_permit(mut self, permit: BreakerPermit<RouteCircuit>) -> Self {
        if let BodySource::Upstream(relayed, _) = &mut self.body {
            relayed.set_permit(permit);
        }
        self
    }

    /// Keeps the connection busy until the body is written, then reports the request.
    pub(crate) fn set_guard(&mut self, guard: Box<RecordGuard>) {
        self.guard = Some(guard);
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<BodyError> {
        let this = self.get_mut();
        let mut polled = match &mut this.body {
            BodySource::Local(body) => {
                Pin::new(body).poll_frame(cx).map_err(|never| match never {})
            }
            BodySource::Upstream(body, None) => Pin::new(&mut **body).poll_frame(cx),
            BodySource::Upstream(body, Some(meter)) => meter.poll(&mut **body, cx),
            BodySource::Compressed(body) => Pin::new(&mut **body).poll_frame(cx),
        };
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
        {
            hop_by_hop::strip_unframed(trailers);
        }
        if let Some(RecordGuard { record, shares, has_grpc_trailers, .. }) =
            this.guard.as_deref_mut()
        {
            // A local body is counted as a whole.
            if let Poll::Ready(Some(Ok(frame))) = &mut polled
                && let Some(data) = frame.data_mut()
                && PieceCounter::counts(record.sent + data.len() as u64)
                && !matches!(this.body, BodySource::Local(_))
            {
                match shares.piece_counter().count(std::mem::take(data)) {
                    Ok(counted) => *data = counted,
                    Err(_) => polled = Poll::Ready(Some(Err(UploadError::Shortage.into()))),
                }
            }
            match &polled {
                Poll::Ready(None) => record.is_complete = true,
                Poll::Ready(Some(Ok(frame))) => {
                    record.sent += frame.data_ref().map_or(0, |data| data.len() as u64);
                    let status = frame.trailers_ref().and_then(grpc_status);
                    record.grpc_status = status.or(record.grpc_status);
                }
                Poll::Ready(Some(Err(error))) if let Some(error) = error.downcast_ref() => {
                    if let Some(trailers) = record.fail_upload(*error, *has_grpc_trailers) {
                        polled = Poll::Ready(Some(Ok(Frame::trailers(trailers))));
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    (record.is_truncated, record.cause) = (true, Some(cause(&**error)));
                }
                Poll::Pending => {}
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.body {
            BodySource::Local(body) => body.is_end_stream(),
            BodySource::Compressed(body) => body.is_end_stream(),
            BodySource::Upstream(body, meter) => {
                body.is_end_stream() && !meter.as_deref().is_some_and(Meter::edits_body)
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            BodySource::Local(body) => body.size_hint(),
            BodySource::Compressed(_) => SizeHint::default(),
            BodySource::Upstream(_, Some(meter)) if meter.edits_body() => SizeHint::default(),
            BodySource::Upstream(body, _) => body.size_hint(),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let is_complete = self.is_end_stream();
        if matches!(&self.body, BodySource::Upstream(_, Some(meter)) if meter.awaits_usage())
            && let BodySource::Upstream(body, Some(meter)) =
                std::mem::replace(&mut self.body, BodySource::Local(Full::default()))
        {
            meter.keep(body);
        }
        let Some(mut guard) = self.guard.take() else { return };
        // The last piece may have been read, and found no room.
        let is_cut = guard.record.reason == codes::SHORTAGE.name()
            && !matches!(self.body, BodySource::Local(_));
        guard.record.is_complete |= is_complete && !is_cut;
        if guard.meter.is_some() {
            // A slot is freed only after the upstream's stream is closed.
            self.body = BodySource::Local(Full::default());
        }
        if let Some(task) = guard.upload.as_ref().and_then(Upload::task)
            && let Some(upload) = guard.upload.clone()
        {
            guard.watch.move_to(task);
            // The request is logged, and its connection idle, once the upload has ended too.
            upload.hold(guard);
        }
    }
}

impl Drop for RecordGuard {
    fn drop(&mut self) {
        let Self { record, upload, meter, watch, observer, clock, .. } = self;
        if !record.has_response {
            record.status = failure::status(codes::CANCELLED);
            record.reason = codes::CANCELLED.name();
        }
        record.received = upload.as_ref().map_or(0, Upload::received);
        record.duration = clock.now().since(record.started);
        record.count_version();
        watch.finish(record);
        if let Some(meter) = meter {
            if meter.must_read_on() {
                return LateReport::spawn(record, meter, observer);
            }
            record.settle(meter);
        }
        observer.on_complete(record);
    }
}

impl LateReport {
    /// Each such task has a hold, so the ledger's reservations bound their number.
    #[cold]
    fn spawn(record: &AccessRecord, meter: &Rc<Meter>, observer: &Rc<dyn RequestObserver>) {
        let report =
            Self { record: record.clone(), meter: Rc::clone(meter), observer: Rc::clone(observer) };
        TaskTracker::new().spawn_local(async move {
            report.meter.read_on().await;
            drop(report);
        });
    }
}

impl Drop for LateReport {
    fn drop(&mut self) {
        self.record.settle(&self.meter);
        self.observer.on_complete(&self.record);
    }
}

impl AccessRecord {
    /// Records that the client's body failed during the response. Returns the trailers that say so.
    #[cold]
    fn fail_upload(&mut self, error: UploadError, has_grpc_trailers: bool) -> Option<HeaderMap> {
        self.reason = match error {
            UploadError::TooLong => codes::BODY_TOO_LONG,
            UploadError::Aborted => codes::BODY,
            UploadError::Timeout => codes::REQUEST_TIMEOUT,
            UploadError::Shortage => codes::SHORTAGE,
        }
        .name();
        (has_grpc_trailers && error == UploadError::TooLong).then(|| {
            let trailers = failure::BODY_TOO_LONG.grpc_trailers();
            self.grpc_status = grpc_status(&trailers);
            trailers
        })
    }

    fn settle(&mut self, meter: &Meter) {
        self.settled = meter.settle(RequestEnd {
            is_sent: self.is_complete,
            is_edge_error: !self.reason.is_empty(),
            duration: self.duration,
        });
    }

    /// Turns an error into a local reply and records it.
    pub(crate) fn or_local_reply(
        &mut self,
        result: Result<Response<ResponseBody>, EdgeError>,
    ) -> Response<ResponseBody> {
        result.unwrap_or_else(|failure| {
            (self.reason, self.status) = (failure.reason, failure.status);
            ResponseBody::local(failure.to_response())
        })
    }
}

/// Answers a request whose target is `*` (RFC 9112 §3.2.4).
pub(crate) fn asterisk_form(method: &Method) -> Result<Response<ResponseBody>, EdgeError> {
    if method == Method::OPTIONS {
        Ok(ResponseBody::local(Response::new(Bytes::new())))
    } else {
        Err(EdgeError::new(
            PathError::NotAPath.error_code(),
            "the request target * is only valid with the OPTIONS method",
        ))
    }
}
