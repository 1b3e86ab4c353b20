//! Tests of the fixed bucket bounds and of counter saturation.

use super::*;

#[test]
fn the_bounds_of_buckets_never_change() {
    let micros: Vec<_> = (0..Histogram::BUCKETS)
        .filter_map(Histogram::bound)
        .map(|bound| bound.as_micros())
        .collect();
    let steps =
        (0..=16).flat_map(|power| [1_000, 1_189, 1_414, 1_682].map(|micros| micros << power));
    let expected: Vec<u128> = steps.take_while(|micros| *micros <= 65_536_000).collect();
    assert_eq!(micros, expected);
}

#[test]
fn bucket_bounds_are_inclusive() {
    let mut histogram = Histogram::default();
    for micros in [0, 1_000, 1_001, 2_000, 65_536_000, 65_536_001, u64::MAX] {
        histogram.record(Duration::from_micros(micros));
    }
    let counts = histogram.counts();
    assert_eq!((counts[0], counts[1], counts[4], counts[64], counts[65]), (2, 1, 1, 1, 2));
    assert_eq!(histogram.total(), 7);
}

#[test]
fn latency_lands_in_first_fitting_bucket() {
    let bounds = (0..Histogram::BUCKETS).filter_map(Histogram::bound);
    let nanos = bounds.flat_map(|bound| [-1, 0, 1].map(|more| bound.as_nanos() as i64 + more));
    for latency in nanos.map(|nanos| Duration::from_nanos(nanos as u64)) {
        let first = (0..Histogram::BUCKETS)
            .find(|bucket| Histogram::bound(*bucket).is_none_or(|bound| latency <= bound));
        assert_eq!(Some(Histogram::bucket(latency)), first, "{latency:?}");
    }
}

#[test]
fn quantile_returns_a_bucket_bound() {
    assert_eq!(Histogram::default().quantile(0.5), None);
    let mut histogram = Histogram::default();
    for millis in 1..=100 {
        histogram.record(Duration::from_millis(millis));
    }
    assert_eq!(histogram.quantile(0.0), Some(Duration::from_millis(1)));
    assert_eq!(histogram.quantile(0.5), Some(Duration::from_micros(53_824)));
    assert_eq!(histogram.quantile(1.0), Some(Duration::from_micros(107_648)));
    assert_eq!(histogram.quantile(7.0), histogram.quantile(1.0));
    assert_eq!(histogram.quantile(f64::NAN), histogram.quantile(0.0));
    let endless = Histogram::from_counts(&[0; 65].into_iter().chain([3]).collect::<Vec<_>>());
    assert_eq!(endless.quantile(0.5), Some(Duration::from_micros(65_536_000)));
}

#[test]
fn other_lengths_preserve_the_total() {
    assert_eq!(Histogram::from_counts(&[]), Histogram::default());
    assert_eq!(Histogram::from_counts(&[1, 2]).total(), 3);
    let longer = Histogram::from_counts(&[1; Histogram::BUCKETS + 5]);
    assert_eq!((longer.total(), longer.counts()[Histogram::BUCKETS - 1]), (71, 6));
    assert_eq!(Histogram::from_counts(longer.counts()), longer);
}

#[test]
fn full_counters_stay_full() {
    let full = VersionStats {
        requests: u64::MAX,
        errors: u64::MAX,
        refusals: u64::MAX,
        latency: Histogram::from_counts(&[u64::MAX; Histogram::BUCKETS]),
        ..VersionStats::default()
    };
    let mut stats = IntervalStats::new(full.clone(), full.clone());
    stats.add(&stats.clone());
    stats.canary.latency.record(Duration::ZERO);
    assert_eq!(stats, IntervalStats::new(full.clone(), full));
    assert_eq!(stats.stable.latency.total(), u64::MAX);
    assert!(stats.stable.latency.quantile(0.99).is_some());
}
