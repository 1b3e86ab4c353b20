//! Tests of the way from the hot path to a reader.

use std::time::Duration;

use tollgate_core::descriptor::{Charge as Hits, Entry};
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::Unit;
use tollgate_core::plan::Label;
use tollgate_core::time::ManualClock;

use super::*;
use crate::statistics::Origin;

const START: Monotonic = Monotonic::from_nanos(0);

fn enabled() -> Activity {
    let activity = Activity::default();
    activity.enable(EventQueue::new(Arc::new(ManualClock::starting_at(Wall::default()))));
    activity
}

/// Charges one hit to the counter of `user`, which had `before` of its 10.
fn charge(activity: &Activity, limit: &LimitStats, user: u64, before: u64) {
    let value = user.to_string();
    let operation = Operation {
        key: Key::from_halves(0, user),
        quota: Quota::per_unit(10, Unit::Minute),
        charge: Hits::Hits(1),
        domain: DomainTag(0),
        limit: None,
        label: Label { domain: "d", entries: &[Entry { key: "user", value: &value }], named: None },
        first_shared: None,
        quota_mode: false,
        tier: None,
    };
    let (over, after, reset_after) = (before >= 10, before + 1, Duration::ZERO);
    let outcome = Outcome { over, before, after, remaining: 0, reset_after, retry_after: None };
    let tally = &HitStats::from_outcome(&outcome, operation.charge, 10, false, 0.8);
    let (operation, outcome, now) = (&operation, &outcome, Wall::default());
    activity.count_charge(limit, &Charge { operation, outcome, tally, near_limit_ratio: 0.8, now });
}

fn limit(name: &str) -> Arc<LimitStats> {
    Statistics::default().limits.get_or_insert(Origin::Configuration, "d", name, Vec::new)
}

fn watched(activity: &Activity) -> Vec<u64> {
    let mut users = Vec::new();
    activity.read(START, |collected| {
        collected.watchlist.retain(|key, _| {
            users.push(key.low());
            true
        });
    });
    users.sort_unstable();
    users
}

#[test]
fn small_traffic_is_counted_exactly() {
    let (activity, limit) = (enabled(), limit("d.user"));
    for (user, hits) in [(1, 13), (2, 8), (3, 7)] {
        (0..hits).for_each(|before| charge(&activity, &limit, user, before));
    }
    activity.read(START, |collected| {
        let (name, found) = collected.limits.iter().next().unwrap();
        let totals = [&found.hits, &found.over, &found.crossings].map(window::Window::total);
        assert_eq!((name, totals), ("d.user", [28, 3, 2]));
        let top = |keys: &TopKeys| -> Vec<_> {
            let row = |one: &TopKey| (Label::printable(&one.label), one.hits.total());
            keys.ranked().take(2).map(row).collect()
        };
        assert_eq!(top(&found.top_hits), [("d user=1".into(), 13), ("d user=2".into(), 8)]);
        assert_eq!(top(&found.top_over), [("d user=1".into(), 3)]);
    });
    assert_eq!(watched(&activity), [1, 2]);
    let later = START.plus(Duration::from_secs(60));
    assert_eq!(activity.read(later, |collected| collected.limits.iter().count()), Some(0));
}

#[test]
fn crossing_is_seen_within_a_flood() {
    let (activity, limit) = (enabled(), limit("d.user"));
    (0..50_000).for_each(|user| charge(&activity, &limit, 100 + user, 0));
    charge(&activity, &limit, 7, 7);
    assert_eq!((watched(&activity), activity.dropped()), (vec![7], Dropped::default()));
}

#[test]
fn single_denial_is_seen_within_flood() {
    let (activity, limit) = (enabled(), limit("d.user"));
    for user in 2..10 {
        (0..10_000).for_each(|_| charge(&activity, &limit, 1, 10));
        charge(&activity, &limit, user, 10);
    }
    assert_eq!(watched(&activity), Vec::from_iter(1..10));
}

#[test]
fn floods_of_limits_stay_bounded() {
    let activity = enabled();
    (0..20_000).for_each(|user| charge(&activity, &limit(&user.to_string()), user, 10));
    assert_eq!(watched(&activity).len(), 1_024);
    assert_eq!(activity.read(START, |all| all.watchlist.is_incomplete(START)), Some(true));
    assert_eq!(activity.read(START, |collected| collected.limits.iter().count()), Some(1_024));
    assert!(activity.dropped().keys > 0);
}

#[test]
fn full_queue_counts_dropped_decisions() {
    let activity = enabled();
    let subject = Subject::Descriptor { domain: None, label: inline_text(&["d"]) };
    let details = DecisionDetails { reason: "", limit: None, limit_name: None, subject };
    let (at, api, verdict) = (Wall::default(), Api::Rls, SampleVerdict::Deny);
    let sample = DecisionSample { at, api, verdict, weight: 1, trace_id: None, details };
    (0..QUEUE_MAX + 5).for_each(|_| activity.record_decision(sample.clone()));
    assert_eq!(activity.dropped().decisions, 5);
    activity.read(START, |_| ());
    (0..5_000).for_each(|_| {
        activity
            .record_decision(DecisionSample { verdict: SampleVerdict::Allow, ..sample.clone() });
        activity.read(START, |_| ());
    });
    let kept = activity.read(START, |collected| collected.denied.newer_than(0).count());
    assert_eq!(kept, Some(QUEUE_MAX), "allowed decisions push no denial out");
}

#[test]
fn filter_raises_the_budget_briefly() {
    let (activity, statistics) = (enabled(), Statistics::default());
    let picked = |second: u64| {
        let now = Wall::default().plus(Duration::from_secs(10 * second));
        (0..1_000)
            .filter_map(|_| activity.count_decision(Api::Rls, SampleVerdict::Allow, now))
            .count()
    };
    assert!(picked(1) < 100);
    activity.focus();
    assert_eq!(picked(2), 1_000);
    (0..FOCUS_TICKS).for_each(|_| activity.tick(&statistics, START));
    assert!(picked(3) < 100);
}

#[test]
fn history_has_exact_rates_per_api() {
    let (activity, statistics) = (enabled(), Statistics::default());
    for (second, denied) in [(0, 0), (1, 500), (3, 40)] {
        for _ in 0..denied {
            activity.count_decision(Api::Edge, SampleVerdict::Deny, Wall::default());
        }
        activity.tick(&statistics, START.plus(Duration::from_secs(second)));
    }
    let of = |api| activity.read(START, |collected| collected.history.of(api)).unwrap();
    assert_eq!(of(Api::Edge).map(|edge| edge.denied), Some(vec![500, 20]));
    assert_eq!(of(Api::Rls), None);
}
