//! Endpoint health: a failing endpoint is ejected until a probe succeeds.
//!
//! An endpoint is ejected at once if it is unreachable, reports that it cannot decide, or times
//! out. One timeout is enough, because a mistake costs one probe.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::backoff;
use super::failure::Signal;

/// The base delay before a probe, from the second consecutive failure on; doubles with each further
/// one.
const BACKOFF_BASE: Duration = Duration::from_millis(50);

/// The longest delay: a recovered node is used again within a second, probe included.
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// The health of an endpoint.
#[derive(Debug)]
pub(super) struct Health {
    since: Instant,
    /// When the last answer came to a call or a probe, in microseconds from `since`.
    last_response: AtomicU64,
    /// Whether there is anything to look up in `state`; false on the hot path.
    has_failures: AtomicBool,
    state: Mutex<FailureState>,
}

#[derive(Debug, Default)]
struct FailureState {
    /// Consecutive failures.
    failures: u32,
    /// `None` while healthy.
    ejection: Option<Ejection>,
    probe: Option<Probe>,
}

/// The state of an ejected endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ejection {
    /// The time of the next probe.
    pub(super) until: Instant,
    /// The endpoint does not respond, so a call to it uses its whole timeout.
    pub(super) is_silent: bool,
}

/// A probe in flight; aborted on drop.
#[derive(Debug)]
struct Probe {
    task: JoinHandle<()>,
    /// A probe that still runs then is stuck in an idle runtime.
    deadline: Instant,
}

impl Probe {
    fn is_finished(&self, now: Instant) -> bool {
        self.task.is_finished() || now > self.deadline
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Health {
    pub(super) fn new(now: Instant) -> Self {
        let (last_response, has_failures) = (AtomicU64::new(0), AtomicBool::new(false));
        Self { since: now, last_response, has_failures, state: Mutex::default() }
    }

    fn record_response(&self, now: Instant) {
        let micros = now.saturating_duration_since(self.since).as_micros();
        self.last_response.store(u64::try_from(micros).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// A call was answered by a node that can decide.
    pub(super) fn on_success(&self, now: Instant) {
        self.record_response(now);
        if self.has_failures.load(Ordering::Relaxed) {
            let mut state = self.state();
            *state = FailureState::default();
            // Under the lock, as where it is set.
            self.has_failures.store(false, Ordering::Relaxed);
        }
    }

    /// Records a timeout. It counts only if no other call got a response in the later half of the
    /// wait, as the node may have died since. True if that ejects the endpoint.
    pub(super) fn on_timeout(&self, started_at: Instant, now: Instant) -> bool {
        let last_response = Duration::from_micros(self.last_response.load(Ordering::Relaxed));
        let half_time = started_at + now.saturating_duration_since(started_at) / 2;
        let is_silent = last_response <= half_time.saturating_duration_since(self.since);
        is_silent && self.eject(now, Duration::ZERO, true)
    }

    /// Records that the endpoint is unreachable or cannot decide now. True if that ejects it.
    pub(super) fn on_failure(&self, now: Instant) -> bool {
        self.eject(now, BACKOFF_BASE, false)
    }

    fn eject(&self, now: Instant, delay: Duration, is_silent: bool) -> bool {
        let mut state = self.state();
        // Calls that were in flight together fail together: that is one failure.
        if state.ejection.is_some() {
            return false;
        }
        state.back_off(now, delay, is_silent);
        self.has_failures.store(true, Ordering::Relaxed);
        true
    }

    /// Whether and how it is ejected.
    pub(super) fn ejection(&self) -> Option<Ejection> {
        if self.has_failures.load(Ordering::Relaxed) { self.state().ejection } else { None }
    }

    /// Starts a probe if it is time for one and none is on its way.
    pub(super) fn probe(
        &self,
        now: Instant,
        time_max: Duration,
        start: impl FnOnce() -> JoinHandle<()>,
    ) {
        let mut state = self.state();
        let is_due = state.ejection.is_some_and(|ejection| ejection.until <= now);
        let is_probed = state.probe.as_ref().is_some_and(|probe| !probe.is_finished(now));
        if is_due && !is_probed {
            state.probe = Some(Probe { task: start(), deadline: now + time_max });
        }
    }

    /// A probe has ended. Failures count on until a call is answered.
    pub(super) fn on_probe(&self, signal: Signal, now: Instant) {
        let mut state = self.state();
        if signal == Signal::Healthy {
            self.record_response(now);
            state.ejection = None;
        } else if state.ejection.is_some() {
            state.back_off(now, BACKOFF_BASE, signal == Signal::Timeout);
        }
        // Otherwise a call succeeded meanwhile, which takes precedence.
    }

    fn state(&self) -> MutexGuard<'_, FailureState> {
        // Nothing panics under the lock, and the state would stay valid anyway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FailureState {
    /// Counts a failure and backs off for `first`, or longer after repeated ones.
    fn back_off(&mut self, now: Instant, first: Duration, is_silent: bool) {
        self.failures = self.failures.saturating_add(1);
        let delay = match self.failures {
            1 => first,
            more => backoff::delay(BACKOFF_BASE, BACKOFF_MAX, more),
        };
        self.ejection = now.checked_add(delay).map(|until| Ejection { until, is_silent });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    const SECOND: Duration = Duration::from_secs(1);

    /// Whether a probe would start now.
    fn is_due(health: &Health) -> bool {
        let mut is_due = false;
        health.probe(clock::now(), SECOND, || {
            is_due = true;
            tokio::spawn(async {})
        });
        is_due
    }

    fn delay(health: &Health) -> Duration {
        health.ejection().unwrap().until - clock::now()
    }

    #[tokio::test(start_paused = true)]
    async fn first_silence_ejects_and_is_probed() {
        let health = Health::new(clock::now());
        let started_at = clock::now();
        tokio::time::advance(SECOND).await;
        assert!(health.on_timeout(started_at, clock::now()) && is_due(&health));
        health.on_probe(Signal::Healthy, clock::now());
        assert!(health.ejection().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn other_responses_prevent_timeout_ejection() {
        let health = Health::new(clock::now());
        let started_at = clock::now();
        tokio::time::advance(SECOND).await;
        health.on_success(clock::now());
        tokio::time::advance(SECOND / 2).await;
        assert!(!health.on_timeout(started_at, clock::now()));
        tokio::time::advance(SECOND).await;
        assert!(health.on_timeout(started_at, clock::now()), "that was its last word");
    }

    #[tokio::test(start_paused = true)]
    async fn backoff_grows_until_call_succeeds() {
        let health = Health::new(clock::now());
        health.on_failure(clock::now());
        let first = delay(&health);
        assert_eq!(first, BACKOFF_BASE);
        assert!(!is_due(&health));
        for _ in 0..10 {
            health.on_probe(Signal::Unhealthy, clock::now());
        }
        let last = delay(&health);
        assert!((BACKOFF_MAX / 2..=BACKOFF_MAX).contains(&last), "{last:?}");
        health.on_probe(Signal::Healthy, clock::now());
        health.on_failure(clock::now());
        assert!(delay(&health) > BACKOFF_BASE);
        health.on_success(clock::now());
        health.on_failure(clock::now());
        assert_eq!(delay(&health), BACKOFF_BASE);
    }

    #[tokio::test(start_paused = true)]
    async fn one_probe_is_enough() {
        let health = Health::new(clock::now());
        health.on_failure(clock::now());
        tokio::time::advance(BACKOFF_BASE).await;
        let silence = || tokio::spawn(std::future::pending());
        health.probe(clock::now(), SECOND, silence);
        assert!(!is_due(&health));
        tokio::time::advance(SECOND * 2).await;
        assert!(is_due(&health), "as if its runtime stood still");
    }

    #[tokio::test(start_paused = true)]
    async fn successful_call_overrides_failed_probe() {
        let health = Health::new(clock::now());
        health.on_failure(clock::now());
        health.on_success(clock::now());
        health.on_probe(Signal::Unhealthy, clock::now());
        assert!(health.ejection().is_none());
        assert!(health.on_failure(clock::now()), "it can be ejected again");
    }
}
