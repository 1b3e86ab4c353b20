//! Tests of a rollout's deadline.

use std::time::Duration;

use super::{CanaryVerdict, Change, Concern, IntervalStats, Phase, Plan, Rollout};

const MINUTE: Duration = Duration::from_secs(60);
const DEADLINE: Option<Duration> = Some(Duration::from_secs(4 * 60));
const HOLD: CanaryVerdict = CanaryVerdict::Hold(Concern::OneClient { problem: "errors" });

/// The record after one interval of a minute for each verdict.
fn after(mut rollout: Rollout, verdicts: &[CanaryVerdict]) -> Rollout {
    for verdict in verdicts {
        let mut interval = IntervalStats::default();
        interval.stable.requests = u64::from(rollout.weight.rest().basis_points());
        let aged = rollout.aged(MINUTE);
        let verdict = aged.enforce_deadline(*verdict, DEADLINE);
        rollout = aged.apply_verdict(&Plan::default(), &verdict, interval).unwrap_or(aged);
    }
    rollout
}

fn started() -> Rollout {
    Rollout::start(&Plan::default(), 1)
}

#[test]
fn held_or_waiting_step_rolls_back() {
    for verdict in [HOLD, CanaryVerdict::Wait] {
        assert_eq!(after(started(), &[verdict; 3]).phase, Phase::Progressing);
        assert_eq!(after(started(), &[verdict; 4]).phase, Phase::RolledBack);
    }
    assert_eq!(started().aged(Duration::MAX).enforce_deadline(HOLD, None), HOLD);
}

#[test]
fn each_step_has_the_whole_deadline() {
    let step = [HOLD, HOLD, HOLD, CanaryVerdict::Promote];
    let third = after(started(), &step.repeat(2));
    assert_eq!((third.phase, third.step, third.held_for), (Phase::Progressing, 2, Duration::ZERO));
}

#[test]
fn stepping_back_and_forth_is_no_advance() {
    let last = after(started(), &[CanaryVerdict::Promote; 3]);
    let again = after(last, &[HOLD, CanaryVerdict::Promote, HOLD, CanaryVerdict::Promote]);
    assert_eq!((again.phase, again.step), (Phase::Progressing, 3));
    assert_eq!(after(again, &[HOLD]).phase, Phase::RolledBack);
}

#[test]
fn pause_suspends_and_restarts_the_deadline() {
    let plan = Plan::default();
    let paused = after(started(), &[HOLD; 3]).change(&plan, Change::Pause).unwrap();
    let resumed = after(paused, &[CanaryVerdict::Wait; 9]).change(&plan, Change::Resume).unwrap();
    assert_eq!(after(resumed, &[HOLD; 3]).phase, Phase::Progressing);
}
