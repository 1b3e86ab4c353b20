//! Canary analysis: whether one version does worse than chance and tolerance explain.
//!
//! Versions are compared within the same interval only, and the evidence is added up over
//! intervals, as in the test of Cochran, Mantel and Haenszel. So errors of a dependency that both
//! share weigh on neither, and a canary that got more requests in a bad hour is not blamed for the
//! hour (Simpson's paradox).

use std::time::Duration;

use super::stats::{Histogram, IntervalStats, VersionStats};
use super::verdict::{Concern, Share};

/// A share of errors, or of slow responses, that the canary may have beyond the stable version's.
/// Without it, one error beside a version that has none would be evidence, and with millions of
/// requests any difference.
const TOLERATED_SHARE: f64 = 0.005;

/// The canary's tolerated excess share of 4xx: one client that requests missing resources can cause
/// many, all on one version.
const TOLERATED_REFUSALS: f64 = 0.05;

/// The canary's tolerated extra latency, too small to notice.
const TOLERATED_TIME: Duration = Duration::from_millis(10);

/// Responses beyond this quantile of the stable version count as slow.
const SLOW_QUANTILE: f64 = 0.9;

/// The concerns about the canary in these intervals, each with its [`evidence`].
pub(super) fn concerns(intervals: &[&IntervalStats]) -> [(f64, Concern); 2] {
    [errors(intervals), latency(intervals)]
}

fn errors(intervals: &[&IntervalStats]) -> (f64, Concern) {
    let pairs = intervals.iter().map(|one| (one.canary.error_share(), one.stable.error_share()));
    let (canary, stable) = sums(pairs.clone());
    (evidence(pairs, TOLERATED_SHARE), Concern::Errors { canary, stable })
}

/// The same for 4xx responses, which clients usually cause.
pub(super) fn refusals(interval: &IntervalStats) -> (f64, Concern) {
    let [canary, stable] = [&interval.canary, &interval.stable].map(VersionStats::refusal_share);
    let pairs = std::iter::once((canary, stable));
    (evidence(pairs, TOLERATED_REFUSALS), Concern::Refusals { canary, stable })
}

/// Compares the shares of slow responses, but allows the canary one more bucket, or
/// [`TOLERATED_TIME`]: a version that takes less than 1.2 times as long is as good as the stable
/// one, and one that takes 1.4 times as long is not.
fn latency(intervals: &[&IntervalStats]) -> (f64, Concern) {
    let mut stable = Histogram::default();
    intervals.iter().for_each(|one| stable.add(&one.stable.latency));
    let slow_max = stable.total() as f64 * (1.0 - SLOW_QUANTILE);
    let is_usual = |bucket: &usize| stable.slower_than(*bucket) as f64 <= slow_max;
    let bucket = (0..Histogram::BUCKETS).find(is_usual).unwrap_or_default();

    let share = |one: &VersionStats, bucket| {
        Share::new(one.latency.slower_than(bucket), one.latency.total())
    };
    let pairs = |canary_bucket| {
        let pair = move |one: &&IntervalStats| {
            (share(&one.canary, canary_bucket), share(&one.stable, bucket))
        };
        intervals.iter().map(pair)
    };
    let (canary, stable) = sums(pairs(bucket));
    let bound = Histogram::bound(bucket).unwrap_or_default();
    let tolerated = Histogram::bucket(bound + TOLERATED_TIME).max(bucket + 1);
    (evidence(pairs(tolerated), TOLERATED_SHARE), Concern::Latency { bound, canary, stable })
}

fn sums(pairs: impl Iterator<Item = (Share, Share)>) -> (Share, Share) {
    pairs.fold(Default::default(), |(canary, stable), (one, other)| {
        (canary.plus(one), stable.plus(other))
    })
}

/// The evidence against the canary, from per-interval error counts of both versions. An equally
/// good canary reaches `ln(n)` at most about once in `n` times. `tolerated` is its allowed excess
/// error rate.
///
/// This is the G-test's likelihood ratio of observed counts to those expected at equal error rates.
/// Unlike normal approximations, it also holds for a handful of errors.
fn evidence(pairs: impl Iterator<Item = (Share, Share)>, tolerated: f64) -> f64 {
    // Errors and other responses of the canary, then of the stable version.
    let (mut observed, mut expected) = ([0.0; 4], [0.0; 4]);
    for (canary, stable) in pairs {
        let (canary_n, stable_n) = (canary.requests as f64, stable.requests as f64);
        if canary_n == 0.0 || stable_n == 0.0 {
            continue;
        }
        let canary_errors = canary.part as f64;
        let stable_errors = (stable.part as f64 + stable_n * tolerated).min(stable_n);
        let errors = (canary_errors + stable_errors) / (canary_n + stable_n);
        add(
            &mut observed,
            [canary_errors, canary_n - canary_errors, stable_errors, stable_n - stable_errors],
        );
        add(
            &mut expected,
            [
                errors * canary_n,
                (1.0 - errors) * canary_n,
                errors * stable_n,
                (1.0 - errors) * stable_n,
            ],
        );
    }
    if observed[0] <= expected[0] {
        return 0.0;
    }
    let cells = observed.into_iter().zip(expected).filter(|(observed, _)| *observed > 0.0);
    cells.map(|(observed, expected)| observed * (observed / expected).ln()).sum()
}

fn add(sums: &mut [f64; 4], more: [f64; 4]) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}
