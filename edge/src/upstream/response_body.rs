//! An upstream response body, relayed to the client.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tollgate_core::traffic::Outcome;

use super::breaker_permit::BreakerPermit;
use super::classify::is_grpc_error;
use super::endpoint::InFlightGuard;
use super::http1::Http1Connection;
use super::http2::StreamGuard;
use super::pool::Pool;
use super::route_breaker::RouteCircuit;

/// An upstream response body. Dropping it early also closes its connection or stream, since the
/// remainder belongs to no request.
#[derive(Debug)]
pub(crate) struct UpstreamBody {
    incoming: Incoming,
    /// Until the last of it was read.
    connection: Option<BodyConnection>,
    /// Counts as in flight at its endpoint until then.
    in_flight: Option<InFlightGuard>,
    /// The same for the route's breaker.
    permit: Option<Box<BreakerPermit<RouteCircuit>>>,
}

/// The connection that carries a response.
#[derive(Debug)]
pub(super) enum BodyConnection {
    /// An exclusive connection, driven by the body and then returned to the pool.
    Http1(Box<Http1Connection>, Rc<Pool>),
    /// A stream of a shared connection, counted until dropped.
    Http2(#[expect(dead_code, reason = "what counts is that it is dropped")] StreamGuard),
}

impl UpstreamBody {
    pub(super) fn new(incoming: Incoming, connection: BodyConnection) -> Self {
        let mut this =
            Self { incoming, connection: Some(connection), in_flight: None, permit: None };
        if this.incoming.is_end_stream() {
            this.release();
        }
        this
    }

    /// Keeps the request in flight until the body ends.
    pub(super) fn with_guard(mut self, in_flight: InFlightGuard) -> Self {
        self.in_flight = self.connection.is_some().then_some(in_flight);
        self
    }

    /// Reports the body's outcome to a route's breaker.
    pub(crate) fn set_permit(&mut self, permit: BreakerPermit<RouteCircuit>) {
        self.permit = self.connection.is_some().then(|| Box::new(permit));
    }

    /// Records that the body timed out.
    pub(crate) fn time_out(&mut self) {
        self.fail(Outcome::Failure { retry_after: None });
    }

    /// Records that the body failed or ended in an error.
    fn fail(&mut self, outcome: Outcome) {
        if self.in_flight.as_ref().is_none_or(|in_flight| in_flight.is_sent) {
            self.in_flight.iter_mut().for_each(|in_flight| in_flight.fail_body(outcome));
            // One dying endpoint aborts many responses at once, which must not open the whole
            // route: there they count only toward the error rate.
            self.permit.iter_mut().for_each(|permit| permit.fail_body(Outcome::Error));
        }
    }

    /// Releases the connection.
    fn release(&mut self) {
        if let Some(BodyConnection::Http1(conn, pool)) = self.connection.take() {
            conn.release(&pool);
        }
        (self.in_flight, self.permit) = (None, None);
    }
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let read = match &mut this.connection {
            Some(BodyConnection::Http1(conn, _)) => {
                // Only driving the connection yields more data, so the body needs no waker.
                let mut noop = Context::from_waker(Waker::noop());
                let read = Pin::new(&mut this.incoming).poll_frame(&mut noop);
                if read.is_pending() {
                    conn.drive(cx);
                    Pin::new(&mut this.incoming).poll_frame(&mut noop)
                } else {
                    read
                }
            }
            _ => Pin::new(&mut this.incoming).poll_frame(cx),
        };
        match &read {
            Poll::Ready(Some(Err(_))) => this.fail(Outcome::Failure { retry_after: None }),
            Poll::Ready(Some(Ok(frame))) if frame.trailers_ref().is_some_and(is_grpc_error) => {
                this.fail(Outcome::Error);
            }
            Poll::Ready(_) | Poll::Pending => {}
        }
        if matches!(read, Poll::Ready(None)) || this.incoming.is_end_stream() {
            this.release();
        }
        read
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
