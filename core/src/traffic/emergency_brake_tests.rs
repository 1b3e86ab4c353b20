//! When an edge brakes by itself, second by second.

use super::super::VersionStats;
use super::*;

fn version(requests: u64, errors: u64) -> VersionStats {
    VersionStats { requests, errors, ..VersionStats::default() }
}

/// Cumulative stats of (requests, errors).
fn total(stable: VersionStats, canary: VersionStats) -> IntervalStats {
    IntervalStats::new(stable, canary)
}

fn second(second: u64) -> Monotonic {
    Monotonic::from_nanos(second * crate::time::NANOS_PER_SECOND)
}

/// Whether the brake engages one second after an empty sample.
fn after_a_second(stable: VersionStats, canary: VersionStats) -> bool {
    let mut brake = EmergencyBrake::default();
    assert!(!brake.observe(second(0), &total(version(0, 0), version(0, 0))));
    brake.observe(second(1), &total(stable, canary))
}

#[test]
fn broken_canary_is_stopped_immediately() {
    assert!(after_a_second(version(380, 4), version(20, 10)));
    assert!(after_a_second(version(380, 100), version(20, 20)));
}

#[test]
fn low_counts_do_not_brake() {
    assert!(!after_a_second(version(380, 0), version(19, 19)));
    assert!(!after_a_second(version(380, 0), version(100, 49)));
    assert!(!after_a_second(version(0, 0), version(0, 0)));
}

#[test]
fn shared_outage_does_not_brake() {
    assert!(!after_a_second(version(380, 300), version(20, 20)));
    assert!(!after_a_second(version(380, 190), version(20, 20)));
}

#[test]
fn idle_stable_version_uses_its_baseline() {
    for (before, is_braked) in [(10, true), (900, false)] {
        let mut brake = EmergencyBrake::default();
        brake.observe(second(0), &total(version(0, 0), version(0, 0)));
        assert!(!brake.observe(second(1), &total(version(1_000, before), version(1_000, before))));
        // A new epoch, in which the new version has all requests.
        assert!(!brake.observe(second(20), &total(version(0, 0), version(0, 0))));
        assert_eq!(
            brake.observe(second(21), &total(version(3, 0), version(1_000, 1_000))),
            is_braked
        );
    }
    assert!(
        after_a_second(version(0, 0), version(1_000, 600)),
        "nobody knows that the old one was as bad"
    );
}

#[test]
fn errors_count_for_ten_seconds() {
    let mut brake = EmergencyBrake::default();
    brake.observe(second(0), &total(version(1_000, 0), version(100, 0)));
    let broken = total(version(1_100, 0), version(130, 30));
    for at in 1..=10 {
        assert!(brake.observe(second(at), &broken), "{at}");
    }
    assert!(!brake.observe(second(11), &broken));
}

#[test]
fn errors_before_first_sample_are_ignored() {
    let mut brake = EmergencyBrake::default();
    let broken = total(version(1_000, 0), version(1_000, 1_000));
    assert!(!brake.observe(second(100), &broken));
    assert!(!brake.observe(second(101), &broken));
    // After a minute without samples, the last ten seconds are unknown.
    assert!(!brake.observe(second(161), &total(version(2_000, 0), version(2_000, 2_000))));
}

#[test]
fn counter_reset_starts_new_window() {
    let mut brake = EmergencyBrake::default();
    brake.observe(second(0), &total(version(9_000, 10), version(900, 1)));
    assert!(!brake.observe(second(1), &total(version(9_100, 10), version(910, 1))));
    assert!(brake.observe(second(2), &total(version(100, 0), version(25, 25))));
    assert!(!brake.observe(second(3), &total(version(0, 0), version(0, 0))));
}

#[test]
fn sample_count_is_bounded() {
    let mut brake = EmergencyBrake::default();
    for at in 0..10_000 {
        brake.observe(Monotonic::from_nanos(at), &total(version(at, 0), version(at, 0)));
    }
    assert_eq!(brake.samples.len(), SAMPLES_MAX);
}
