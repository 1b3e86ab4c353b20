//! Describes, logs and counts the verdicts on rollouts.

use std::time::Duration;

use tollgate_core::text::counted;
use tollgate_core::traffic::{CanaryVerdict, Concern, IntervalStats};
use tollgate_registry::RolloutRecord;
use tollgate_telemetry::metrics;

use crate::events::{self, log};

/// Verdict name for a rollback, by evaluation or by an edge's brake.
pub(super) const ROLL_BACK: &str = "roll_back";

pub(super) fn log_verdict(
    rollout: &RolloutRecord,
    verdict: &CanaryVerdict,
    reason: &str,
    held_for: Duration,
) {
    let (name, dry_run) = (&*rollout.name, rollout.plan.is_dry_run);
    if !dry_run {
        metrics::count_verdict(name, verdict_name(verdict));
    }
    log!(
        events::ROLLOUT_VERDICT,
        rollout = name,
        verdict = verdict_name(verdict),
        dry_run,
        "rollout step evaluated: {reason}"
    );
    if *verdict == CanaryVerdict::RollBack(Concern::Deadline) && !dry_run {
        log!(
            events::ROLLOUT_DEADLINE_EXCEEDED,
            rollout = name,
            held_seconds = held_for.as_secs(),
            "canary rolled back: {reason}"
        );
    }
}

const fn verdict_name(verdict: &CanaryVerdict) -> &'static str {
    match verdict {
        CanaryVerdict::Wait => "wait",
        CanaryVerdict::Hold(_) => "hold",
        CanaryVerdict::Promote => "promote",
        CanaryVerdict::RollBack(_) => ROLL_BACK,
    }
}

pub(super) fn reason(verdict: &CanaryVerdict, stats: &IntervalStats, requests_min: u64) -> String {
    let IntervalStats { stable, canary, .. } = stats;
    match verdict {
        CanaryVerdict::Hold(concern) | CanaryVerdict::RollBack(concern) => concern.to_string(),
        CanaryVerdict::Wait => format!(
            "not enough traffic to evaluate the canary: {}, but `min_requests` is {requests_min}",
            counted(canary.requests, "request")
        ),
        CanaryVerdict::Promote => format!(
            "the canary served {} with {} errors; the stable version served {} with {} errors",
            counted(canary.requests, "request"),
            canary.error_share(),
            stable.requests,
            stable.error_share(),
        ),
    }
}
