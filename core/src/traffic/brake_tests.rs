//! When an edge brakes by itself, second by second.

use super::super::VersionStats;
use super::*;

fn version(requests: u64, errors: u64) -> VersionStats {
    VersionStats { requests, errors, ..VersionStats::default() }
}

/// Cumulative figures of (requests, errors).
fn total(stable: VersionStats, canary: VersionStats) -> IntervalStats {
    IntervalStats { stable, canary }
}

fn second(second: u64) -> Monotonic {
    Monotonic::from_nanos(second * crate::time::NANOS_PER_SECOND)
}

/// What the second look says, a second after one at which nothing had ended.
fn after_a_second(stable: VersionStats, canary: VersionStats) -> bool {
    let mut brake = Brake::default();
    assert!(!brake.look(second(0), &total(version(0, 0), version(0, 0))));
    brake.look(second(1), &total(stable, canary))
}

#[test]
fn a_version_that_breaks_is_stopped_at_once() {
    assert!(after_a_second(version(380, 4), version(20, 10)));
    assert!(after_a_second(version(380, 100), version(20, 20)));
}

#[test]
fn few_requests_or_few_errors_stop_nothing() {
    assert!(!after_a_second(version(380, 0), version(19, 19)));
    assert!(!after_a_second(version(380, 0), version(100, 49)));
    assert!(!after_a_second(version(0, 0), version(0, 0)));
}

#[test]
fn a_dependency_that_both_share_stops_nothing() {
    assert!(!after_a_second(version(380, 300), version(20, 20)));
    assert!(!after_a_second(version(380, 190), version(20, 20)));
}

#[test]
fn without_the_stable_version_its_past_counts() {
    for (before, is_braked) in [(10, true), (900, false)] {
        let mut brake = Brake::default();
        brake.look(second(0), &total(version(0, 0), version(0, 0)));
        assert!(!brake.look(second(1), &total(version(1_000, before), version(1_000, before))));
        // A new epoch, in which the new version has all requests.
        assert!(!brake.look(second(20), &total(version(0, 0), version(0, 0))));
        assert_eq!(brake.look(second(21), &total(version(3, 0), version(1_000, 1_000))), is_braked);
    }
    assert!(
        after_a_second(version(0, 0), version(1_000, 600)),
        "nobody knows that the old one was as bad"
    );
}

#[test]
fn errors_count_for_ten_seconds() {
    let mut brake = Brake::default();
    brake.look(second(0), &total(version(1_000, 0), version(100, 0)));
    let broken = total(version(1_100, 0), version(130, 30));
    for at in 1..=10 {
        assert!(brake.look(second(at), &broken), "{at}");
    }
    assert!(!brake.look(second(11), &broken));
}

#[test]
fn what_ended_before_the_first_look_is_past() {
    let mut brake = Brake::default();
    let broken = total(version(1_000, 0), version(1_000, 1_000));
    assert!(!brake.look(second(100), &broken));
    assert!(!brake.look(second(101), &broken));
    // A minute without a look: nobody knows which of them ended in the last ten seconds.
    assert!(!brake.look(second(161), &total(version(2_000, 0), version(2_000, 2_000))));
}

#[test]
fn figures_that_restart_from_zero_are_new() {
    let mut brake = Brake::default();
    brake.look(second(0), &total(version(9_000, 10), version(900, 1)));
    assert!(!brake.look(second(1), &total(version(9_100, 10), version(910, 1))));
    assert!(brake.look(second(2), &total(version(100, 0), version(25, 25))));
    assert!(!brake.look(second(3), &total(version(0, 0), version(0, 0))));
}

#[test]
fn looks_more_often_than_needed_are_bounded() {
    let mut brake = Brake::default();
    for at in 0..10_000 {
        brake.look(Monotonic::from_nanos(at), &total(version(at, 0), version(at, 0)));
    }
    assert_eq!(brake.looks.len(), LOOKS_MAX);
}
