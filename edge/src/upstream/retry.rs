//! The retry loop: how often a request is attempted, and at which endpoints.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::Response;
use http_body::Body;
use tokio::time::sleep;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::Outcome;
use tollgate_runtime::backoff::{Backoff, jitter};
use tollgate_runtime::boxed::out_of_line;

use super::attempt_error::{AttemptError, Delivery};
use super::attempt_log::AttemptLog;
use super::blame::{Blame, Finished, Waiting};
use super::endpoint::Endpoint;
use super::in_flight::InFlightGuard;
use super::load_balancer::{Balance, Pick, PickContext, PickError};
use super::timeouts::Deadlines;
use super::{
    Attempt, Call, RequestHead, Reuse, Upload, UpstreamBody, UpstreamError, Upstreams, maglev,
    retry_on, stand_in,
};

/// An attempt that got no response.
pub(super) const FAILURE: Outcome = Outcome::Failure { retry_after: None };

/// Maximum resends of an unprocessed request. Under load, a server that closes its connections may
/// hit one request repeatedly.
const UNPROCESSED_MAX: u32 = 10;

/// A client idle this long when the upstream gives up was too slow; a full-speed sender's packets
/// arrive closer together.
const SLOW_CLIENT: Duration = Duration::from_millis(100);

/// Counted in attempts, so the first retry waits for at most 25 ms.
const BACKOFF: Backoff =
    Backoff { first: Duration::from_micros(12_500), max: Duration::from_millis(200) };

/// The retry state of one request.
struct RetryState {
    deadlines: Deadlines,
    is_idempotent: bool,
    reuse: Reuse,
    /// Attempts that the server did not process.
    unprocessed: u32,
    /// Attempts that the server may have processed.
    delivered: u32,
    failures: Failures,
    blame: Blame,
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

impl Failures {
    /// Whether an endpoint is left for another attempt.
    fn leave_endpoint(&self, call: &Call<'_>, now: Monotonic) -> bool {
        let (has_fallback, tried) = (call.has_fallback, &*self.endpoints);
        call.service.has_untried(&PickContext {
            now,
            random: 0,
            key: None,
            sticky: None,
            has_fallback,
            tried,
        })
    }
}

impl RetryState {
    fn new(call: &Call<'_>, head: &RequestHead, started: Monotonic) -> Self {
        Self {
            deadlines: Deadlines::new(call, started),
            is_idempotent: head.is_idempotent()
                || call.service.retry_on.is_some_and(|it| it.is_any_method),
            reuse: Reuse::Any,
            unprocessed: 0,
            delivered: 0,
            failures: Failures::default(),
            blame: Blame::default(),
        }
    }

    /// Records a response's outcome. Returns the least delay of its retry; `None` if it goes to the
    /// client.
    fn on_response<T: Body>(
        &mut self,
        mut attempt: Finished<'_>,
        response: &mut Response<T>,
        upload: &Upload,
        count: u32,
    ) -> Option<Duration> {
        self.delivered += 1;
        let failure = attempt.on_response(response, &self.deadlines);
        let (rules, status) = (attempt.call.service.retry_on.as_ref(), response.status());
        let delay = retry_on::delay(rules, status, response.headers(), self.is_idempotent);
        let delay = delay.filter(|delay| {
            upload.is_replayable()
                && self.deadlines.has_time_left(attempt.now.plus(*delay))
                && self.retry(&attempt, Delivery::Unknown, count) != RetryAction::Stop
        });
        let retries = delay.is_some();
        if retries {
            self.failures.last = UpstreamError::Broken;
        }
        failure.into_iter().for_each(|failure| self.blame.count(&mut attempt, failure, retries));
        delay
    }

    /// Decides on another attempt for a request that is safe to send again.
    fn retry(&mut self, attempt: &Finished<'_>, delivery: Delivery, count: u32) -> RetryAction {
        let Finished { call, now, .. } = *attempt;
        if delivery == Delivery::Refused {
            return self.resend(false);
        }
        self.failures.endpoints.push(Arc::clone(&attempt.guard.permit.target));
        // With `retry_on`, another round begins once every endpoint was tried. It costs retries.
        let repeats = call.service.retry_on.is_some()
            && delivery != Delivery::EarlyGoaway
            && !self.failures.leave_endpoint(call, now);
        if repeats {
            self.failures.endpoints.clear();
        }
        match delivery {
            _ if repeats || delivery == Delivery::Unknown => {
                let can_retry = count <= call.service.retries_max
                    && self.failures.leave_endpoint(call, now)
                    && call.service.live().budget.withdraw(call.caller.id, now);
                if can_retry { RetryAction::Backoff(Duration::ZERO) } else { RetryAction::Stop }
            }
            // The last endpoint gets more attempts, because it may be reloading.
            Delivery::EarlyGoaway if !self.failures.leave_endpoint(call, now) => {
                self.failures.endpoints.pop();
                self.resend(false)
            }
            _ => RetryAction::Retry,
        }
    }

    /// Counts an unprocessed attempt, which costs no retry.
    const fn resend(&mut self, is_stale: bool) -> RetryAction {
        self.unprocessed += 1;
        match self.unprocessed {
            1 if is_stale => RetryAction::Retry,
            ..=UNPROCESSED_MAX => RetryAction::Backoff(Duration::ZERO),
            _ => RetryAction::Stop,
        }
    }
}

/// What to do after a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryAction {
    Stop,
    Retry,
    /// Retry after this delay and a jittered backoff, which avoids a thundering herd.
    Backoff(Duration),
}

impl Upstreams {
    /// Sends a request to a service, with retries, and returns the response head.
    pub(crate) async fn send(
        &self,
        call: &Call<'_>,
        head: &RequestHead,
        upload: &Upload,
        attempts: &mut AttemptLog,
    ) -> Result<Response<UpstreamBody>, UpstreamError> {
        if let Some(it) = &self.stand_in {
            return out_of_line(|| stand_in::send(&**it, call, head, upload, attempts)).await;
        }
        let service = call.service;
        let mut started = self.clock.monotonic();
        service.live().budget.deposit();
        let mut slot = service.acquire_slot(call.caller.id).map_err(|_| UpstreamError::Overflow)?;
        let mut state = RetryState::new(call, head, started);
        loop {
            let pick = self.choose(call, head, &state.failures, attempts, started)?;
            let mut guard = InFlightGuard::new(&pick, slot.take(), self.clock(), started);
            let traced = attempts.start_span(service, head, started);
            let (result, was_reused) = {
                let no_timeout = state.deadlines.is_unbounded();
                // A probe needs a new connection; one from before the failure proves nothing.
                let is_any = state.reuse == Reuse::Any && pick.pass.is_probe;
                let reuse =
                    if is_any { Reuse::NewerThan(self.pools.opened()) } else { state.reuse };
                let attempt =
                    Attempt { call, endpoint: &pick.endpoint, reuse, no_timeout, started };
                let sent =
                    pin!(self.send_once(attempt, traced.as_deref().unwrap_or(head), upload.body()));
                let deadlines = &mut state.deadlines;
                let mut waiting = Waiting { call, guard: &mut guard, deadlines, is_over: false };
                let waited = if pick.pass.is_probe {
                    // Beside a healthy endpoint, a slow probe blocks nobody.
                    let may_last = call.may_last() && !service.has_healthy(started);
                    out_of_line(|| {
                        let waited = waiting.deadlines.wait(sent, upload, &*self.clock, started);
                        waiting.guard.permit.wait(waited, upload, may_last)
                    })
                    .await
                } else {
                    waiting.deadlines.wait(sent, upload, &*self.clock, started).await
                };
                waiting.is_over = true;
                waited.unwrap_or_else(|failed| (Err(AttemptError::timeout(failed)), false))
            };
            let now = self.clock.monotonic();
            attempts.end_span(result.as_ref().map(Response::status), now);
            let attempt = Finished { call, head, guard: &mut guard, now };
            let next = match result {
                Ok(mut response) => {
                    attempts.reached_upstream = true;
                    match state.on_response(attempt, &mut response, upload, attempts.count) {
                        Some(delay) => RetryAction::Backoff(delay),
                        None => return Ok(response.map(|body| body.with_guard(guard))),
                    }
                }
                Err(error) => {
                    self.on_error(&mut state, attempt, error, upload, attempts, was_reused)
                }
            };
            slot = guard.take_slot();
            drop(guard);
            match next {
                RetryAction::Stop => return Err(state.failures.last),
                RetryAction::Retry => {}
                RetryAction::Backoff(least) => sleep(least + retry_delay(attempts.count)).await,
            }
            started = self.clock.monotonic();
        }
    }

    /// Attributes a failed attempt and decides whether to retry.
    fn on_error(
        &self,
        state: &mut RetryState,
        mut attempt: Finished<'_>,
        mut error: AttemptError,
        upload: &Upload,
        attempts: &mut AttemptLog,
        was_reused: bool,
    ) -> RetryAction {
        let (call, now, delivery) = (attempt.call, attempt.now, error.delivery);
        if let Some(failed) = upload.error() {
            state.failures.last = failed;
            attempts.reached_upstream |=
                failed == UpstreamError::Shortage && delivery == Delivery::Unknown;
            return RetryAction::Stop;
        }
        if error.failed == UpstreamError::Shortage {
            state.failures.last = error.failed;
            attempts.cause = Some(error.cause);
            return RetryAction::Stop;
        }
        // Neither a stale pooled connection nor giving up on a slow client is the endpoint's
        // failure.
        let is_broken = delivery == Delivery::Unknown && error.failed == UpstreamError::Broken;
        let is_first = state.reuse == Reuse::Any;
        let is_stale = was_reused && (delivery == Delivery::Unwritten || is_broken && is_first);
        let idle = upload.idle_time(now).filter(|_| delivery == Delivery::Unknown);
        // A server may refuse some, but not one again and again.
        let is_refused = delivery == Delivery::Refused && state.unprocessed < UNPROCESSED_MAX;
        let counts = !is_stale
            && idle.is_none()
            && !is_refused
            && attempt.on_error(&mut error, &state.deadlines);
        // A connect failure is less informative than an earlier error.
        if error.failed != UpstreamError::Unreachable {
            state.failures.last = error.failed;
        }
        attempts.reached_upstream |= delivery == Delivery::Unknown;
        if error.failed == UpstreamError::Deadline {
            return RetryAction::Stop;
        }
        call.service.log_failure(&attempt.guard.permit.target, &error, now);
        attempts.cause = Some(error.cause);
        if counts && delivery != Delivery::Unknown {
            attempt.guard.report(FAILURE, None, false, now);
        }
        state.delivered += u32::from(delivery == Delivery::Unknown);
        let can_retry = delivery != Delivery::Unknown
            || state.is_idempotent && state.delivered <= call.service.retries_max;
        let next = if !can_retry || !upload.is_replayable() || !state.deadlines.has_time_left(now) {
            if idle.is_some_and(|idle| idle >= SLOW_CLIENT) {
                state.failures.last = UpstreamError::BodyTimeout;
            }
            RetryAction::Stop
        } else if is_stale {
            // The request itself may cause the close, so do not let it burn through the pool.
            state.reuse = Reuse::NewerThan(self.pools.opened());
            state.resend(true)
        } else {
            state.retry(&attempt, delivery, attempts.count)
        };
        if counts && delivery == Delivery::Unknown {
            state.blame.count(&mut attempt, FAILURE, next != RetryAction::Stop);
        }
        next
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
    ) -> Result<Pick, UpstreamError> {
        let key = match &call.service.balance {
            Balance::Hash(Some(name)) => {
                let value = head.headers.get(name).filter(|value| !value.is_empty());
                value.map(|value| maglev::hash(value.as_bytes()))
            }
            Balance::Hash(None) => {
                call.caller.address.map(|address| maglev::hash(address.to_string().as_bytes()))
            }
            _ => None,
        };
        let (has_fallback, tried) = (call.has_fallback, &*failures.endpoints);
        let random = self.next_random();
        let sticky = call.login_endpoint(head).or(call.sticky_endpoint);
        let ctx = PickContext { now, random, key, sticky, has_fallback, tried };
        let pick = call.service.choose(&ctx).map_err(|error| match error {
            PickError::Open(open) if attempts.count == 0 => {
                UpstreamError::BreakerOpen(open.retry_after)
            }
            _ if attempts.count == 0 && call.service.members().endpoints.is_empty() => {
                UpstreamError::NoAddress
            }
            _ => failures.last,
        })?;
        attempts.count += 1;
        attempts.endpoint = Some(Arc::clone(&pick.endpoint.addr.address));
        attempts.is_probe |= pick.pass.is_probe;
        Ok(pick)
    }

    /// A well-distributed, non-cryptographic random number.
    pub(crate) fn next_random(&self) -> u64 {
        self.counter.set(self.counter.get().wrapping_add(1));
        maglev::hash(&self.counter.get().to_ne_bytes())
    }
}

/// The delay after this many attempts, with full jitter.
fn retry_delay(attempts: u32) -> Duration {
    jitter(BACKOFF.delay(attempts), 0.0..1.0)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn simultaneous_backoffs_fill_their_range() {
        for (attempts, max) in [(1, 25), (2, 50), (4, 200), (10, 200)] {
            let millis = (0..10_000).map(|_| retry_delay(attempts).as_millis());
            assert_eq!(millis.collect::<HashSet<_>>(), (0..max).collect(), "{attempts} attempts");
        }
    }
}
