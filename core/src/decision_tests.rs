//! Truth table for combining statuses, following the reference service.

use super::*;
use crate::bucket::Bucket;
use crate::descriptor::{Charge, Entry};
use crate::key::{DomainTag, Key, KeySecret};
use crate::limit::{Algorithm, Bound, Unit};
use crate::plan::Label;
use crate::time::Now;

/// A descriptor as the tests write it: over or not, and of which kind.
#[derive(Clone, Copy)]
enum Case {
    Ok(u64),
    Over,
    QuotaOk,
    QuotaOver,
    ShadowOver,
    Unmatched,
}

fn limit(shadow: bool, quota_mode: bool) -> Limit {
    let bound = Bound::Limited(Quota::per_unit(10, Unit::Minute));
    Limit { name: Some(Arc::from("n")), shadow, quota_mode, ..Limit::new(bound, Arc::from("d.k")) }
}

fn outcome(over: bool, remaining: u64) -> Outcome {
    let reset_after = Duration::from_secs(37);
    let retry_after = over.then_some(reset_after);
    Outcome { over, before: 0, after: 1, remaining, reset_after, retry_after }
}

/// Distinct entries, so that each descriptor is a quota group of its own.
static ENTRIES: [Entry<'_>; 3] = [
    Entry { key: "k", value: "0" },
    Entry { key: "k", value: "1" },
    Entry { key: "k", value: "2" },
];

/// The operation at this position of a plan.
fn operation(limit: &Limit, at: usize) -> Operation<'_> {
    Operation {
        key: Key::from_halves(0, 0),
        quota: Quota::per_unit(10, Unit::Minute),
        charge: Charge::Hits(1),
        domain: DomainTag(0),
        limit: Some(limit),
        label: Label { domain: "d", entries: &ENTRIES[at..=at], named: None },
        first_shared: None,
        tier: None,
        quota_mode: limit.quota_mode,
    }
}

struct Summary {
    overall: Code,
    shadowed: bool,
    codes: Vec<Code>,
    remaining: Vec<u64>,
    counted: Vec<bool>,
}

fn decide(all: &[Case], modes: Modes) -> Summary {
    let (normal, quota, shadow) = (limit(false, false), limit(false, true), limit(true, false));
    let mut plan = Plan::default();
    let mut outcomes = Vec::new();
    for case in all {
        let (limit, outcome) = match case {
            Case::Unmatched => {
                plan.items.push(Item::Unmatched);
                continue;
            }
            Case::Ok(remaining) => (&normal, outcome(false, *remaining)),
            Case::Over => (&normal, outcome(true, 0)),
            Case::QuotaOk => (&quota, outcome(false, 1)),
            Case::QuotaOver => (&quota, outcome(true, 0)),
            Case::ShadowOver => (&shadow, outcome(true, 0)),
        };
        plan.items.push(Item::Counted(outcomes.len()..outcomes.len() + 1));
        plan.operations.push(operation(limit, outcomes.len()));
        outcomes.push(outcome);
    }
    let decision = Decision::new(&plan, &outcomes, modes);
    // A command must evaluate like the plan it was built from.
    let charges = plan.charges(&KeySecret::new([1; 16]));
    let passes = plan.combiner(modes).passes(&charges, &outcomes);
    assert_eq!(passes, decision.overall == Code::Ok, "{charges:?}");
    Summary {
        overall: decision.overall,
        shadowed: decision.shadowed,
        codes: decision.statuses.iter().map(|status| status.code).collect(),
        remaining: decision.statuses.iter().map(|status| status.remaining).collect(),
        counted: decision.statuses.iter().map(|status| status.current.is_some()).collect(),
    }
}

const PLAIN: Modes = Modes { shadow: false, quota: false };
const SHADOW: Modes = Modes { shadow: true, quota: false };
const QUOTA: Modes = Modes { shadow: false, quota: true };

#[test]
fn one_descriptor_over_rejects_the_request() {
    let summary = decide(&[Case::Ok(3), Case::Over, Case::Unmatched], PLAIN);
    assert_eq!(summary.overall, Code::OverLimit);
    assert_eq!(summary.codes, [Code::Ok, Code::OverLimit, Code::Ok]);
    assert_eq!(summary.remaining, [3, 0, 0]);
    assert_eq!(summary.counted, [true, true, false]);
}

#[test]
fn a_request_without_limits_passes() {
    assert_eq!(decide(&[], PLAIN).overall, Code::Ok);
    assert_eq!(decide(&[Case::Unmatched], PLAIN).overall, Code::Ok);
}

#[test]
fn quota_descriptors_reject_only_together() {
    assert_eq!(decide(&[Case::QuotaOver, Case::QuotaOk], PLAIN).overall, Code::Ok);
    assert_eq!(decide(&[Case::QuotaOver, Case::QuotaOver], PLAIN).overall, Code::OverLimit);
    assert_eq!(decide(&[Case::QuotaOver, Case::Ok(1)], PLAIN).overall, Code::OverLimit);
    assert_eq!(decide(&[Case::QuotaOk, Case::Over], PLAIN).overall, Code::OverLimit);
}

#[test]
fn first_quota_to_recover_ends_the_wait() {
    let (normal, quota) = (limit(false, false), limit(false, true));
    let wait = |all: &[(&Limit, Option<u64>)], modes| {
        let (mut plan, mut outcomes) = (Plan::default(), Vec::new());
        for &(limit, seconds) in all {
            plan.items.push(Item::Counted(outcomes.len()..outcomes.len() + 1));
            plan.operations.push(operation(limit, outcomes.len()));
            let retry_after = seconds.map(Duration::from_secs);
            outcomes.push(Outcome { retry_after, ..outcome(seconds.is_some(), 1) });
        }
        Decision::new(&plan, &outcomes, modes).retry_after.unwrap().as_secs()
    };
    assert_eq!(wait(&[(&quota, Some(900)), (&quota, Some(2))], PLAIN), 2);
    assert_eq!(wait(&[(&normal, Some(900)), (&normal, Some(2))], QUOTA), 2);
    assert_eq!(wait(&[(&quota, Some(900)), (&quota, Some(2)), (&normal, Some(5))], PLAIN), 5);
    assert_eq!(wait(&[(&quota, Some(900)), (&quota, None), (&normal, Some(5))], PLAIN), 5);
}

#[test]
fn unmatched_descriptor_is_no_alternative_in_quota_mode() {
    assert_eq!(decide(&[Case::QuotaOver, Case::Unmatched], PLAIN).overall, Code::OverLimit);
    assert_eq!(decide(&[Case::QuotaOver, Case::Unmatched], QUOTA).overall, Code::OverLimit);
    assert_eq!(decide(&[Case::Unmatched], QUOTA).overall, Code::Ok);
    assert_eq!(decide(&[Case::Over, Case::Ok(1)], QUOTA).overall, Code::Ok);
}

#[test]
fn shadow_limit_reports_without_rejecting() {
    let summary = decide(&[Case::ShadowOver], PLAIN);
    assert_eq!((summary.overall, summary.codes[0]), (Code::Ok, Code::Ok));
    assert_eq!((summary.remaining[0], summary.counted[0]), (0, true));
}

#[test]
fn global_shadow_passes_and_reports_status() {
    let summary = decide(&[Case::Over], SHADOW);
    assert_eq!((summary.overall, summary.shadowed), (Code::Ok, true));
    assert_eq!(summary.codes, [Code::OverLimit]);
    assert!(!decide(&[Case::Ok(1)], SHADOW).shadowed);
}

#[test]
fn missing_outcome_counts_as_over() {
    let limit = limit(false, false);
    let mut plan = Plan { items: vec![Item::Counted(0..1)], ..Plan::default() };
    plan.operations.push(Operation {
        key: Key::from_halves(0, 0),
        quota: Quota::per_unit(10, Unit::Minute),
        charge: Charge::Hits(1),
        domain: DomainTag(0),
        limit: Some(&limit),
        label: Label { domain: "d", entries: &[], named: None },
        first_shared: None,
        quota_mode: false,
        tier: None,
    });
    assert_eq!(Decision::new(&plan, &[], PLAIN).overall, Code::OverLimit);
    let dangling = Plan { items: vec![Item::Counted(3..9)], ..Plan::default() };
    assert_eq!(Decision::new(&dangling, &[], PLAIN).overall, Code::OverLimit);
}

#[test]
fn denial_waits_for_limits_that_it_exhausts() {
    let (short, long) = (Quota::per_unit(1, Unit::Second), Quota::per_unit(1, Unit::Hour));
    let bucket = Quota { limit: 60, algorithm: Algorithm::TokenBucket { burst: 60 }, ..long };
    let mut plan = plan_of(short, 1, None);
    plan.items.push(Item::Counted(1..2));
    plan.operations.push(plan.operations[0].clone());
    for (quota, remaining, wait) in [(long, 0, 3_600), (long, 1, 37), (bucket, 0, 60)] {
        plan.operations[1].quota = quota;
        let spent =
            Outcome { reset_after: Duration::from_secs(3_600), ..outcome(false, remaining) };
        let decision = Decision::new(&plan, &[outcome(true, 0), spent], Modes::default());
        assert_eq!(decision.retry_after, Some(Duration::from_secs(wait)), "{quota:?}");
    }
}

#[test]
fn denial_reports_available_hits() {
    let token = Algorithm::TokenBucket { burst: 5 };
    for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow, token] {
        let per_minute = Quota::per_unit(5, Unit::Minute);
        let quota = Quota { algorithm, counts_refused: false, ..per_minute };
        let now = Now::default();
        // Hits requested once three of five are spent, and whether they can never pass.
        for (hits, exceeds_limit) in [(4, false), (5, false), (6, true), (10, true)] {
            let mut bucket = Bucket::new(&quota, now);
            assert!(!bucket.charge(&quota, Charge::Hits(3), now).over);
            let outcome = bucket.charge(&quota, Charge::Hits(hits), now);
            let plan = plan_of(quota, hits, None);
            let decision = Decision::new(&plan, &[outcome], PLAIN);
            let status = decision.statuses[0];
            assert_eq!((status.code, status.remaining), (Code::OverLimit, 0), "{quota:?} {hits}");
            assert_eq!(
                (status.available, decision.exceeds_limit),
                (2, exceeds_limit),
                "{quota:?} {hits}"
            );
        }
        let none = quota.with_limit(0).unwrap();
        let outcome = Bucket::new(&none, now).charge(&none, Charge::Hits(1), now);
        let plan = plan_of(none, 1, None);
        let decision = Decision::new(&plan, &[outcome], PLAIN);
        assert_eq!((decision.statuses[0].available, decision.exceeds_limit), (0, true), "{none:?}");
    }
}

#[test]
fn a_shadowed_limit_is_never_exceeded() {
    let (shadow, quota) = (limit(true, false), Quota::per_unit(5, Unit::Minute));
    let plan = plan_of(quota, 6, Some(&shadow));
    assert!(!Decision::new(&plan, &[outcome(true, 0)], PLAIN).exceeds_limit);
}

fn plan_of(quota: Quota, hits: u64, limit: Option<&Limit>) -> Plan<'_> {
    let operation = Operation {
        key: Key::from_halves(0, 0),
        quota,
        charge: Charge::Hits(hits),
        domain: DomainTag(0),
        limit,
        label: Label { domain: "d", entries: &[], named: None },
        first_shared: None,
        quota_mode: false,
        tier: None,
    };
    Plan { items: vec![Item::Counted(0..1)], operations: vec![operation], ..Plan::default() }
}
