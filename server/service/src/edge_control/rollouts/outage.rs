//! Tells a broken canary from an outage of both versions, after an emergency brake.
//!
//! At a high weight, the brake may know only the stable version's earlier results. But an edge that
//! brakes sends all requests to that version, so its next reports show how it does now.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{CanaryVerdict, Concern, IntervalStats, Rollout, Share};
use tollgate_registry::{EdgeReport, RolloutRecord};

/// Requests that the stable version needs, and the time for them: as for the brake.
const REQUESTS_MIN: u64 = 20;
const WAIT: Duration = Duration::from_secs(10);

/// The longest wait for requests in flight. In an outage, they may fail only by a timeout.
const IN_FLIGHT_WAIT: Duration = Duration::from_secs(75);

/// The lowest error rate at which the brake acts.
const BRAKE_RATE: f64 = 0.5;

/// The first report of an edge's brake, with which later ones are compared.
pub(super) struct OutageCheck {
    pub(super) edge: Arc<str>,
    since: Monotonic,
    stats: IntervalStats,
}

/// The cause of a brake.
pub(super) enum Cause {
    /// The stable version needs more requests.
    Unknown,
    Canary,
    /// Both versions fail.
    Outage(Concern),
}

impl OutageCheck {
    pub(super) fn new(report: &EdgeReport, now: Monotonic) -> Self {
        Self { edge: Arc::clone(&report.edge), since: now, stats: report.stats.clone() }
    }

    /// Judges by the edge's `latest` report, if it still sends any. In doubt, blames the canary.
    pub(super) fn cause(
        &self,
        state: &Rollout,
        latest: Option<&EdgeReport>,
        now: Monotonic,
    ) -> Cause {
        // The stable version had more requests, so the brake has compared both.
        if state.weight < state.weight.rest() {
            return Cause::Canary;
        }
        let before = &self.stats.stable;
        let after = latest.map_or(before, |report| &report.stats.stable);
        let requests = after.requests.saturating_sub(before.requests);
        // Only the durations include requests in flight.
        let wait =
            if requests == 0 && after.duration != before.duration { IN_FLIGHT_WAIT } else { WAIT };
        if requests < REQUESTS_MIN && now.since(self.since) < wait {
            return Cause::Unknown;
        }
        let stable = Share { part: after.errors.saturating_sub(before.errors), requests };
        let canary = self.stats.canary.error_share();
        let rate = |errors: Share| errors.part as f64 / errors.requests.max(1) as f64;
        if rate(stable) < rate(canary).max(BRAKE_RATE) / 2.0 {
            return Cause::Canary;
        }
        Cause::Outage(Concern::Errors { canary, stable })
    }
}

/// The state after an outage in an interval of this length, and the verdict. Its new epoch releases
/// the brakes, and a step back lets the nodes compare both versions.
pub(super) fn hold(
    rollout: &RolloutRecord,
    concern: Concern,
    elapsed: Duration,
    deadline: Option<Duration>,
) -> (Rollout, CanaryVerdict) {
    let state = rollout.state.aged(elapsed);
    let verdict = state.enforce_deadline(CanaryVerdict::Hold(concern), deadline);
    let next = state.apply_verdict(&rollout.plan, &verdict, IntervalStats::default());
    // A paused rollout keeps its weight.
    (next.unwrap_or_else(|| Rollout { epoch: state.epoch.saturating_add(1), ..state }), verdict)
}
