//! An edge's local emergency brake: it cuts off a broken canary within seconds, while the cluster's
//! verdict takes an interval.
//!
//! The comparison is minimal; [`super::rollout`] decides on the actual rollback.

use std::collections::VecDeque;
use std::time::Duration;

use super::stats::IntervalStats;
use super::verdict::Share;
use crate::time::Monotonic;

/// How far back an edge looks.
const WINDOW: Duration = Duration::from_secs(10);

/// Minimum requests of a version in the window for a meaningful rate.
const REQUESTS_MIN: u64 = 20;

/// Samples retained: twice what one per second needs.
const SAMPLES_MAX: usize = 20;

/// Watches the requests completed at this edge.
///
/// It does not latch. After braking, the canary gets no traffic to observe, so the edge must keep
/// braking until it has a newer rollout record.
#[derive(Debug, Default)]
pub struct EmergencyBrake {
    /// Cumulative counts at the latest samples.
    samples: VecDeque<(Monotonic, ErrorCounts)>,
    /// The stable version's error rate when it last had enough requests.
    baseline: f64,
}

impl EmergencyBrake {
    /// True when of the last ten seconds' requests half of the canary's or more were errors, and
    /// the stable version's share of errors is below half of that.
    ///
    /// A stable version that has next to no requests any more counts as it did when it had them.
    /// This cannot tell a broken version from a broken dependency; but where the old one did well,
    /// it gets the benefit of that doubt.
    ///
    /// `total` is cumulative and may restart from zero. Meant to be called once a second.
    pub fn observe(&mut self, now: Monotonic, total: &IntervalStats) -> bool {
        let total = ErrorCounts::from_stats(total);
        if self.samples.back().is_some_and(|(_, last)| total.is_before(last)) {
            self.samples.clear();
            self.samples.push_back((now, ErrorCounts::default()));
        }
        while self.samples.len() >= SAMPLES_MAX
            || self.samples.front().is_some_and(|(at, _)| now.since(*at) > WINDOW)
        {
            self.samples.pop_front();
        }
        self.samples.push_back((now, total));
        let Some((_, first)) = self.samples.front() else { return false };
        let recent = total.since(first);
        self.baseline = rate(recent.stable).unwrap_or(self.baseline);
        rate(recent.canary).is_some_and(|canary| canary >= 0.5 && self.baseline < canary / 2.0)
    }
}

/// Request and error counts of both versions.
#[derive(Clone, Copy, Debug, Default)]
struct ErrorCounts {
    canary: Share,
    stable: Share,
}

impl ErrorCounts {
    fn from_stats(stats: &IntervalStats) -> Self {
        Self { canary: stats.canary.error_share(), stable: stats.stable.error_share() }
    }

    /// Whether a counter has restarted since the earlier sample.
    fn is_before(&self, earlier: &Self) -> bool {
        self.canary.requests < earlier.canary.requests
            || self.stable.requests < earlier.stable.requests
    }

    fn since(&self, earlier: &Self) -> Self {
        let since = |now: Share, then: Share| {
            let part = now.part.saturating_sub(then.part);
            Share::new(part, now.requests.saturating_sub(then.requests))
        };
        Self {
            canary: since(self.canary, earlier.canary),
            stable: since(self.stable, earlier.stable),
        }
    }
}

/// The rate of errors, if there are enough requests.
fn rate(errors: Share) -> Option<f64> {
    (errors.requests >= REQUESTS_MIN).then(|| errors.part as f64 / errors.requests as f64)
}

#[cfg(test)]
#[path = "emergency_brake_tests.rs"]
mod tests;
