//! Tracks a request that a circuit breaker admitted, until its response ends.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{OpenError, Outcome, Permit};

use super::circuit_breaker::{CircuitBreaker, Transition};
use super::pool::SharedClock;
use super::request_body::Upload;
use crate::cut_off::is_cut_off;

/// How long a probe may upload before another request becomes the probe.
const UPLOAD_MAX: Duration = Duration::from_secs(1);

/// A client that leaves sooner than this never counts towards a breaker.
const PATIENCE_MIN: Duration = Duration::from_millis(900);

/// Something protected by a circuit breaker.
pub(crate) trait HasBreaker {
    fn breaker(&self) -> &CircuitBreaker;

    /// Called when the breaker opens or closes.
    fn on_transition(&self, change: Transition);

    /// Admits a request, or returns when to retry.
    fn admit(&self, now: Monotonic) -> Result<Permit, OpenError> {
        let (pass, change) = self.breaker().admit(now);
        change.into_iter().for_each(|change| self.on_transition(change));
        pass
    }

    /// Records the outcome of an admitted request.
    fn report(&self, pass: Permit, outcome: Outcome, now: Monotonic) {
        let change = self.breaker().report(pass, outcome, now);
        change.into_iter().for_each(|change| self.on_transition(change));
    }
}

/// How far a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Pending,
    /// The response head was a success.
    Streaming,
    Done,
}

/// A request admitted by a breaker. Dropping it without a result abandons it.
#[derive(Debug)]
pub(crate) struct BreakerPermit<T: HasBreaker> {
    pub(crate) target: Arc<T>,
    pub(super) pass: Permit,
    /// When the request was admitted.
    pub(super) started: Monotonic,
    stage: Stage,
    pub(super) clock: SharedClock,
}

impl<T: HasBreaker> BreakerPermit<T> {
    pub(super) fn new(target: &Arc<T>, pass: Permit, clock: SharedClock, now: Monotonic) -> Self {
        Self { target: Arc::clone(target), pass, started: now, stage: Stage::Pending, clock }
    }

    /// Reports the response head or its absence. With `has_more`, success counts once the body
    /// completes.
    pub(crate) fn report(&mut self, outcome: Outcome, has_more: bool, now: Monotonic) {
        let streams = has_more && outcome == Outcome::Success;
        let (outcome, stage) =
            if streams { (Outcome::Started, Stage::Streaming) } else { (outcome, Stage::Done) };
        self.stage = stage;
        if matches!(outcome, Outcome::Success | Outcome::Started) {
            self.target.breaker().record_response_time(now.since(self.started));
        }
        self.target.report(self.pass, outcome, now);
    }

    /// Reports that the caller stopped waiting for the response head. `witness` is the client, if
    /// it may count.
    pub(super) fn abandon(&mut self, waited: Duration, witness: Option<u64>, now: Monotonic) {
        let is_overdue = waited >= PATIENCE_MIN && waited > self.target.breaker().slowest();
        let witness = witness.filter(|_| is_overdue && !is_cut_off());
        let outcome = witness.map(|client| Outcome::Abandoned { client });
        self.report(outcome.unwrap_or(Outcome::Unknown), false, now);
    }

    /// Reports that the client gave up, unless the request has a result or is still uploading.
    pub(crate) fn give_up(&mut self, witness: Option<u64>, upload: &Upload) {
        if self.stage == Stage::Pending && upload.is_sent() {
            let now = self.clock.now();
            self.abandon(now.since(self.started), witness, now);
        }
    }

    /// Awaits the response. A probe with a slow upload yields its role to another request, and so
    /// does one that `may_last` by design.
    pub(crate) async fn wait<A>(
        &self,
        response: impl Future<Output = A>,
        upload: &Upload,
        may_last: bool,
    ) -> A {
        if !self.pass.is_probe {
            return response.await;
        }
        let mut response = pin!(response);
        if let Ok(result) = timeout(UPLOAD_MAX, response.as_mut()).await {
            return result;
        }
        if may_last || !upload.has_ended() {
            self.target.breaker().release_probe(self.pass, self.clock.now());
        }
        response.await
    }

    /// Whether a successful response is still streaming.
    pub(super) fn is_streaming(&self) -> bool {
        self.stage == Stage::Streaming
    }

    /// Reports that the response body failed or ended in an error.
    pub(super) fn fail_body(&mut self, outcome: Outcome) {
        if self.is_streaming() {
            self.stage = Stage::Done;
            if outcome == Outcome::Unknown {
                return;
            }
            let change = self.target.breaker().fail_body(self.pass, outcome, self.clock.now());
            change.into_iter().for_each(|change| self.target.on_transition(change));
        }
    }
}

impl<T: HasBreaker> Drop for BreakerPermit<T> {
    fn drop(&mut self) {
        match self.stage {
            Stage::Pending if self.pass.is_probe => {
                self.report(Outcome::Unknown, false, self.clock.now());
            }
            // The body completed, or the client stopped reading.
            Stage::Streaming => self.target.breaker().complete(self.pass, &self.clock),
            Stage::Pending | Stage::Done => {}
        }
    }
}
