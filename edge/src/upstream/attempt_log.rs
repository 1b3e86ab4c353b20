//! Records the attempts of one call, for the access log and the trace.

use std::sync::Arc;

use http::StatusCode;
use tollgate_core::time::Monotonic;

use super::attempt_error::AttemptError;
use super::{RequestHead, Service, UpstreamError};
use crate::request_trace::{AttemptStart, RequestTrace};

/// The last endpoint tried and the number of attempts.
#[derive(Clone, Debug, Default)]
pub(crate) struct AttemptLog {
    pub(crate) endpoint: Option<Arc<str>>,
    pub(crate) count: u32,
    /// The cause of the last failure.
    pub(crate) cause: Option<Box<str>>,
    /// Whether an attempt was a breaker probe.
    pub(crate) is_probe: bool,
    /// Whether an endpoint may have processed the request.
    pub(crate) reached_upstream: bool,
    /// The request's trace, if it is sampled.
    trace: Option<Arc<RequestTrace>>,
    /// The newest attempt's index in it.
    span: usize,
}

impl AttemptLog {
    pub(crate) fn new(trace: Option<Arc<RequestTrace>>) -> Self {
        Self { trace, ..Self::default() }
    }

    /// Starts the span of the attempt whose endpoint was chosen last, if the request is sampled,
    /// and returns the head that names it as the parent.
    #[inline]
    pub(super) fn start_span(
        &mut self,
        service: &Service,
        head: &RequestHead,
        started: Monotonic,
    ) -> Option<Box<RequestHead>> {
        let (trace, endpoint) = self.trace.as_ref().zip(self.endpoint.as_ref())?;
        let start = AttemptStart {
            service: &service.name,
            endpoint,
            method: &head.method,
            target: &head.uri,
            is_https: service.tls.is_some(),
            protocol: service.protocol,
            resend_count: self.count.saturating_sub(1),
            started,
        };
        let mut head = Box::new(head.clone());
        self.span = trace.start_attempt(&start, &mut head.headers);
        Some(head)
    }

    #[inline]
    pub(super) fn end_span(&self, result: Result<StatusCode, &AttemptError>, now: Monotonic) {
        if let Some(trace) = &self.trace {
            trace.end_attempt(self.span, now, result.map_err(|error| error_type(error.failed)));
        }
    }
}

/// The value of a span's `error.type`.
const fn error_type(error: UpstreamError) -> &'static str {
    match error {
        UpstreamError::NoAddress | UpstreamError::Unreachable | UpstreamError::Shortage => {
            "connect_failure"
        }
        UpstreamError::Timeout | UpstreamError::Deadline => "timeout",
        UpstreamError::BodyTimeout | UpstreamError::BodyTooLong | UpstreamError::BodyAborted => {
            "request_body"
        }
        UpstreamError::Broken
        | UpstreamError::Rejected
        | UpstreamError::BreakerOpen(_)
        | UpstreamError::Overflow => "reset",
    }
}
