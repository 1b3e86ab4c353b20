//! Decides what an attempt shows about its endpoint. Only the endpoint's own failures count towards
//! its breaker, and each request counts once.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response, StatusCode};
use http_body::Body;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::Outcome;

use super::attempt_error::{AttemptError, Delivery};
use super::call::{Call, TimeoutSource};
use super::classify::{GRPC_DEADLINE_EXCEEDED, GRPC_UNAVAILABLE, NotCounted};
use super::in_flight::{DeferredFailure, InFlightGuard};
use super::request_kind::RequestKind;
use super::timeouts::Deadlines;
use super::{RequestHead, UpstreamError};
use crate::grpc::{GRPC, grpc_status};
use crate::protocol::Protocol;

/// A request that is older than this lasts: a stream, a download or a long poll.
pub(super) const LASTING: Duration = Duration::from_secs(1);

/// The codes with which gRPC servers reject a request that is not gRPC: UNKNOWN and INTERNAL.
const GRPC_REJECTIONS: [u16; 2] = [2, 13];

/// A finished attempt at one endpoint.
pub(super) struct Finished<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) head: &'a RequestHead,
    pub(super) guard: &'a mut InFlightGuard,
    /// When the attempt finished.
    pub(super) now: Monotonic,
}

/// The blame for the attempts of one request.
#[derive(Debug, Default)]
pub(super) struct Blame {
    /// Whether an endpoint has received the request and failed.
    has_counted: bool,
    deferred: Option<Box<DeferredFailure>>,
}

/// Reports an attempt as abandoned if its future is dropped.
pub(super) struct Waiting<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) guard: &'a mut InFlightGuard,
    pub(super) deadlines: &'a mut Deadlines,
    pub(super) is_over: bool,
}

impl Finished<'_> {
    /// Reports a response head. Returns an endpoint's own failure, for [`Blame::count`].
    pub(super) fn on_response<T: Body>(
        &mut self,
        response: &mut Response<T>,
        deadlines: &Deadlines,
    ) -> Option<Outcome> {
        let (status, now) = (response.status(), self.now);
        let outcome = self.guard.permit.target.breaker.classify(status, response.headers());
        let elapsed = deadlines.sent_at.map(|sent| now.since(sent));
        let excused_from = deadlines.excused_from();
        if outcome == Outcome::Success {
            let has_more = !response.body().is_end_stream();
            if has_more {
                self.guard.excused_from = excused_from.unwrap_or(self.guard.excused_from);
                self.guard.has_short_timeout = self.call.has_short_timeout();
                self.guard.is_finite = response.body().size_hint().exact().is_some()
                    || excused_from.is_some()
                    || !deadlines.is_unbounded() && !is_stream(response.headers());
            }
            self.guard.is_refusal = status.as_u16() >= 400;
            // Over HTTP/1.1 there is no gRPC, and plain requests are expected.
            if self.call.service.protocol == Protocol::Http2 && status.is_success() {
                self.guard.is_refusal =
                    grpc_status(response.headers()).is_some_and(|code| code != 0);
                if !self.guard.is_refusal {
                    self.guard
                        .permit
                        .target
                        .served
                        .add(RequestKind::of(self.head, self.call.trailers));
                }
            }
            self.guard.report(outcome, elapsed, has_more, now);
            return None;
        }
        if excused_from.is_some_and(|from| from <= now) {
            self.abandon(deadlines);
        } else if self.is_excused(status, grpc_status(response.headers()), deadlines) {
            self.guard.excuse(now);
        } else if outcome == Outcome::Error {
            self.guard.report(outcome, elapsed, false, now);
            return None;
        } else {
            return Some(outcome);
        }
        response.extensions_mut().insert(NotCounted);
        None
    }

    /// Reports an attempt without a response, unless it is the endpoint's own failure. Returns
    /// whether it is, and corrects the error if the request caused it.
    pub(super) fn on_error(&mut self, error: &mut AttemptError, deadlines: &Deadlines) -> bool {
        let (call, now) = (self.call, self.now);
        if error.delivery != Delivery::Unknown {
            return true;
        }
        if deadlines.excused_from().is_some_and(|from| from <= now) {
            error.failed = UpstreamError::Deadline;
        }
        match error.failed {
            UpstreamError::Deadline => self.abandon(deadlines),
            UpstreamError::Timeout if call.has_short_timeout() && !deadlines.has_time_left(now) => {
                self.abandon(deadlines);
            }
            UpstreamError::Broken if self.is_rejection(error) => {
                error.failed = UpstreamError::Rejected;
                self.guard.excuse(now);
            }
            UpstreamError::Broken => return !self.repeats_break(deadlines),
            _ => return true,
        }
        false
    }

    /// Whether an error response comes from the client's deadline, its protocol, or a restart that
    /// has counted already.
    fn is_excused(&self, status: StatusCode, code: Option<u16>, deadlines: &Deadlines) -> bool {
        match (status, code) {
            (StatusCode::GATEWAY_TIMEOUT, _) | (_, Some(GRPC_DEADLINE_EXCEEDED)) => {
                deadlines.excused_from().is_some()
            }
            (StatusCode::SERVICE_UNAVAILABLE, _) | (_, Some(GRPC_UNAVAILABLE)) => {
                self.repeats_break(deadlines)
            }
            (_, Some(code)) => {
                status.as_u16() < 500 && GRPC_REJECTIONS.contains(&code) && self.is_foreign()
            }
            (_, None) => false,
        }
    }

    /// Whether a lasting request ended together with another one that has counted.
    fn repeats_break(&self, deadlines: &Deadlines) -> bool {
        let (permit, now) = (&self.guard.permit, self.now);
        let is_lasting = deadlines.is_unbounded() || now.since(permit.started) > LASTING;
        is_lasting && permit.target.repeats_break(permit.started, now)
    }

    /// Whether the endpoint turned the request away because of its protocol. Over HTTP/2, that
    /// leaves the connection working.
    fn is_rejection(&self, error: &AttemptError) -> bool {
        (error.is_reset || self.call.service.protocol == Protocol::Http1) && self.is_foreign()
    }

    /// Whether the endpoint may not speak the request's protocol.
    fn is_foreign(&self) -> bool {
        let kind = RequestKind::of(self.head, self.call.trailers);
        !self.guard.permit.target.served.expects(kind, self.call.service.protocol)
    }

    fn abandon(&mut self, deadlines: &Deadlines) {
        // All clients of a leg share its timeout, so they are one witness.
        let witness =
            self.call.witness().filter(|_| self.call.timeout_source != TimeoutSource::ShortLeg);
        if let Some(sent) = deadlines.sent_at {
            self.guard.abandon(sent, witness, self.now);
        }
    }
}

impl Blame {
    /// Counts the failure of an endpoint that has received the request. Of several such failures,
    /// only the first counts: retries must not multiply one broken path.
    pub(super) fn count(&mut self, attempt: &mut Finished<'_>, outcome: Outcome, retries: bool) {
        if std::mem::replace(&mut self.has_counted, true) {
            let failures_max = attempt.call.service.ejection.failures;
            self.deferred.iter_mut().for_each(|first| first.fails_elsewhere(failures_max));
        } else if retries {
            self.deferred = attempt.guard.defer(outcome, attempt.now);
        } else {
            attempt.guard.report(outcome, None, false, attempt.now);
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let (false, Some(sent)) = (self.is_over, self.deadlines.sent_at) {
            let now = self.guard.permit.clock.now();
            self.guard.abandon(sent, self.call.witness(), now);
        }
    }
}

/// Whether a response may pause for any time.
fn is_stream(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|value| {
        [GRPC, "text/event-stream"].iter().any(|kind| value.as_bytes().starts_with(kind.as_bytes()))
    })
}
