//! A circuit breaker's configuration, states and request outcomes.

use std::time::Duration;

use super::StatusSet;

/// When a breaker opens, and for how long.
#[derive(Clone, Debug, PartialEq)]
pub struct BreakerConfig {
    /// Consecutive failures that open it; 0 disables this.
    pub failures: u32,
    /// The failure rate that opens the breaker.
    pub rate: Option<ErrorRate>,
    /// How long the breaker stays open the first time; then twice as long, and so on.
    pub open: Duration,
    /// The maximum open time.
    pub open_max: Duration,
    /// Which requests pass after the open time.
    pub half_open: HalfOpen,
    /// The only responses that count as failures; `None` for the default ones.
    pub statuses: Option<StatusSet>,
}

impl BreakerConfig {
    /// The open time after this many earlier openings.
    pub(super) fn open_duration(&self, backoff_steps: u32, at_least: Duration) -> Duration {
        let Self { open, open_max, .. } = *self;
        open.saturating_mul(1 << backoff_steps.min(16)).max(at_least).min(open_max.max(open))
    }

    /// Whether this many abandoned requests in a row reach one of the triggers.
    pub(super) fn opens_on_abandoned(&self, requests: u32) -> bool {
        (1..=requests).contains(&self.failures)
            || self.rate.as_ref().is_some_and(|rate| requests >= rate.requests_min)
    }
}

/// A rate of failures over a window.
#[derive(Clone, Debug, PartialEq)]
pub struct ErrorRate {
    /// The threshold, in percent.
    pub percent: f64,
    /// Minimum requests in the window for the rate to apply.
    pub requests_min: u32,
    /// How long a request counts.
    pub window: Duration,
}

/// Which requests pass after the open time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HalfOpen {
    /// One probe, whose result decides. It fails if its lease expires.
    OneProbe {
        /// Longer than the endpoint's response timeout.
        lease: Duration,
    },
    /// All requests.
    AllRequests,
}

/// A request's outcome, as attributed to its endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A response that is not an endpoint failure.
    Success,
    /// The head of such a response. [`Breaker::record_complete`](super::Breaker::record_complete)
    /// or [`Breaker::record_late_failure`](super::Breaker::record_late_failure) reports the rest.
    Started,
    /// A resource error, such as 500. It counts only toward the rate, so that one broken URL does
    /// not take out all others.
    Error,
    /// No response, or one that signals unavailability, such as 503, possibly with a retry delay.
    Failure {
        /// `Retry-After`.
        retry_after: Option<Duration>,
    },
    /// The client gave up after waiting longer than any recent response took. It counts only if
    /// many clients agree.
    Abandoned {
        /// A hash of the client's identity or address.
        client: u64,
    },
    /// Not attributable: the client left early or was at fault.
    Unknown,
}

crate::named_enum! {
    /// A breaker's current state. The names appear in APIs, logs and metrics.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum State {
        /// Requests pass.
        Closed = "closed",
        /// None does.
        Open = "open",
        /// One probe may pass, or is in flight.
        HalfOpen = "half_open",
    }
}

/// Why a breaker opened, which decides what fails a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Failures in a row.
    Failures,
    /// The error rate was too high.
    Rate,
    /// The endpoint did worse than the others.
    Outlier,
    /// Many clients gave up waiting.
    Abandoned,
}

impl Cause {
    /// Whether errors such as 500 can open a breaker for this cause.
    pub(super) const fn counts_errors(self) -> bool {
        matches!(self, Self::Rate | Self::Outlier)
    }

    /// A human-readable description.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Failures => "too many consecutive failures",
            Self::Rate => "error rate too high",
            Self::Outlier => "outlier detection",
            Self::Abandoned => "too many requests cancelled by clients",
        }
    }
}
