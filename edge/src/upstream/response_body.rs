//! An upstream response body, relayed to the client.

use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, SizeHint};
use tollgate_core::traffic::Outcome;

use super::blame::LASTING;
use super::breaker_permit::{BreakerPermit, HasBreaker as _};
use super::classify::{GRPC_DEADLINE_EXCEEDED, GRPC_UNAVAILABLE};
use super::http1::Http1Connection;
use super::in_flight::InFlightGuard;
use super::pool::Pool;
use super::retry::FAILURE;
use super::route_breaker::RouteCircuit;
use crate::client_body::UploadError;
use crate::framing::PollFrame;
use crate::grpc::grpc_status;

/// Why a body ended early. An HTTP/2 reset is among its sources, and reaches the client.
pub(crate) type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// An upstream response body. Dropping it early also closes its connection or stream, since the
/// remainder belongs to no request.
#[derive(Debug)]
pub(crate) struct UpstreamBody {
    source: Source,
    /// Counts as in flight at its endpoint until the last of it was read.
    in_flight: Option<InFlightGuard>,
    /// Counts at the route's breaker until the whole body was read.
    permit: Option<Box<BreakerPermit<RouteCircuit>>>,
}

/// The connection that carries a response.
#[derive(Debug)]
enum Source {
    /// An exclusive connection, driven by the body and then returned to the pool.
    Http1(Box<Http1Connection>, Rc<Pool>),
    /// An HTTP/2 stream, or a connection on which the request is still being sent.
    Stream(Box<dyn StreamBody>),
    /// The whole body was read, and the connection is released.
    Done,
}

/// A body that releases its connection when it is dropped.
pub(crate) trait StreamBody:
    Body<Data = Bytes, Error = BodyError> + fmt::Debug + Unpin
{
}

impl<B: Body<Data = Bytes, Error = BodyError> + fmt::Debug + Unpin> StreamBody for B {}

impl UpstreamBody {
    pub(super) fn http1(connection: Box<Http1Connection>, pool: Rc<Pool>) -> Self {
        Self::new(Source::Http1(connection, pool))
    }

    pub(super) fn stream(body: impl StreamBody + 'static) -> Self {
        Self::new(Source::Stream(Box::new(body)))
    }

    fn new(source: Source) -> Self {
        let mut this = Self { source, in_flight: None, permit: None };
        if this.is_end_stream() {
            this.release();
        }
        this
    }

    /// Keeps the request in flight until the body ends.
    pub(super) fn with_guard(mut self, in_flight: InFlightGuard) -> Self {
        self.in_flight = (!self.is_end_stream()).then_some(in_flight);
        self
    }

    /// Reports the body's outcome to a route's breaker.
    pub(crate) fn set_permit(&mut self, permit: BreakerPermit<RouteCircuit>) {
        self.permit = (!self.is_end_stream()).then(|| Box::new(permit));
    }

    /// Gives the memory of the request's headers to the connection, for its next response.
    pub(crate) fn recycle(&mut self, headers: HeaderMap) {
        if let Source::Http1(connection, _) = &mut self.source {
            connection.recycle(headers);
        }
    }

    /// Records that the body timed out.
    pub(crate) fn time_out(&mut self) {
        // The endpoint then sees a client that left.
        drop(self.in_flight.take_if(|in_flight| in_flight.has_short_timeout));
        self.fail(FAILURE, false);
    }

    /// Records that the body failed or ended in an error. `may_be_restart` means that a server ends
    /// its streams in this way when it shuts down.
    fn fail(&mut self, outcome: Outcome, may_be_restart: bool) {
        let is_stream = self.size_hint().exact().is_none();
        let counts = self.in_flight.as_mut().is_none_or(|in_flight| {
            let is_lasting = may_be_restart && (is_stream || in_flight.age() > LASTING);
            in_flight.fail_body(outcome, is_lasting)
        });
        // One dying endpoint aborts many responses at once, which must not open the whole route:
        // there they count only toward the error rate.
        let outcome = if counts { Outcome::Error } else { Outcome::Unknown };
        self.permit.iter_mut().for_each(|permit| permit.fail_body(outcome));
    }

    /// Records a gRPC code other than OK, for each breaker that counts it.
    fn end_with(&mut self, code: u16) {
        let in_flight = self.in_flight.as_ref();
        let outcome = in_flight.map(|it| it.permit.target.breaker.classify_trailer(code));
        // The route's breaker may count other codes than the endpoint's.
        let ignoring = self
            .permit
            .take_if(|it| it.target.breaker().classify_trailer(code) == Outcome::Success);
        match outcome.filter(|outcome| *outcome != Outcome::Success) {
            Some(outcome) => self.fail(outcome, code == GRPC_UNAVAILABLE),
            None => self.permit.iter_mut().for_each(|permit| permit.fail_body(Outcome::Error)),
        }
        drop(ignoring);
    }

    /// Releases the connection.
    fn release(&mut self) {
        if let Source::Http1(conn, pool) = std::mem::replace(&mut self.source, Source::Done) {
            conn.release(&pool);
        }
        (self.in_flight, self.permit) = (None, None);
    }
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollFrame<BodyError> {
        let this = self.get_mut();
        let read = match &mut this.source {
            Source::Http1(conn, _) => conn.poll_frame(cx).map_err(BodyError::from),
            Source::Stream(body) => Pin::new(&mut **body).poll_frame(cx),
            Source::Done => Poll::Ready(None),
        };
        if let Some(in_flight) = &mut this.in_flight {
            in_flight.is_awaited = read.is_pending();
        }
        match &read {
            Poll::Ready(Some(Err(error))) if error.is::<UploadError>() => {}
            Poll::Ready(Some(Err(_))) => this.fail(FAILURE, true),
            Poll::Ready(Some(Ok(frame))) => {
                let code = frame.trailers_ref().and_then(grpc_status);
                if code == Some(GRPC_DEADLINE_EXCEEDED) {
                    this.in_flight.iter_mut().for_each(InFlightGuard::reach_deadline);
                }
                code.into_iter().filter(|code| *code != 0).for_each(|code| this.end_with(code));
            }
            Poll::Ready(None) | Poll::Pending => {}
        }
        if matches!(read, Poll::Ready(None)) || this.is_end_stream() {
            this.release();
        }
        read
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Http1(conn, _) => conn.is_end_stream(),
            Source::Stream(body) => body.is_end_stream(),
            Source::Done => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Http1(conn, _) => conn.size_hint(),
            Source::Stream(body) => body.size_hint(),
            Source::Done => SizeHint::with_exact(0),
        }
    }
}
