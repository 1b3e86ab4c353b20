//! Turns the evidence of [`super::canary_analysis`] into a verdict on an interval.
//!
//! A rollback needs evidence that remains when any one client is left out.

use super::canary_analysis::{self, COMPARISONS, Finding, SLOW_QUANTILE};
use super::canary_clients::{ClientId, OTHER_REQUESTS_MIN};
use super::rollout_plan::Plan;
use super::stats::IntervalStats;
use super::verdict::{CanaryVerdict, Concern, Share};

/// The evidence that triggers a rollback, as the natural logarithm of odds: 1 in 5,000. A run has
/// several verdicts, and errors often come in groups, each of which counts as if it were more
/// evidence than it is.
const ROLLBACK_EVIDENCE: f64 = 8.5;

/// The evidence that holds a rollout: 1 in 7. A hold costs an interval, a bad version much more.
const HOLD_EVIDENCE: f64 = 2.0;

/// Error percentages at which a canary without a baseline is held, and rolled back.
const NO_BASELINE_PERCENT: (u64, u64) = (5, 50);

/// The percentage of refused or abandoned requests that holds a canary without a baseline.
const UNSERVED_PERCENT: u64 = 90;

/// The canary error percentage that blocks promotion whatever the stable version does: an outage is
/// no evidence about either.
const OUTAGE_PERCENT: u64 = 20;

/// The canary's tolerated excess share of refused or retried requests. One client that requests
/// missing resources can cause many, all on one version.
const TOLERATED_DOUBTS: f64 = 0.05;

/// The tolerance for an excess that does not depend on one client.
const TOLERATED_SHARED_DOUBTS: f64 = 0.01;

/// The verdict on an interval, given the intervals before it.
pub(super) fn evaluate(
    plan: &Plan,
    past: &[IntervalStats],
    interval: &IntervalStats,
) -> CanaryVerdict {
    let has_control = plan.has_control(interval);
    if !plan.has_enough_requests(interval) {
        // Requests that never end would otherwise keep a stalled canary from any verdict.
        let is_stalled = has_control && interval.canary.duration.total() >= plan.requests_min;
        let verdict = is_stalled.then(|| compare_to_stable(plan, past, interval)).flatten();
        let rollback = verdict.filter(|verdict| matches!(verdict, CanaryVerdict::RollBack(_)));
        return rollback.unwrap_or(CanaryVerdict::Wait);
    }
    let verdict = match (has_control, past) {
        (true, _) => compare_to_stable(plan, past, interval),
        (false, []) => evaluate_without_baseline(interval),
        (false, _) => compare_to_past(plan, past, interval).map(CanaryVerdict::Hold),
    };
    verdict
        .or_else(|| outage_concern(interval).map(CanaryVerdict::Hold))
        .unwrap_or(CanaryVerdict::Promote)
}

/// Compares the versions over the same time; `None` if the canary does as well.
fn compare_to_stable(
    plan: &Plan,
    past: &[IntervalStats],
    interval: &IntervalStats,
) -> Option<CanaryVerdict> {
    let intervals: Vec<_> = past.iter().chain([interval]).collect();
    let all = findings(&intervals);
    let without = |id| {
        let rest: Vec<_> = intervals.iter().map(|one| one.without(id)).collect();
        findings(&rest.iter().collect::<Vec<_>>())
    };
    let ids = influential_clients(plan, &intervals, interval);
    let others: Vec<_> = ids.iter().copied().map(without).collect();
    let is_shared = |(kind, _): &(usize, &Finding)| {
        others.iter().chain([&all]).all(|findings| findings.get(*kind).is_some_and(is_clear))
    };
    // The first one: errors say more than the slow responses that come with them.
    if let Some((_, (_, concern))) = all.iter().enumerate().find(is_shared) {
        return Some(CanaryVerdict::RollBack(*concern));
    }
    let concern = match strongest(all) {
        Some(finding) if is_clear(&finding) => Some(finding.1.of_one_client()),
        Some((evidence, concern)) if evidence >= HOLD_EVIDENCE => Some(concern),
        // One client can also hide a defect, with errors of the stable version or many successes.
        _ => clearest(others.into_iter().flatten()).or_else(|| doubt(interval, &ids)),
    };
    concern.map(CanaryVerdict::Hold)
}

/// The clients to leave out in turn. The stable version's only client stays, as the control.
fn influential_clients(
    plan: &Plan,
    intervals: &[&IntervalStats],
    latest: &IntervalStats,
) -> Vec<ClientId> {
    let clients = intervals.iter().flat_map(|one| &one.clients);
    let clients = clients.filter(|client| {
        client.canary.duration.total() > 0
            || client.canary.requests > 0
            || plan.has_control(&latest.without(client.id))
    });
    let source = latest.only_source();
    let mut ids: Vec<_> = clients.map(|one| one.id).filter(|id| Some(*id) != source).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// For each comparison, the strongest evidence of the last interval alone or together with those
/// before it: so a version that turned bad is not saved by its past, and one that is a little worse
/// is found in time.
fn findings(intervals: &[&IntervalStats]) -> Vec<Finding> {
    let spans = || (0..intervals.len()).filter_map(|from| intervals.get(from..));
    COMPARISONS.into_iter().filter_map(|compare| strongest(spans().map(compare))).collect()
}

/// The concern about refused or retried requests. It never causes a rollback: clients cause most
/// refusals, and see no retry.
fn doubt(interval: &IntervalStats, clients: &[ClientId]) -> Option<Concern> {
    let small = |stats: &IntervalStats| canary_analysis::doubts(stats, TOLERATED_SHARED_DOUBTS);
    let others: Vec<_> = clients.iter().map(|id| small(&interval.without(*id))).collect();
    let is_shared = |(kind, _): &(usize, Finding)| {
        others.iter().all(|findings| findings.get(*kind).is_some_and(is_clear))
    };
    let shared = small(interval).into_iter().enumerate().filter(is_shared).map(|(_, one)| one);
    clearest(shared.chain(canary_analysis::doubts(interval, TOLERATED_DOUBTS)))
}

/// The strongest concern against any past interval, so that an unrelated failure in one hides
/// nothing.
fn compare_to_past(
    plan: &Plan,
    past: &[IntervalStats],
    interval: &IntervalStats,
) -> Option<Concern> {
    let against = |past: &IntervalStats| {
        let pair = IntervalStats::new(past.stable.clone(), interval.canary.clone());
        // The end of an interval cuts streams short, and intervals differ in length.
        let usual = past.stable.duration.quantile(SLOW_QUANTILE);
        let is_uncut = usual.is_some_and(|usual| usual < plan.interval / 4);
        let duration = is_uncut.then(|| canary_analysis::duration(&[&pair], SLOW_QUANTILE));
        let doubts = canary_analysis::doubts(&pair, TOLERATED_DOUBTS).into_iter().filter(is_clear);
        let findings = [canary_analysis::errors(&[&pair]), canary_analysis::latency(&[&pair])];
        findings.into_iter().chain(duration).chain(doubts)
    };
    let (evidence, concern) = strongest(past.iter().flat_map(against))?;
    (evidence >= HOLD_EVIDENCE).then_some(concern)
}

fn evaluate_without_baseline(interval: &IntervalStats) -> Option<CanaryVerdict> {
    let (hold, roll_back) = NO_BASELINE_PERCENT;
    let stats = &interval.canary;
    let concern = Concern::NoBaseline { canary: stats.error_share() };
    if stats.error_share().is_at_least(roll_back) {
        let others_fail = |id| {
            let others = interval.without(id).canary.error_share();
            others.requests >= OTHER_REQUESTS_MIN && others.is_at_least(roll_back)
        };
        let mut clients = interval.clients.iter().filter(|client| client.canary.errors > 0);
        let is_shared =
            interval.only_source().is_some() || clients.all(|client| others_fail(client.id));
        return Some(match is_shared {
            true => CanaryVerdict::RollBack(concern),
            false => CanaryVerdict::Hold(concern.of_one_client()),
        });
    }
    if stats.error_share().is_at_least(hold) {
        return Some(CanaryVerdict::Hold(concern));
    }
    let canary = Share::new(stats.refusals.saturating_add(stats.abandoned), stats.requests);
    canary
        .is_at_least(UNSERVED_PERCENT)
        .then_some(CanaryVerdict::Hold(Concern::Unserved { canary }))
}

/// The concern raised while both versions fail.
fn outage_concern(interval: &IntervalStats) -> Option<Concern> {
    let (canary, stable) = (interval.canary.error_share(), interval.stable.error_share());
    canary.is_at_least(OUTAGE_PERCENT).then_some(Concern::Errors { canary, stable })
}

/// Whether chance does not explain a finding.
fn is_clear(finding: &Finding) -> bool {
    finding.0 >= ROLLBACK_EVIDENCE
}

fn strongest(findings: impl IntoIterator<Item = Finding>) -> Option<Finding> {
    findings.into_iter().max_by(|one, other| one.0.total_cmp(&other.0))
}

/// The strongest concern that chance does not explain.
fn clearest(findings: impl Iterator<Item = Finding>) -> Option<Concern> {
    strongest(findings).filter(is_clear).map(|(_, concern)| concern)
}
