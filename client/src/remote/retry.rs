//! The retry loop of one call, with its in-flight permit and deadline.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tollgate_core::idempotency::RETENTION;

use super::balancer::EndpointSet;
use super::builder::clamp_timeout;
use super::call::Call;
use super::endpoint::{Endpoint, InFlightGuard};
use super::failure::Failure;
use super::{Inner, backoff, telemetry};
use crate::clock;
use crate::error::{Error, Executed, Reason};

/// The default timeout of a call on a fast network.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// The first backoff before retrying the same endpoint; doubles each time.
const BACKOFF_BASE: Duration = Duration::from_millis(20);

/// The longest backoff.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// How long a call waits for a probe to restore an endpoint when all are ejected; at most half its
/// timeout.
const RECOVERY_WAIT_MAX: Duration = Duration::from_millis(150);

/// The polling interval during that wait.
const RECOVERY_POLL: Duration = Duration::from_millis(10);

/// How long after the start of an in-doubt attempt a retry is safe: the time nodes retain the key,
/// less a second for transit.
pub(super) const RETRY_WINDOW: Duration = RETENTION.saturating_sub(Duration::from_secs(1));

/// State accumulated across the attempts of a call.
#[derive(Debug, Default)]
struct RetryState {
    tried: EndpointSet,
    /// When the first attempt began that may have been executed.
    in_doubt_since: Option<Instant>,
    /// Attempts that count towards `attempts_max`.
    attempts: u32,
}

impl RetryState {
    /// The latest time at which the call may be sent or retried.
    fn retry_deadline(&self, deadline: Instant) -> Instant {
        let window_end =
            self.in_doubt_since.and_then(|started_at| started_at.checked_add(RETRY_WINDOW));
        window_end.map_or(deadline, |until| until.min(deadline))
    }

    /// The last attempt's error, in doubt if any attempt was.
    fn final_error(&self, error: Error) -> Error {
        if self.in_doubt_since.is_some() { error.in_doubt() } else { error }
    }
}

impl Inner {
    /// Makes a call; returns the response and the index of its endpoint.
    pub(super) async fn call<T, F, A>(
        &self,
        call: Call<'_>,
        attempt: F,
    ) -> Result<(T, usize), Error>
    where
        F: Fn(Arc<Endpoint>, Duration) -> A + Send,
        A: Future<Output = Result<T, Failure>> + Send,
        T: Send,
    {
        let _permit = self.acquire()?;
        let timeout = self.timeout(call.timeout);
        if self.is_hedging && call.can_hedge() {
            let send = move |endpoint: &Arc<Endpoint>, left| {
                let index = endpoint.index();
                let response = attempt(Arc::clone(endpoint), left);
                async move { Ok((response.await?, index)) }
            };
            let timeout = timeout.min(RETRY_WINDOW);
            return Box::pin(self.hedged_call(call.operation, call.subject, timeout, send)).await;
        }
        let span = telemetry::Call::start(call.operation);
        let since = clock::now();
        self.balancer.check_health(since);
        // A reservation may exist only at its endpoint, whereas a lease can move to a better one.
        let is_bound = || matches!(call.operation, "extend" | "commit" | "cancel");
        let preferred = call.preferred.filter(|index| is_bound() || self.balancer.is_best(*index));
        let call = Call { preferred, ..call };
        let result = self.run_attempts(call, since, since + timeout, &span, attempt).await;
        let result = result.map_err(|error| match error {
            Error::DeadlineExceeded { executed, .. } => {
                Error::DeadlineExceeded { timeout, executed }
            }
            error => error,
        });
        span.end(result.as_ref().err());
        result
    }

    /// The timeout of a call: its own, the builder's, or one that fits the distance.
    pub(super) fn timeout(&self, own: Option<Duration>) -> Duration {
        match own.or(self.timeout) {
            Some(timeout) => clamp_timeout(timeout),
            None if self.is_hedging => self.hedged_timeout(),
            None => self.balancer.call_timeout(TIMEOUT_DEFAULT),
        }
    }

    pub(super) fn acquire(&self) -> Result<InFlightGuard<'_>, Error> {
        let (permit, before) = InFlightGuard::enter(&self.in_flight);
        // The error path drops the permit.
        if before < self.in_flight_max {
            Ok(permit)
        } else {
            Err(Error::Overloaded { in_flight_max: self.in_flight_max })
        }
    }

    async fn run_attempts<T, F, A>(
        &self,
        call: Call<'_>,
        since: Instant,
        deadline: Instant,
        span: &telemetry::Call,
        attempt: F,
    ) -> Result<(T, usize), Error>
    where
        F: Fn(Arc<Endpoint>, Duration) -> A + Send,
        A: Future<Output = Result<T, Failure>> + Send,
        T: Send,
    {
        self.budget.deposit();
        let mut state = RetryState::default();
        let mut next = self.first_endpoint(call.preferred, since, deadline).await;
        loop {
            let Some(endpoint) = next else { return Err(no_endpoint()) };
            let (started_at, until) = (clock::now(), state.retry_deadline(deadline));
            let pending = endpoint.start_attempt(call.subject, since, started_at);
            let response =
                attempt(Arc::clone(endpoint), until.saturating_duration_since(started_at));
            let response = match tokio::time::timeout_at(until, response).await {
                Ok(response) => response,
                Err(_) => Err(Failure::attempt_timeout(until < deadline, endpoint.address())),
            };
            pending.finish(response.as_ref().err());
            let failure = match response {
                Ok(response) => return Ok((response, endpoint.index())),
                Err(failure) => failure,
            };
            if failure.error.executed() == Executed::Maybe {
                state.in_doubt_since = state.in_doubt_since.or(Some(started_at));
            }
            state.tried.insert(endpoint.index());
            let owner = self.owner(call, &failure, state.tried);
            if owner.is_none() && !failure.retry.is_safe(call.has_key) {
                return Err(state.final_error(failure.error));
            }
            let choose = || self.balancer.pick(call.preferred, state.tried, clock::now());
            next = owner.or_else(choose);
            let is_another = next.is_some_and(|next| !state.tried.contains(next.index()));
            let wait =
                if is_another { Duration::ZERO } else { retry_delay(&failure, state.attempts) };
            let has_time = wait < clock::left_until(state.retry_deadline(deadline));
            if !has_time || !self.may_retry(&failure, is_another, &mut state) {
                return Err(state.final_error(failure.error));
            }
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
                next = self.balancer.pick(call.preferred, state.tried, clock::now());
            }
            span.retry();
        }
    }

    /// The endpoint for the first attempt. Where all are ejected, one of them may be about to come
    /// back, such as the followers of a lost leader. Until a probe has shown which, a call that
    /// cannot be repeated is not risked.
    async fn first_endpoint(
        &self,
        preferred: Option<usize>,
        since: Instant,
        deadline: Instant,
    ) -> Option<&Arc<Endpoint>> {
        let latest = since + RECOVERY_WAIT_MAX.min(deadline.saturating_duration_since(since) / 2);
        let mut now = since;
        loop {
            let next = self.balancer.pick(preferred, EndpointSet::default(), now)?;
            if next.ejection().is_none() || now >= latest {
                return Some(next);
            }
            tokio::time::sleep_until(latest.min(now + RECOVERY_POLL)).await;
            now = clock::now();
        }
    }

    /// Unclustered endpoints know only their own reservations: if a substitute does not know this
    /// one, try the preferred endpoint, unless it is unresponsive.
    fn owner(
        &self,
        call: Call<'_>,
        failure: &Failure,
        tried: EndpointSet,
    ) -> Option<&Arc<Endpoint>> {
        let is_unknown =
            matches!(failure.error, Error::Refused { reason: Reason::UnknownReservation, .. });
        let preferred = call.preferred.filter(|index| is_unknown && !tried.contains(*index))?;
        let is_silent = |endpoint: &Endpoint| endpoint.ejection().is_some_and(|how| how.is_silent);
        self.balancer.get(preferred).filter(|endpoint| !is_silent(endpoint))
    }

    /// Whether a retry is allowed. Failures that cost a node nothing use neither attempts nor
    /// budget while another endpoint is left, so all calls to a dead one fail over at once.
    fn may_retry(&self, failure: &Failure, is_another: bool, state: &mut RetryState) -> bool {
        if self.attempts_max == 1 {
            return false;
        }
        if failure.is_free && is_another {
            return true;
        }
        state.attempts += 1;
        state.attempts < self.attempts_max && (failure.is_free || self.budget.withdraw())
    }
}

pub(super) fn retry_delay(failure: &Failure, attempts: u32) -> Duration {
    let retry_after = failure.error.retry_after().unwrap_or_default();
    backoff::delay(BACKOFF_BASE, BACKOFF_MAX, attempts + 1).max(retry_after)
}

fn no_endpoint() -> Error {
    let why = "at least one endpoint is required".to_owned();
    Error::Misconfigured { what: "endpoints".to_owned(), why }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::Client;

    const SECOND: Duration = Duration::from_secs(1);
    const CALL: Call<'_> = Call {
        operation: "check",
        subject: None,
        has_key: true,
        timeout: Some(Duration::from_secs(60)),
        preferred: None,
    };

    fn client(endpoints: usize) -> Client {
        let builder = (1..=endpoints).fold(Client::builder(), |builder, port| {
            builder.endpoint(format!("http://127.0.0.1:{port}"))
        });
        builder.timeout(SECOND).build().unwrap()
    }

    /// Makes a call, of which each attempt breaks after `lasts`; returns the error, how many
    /// attempts there were, and how long it took.
    async fn failing_call(lasts: Duration, then: Duration) -> (Error, usize, Duration) {
        let client = client(1);
        let count = AtomicUsize::new(0);
        let started_at = clock::now();
        let attempt = |endpoint: Arc<Endpoint>, _| {
            let first = count.fetch_add(1, Ordering::Relaxed) == 0;
            async move {
                let silence = std::future::pending::<()>();
                let _ = tokio::time::timeout(if first { lasts } else { then }, silence).await;
                Err::<(), _>(Failure::stream_closed(endpoint.address()))
            }
        };
        let error = client.0.call(CALL, attempt).await.unwrap_err();
        (error, count.into_inner(), clock::now() - started_at)
    }

    #[tokio::test(start_paused = true)]
    async fn in_doubt_retries_respect_key_ttl() {
        let (error, attempts, _) = failing_call(SECOND, SECOND).await;
        assert_eq!((error.executed(), attempts), (Executed::Maybe, 3));
        let (error, attempts, took) = failing_call(SECOND * 15, SECOND).await;
        assert_eq!((error.executed(), attempts), (Executed::Maybe, 1), "{error}");
        assert!(took < SECOND * 16);
        // The second attempt may be on its way still when the key is forgotten.
        let (error, attempts, took) = failing_call(SECOND * 5, SECOND * 30).await;
        assert_eq!((error.executed(), attempts), (Executed::Maybe, 2), "{error}");
        assert!(took < RETENTION);
    }

    #[tokio::test(start_paused = true)]
    async fn one_timeout_ejects_unresponsive_node() {
        let client = client(2);
        let attempt = |endpoint: Arc<Endpoint>, _| async move {
            if endpoint.index() == 0 { std::future::pending().await } else { Ok(()) }
        };
        let mut late = 0;
        for _ in 0..20 {
            let call = Call { timeout: None, ..CALL };
            late += usize::from(client.0.call(call, attempt).await.is_err());
        }
        assert_eq!(late, 1);
        assert_eq!(client.in_flight(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn call_waits_for_endpoint_recovery() {
        let client = client(2);
        let gone = Failure::unreachable("");
        let started_at = clock::now();
        let start = |index| {
            client.0.balancer.get(index).unwrap().start_attempt(None, started_at, started_at)
        };
        (0..2).for_each(|index| start(index).finish(Some(&gone)));
        let back = async {
            tokio::time::sleep(RECOVERY_WAIT_MAX / 3).await; // tidy: virtual time
            start(1).finish(None);
        };
        let attempt = |endpoint: Arc<Endpoint>, _| async move { Ok(endpoint.index()) };
        let (result, ()) = tokio::join!(client.0.call(CALL, attempt), back);
        assert_eq!(result.unwrap(), (1, 1));
        start(1).finish(Some(&gone));
        assert!(client.0.call(CALL, attempt).await.is_ok(), "it is tried after a while");
        assert!(clock::now() - started_at < RECOVERY_WAIT_MAX * 2);
    }

    /// Whatever the budget: a third of 3,000 calls finds its endpoint gone.
    #[tokio::test(start_paused = true)]
    async fn dead_node_calls_fail_over() {
        let client = client(3);
        let attempt = |endpoint: Arc<Endpoint>, _| async move {
            tokio::task::yield_now().await;
            if endpoint.index() == 0 {
                Err(Failure::unreachable(endpoint.address()))
            } else {
                Ok(())
            }
        };
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..1000 {
            let client = client.clone();
            calls.spawn(async move { client.0.call(CALL, attempt).await.is_ok() });
        }
        assert!(calls.join_all().await.into_iter().all(|is_ok| is_ok));
    }

    #[tokio::test(start_paused = true)]
    async fn unknown_reservation_tries_preferred_endpoint() {
        let client = client(2);
        let unknown = Error::refused(Reason::UnknownReservation, "");
        // The preferred one is ejected, so that the other is tried first.
        let gone = |endpoint: Arc<Endpoint>, _| async move {
            let failure = Failure::unreachable(endpoint.address());
            if endpoint.index() == 0 { Err(failure) } else { Ok(()) }
        };
        let call = Call { operation: "commit", preferred: Some(0), ..CALL };
        assert!(client.0.call(call, gone).await.is_ok());
        let attempt = |endpoint: Arc<Endpoint>, _| {
            let unknown = unknown.clone();
            async move { if endpoint.index() == 0 { Ok(()) } else { Err(Failure::permanent(unknown)) } }
        };
        assert!(client.0.call(call, attempt).await.is_ok());
    }
}
