//! The attempts of a call that nodes count once even if its attempts overlap.
//!
//! A slow attempt keeps running while the next endpoint gets another. A frozen node and a follower
//! that waits for an election look alike, so giving up on either could leave only the frozen one.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;
use tollgate_proto::v1::Subject;

use super::balancer::EndpointSet;
use super::endpoint::{Attempt, Endpoint};
use super::failure::Failure;
use super::random::random_id;
use super::retry::{RETRY_WINDOW, retry_delay};
use super::{Inner, telemetry};
use crate::{Error, Executed, clock};

/// The default timeout on a fast network, which covers an election.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

/// An attempt runs alone for a quarter of the timeout, so that three nodes each get half of it.
const HEDGES_PER_TIMEOUT: u32 = 4;

/// A call gives up after so many rounds in which it reached no node.
const UNREACHED_ROUNDS_MAX: u32 = 2;

/// The state of one call. A *round* tries each endpoint once.
struct Hedge<'a, A> {
    client: &'a Inner,
    subject: Option<&'a Subject>,
    since: Instant,
    timeout: Duration,
    running: SmallVec<Running<'a, A>, 1>,
    round: Round,
    rounds: u32,
    unreached_rounds: u32,
    last_failure: Option<Failure>,
    is_in_doubt: bool,
}

#[derive(Default)]
struct Round {
    tried: EndpointSet,
    has_reached_node: bool,
    has_free_failure: bool,
}

struct Running<'a, A> {
    index: usize,
    attempt: Attempt<'a>,
    response: Pin<Box<A>>,
}

impl Inner {
    pub(super) fn hedged_timeout(&self) -> Duration {
        self.balancer.call_timeout(TIMEOUT_DEFAULT)
    }

    /// Gives a request without an idempotency key a fresh one, if the client hedges all calls.
    pub(super) fn ensure_key(&self, key: &mut String) {
        if self.is_hedging && key.is_empty() {
            *key = random_id();
        }
    }

    /// Returns the first response. It retries after any error but the caller's own mistake, because
    /// a proxy or a misconfigured node may have caused it.
    pub(super) async fn hedged_call<'a, T, A: Future<Output = Result<T, Failure>>>(
        &'a self,
        operation: &'static str,
        subject: Option<&'a Subject>,
        timeout: Duration,
        send: impl Fn(&'a Arc<Endpoint>, Duration) -> A,
    ) -> Result<T, Error> {
        let span = telemetry::Call::start(operation);
        let since = clock::now();
        self.balancer.check_health(since);
        self.budget.deposit();
        let mut hedge = Hedge {
            client: self,
            subject,
            since,
            timeout,
            running: SmallVec::new(),
            round: Round::default(),
            rounds: 0,
            unreached_rounds: 0,
            last_failure: None,
            is_in_doubt: false,
        };
        let result = hedge.run(&span, send).await;
        let is_in_doubt = hedge.is_in_doubt || !hedge.running.is_empty();
        let result = result.map_err(|error| match error {
            Error::DeadlineExceeded { executed, .. } => {
                Error::DeadlineExceeded { timeout, executed }
            }
            error if is_in_doubt => error.in_doubt(),
            error => error,
        });
        span.end(result.as_ref().err());
        result
    }
}

impl<'a, T, A: Future<Output = Result<T, Failure>>> Hedge<'a, A> {
    async fn run(
        &mut self,
        span: &telemetry::Call,
        send: impl Fn(&'a Arc<Endpoint>, Duration) -> A,
    ) -> Result<T, Error> {
        let deadline = self.since + self.timeout;
        let can_retry = self.client.attempts_max > 1;
        let window = if can_retry { self.timeout.min(RETRY_WINDOW) } else { Duration::ZERO };
        let retry_until = self.since + window;
        let mut now = self.since;
        let mut pause = self.advance(now, &send);
        loop {
            let due = pause.and_then(|pause| now.checked_add(pause)).filter(|at| *at < retry_until);
            if due.is_none() && self.running.is_empty() {
                return Err(self.last_failure.take().map_or_else(|| self.late(), |it| it.error));
            }
            let mut timer = pin!(tokio::time::sleep_until(due.unwrap_or(deadline)));
            let event = poll_fn(|context| match self.poll_running(context) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => timer.as_mut().poll(context).map(|()| None),
            });
            match event.await {
                Some(Ok(response)) => return Ok(response),
                Some(Err(failure)) if failure.is_final() => return Err(failure.error),
                Some(Err(failure)) => self.record(failure),
                None if due.is_none() => return Err(self.late()),
                None => {}
            }
            now = clock::now();
            let before = self.running.len();
            pause = if now < retry_until { self.advance(now, &send) } else { None };
            if self.running.len() > before {
                span.retry();
            }
        }
    }

    /// Starts an attempt or ends the round. Returns the pause before the next step, if any.
    fn advance(
        &mut self,
        now: Instant,
        send: &impl Fn(&'a Arc<Endpoint>, Duration) -> A,
    ) -> Option<Duration> {
        let mut skipped = self.round.tried;
        for running in &self.running {
            skipped.insert(running.index);
        }
        let Some(endpoint) = self.client.balancer.pick_other(skipped, now) else {
            return self.end_round();
        };
        let index = endpoint.index();
        self.round.tried.insert(index);
        let attempt = endpoint.start_attempt(self.subject, self.since, now);
        let left = (self.since + self.timeout).saturating_duration_since(now);
        self.running.push(Running { index, attempt, response: Box::pin(send(endpoint, left)) });
        // An endpoint that is known to be silent must not delay the retries at the others.
        let is_silent = endpoint.ejection().is_some_and(|ejection| ejection.is_silent);
        Some(match &self.last_failure {
            Some(failure) if is_silent => retry_delay(failure, 0),
            _ => self.timeout.min(RETRY_WINDOW) / HEDGES_PER_TIMEOUT,
        })
    }

    /// The first round needs no budget, so that all calls at a lost node fail over.
    fn end_round(&mut self) -> Option<Duration> {
        let failure = self.last_failure.as_ref()?;
        if !self.round.has_reached_node && self.running.is_empty() {
            self.unreached_rounds += 1;
        }
        if self.unreached_rounds >= UNREACHED_ROUNDS_MAX
            || self.round.tried.is_empty()
            || !(self.round.has_free_failure || self.client.budget.withdraw())
        {
            return None;
        }
        self.round = Round::default();
        self.rounds += 1;
        Some(retry_delay(failure, self.rounds - 1))
    }

    fn poll_running(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Failure>> {
        for at in 0..self.running.len() {
            if let Poll::Ready(result) = self.running[at].response.as_mut().poll(context) {
                self.running.remove(at).attempt.finish(result.as_ref().err());
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    }

    fn record(&mut self, failure: Failure) {
        self.is_in_doubt |= failure.error.executed() == Executed::Maybe;
        self.round.has_reached_node |= !failure.is_undelivered();
        self.round.has_free_failure |= failure.is_free;
        self.last_failure = Some(failure);
    }

    fn late(&self) -> Error {
        Error::DeadlineExceeded { timeout: self.timeout, executed: Executed::Maybe }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::Client;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn client() -> Client {
        let endpoints = ["unix:/nowhere"; 3].into_iter();
        endpoints.fold(Client::builder(), crate::Builder::endpoint).build().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_node_outlasts_frozen_ones() {
        let count = AtomicUsize::new(0);
        let send = |_, _| async {
            let is_first = count.fetch_add(1, Ordering::Relaxed) == 0;
            let lasts = if is_first { TIMEOUT * 9 / 10 } else { TIMEOUT * 9 };
            tokio::time::sleep(lasts).await; // tidy: virtual time
            Ok(())
        };
        assert_eq!(client().0.hedged_call("authorize", None, TIMEOUT, send).await, Ok(()));
        assert_eq!(count.into_inner(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn frozen_cluster_fails_at_the_deadline() {
        let since = clock::now();
        let send = |_, _| std::future::pending::<Result<(), Failure>>();
        let error = client().0.hedged_call("authorize", None, TIMEOUT, send).await.unwrap_err();
        assert_eq!((error.word(), clock::now() - since), ("deadline_exceeded", TIMEOUT));
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_cluster_gets_two_rounds() {
        let count = AtomicUsize::new(0);
        let send = |_, _| async {
            count.fetch_add(1, Ordering::Relaxed);
            Err::<(), _>(Failure::unreachable(""))
        };
        let error = client().0.hedged_call("authorize", None, TIMEOUT, send).await.unwrap_err();
        assert_eq!((error.executed(), count.into_inner()), (Executed::No, 6));
    }

    #[tokio::test(start_paused = true)]
    async fn only_later_rounds_need_budget() {
        let client = client();
        while client.0.budget.withdraw() {}
        let count = AtomicUsize::new(0);
        let send = |_, _| async {
            count.fetch_add(1, Ordering::Relaxed);
            Err::<(), _>(Failure::stream_closed(""))
        };
        assert!(client.0.hedged_call("authorize", None, TIMEOUT, send).await.is_err());
        assert_eq!(count.into_inner(), 3);
    }
}
