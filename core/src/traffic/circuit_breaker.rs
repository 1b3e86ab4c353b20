//! A circuit breaker: whether an endpoint, or a service on a route, gets requests.
//!
//! ```text
//!           failures in a row, a rate of them, or an operator's comparison of servers
//!  closed ───────────────────────────────────────────────────────────────────▶ open
//!    ▲                                                                          │ its time is over
//!    └────────── it answers ───────────  half open: one request  ◀──────────────┘
//!                                              └── it fails ──▶ open, for longer
//! ```
//!
//! Nothing else may keep requests from a failing endpoint, or the probe that could close the
//! breaker might never be sent. With [`HalfOpen::AllRequests`] all traffic returns after the open
//! time, which is how endpoints are ejected without a configured breaker.

use std::time::Duration;

use super::breaker_config::{BreakerConfig, Cause, HalfOpen, Outcome, State};
use super::breaker_permit::{OpenError, Permit};
use super::rolling_window::{Count, RollingWindow};
use super::silence::Silence;
use crate::time::{Monotonic, saturating_nanos};

/// Delay after a probe that its client abandoned. It doubles each time, or a hanging endpoint would
/// get one probe per impatient client.
const PROBE_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Closed { since: Monotonic },
    Open { until: Monotonic, cause: Cause },
    Probing { until: Monotonic, cause: Cause },
}

/// One breaker. Closed at first.
#[derive(Clone, Debug)]
pub struct Breaker {
    config: BreakerConfig,
    stage: Stage,
    /// Incremented on each transition; results from earlier epochs are ignored.
    epoch: u64,
    failures: u32,
    window: RollingWindow,
    silence: Silence,
    /// How often the breaker opened without recovering in between.
    backoff_steps: u32,
    /// The length of the latest open period.
    last_open: Duration,
    openings: u64,
    /// The epoch of a probe that outlived its lease, until another is sent.
    late_probe: Option<u64>,
    /// Consecutive probes abandoned by their clients.
    abandoned: u32,
    /// The probe whose response head closed it, and why it was open.
    closed_by: Option<(u64, Cause)>,
}

impl Breaker {
    /// Creates a closed breaker.
    pub fn new(config: BreakerConfig) -> Self {
        Self {
            config,
            stage: Stage::Closed { since: Monotonic::from_nanos(0) },
            epoch: 0,
            failures: 0,
            window: RollingWindow::default(),
            silence: Silence::default(),
            backoff_steps: 0,
            last_open: Duration::ZERO,
            openings: 0,
            late_probe: None,
            abandoned: 0,
            closed_by: None,
        }
    }

    /// Applies a new configuration, shortening the current open time to match if needed.
    pub fn set_config(&mut self, config: BreakerConfig) {
        let length = |config: &BreakerConfig| config.rate.as_ref().map(|rate| rate.window);
        if length(&config) != length(&self.config) {
            // Its parts have another length.
            self.window = RollingWindow::default();
        }
        let is_probing = |config: &BreakerConfig| config.half_open != HalfOpen::AllRequests;
        if is_probing(&config) != is_probing(&self.config) {
            // It was opened in the other half-open mode, so its state would be misreported.
            self.close(Monotonic::from_nanos(0));
        }
        if self.config == config {
            return;
        }
        self.config = config;
        let length =
            self.config.open_duration(self.backoff_steps.saturating_sub(1), Duration::ZERO);
        if let (Stage::Open { until, .. }, Some(less)) =
            (&mut self.stage, self.last_open.checked_sub(length))
        {
            let until_nanos = until.as_nanos().saturating_sub(saturating_nanos(less));
            (*until, self.last_open) = (Monotonic::from_nanos(until_nanos), length);
        }
    }

    /// The current state.
    pub fn state(&self, now: Monotonic) -> State {
        match self.stage {
            Stage::Closed { .. } => State::Closed,
            Stage::Open { until, .. } if now < until => State::Open,
            Stage::Open { .. } if self.config.half_open == HalfOpen::AllRequests => State::Closed,
            Stage::Open { .. } => State::HalfOpen,
            Stage::Probing { until, .. } if now < until => State::HalfOpen,
            Stage::Probing { .. } => State::Open,
        }
    }

    /// When requests may pass again; `None` if closed.
    pub fn open_until(&self) -> Option<Monotonic> {
        match self.stage {
            Stage::Closed { .. } => None,
            Stage::Open { until, .. } | Stage::Probing { until, .. } => Some(until),
        }
    }

    /// Time until the next request may pass; zero (unknown) while a probe is in flight.
    pub fn retry_after(&self, now: Monotonic) -> Duration {
        match self.stage {
            Stage::Open { until, .. } => until.since(now),
            Stage::Closed { .. } | Stage::Probing { .. } => Duration::ZERO,
        }
    }

    /// Whether recording a success would change nothing.
    pub fn is_pristine(&self) -> bool {
        matches!(self.stage, Stage::Closed { .. })
            && self.failures == 0
            && self.silence.is_empty()
            && self.backoff_steps == 0
            && self.config.rate.is_none()
    }

    /// A counter of state transitions.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// How often the breaker has opened.
    pub const fn openings(&self) -> u64 {
        self.openings
    }

    /// Why the breaker is not closed.
    pub const fn cause(&self) -> Option<Cause> {
        match self.stage {
            Stage::Closed { .. } => None,
            Stage::Open { cause, .. } | Stage::Probing { cause, .. } => Some(cause),
        }
    }

    /// The length of the current or last open period.
    pub const fn last_open(&self) -> Duration {
        self.last_open
    }

    const fn permit(&self) -> Permit {
        Permit::for_epoch(self.epoch)
    }

    /// Lets a request through, or says when the next one may be.
    ///
    /// # Errors
    /// [`OpenError`]. Nothing is to be reported then.
    pub fn admit(&mut self, now: Monotonic, jitter: f64) -> Result<Permit, OpenError> {
        if let Stage::Probing { until, cause } = self.stage
            && until <= now
        {
            // The probe's lease expired.
            let probe = self.epoch;
            self.open(cause, Duration::ZERO, now, jitter);
            self.late_probe = Some(probe);
        }
        match (self.stage, self.config.half_open) {
            (Stage::Closed { .. }, _) => Ok(self.permit()),
            (Stage::Open { until, .. }, _) if now < until => {
                Err(OpenError { retry_after: until.since(now) })
            }
            (Stage::Open { until, .. }, HalfOpen::AllRequests) => {
                self.close(until);
                Ok(self.permit())
            }
            (Stage::Open { cause, .. }, HalfOpen::OneProbe { lease }) => {
                self.epoch += 1;
                self.late_probe = None;
                self.stage = Stage::Probing { until: now.plus(lease), cause };
                Ok(Permit { is_probe: true, ..self.permit() })
            }
            // The probe may finish at any moment.
            (Stage::Probing { .. }, _) => Err(OpenError { retry_after: Duration::ZERO }),
        }
    }

    /// Records the outcome of an admitted request. The jitter, random from 0 to 1, keeps edges that
    /// opened together from probing together.
    pub fn record(&mut self, permit: Permit, outcome: Outcome, now: Monotonic, jitter: f64) {
        if permit.is_probe && self.late_probe == Some(permit.epoch) {
            // A late success, such as a long upload or unbounded response, still shows health.
            if matches!(outcome, Outcome::Success | Outcome::Started) {
                self.close(now);
            }
            return;
        }
        if permit.epoch != self.epoch {
            return;
        }
        match self.stage {
            Stage::Probing { cause, .. } if permit.is_probe => match outcome {
                Outcome::Unknown | Outcome::Abandoned { .. } => {
                    let still_hangs = outcome != Outcome::Unknown
                        && matches!(cause, Cause::Abandoned | Cause::Outlier);
                    let backoff = PROBE_BACKOFF.saturating_mul(1 << self.abandoned.min(16));
                    let wait = if still_hangs { self.last_open } else { backoff };
                    let until = now.plus(wait.min(self.last_open));
                    self.abandoned = self.abandoned.saturating_add(1);
                    self.epoch += 1;
                    self.stage = Stage::Open { until, cause };
                }
                Outcome::Started => {
                    self.close(now);
                    self.closed_by = Some((permit.epoch, cause));
                }
                // Rate-only errors fail a probe only if errors may have opened the breaker.
                Outcome::Error if cause.counts_errors() => {
                    self.open(cause, Duration::ZERO, now, jitter);
                }
                Outcome::Success | Outcome::Error => self.close(now),
                Outcome::Failure { retry_after } => {
                    self.open(cause, retry_after.unwrap_or_default(), now, jitter);
                }
            },
            Stage::Closed { since } => self.count(since, outcome, now, jitter),
            // When most endpoints are ejected, they still get requests and may succeed.
            Stage::Open { cause, .. }
                if self.config.half_open == HalfOpen::AllRequests
                    && cause != Cause::Outlier
                    && matches!(outcome, Outcome::Success | Outcome::Started) =>
            {
                self.close(now);
            }
            Stage::Open { .. } | Stage::Probing { .. } => {}
        }
    }

    /// Lets another request probe, because this probe's client may keep uploading indefinitely. If
    /// this one succeeds first, that still counts.
    pub fn yield_probe(&mut self, permit: Permit, now: Monotonic) {
        if let Stage::Probing { cause, .. } = self.stage
            && permit.epoch == self.epoch
        {
            self.stage = Stage::Open { until: now, cause };
            self.late_probe = Some(permit.epoch);
        }
    }

    /// Records that a response completed.
    pub fn record_complete(&mut self, permit: Permit, now: Monotonic) {
        if let Stage::Closed { since } = self.stage
            && permit.epoch == self.epoch
        {
            self.reset_failures(since, now);
        }
    }

    fn reset_failures(&mut self, since: Monotonic, now: Monotonic) {
        self.failures = 0;
        if self.backoff_steps > 0 && now.since(since) > self.recovery_time() {
            self.backoff_steps = 0;
        }
    }

    /// Revokes a success: the rest of the response was an error or never arrived.
    pub fn record_late_failure(
        &mut self,
        permit: Permit,
        outcome: Outcome,
        now: Monotonic,
        jitter: f64,
    ) {
        if !matches!(self.stage, Stage::Closed { .. }) {
            return;
        }
        if let Some((_, cause)) = self.closed_by.take_if(|(epoch, _)| *epoch == permit.epoch) {
            if cause.counts_errors() || outcome != Outcome::Error {
                self.open(cause, Duration::ZERO, now, jitter);
            }
            return;
        }
        if permit.epoch != self.epoch {
            return;
        }
        if let Outcome::Failure { .. } = outcome {
            self.failures += 1;
        }
        self.evaluate(Count { requests: 0, failures: 1 }, outcome, now, jitter);
    }

    /// Allows an immediate probe after a health check finds that the endpoint recovered.
    pub fn allow_probe(&mut self, now: Monotonic) {
        if let Stage::Open { until, .. } = &mut self.stage {
            *until = now.min(*until);
        }
    }

    /// Opens the breaker because its endpoint is an outlier.
    pub fn eject(&mut self, now: Monotonic, jitter: f64) {
        if self.open_until().is_none() {
            self.open(Cause::Outlier, Duration::ZERO, now, jitter);
        }
    }

    fn count(&mut self, since: Monotonic, outcome: Outcome, now: Monotonic, jitter: f64) {
        match outcome {
            Outcome::Unknown => return,
            Outcome::Abandoned { client } => {
                let requests = self.silence.add(client, now);
                if requests.is_some_and(|requests| self.config.opens_on_abandoned(requests)) {
                    self.open(Cause::Abandoned, Duration::ZERO, now, jitter);
                }
                return;
            }
            Outcome::Success | Outcome::Error => self.reset_failures(since, now),
            Outcome::Started => {}
            Outcome::Failure { .. } => self.failures += 1,
        }
        if !matches!(outcome, Outcome::Failure { .. }) {
            self.silence = Silence::default();
        }
        let is_failure = !matches!(outcome, Outcome::Success | Outcome::Started);
        let count = Count { requests: 1, failures: u32::from(is_failure) };
        self.evaluate(count, outcome, now, jitter);
    }

    /// How long the breaker must stay closed before the back-off resets.
    fn recovery_time(&self) -> Duration {
        match self.config.half_open {
            HalfOpen::OneProbe { .. } => self.last_open,
            HalfOpen::AllRequests => self.config.open_max,
        }
    }

    fn evaluate(&mut self, count: Count, outcome: Outcome, now: Monotonic, jitter: f64) {
        let is_over = self.config.rate.as_ref().is_some_and(|rate| {
            let Count { requests, failures } = self.window.add(count, rate.window, now);
            let threshold = f64::from(requests) * rate.percent / 100.0;
            count.failures > 0 && requests >= rate.requests_min && f64::from(failures) >= threshold
        });
        let is_consecutive = self.config.failures > 0 && self.failures >= self.config.failures;
        let at_least = match outcome {
            Outcome::Failure { retry_after } => retry_after.unwrap_or_default(),
            _ => Duration::ZERO,
        };
        if is_consecutive && matches!(outcome, Outcome::Failure { .. }) {
            self.open(Cause::Failures, at_least, now, jitter);
        } else if is_over {
            self.open(Cause::Rate, at_least, now, jitter);
        }
    }

    fn open(&mut self, cause: Cause, at_least: Duration, now: Monotonic, jitter: f64) {
        let length = self.config.open_duration(self.backoff_steps, at_least);
        let length = match self.config.half_open {
            HalfOpen::OneProbe { .. } => length.mul_f64(1.0 + jitter.clamp(0.0, 1.0) / 10.0),
            HalfOpen::AllRequests => length,
        };
        self.backoff_steps = self.backoff_steps.saturating_add(1);
        self.last_open = length;
        self.openings = self.openings.saturating_add(1);
        self.transition(Stage::Open { until: now.plus(length), cause });
    }

    fn close(&mut self, since: Monotonic) {
        self.transition(Stage::Closed { since });
    }

    fn transition(&mut self, stage: Stage) {
        self.stage = stage;
        self.epoch += 1;
        (self.failures, self.silence) = (0, Silence::default());
        (self.late_probe, self.closed_by, self.abandoned) = (None, None, 0);
        self.window.clear();
    }
}

#[cfg(test)]
#[path = "circuit_breaker_tests.rs"]
mod tests;
