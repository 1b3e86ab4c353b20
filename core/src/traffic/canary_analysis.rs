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

/// The canary's tolerated excess share of abandoned requests. A version that is slower within the
/// tolerance loses a few more of the most impatient clients.
const TOLERATED_ABANDONED: f64 = 0.05;

/// The canary's tolerated extra latency, too small to notice.
const TOLERATED_TIME: Duration = Duration::from_millis(10);

/// Responses beyond this quantile of the stable version count as slow.
pub(super) const SLOW_QUANTILE: f64 = 0.9;

/// A second quantile for durations: long streams may fill the slowest tenth of both versions.
pub(super) const MEDIAN: f64 = 0.5;

/// A concern with the [`evidence`] for it.
pub(super) type Finding = (f64, Concern);

/// The comparisons that can roll a canary back.
pub(super) const COMPARISONS: [fn(&[&IntervalStats]) -> Finding; 5] = [
    errors,
    abandoned,
    latency,
    |intervals| duration(intervals, SLOW_QUANTILE),
    |intervals| duration(intervals, MEDIAN),
];

/// The thresholds for slow responses.
#[derive(Clone, Copy)]
pub(super) struct SlowBuckets {
    /// The bucket of the stable version's quantile.
    usual: usize,
    /// The canary's threshold: one more bucket, or [`TOLERATED_TIME`]. So a version that takes less
    /// than 1.2 times as long is as good as the stable one, and one that takes 1.4 times as long is
    /// not.
    pub(super) tolerated: usize,
}

impl SlowBuckets {
    pub(super) fn new(stable: &Histogram, quantile: f64) -> Self {
        let bound = stable.quantile(quantile).unwrap_or_default();
        let usual = Histogram::bucket(bound);
        Self { usual, tolerated: Histogram::bucket(bound + TOLERATED_TIME).max(usual + 1) }
    }
}

pub(super) fn errors(intervals: &[&IntervalStats]) -> Finding {
    let (evidence, canary, stable) = compare(intervals, VersionStats::error_share, TOLERATED_SHARE);
    (evidence, Concern::Errors { canary, stable })
}

fn abandoned(intervals: &[&IntervalStats]) -> Finding {
    let (evidence, canary, stable) =
        compare(intervals, VersionStats::abandoned_share, TOLERATED_ABANDONED);
    (evidence, Concern::Abandoned { canary, stable })
}

/// Compares the refused requests, and those that needed a retry.
pub(super) fn doubts(interval: &IntervalStats, tolerated: f64) -> [Finding; 2] {
    let (evidence, canary, stable) = compare(&[interval], VersionStats::refusal_share, tolerated);
    let refusals = (evidence, Concern::Refusals { canary, stable });
    let (evidence, canary, stable) = compare(&[interval], VersionStats::retry_share, tolerated);
    [refusals, (evidence, Concern::Retries { canary, stable })]
}

pub(super) fn latency(intervals: &[&IntervalStats]) -> Finding {
    compare_times(intervals, |stats| &stats.latency, SLOW_QUANTILE)
}

pub(super) fn duration(intervals: &[&IntervalStats], quantile: f64) -> Finding {
    compare_times(intervals, |stats| &stats.duration, quantile)
}

/// The evidence that the canary has the greater share, then both versions' shares.
fn compare(
    intervals: &[&IntervalStats],
    share: fn(&VersionStats) -> Share,
    tolerated: f64,
) -> (f64, Share, Share) {
    let pairs = intervals.iter().map(|one| (share(&one.canary), share(&one.stable)));
    let (canary, stable) = sums(pairs.clone());
    (evidence(pairs, tolerated), canary, stable)
}

/// Compares the shares of responses beyond a quantile of the stable version.
fn compare_times(
    intervals: &[&IntervalStats],
    times: fn(&VersionStats) -> &Histogram,
    quantile: f64,
) -> Finding {
    let mut stable = Histogram::default();
    intervals.iter().for_each(|one| stable.add(times(&one.stable)));
    let SlowBuckets { usual, tolerated } = SlowBuckets::new(&stable, quantile);
    let pairs = |canary_bucket| {
        let pair = move |one: &&IntervalStats| {
            (times(&one.canary).slow_share(canary_bucket), times(&one.stable).slow_share(usual))
        };
        intervals.iter().map(pair)
    };
    let (canary, stable) = sums(pairs(usual));
    let bound = Histogram::bound(usual).unwrap_or_default();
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
