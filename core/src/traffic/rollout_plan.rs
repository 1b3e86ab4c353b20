//! The configuration of a rollout.

use std::time::Duration;

use super::stats::IntervalStats;
use super::weight::Weight;

/// Multiplies the requests a canary needs when there is no stable traffic to compare with. It has
/// nearly all requests then, and the verdict may be final.
const NO_CONTROL_FACTOR: u64 = 3;

/// How a new version is rolled out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The canary's shares of the requests, one after another: rising, the last one is
    /// [`Weight::ALL`].
    pub steps: Vec<Weight>,
    /// The evaluation interval.
    pub interval: Duration,
    /// An interval is extended until the canary has this many requests; three times as many if the
    /// stable version has nearly none.
    pub requests_min: u64,
    /// Verdicts are given, and change nothing.
    pub is_dry_run: bool,
}

impl Plan {
    /// A step's weight; all traffic past the last step, as after the plan was shortened.
    pub(super) fn weight(&self, step: usize) -> Weight {
        self.steps.get(step).copied().unwrap_or(Weight::ALL)
    }

    /// The first step of more than this weight.
    pub(super) fn step_above(&self, weight: Weight) -> Option<usize> {
        self.steps.iter().position(|step| *step > weight)
    }

    /// The last step of less than this weight.
    pub(super) fn step_below(&self, weight: Weight) -> Option<usize> {
        self.steps.iter().rposition(|step| *step < weight)
    }

    /// The last step of this weight at most, or else the first one.
    pub(super) fn step_of(&self, weight: Weight) -> usize {
        self.steps.iter().rposition(|step| *step <= weight).unwrap_or_default()
    }

    /// Whether the stable version had requests enough to be compared with.
    pub(super) fn has_control(&self, interval: &IntervalStats) -> bool {
        interval.stable.requests >= (self.requests_min / 2).max(1)
    }

    /// Whether the canary had requests enough for a verdict.
    pub(super) fn has_enough_requests(&self, interval: &IntervalStats) -> bool {
        let times = if self.has_control(interval) { 1 } else { NO_CONTROL_FACTOR };
        interval.canary.requests >= self.requests_min.max(1).saturating_mul(times)
    }
}

impl Default for Plan {
    fn default() -> Self {
        let steps = [500, 2_500, 5_000, 10_000];
        Self {
            steps: steps.into_iter().filter_map(Weight::from_basis_points).collect(),
            interval: Duration::from_secs(60),
            requests_min: 100,
            is_dry_run: false,
        }
    }
}
