//! The retry loop: how often a request is attempted, and at which endpoints.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{Response, StatusCode};
use http_body::Body;
use tokio::time::sleep;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Outcome, Permit};

use super::attempt_error::{AttemptError, Delivery};
use super::attempt_log::AttemptLog;
use super::classify::{is_unavailable, outcome};
use super::endpoint::{Endpoint, InFlightGuard};
use super::load_balancer::{Balance, PickContext, PickError};
use super::timeouts::Deadlines;
use super::{
    Attempt, RequestHead, Reuse, Service, Upload, UpstreamBody, UpstreamError, Upstreams, jitter,
    maglev,
};
use crate::framing::InterimSender;

/// Maximum resends of an unprocessed request. Under load, a server that closes its connections may
/// hit one request repeatedly.
const UNPROCESSED_MAX: u32 = 10;

/// A client idle this long when the upstream gives up was too slow; a full-speed sender's packets
/// arrive closer together.
const SLOW_CLIENT: Duration = Duration::from_millis(100);

/// A request for a service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) service: &'a Service,
    /// Whom it comes from.
    pub(crate) client: Option<IpAddr>,
    /// Timeout from the end of the request to the response head, if any.
    pub(crate) response_timeout: Option<Duration>,
    /// The client's deadline, if it sent one.
    pub(crate) deadline: Option<Duration>,
    /// Whether the client takes trailers.
    pub(crate) trailers: bool,
    /// Where interim responses go, if the client gets them.
    pub(crate) interim: Option<&'a InterimSender<'a>>,
}

/// The retry state of one request.
struct RetryState {
    deadlines: Deadlines,
    is_idempotent: bool,
    reuse: Reuse,
    /// Attempts that the server did not process.
    unprocessed: u32,
    failures: Failures,
}

/// Failed attempts.
pub(super) struct Failures {
    /// Endpoints excluded from retries.
    pub(super) endpoints: Vec<Arc<Endpoint>>,
    /// Why the last one failed.
    pub(super) last: UpstreamError,
}

impl Default for Failures {
    fn default() -> Self {
        Self { endpoints: Vec::new(), last: UpstreamError::Unreachable }
    }
}

impl RetryState {
    fn new(call: &Call<'_>, head: &RequestHead, started: Monotonic) -> Self {
        Self {
            deadlines: Deadlines::new(call, started),
            is_idempotent: head.is_idempotent(),
            reuse: Reuse::Any,
            unprocessed: 0,
            failures: Failures::default(),
        }
    }

    /// Counts an unprocessed attempt, which costs no retry.
    const fn resend(&mut self, is_stale: bool) -> RetryAction {
        self.unprocessed += 1;
        match self.unprocessed {
            1 if is_stale => RetryAction::Retry,
            ..=UNPROCESSED_MAX => RetryAction::Backoff,
            _ => RetryAction::Stop,
        }
    }
}

/// A finished attempt at one endpoint.
struct AttemptContext<'a> {
    service: &'a Service,
    endpoint: Arc<Endpoint>,
    turn: &'a mut InFlightGuard,
    upload: &'a Upload,
    /// When it finished.
    now: Monotonic,
}

/// What to do after a failed attempt.
enum RetryAction {
    Stop,
    Retry,
    /// Retry after a jittered backoff, to avoid a thundering herd.
    Backoff,
}

impl Upstreams {
    /// Sends a request to a service, with retries, and returns the response head.
    pub(crate) async fn send(
        &self,
        call: Call<'_>,
        head: &RequestHead,
        upload: &Upload,
        attempts: &mut AttemptLog,
    ) -> Result<Response<UpstreamBody>, UpstreamError> {
        let service = call.service;
        let mut started = self.clock.monotonic();
        service.live().budget.deposit();
        let mut slot = service.acquire_slot().map_err(|_| UpstreamError::Busy)?;
        let mut state = RetryState::new(&call, head, started);
        loop {
            let (endpoint, pass) = self.choose(&call, head, &state.failures, attempts, started)?;
            let clock = self.pools.clock().clone();
            let mut guard = InFlightGuard::new(&endpoint, pass, slot.take(), clock);
            let traced = attempts.start_span(service, head, started);
            let (result, was_reused) = {
                let no_timeout = state.deadlines.is_unbounded();
                // A probe needs a new connection; one from before the failure proves nothing.
                let is_any = state.reuse == Reuse::Any && pass.is_probe;
                let reuse =
                    if is_any { Reuse::NewerThan(self.pools.opened()) } else { state.reuse };
                let (endpoint, Call { trailers, interim, .. }) = (&endpoint, call);
                let attempt =
                    Attempt { service, endpoint, reuse, no_timeout, trailers, interim, started };
                let sent =
                    pin!(self.send_once(attempt, traced.as_deref().unwrap_or(head), upload.body()));
                let clock = &*self.clock;
                let waited = if pass.is_probe {
                    let waited = state.deadlines.wait(sent, upload, clock, started);
                    Box::pin(guard.permit.wait(waited, upload)).await
                } else {
                    state.deadlines.wait(sent, upload, clock, started).await
                };
                waited.unwrap_or_else(|failed| (Err(AttemptError::timeout(failed)), false))
            };
            let now = self.clock.monotonic();
            attempts.end_span(result.as_ref().map(Response::status), now);
            let attempt = AttemptContext { service, endpoint, turn: &mut guard, upload, now };
            let next = match result {
                Ok(response) => {
                    attempts.reached_upstream = true;
                    if self.is_final(&mut state, attempt, &response, attempts.count) {
                        return Ok(response.map(|body| body.with_guard(guard)));
                    }
                    RetryAction::Backoff
                }
                Err(error) => self.on_error(&mut state, attempt, error, attempts, was_reused),
            };
            slot = guard.take_slot();
            drop(guard);
            match next {
                RetryAction::Stop => return Err(state.failures.last),
                RetryAction::Retry => {}
                RetryAction::Backoff => sleep(jitter::backoff(attempts.count)).await,
            }
            started = self.clock.monotonic();
        }
    }

    /// Records a response's outcome; true if it goes to the client without a retry.
    fn is_final<T: Body>(
        &self,
        state: &mut RetryState,
        attempt: AttemptContext<'_>,
        response: &Response<T>,
        count: u32,
    ) -> bool {
        let AttemptContext { service, endpoint, turn: guard, upload, now } = attempt;
        let status = response.status();
        // The client's own deadline may have caused it.
        let is_own = status != StatusCode::GATEWAY_TIMEOUT || !state.deadlines.has_deadline();
        let outcome = if is_own { outcome(status, response.headers()) } else { Outcome::Unknown };
        let elapsed = state.deadlines.sent_at.map(|sent| now.since(sent));
        guard.report(outcome, elapsed, !response.body().is_end_stream(), now);
        let can_retry = is_unavailable(status)
            && !response.headers().contains_key(RETRY_AFTER)
            && state.is_idempotent
            && upload.is_replayable()
            && count <= service.retries_max
            && state.deadlines.has_time_left(now);
        if !can_retry {
            return true;
        }
        state.failures.endpoints.push(endpoint);
        state.failures.last = UpstreamError::Broken;
        !service.has_untried(&state.failures.endpoints, now) || !service.live().budget.withdraw(now)
    }

    /// Attributes a failed attempt and decides whether to retry.
    fn on_error(
        &self,
        state: &mut RetryState,
        attempt: AttemptContext<'_>,
        error: AttemptError,
        attempts: &mut AttemptLog,
        was_reused: bool,
    ) -> RetryAction {
        let AttemptContext { service, endpoint, turn: guard, upload, now } = attempt;
        let AttemptError { failed, delivery, .. } = error;
        if let Some(failed) =
            upload.error().or((failed == UpstreamError::Deadline).then_some(failed))
        {
            state.failures.last = failed;
            return RetryAction::Stop;
        }
        service.log_failure(&endpoint, &error, now);
        attempts.cause = Some(error.cause);
        attempts.reached_upstream |= delivery == Delivery::Unknown;
        // A connect failure is less informative than an earlier error.
        if failed != UpstreamError::Unreachable {
            state.failures.last = failed;
        }
        // Neither a stale pooled connection nor giving up on a slow client is the endpoint's
        // failure.
        let is_broken = delivery == Delivery::Unknown && failed == UpstreamError::Broken;
        let is_first = state.reuse == Reuse::Any;
        let is_stale = was_reused && (delivery == Delivery::Unwritten || is_broken && is_first);
        let idle = upload.idle_time(now).filter(|_| delivery == Delivery::Unknown);
        // A server may refuse some, but not one again and again.
        let is_refused = delivery == Delivery::Refused && state.unprocessed < UNPROCESSED_MAX;
        if !is_stale && idle.is_none() && !is_refused {
            guard.report(Outcome::Failure { retry_after: None }, None, false, now);
        }
        let can_retry = delivery != Delivery::Unknown || state.is_idempotent;
        if !can_retry || !upload.is_replayable() || !state.deadlines.has_time_left(now) {
            if idle.is_some_and(|idle| idle >= SLOW_CLIENT) {
                state.failures.last = UpstreamError::BodyTimeout;
            }
            return RetryAction::Stop;
        }
        if is_stale {
            // The request itself may cause the close, so do not let it burn through the pool.
            state.reuse = Reuse::NewerThan(self.pools.opened());
        }
        if is_stale || delivery == Delivery::Refused {
            return state.resend(is_stale);
        }
        state.failures.endpoints.push(endpoint);
        match delivery {
            Delivery::Unknown => {
                let can_retry =
                    attempts.count <= service.retries_max && service.live().budget.withdraw(now);
                if can_retry { RetryAction::Backoff } else { RetryAction::Stop }
            }
            // The last endpoint gets more attempts, because it may be reloading.
            Delivery::EarlyGoaway if !service.has_untried(&state.failures.endpoints, now) => {
                state.failures.endpoints.pop();
                state.resend(false)
            }
            _ => RetryAction::Retry,
        }
    }

    /// Picks the next endpoint and gets its breaker's pass.
    ///
    /// # Errors
    /// The last error if all eligible endpoints were tried, or that all breakers are open.
    pub(super) fn choose(
        &self,
        call: &Call<'_>,
        head: &RequestHead,
        failures: &Failures,
        attempts: &mut AttemptLog,
        now: Monotonic,
    ) -> Result<(Arc<Endpoint>, Permit), UpstreamError> {
        let key = match &call.service.balance {
            Balance::Hash(Some(name)) => {
                maglev::hash(head.headers.get(name).map_or(b"", |value| value.as_bytes()))
            }
            Balance::Hash(None) => {
                maglev::hash(call.client.map(|ip| ip.to_string()).unwrap_or_default().as_bytes())
            }
            _ => 0,
        };
        let ctx = PickContext { now, random: self.next_random(), key, tried: &failures.endpoints };
        let (endpoint, pass) = call.service.choose(&ctx).map_err(|error| match error {
            PickError::Open(open) if attempts.count == 0 => UpstreamError::Open(open.retry_after),
            _ if attempts.count == 0 && call.service.members().endpoints.is_empty() => {
                UpstreamError::NoAddress
            }
            _ => failures.last,
        })?;
        attempts.count += 1;
        attempts.endpoint = Some(Arc::clone(&endpoint.addr.address));
        attempts.is_probe |= pass.is_probe;
        Ok((endpoint, pass))
    }

    /// A well-distributed, non-cryptographic random number.
    pub(crate) fn next_random(&self) -> u64 {
        self.counter.set(self.counter.get().wrapping_add(1));
        maglev::hash(&self.counter.get().to_ne_bytes())
    }
}
