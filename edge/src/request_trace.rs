//! Collects the span data of a sampled request. Other requests have none of this.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use parking_lot::Mutex;
use siphasher::sip::SipHasher13;
use tollgate_core::route::{Match, PathPattern};
use tollgate_core::time::Monotonic;
use tollgate_core::trace::TraceContext;

use crate::header_value::value;
use crate::headers::trace::{PARENT, STATE};
use crate::protocol::Protocol;

/// The trace of one request.
#[derive(Debug)]
pub struct RequestTrace {
    /// The edge's own span.
    pub context: TraceContext,
    /// The client's span, if it sent one.
    pub parent_id: Option<u64>,
    /// The client's trace state, if it is valid.
    pub state: Option<Arc<str>>,
    collected: Mutex<CollectedSpans>,
}

/// The span data of one request.
#[derive(Clone, Debug, Default)]
pub struct CollectedSpans {
    /// Whether the client used TLS, to the edge or to a trusted proxy.
    pub is_https: bool,
    /// The route's path pattern, unless that matches every path.
    pub route_pattern: Option<String>,
    /// The caller's identity values, which templates may put into upstream paths.
    pub identities: Vec<String>,
    /// Whether the request was allowed; `None` if it never got a decision.
    pub is_allowed: Option<bool>,
    /// The limit that denied it, or that has the least left.
    pub limit: Option<Box<str>>,
    /// The request's attempts, also those of legs and fallbacks. Retry bounds limit their number.
    pub attempts: Vec<AttemptSpan>,
}

/// One attempt at one endpoint.
#[derive(Clone, Debug)]
pub struct AttemptSpan {
    /// The span, which the upstream gets as its parent.
    pub span_id: u64,
    /// The upstream service.
    pub service: Arc<str>,
    /// The endpoint's address.
    pub endpoint: Arc<str>,
    /// The method that was sent.
    pub method: Method,
    /// The path and query that were sent. They may contain credentials.
    pub target: Uri,
    /// Whether the connection uses TLS.
    pub is_https: bool,
    /// The upstream protocol.
    pub protocol: Protocol,
    /// Earlier attempts of the same call.
    pub resend_count: u32,
    /// When the attempt started.
    pub started: Monotonic,
    /// When it got a response head or failed, and which; `None` if it was cancelled.
    pub ended: Option<(Monotonic, Result<StatusCode, &'static str>)>,
}

/// An attempt's destination and start time.
pub(crate) struct AttemptStart<'a> {
    pub(crate) service: &'a Arc<str>,
    pub(crate) endpoint: &'a Arc<str>,
    pub(crate) method: &'a Method,
    pub(crate) target: &'a Uri,
    pub(crate) is_https: bool,
    pub(crate) protocol: Protocol,
    pub(crate) resend_count: u32,
    pub(crate) started: Monotonic,
}

impl RequestTrace {
    /// A trace whose span `context` is a child of `parent_id`.
    pub fn new(context: TraceContext, parent_id: Option<u64>, state: Option<Arc<str>>) -> Self {
        Self { context, parent_id, state, collected: Mutex::default() }
    }

    /// Names the limit that mattered most to the decision.
    pub fn set_limit(&self, name: &str) {
        self.collected.lock().limit = Some(name.into());
    }

    /// Takes what was collected.
    pub fn take(&self) -> CollectedSpans {
        std::mem::take(&mut self.collected.lock())
    }

    /// Notes that the client used TLS, if it did.
    #[cold]
    pub(crate) fn note_https(&self, is_https: bool) {
        self.collected.lock().is_https |= is_https;
    }

    /// Records the scheme that a trusted proxy reports, and the route that matched.
    #[cold]
    pub(crate) fn set_route(&self, is_https: bool, route: Option<&Match>) {
        self.note_https(is_https);
        let pattern =
            route.map(|route| &route.path).filter(|path| **path != PathPattern::default());
        self.collected.lock().route_pattern = pattern.map(ToString::to_string);
    }

    /// Records the decision, and the identity values that the route's templates use.
    #[cold]
    pub(crate) fn set_decision<'a>(
        &self,
        is_allowed: bool,
        identities: impl Iterator<Item = &'a str>,
    ) {
        let mut collected = self.collected.lock();
        collected.is_allowed = Some(is_allowed);
        collected.identities = identities.map(str::to_owned).collect();
    }

    /// Makes the edge's span the parent of whoever gets these headers.
    pub(crate) fn inject(&self, headers: &mut HeaderMap) {
        headers.insert(PARENT, header(self.context));
        match &self.state {
            Some(state) => headers.insert(STATE, value(&**state)),
            None => headers.remove(STATE),
        };
    }

    /// Starts an attempt's span, makes it the upstream's parent, and returns its index.
    pub(crate) fn start_attempt(&self, start: &AttemptStart<'_>, headers: &mut HeaderMap) -> usize {
        let attempts = &mut self.collected.lock().attempts;
        let index = attempts.len();
        let hasher = SipHasher13::new_with_keys(self.context.span_id, 0);
        let span_id = hasher.hash(&index.to_le_bytes()).max(1);
        // A route that removes the header keeps the trace from its upstream.
        if let Some(parent) = headers.get_mut(PARENT) {
            *parent = header(TraceContext { span_id, ..self.context });
        }
        attempts.push(AttemptSpan {
            span_id,
            service: Arc::clone(start.service),
            endpoint: Arc::clone(start.endpoint),
            method: start.method.clone(),
            target: start.target.clone(),
            is_https: start.is_https,
            protocol: start.protocol,
            resend_count: start.resend_count,
            started: start.started,
            ended: None,
        });
        index
    }

    pub(crate) fn end_attempt(
        &self,
        index: usize,
        now: Monotonic,
        result: Result<StatusCode, &'static str>,
    ) {
        if let Some(attempt) = self.collected.lock().attempts.get_mut(index) {
            attempt.ended = Some((now, result));
        }
    }
}

fn header(context: TraceContext) -> HeaderValue {
    value(context.to_header())
}
