//! What verdicts and operators make of the record, and what holds whatever they do.

use std::time::Duration;

use proptest::prelude::*;

use super::rollout::PAST_MAX;
use super::{
    Change, Concern, Histogram, IntervalStats, NotNow, Phase, Plan, Rollout, Share, Verdict,
    VersionStats, Weight,
};

fn percent(percent: f64) -> Weight {
    Weight::from_percent(percent).unwrap()
}

/// Requests and errors, with the same latency for all.
fn version(requests: u64, errors: u64) -> VersionStats {
    let latency = Histogram::from_counts(&[0, 0, 0, requests]);
    VersionStats { requests, errors, refusals: 0, latency }
}

fn interval(stable: VersionStats, canary: VersionStats) -> IntervalStats {
    IntervalStats { stable, canary }
}

/// The verdict on an interval and the record after it.
fn step(rollout: &Rollout, plan: &Plan, interval: IntervalStats) -> (Verdict, Rollout) {
    let verdict = rollout.judge(plan, &interval);
    (verdict, rollout.after(plan, &verdict, interval).unwrap())
}

#[test]
fn a_good_version_takes_every_step() {
    let plan = Plan::default();
    let mut rollout = Rollout::started(&plan, 7);
    let mut weights = vec![rollout.weight];
    for (stable, canary) in [(1_900, 100), (1_500, 500), (1_000, 1_000), (0, 2_000)] {
        assert_eq!(rollout.phase, Phase::Progressing);
        let figures = interval(version(stable, stable / 100), version(canary, canary / 100));
        let (verdict, next) = step(&rollout, &plan, figures);
        assert_eq!((verdict, next.epoch), (Verdict::Promote, rollout.epoch + 1));
        rollout = next;
        weights.push(rollout.weight);
    }
    assert_eq!(weights, [5.0, 25.0, 50.0, 100.0, 100.0].map(percent));
    assert_eq!((rollout.phase, rollout.epoch), (Phase::Promoted, 11));
}

#[test]
fn a_bad_version_is_rolled_back_with_reasons() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let (verdict, next) = step(&rollout, &plan, interval(version(1_900, 8), version(100, 13)));
    let Verdict::RollBack(concern) = verdict else { panic!("{verdict:?}") };
    let figures = "13.0% of the canary's answers are errors, 0.4% of the stable version's";
    assert_eq!(concern.to_string(), figures);
    assert_eq!((next.phase, next.weight), (Phase::RolledBack, Weight::NONE));

    let mut slow = interval(version(1_900, 8), version(100, 0));
    slow.canary.latency = Histogram::from_counts(&slow_half(24));
    let (verdict, _) = step(&rollout, &plan, slow);
    let Verdict::RollBack(concern) = verdict else { panic!("{verdict:?}") };
    let figures =
        "50.0% of the canary's answers took longer than 1ms, 0.0% of the stable version's";
    assert_eq!(concern.to_string(), figures);
}

/// A hundred answers, of which half are in this bucket, and the others where [`version`] has them.
fn slow_half(bucket: usize) -> Vec<u64> {
    (0..=bucket).map(|one| if [3, bucket].contains(&one) { 50 } else { 0 }).collect()
}

#[test]
fn slower_is_what_people_notice() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let verdict = |stable: u64, canary: u64| {
        let version = |requests: u64, millis: u64| {
            let mut version = VersionStats { requests, ..VersionStats::default() };
            (0..requests).for_each(|_| version.latency.record(Duration::from_millis(millis)));
            version
        };
        let figures =
            IntervalStats { stable: version(1_900, stable), canary: version(100, canary) };
        rollout.judge(&plan, &figures)
    };
    for (stable, canary) in [(1, 3), (1, 9), (100, 110), (131, 150), (2_000, 2_300)] {
        assert_eq!(verdict(stable, canary), Verdict::Promote, "{stable} to {canary} ms");
    }
    for (stable, canary) in [(1, 20), (20, 50), (131, 245), (2_000, 3_000)] {
        let verdict = verdict(stable, canary);
        assert!(matches!(verdict, Verdict::RollBack(Concern::Latency { .. })), "{verdict:?}");
    }
}

#[test]
fn a_version_that_refuses_what_was_served_is_held() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let verdict = |stable: u64, canary: u64| {
        let mut figures = interval(version(1_900, 0), version(100, 0));
        (figures.stable.refusals, figures.canary.refusals) = (stable, canary);
        rollout.judge(&plan, &figures)
    };
    let Verdict::Hold(concern) = verdict(19, 100) else { panic!("promoted") };
    let figures = "100.0% of the canary's answers are 4xx, 1.0% of the stable version's";
    assert_eq!(concern.to_string(), figures);
    // A client that asks for what was never there, and what both refuse.
    for (stable, canary) in [(19, 9), (950, 60), (0, 0), (1_900, 100)] {
        assert_eq!(verdict(stable, canary), Verdict::Promote, "{stable} and {canary}");
    }
}

#[test]
fn doubt_neither_promotes_nor_rolls_back() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let (verdict, next) = step(&rollout, &plan, interval(version(1_900, 19), version(100, 6)));
    assert!(matches!(verdict, Verdict::Hold(Concern::Errors { .. })), "{verdict:?}");
    assert_eq!((next.phase, next.weight, next.past.len()), (Phase::Progressing, percent(5.0), 1));
    // The same again is no chance.
    let (verdict, _) = step(&next, &plan, interval(version(1_900, 19), version(100, 7)));
    assert!(matches!(verdict, Verdict::RollBack(_)), "{verdict:?}");
}

#[test]
fn few_requests_are_waited_for() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let few = interval(version(1_881, 0), version(99, 99));
    assert_eq!(rollout.judge(&plan, &few), Verdict::Wait);
    assert_eq!(rollout.after(&plan, &Verdict::Wait, few), None);
    let none = IntervalStats::default();
    assert_eq!(rollout.judge(&Plan { requests_min: 0, ..plan }, &none), Verdict::Wait);
}

#[test]
fn doubt_at_the_last_step_goes_back_to_compare() {
    let plan = Plan::default();
    let past = vec![interval(version(1_000, 10), version(1_000, 10))];
    let last = Rollout { step: 3, weight: Weight::ALL, past, ..Rollout::started(&plan, 9) };
    let (verdict, compared) = step(&last, &plan, interval(version(0, 0), version(2_000, 400)));
    assert!(matches!(verdict, Verdict::Hold(_)), "{verdict:?}");
    assert_eq!((compared.step, compared.weight), (2, percent(50.0)));

    let shared = interval(version(1_000, 150), version(1_000, 150));
    assert_eq!(step(&compared, &plan, shared).1.weight, Weight::ALL);
    let own = interval(version(1_000, 10), version(1_000, 200));
    assert_eq!(step(&compared, &plan, own).1.phase, Phase::RolledBack);
}

#[test]
fn a_version_without_comparison_has_to_work() {
    let plan = Plan { steps: vec![Weight::ALL], ..Plan::default() };
    let rollout = Rollout::started(&plan, 1);
    for (errors, phase) in [
        (20, Phase::Promoted),
        (60, Phase::Progressing),
        (500, Phase::RolledBack),
        (1_000, Phase::RolledBack),
    ] {
        let (verdict, next) =
            step(&rollout, &plan, interval(version(0, 0), version(1_000, errors)));
        assert_eq!(next.phase, phase, "{errors}: {verdict:?}");
    }
}

#[test]
fn more_requests_in_a_bad_hour_are_no_fault() {
    let plan = Plan::default();
    // Added up, 10.3% of the canary's answers are errors, and 2.3% of the stable version's.
    let past = vec![interval(version(9_500, 95), version(500, 5))];
    let rollout = Rollout { past, ..Rollout::started(&plan, 1) };
    assert_eq!(
        rollout.judge(&plan, &interval(version(1_000, 150), version(1_000, 150))),
        Verdict::Promote
    );
}

#[test]
fn nobody_is_promoted_during_an_outage() {
    let plan = Plan::default();
    let outage = interval(version(1_000, 400), version(1_000, 400));
    let (verdict, next) = step(&Rollout::started(&plan, 1), &plan, outage.clone());
    assert!(matches!(verdict, Verdict::Hold(_)), "{verdict:?}");
    assert_eq!(next.weight, percent(5.0));
    // At the end the new one alone is still broken, and its past was no better.
    let last = Rollout { step: 3, weight: Weight::ALL, past: vec![outage; 3], ..next };
    assert_eq!(
        step(&last, &plan, interval(version(0, 0), version(2_000, 740))).1.weight,
        percent(50.0)
    );
}

#[test]
fn a_dry_run_judges_and_changes_nothing() {
    let plan = Plan { is_dry_run: true, ..Plan::default() };
    let rollout = Rollout::started(&plan, 1);
    for (errors, is_good) in [(1, true), (50, false)] {
        let (verdict, next) =
            step(&rollout, &plan, interval(version(1_900, 19), version(100, errors)));
        assert_eq!(verdict == Verdict::Promote, is_good, "{verdict:?}");
        assert_eq!((next.phase, next.step), (Phase::Progressing, 0));
        assert_eq!((next.weight, next.epoch), (Weight::NONE, 2));
    }
}

#[test]
fn operators_pause_and_go_on_from_there() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    let change = |rollout: &Rollout, change| rollout.change(&plan, change).unwrap();
    let set = change(&rollout, Change::SetWeight(percent(60.0)));
    assert_eq!((set.phase, set.step, set.weight), (Phase::Paused, 2, percent(60.0)));
    assert_eq!(
        set.judge(&plan, &interval(version(1_000, 0), version(1_000, 1_000))),
        Verdict::Wait
    );
    assert_eq!(set.after(&plan, &Verdict::Promote, IntervalStats::default()), None);
    let resumed = change(&set, Change::Resume);
    assert_eq!((resumed.phase, resumed.weight), (Phase::Progressing, percent(60.0)));
    assert_eq!(change(&resumed, Change::Promote).weight, Weight::ALL);
    let none = change(&rollout, Change::SetWeight(Weight::NONE));
    assert_eq!(change(&none, Change::Resume).weight, percent(5.0));
}

#[test]
fn what_cannot_be_changed_says_why() {
    let plan = Plan::default();
    let rollout = Rollout::started(&plan, 1);
    assert_eq!(rollout.change(&plan, Change::Resume), Err(NotNow::Progressing));
    let paused = rollout.change(&plan, Change::Pause).unwrap();
    assert_eq!(paused.change(&plan, Change::Pause), Err(NotNow::Paused));
    let promoted = rollout.change(&plan, Change::PromoteFully).unwrap();
    assert_eq!(promoted.change(&plan, Change::Pause), Err(NotNow::Promoted));
    assert_eq!(promoted.change(&plan, Change::Abort).unwrap().phase, Phase::RolledBack);
    let aborted = paused.change(&plan, Change::Abort).unwrap();
    assert_eq!(aborted.change(&plan, Change::Promote), Err(NotNow::RolledBack));
}

/// Something that may happen to a rollout.
#[derive(Clone, Debug)]
enum Event {
    Judged(Box<IntervalStats>),
    Given(Verdict),
    Changed(Change),
}

fn figures() -> impl Strategy<Value = VersionStats> {
    let number = || prop_oneof![0..3_u64, 0..5_000_u64, Just(u64::MAX)];
    let counts = prop::collection::vec(number(), 0..40);
    (number(), number(), number(), counts).prop_map(|(requests, errors, refusals, counts)| {
        VersionStats { refusals, requests, errors, latency: Histogram::from_counts(&counts) }
    })
}

fn event() -> impl Strategy<Value = Event> {
    let share = Share::new(1, 2);
    let concern = Concern::Errors { canary: share, stable: share };
    let verdicts =
        [Verdict::Wait, Verdict::Hold(concern), Verdict::Promote, Verdict::RollBack(concern)];
    let weight = (0..=10_000_u64).prop_map(|weight| Weight::from_basis_points(weight).unwrap());
    prop_oneof![
        (figures(), figures())
            .prop_map(|(stable, canary)| Event::Judged(Box::new(IntervalStats { stable, canary }))),
        prop::sample::select(verdicts.to_vec()).prop_map(Event::Given),
        weight.prop_map(|weight| Event::Changed(Change::SetWeight(weight))),
        prop::sample::select(vec![Change::Pause, Change::Resume, Change::Resume, Change::Promote])
            .prop_map(Event::Changed),
        prop::sample::select(vec![Change::PromoteFully, Change::Abort]).prop_map(Event::Changed),
    ]
}

fn plan() -> impl Strategy<Value = Plan> {
    let steps = prop::collection::btree_set(1..10_000_u64, 0..5);
    (steps, 0..200_u64, prop::bool::weighted(0.2)).prop_map(|(steps, requests_min, is_dry_run)| {
        let steps = steps.into_iter().chain([10_000]).filter_map(Weight::from_basis_points);
        Plan { steps: steps.collect(), requests_min, is_dry_run, ..Plan::default() }
    })
}

proptest! {
    #[test]
    fn records_keep_their_promises_whatever_happens(
        plan in plan(),
        events in prop::collection::vec(event(), 1..30),
    ) {
        let mut rollout = Rollout::started(&plan, 1);
        for event in events {
            let may_grow = match &event {
                Event::Changed(change) => !matches!(change, Change::Pause | Change::Abort),
                Event::Given(verdict) => *verdict == Verdict::Promote && !plan.is_dry_run,
                Event::Judged(figures) => {
                    rollout.judge(&plan, figures) == Verdict::Promote && !plan.is_dry_run
                }
            };
            let is_aborted = matches!(event, Event::Changed(Change::Abort));
            let next = match event {
                Event::Judged(figures) => {
                    let verdict = rollout.judge(&plan, &figures);
                    rollout.after(&plan, &verdict, *figures)
                }
                Event::Given(verdict) => rollout.after(&plan, &verdict, IntervalStats::default()),
                Event::Changed(change) => rollout.change(&plan, change).ok(),
            };
            let Some(next) = next else { continue };
            prop_assert_eq!(next.epoch, rollout.epoch + 1);
            prop_assert!(may_grow || next.weight <= rollout.weight);
            prop_assert!(next.phase != Phase::RolledBack || next.weight == Weight::NONE);
            prop_assert!(next.phase != Phase::Promoted || next.weight == Weight::ALL);
            prop_assert!(next.past.len() <= PAST_MAX && next.step < plan.steps.len());
            prop_assert!(rollout.phase != Phase::RolledBack);
            prop_assert!(rollout.phase != Phase::Promoted || is_aborted);
            rollout = next;
        }
    }

    #[test]
    fn steps_end_in_promoted(plan in plan()) {
        let plan = Plan { is_dry_run: false, ..plan };
        let mut rollout = Rollout::started(&plan, 1);
        for _ in &plan.steps {
            prop_assert_eq!(rollout.phase, Phase::Progressing);
            rollout = rollout.after(&plan, &Verdict::Promote, IntervalStats::default()).unwrap();
        }
        prop_assert_eq!(rollout.phase, Phase::Promoted);
    }
}
