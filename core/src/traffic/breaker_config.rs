//! A circuit breaker's configuration, states and request outcomes.

use std::time::Duration;

/// When a breaker opens, and for how long.
#[derive(Clone, Debug, PartialEq)]
pub struct BreakerConfig {
    /// Consecutive failures that open it; 0 disables this.
    pub failures: u32,
    /// The rate of failures that opens it.
    pub rate: Option<ErrorRate>,
    /// How long it is open the first time; then twice as long, and so on.
    pub open: Duration,
    /// The maximum open time.
    pub open_max: Duration,
    /// Which requests pass after the open time.
    pub half_open: HalfOpen,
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
    /// Not attributable: the client left or was at fault.
    Unknown,
}

/// A breaker's current state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Requests pass.
    Closed,
    /// None does.
    Open,
    /// One probe may pass, or is in flight.
    HalfOpen,
}

impl State {
    /// Its name in APIs, logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::HalfOpen => "half_open",
        }
    }
}

/// Why a breaker opened, which decides what fails a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Failures in a row.
    Failures,
    /// The error rate was too high.
    Rate,
    /// Outlier detection ejected it.
    Outlier,
}

impl Cause {
    /// A human-readable description.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Failures => "failures in a row",
            Self::Rate => "the share of errors",
            Self::Outlier => "others do better",
        }
    }
}
