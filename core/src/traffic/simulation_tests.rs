//! Seeded simulations of good and bad rollouts that measure how often verdicts are wrong.
//!
//! `cargo test -p tollgate-core --lib simulation -- --nocapture` shows the rates.

mod request_simulator;
mod simulator;
mod version_tests;

use std::fmt;

use super::{CanaryVerdict, IntervalStats, Phase, Plan, Rollout};
use simulator::{ReportFaults, Simulator};

/// More intervals than any progressing rollout needs.
const INTERVALS_MAX: u32 = 2_000;

/// Requests in an interval with which a canary of 5 % gets a hundred.
const BUSY: u64 = 2_000;

/// The outcomes of one scenario's rollouts.
#[derive(Default)]
struct Rates {
    runs: u32,
    promoted: u32,
    rolled_back: u32,
    /// Rolled back within three verdicts from the one on the interval in which the version turned
    /// bad.
    caught: u32,
    verdicts: u32,
    held: u32,
}

impl Rates {
    /// Runs the default plan for each seed. `scenario` sets up the simulation and may return the
    /// step at which the version turns bad.
    fn measure(
        name: &str,
        seeds: std::ops::Range<u64>,
        scenario: impl Fn(&mut Simulator) -> Option<usize>,
    ) -> Self {
        let mut rates = Self::default();
        for seed in seeds {
            let mut sim = Simulator::new(seed);
            let bad_from = scenario(&mut sim);
            rates.run(&mut sim, bad_from);
        }
        println!("{name}: {rates}");
        rates
    }

    fn run(&mut self, sim: &mut Simulator, bad_from: Option<usize>) {
        let plan = Plan::default();
        let mut rollout = Rollout::start(&plan, 1);
        let (mut interval, mut verdicts_bad) = (IntervalStats::default(), 0);
        self.runs += 1;
        for _ in 0..INTERVALS_MAX {
            sim.is_bad |= bad_from.is_some_and(|step| rollout.step >= step);
            interval.add(&sim.interval(rollout.weight));
            let verdict = rollout.evaluate(&plan, &interval);
            let Some(next) = rollout.apply_verdict(&plan, &verdict, interval.clone()) else {
                continue;
            };
            (rollout, interval) = (next, IntervalStats::default());
            sim.start_epoch();
            self.verdicts += 1;
            self.held += u32::from(matches!(verdict, CanaryVerdict::Hold(_)));
            verdicts_bad += u32::from(sim.is_bad);
            if rollout.phase != Phase::Progressing {
                break;
            }
        }
        let is_rolled_back = rollout.phase == Phase::RolledBack;
        self.promoted += u32::from(rollout.phase == Phase::Promoted);
        self.rolled_back += u32::from(is_rolled_back);
        self.caught += u32::from(is_rolled_back && (1..=3).contains(&verdicts_bad));
    }
}

impl fmt::Display for Rates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |count, total: u32| 100.0 * f64::from(count) / f64::from(total);
        write!(
            f,
            "{} runs, {:.2}% promoted, {:.2}% rolled back, {:.2}% caught within three intervals; \
             {:.1} intervals a run, {:.1}% of them held",
            self.runs,
            percent(self.promoted, self.runs),
            percent(self.rolled_back, self.runs),
            percent(self.caught, self.runs),
            f64::from(self.verdicts) / f64::from(self.runs),
            percent(self.held, self.verdicts),
        )
    }
}

/// An error rate of 1 %, rising to 10 % once the version is bad.
fn errors_rise(sim: &mut Simulator) {
    (sim.errors, sim.errors_bad) = (0.01, 0.1);
}

#[test]
fn good_versions_get_all_requests() {
    let good = Rates::measure("good", 0..2_500, |_| None);
    assert!(good.rolled_back * 1_000 <= good.runs && good.promoted + good.rolled_back == good.runs);
    let grouped = Rates::measure("good, errors in groups of four", 10_000..15_000, |sim| {
        sim.error_burst = 4;
        None
    });
    assert!(grouped.rolled_back * 100 <= grouped.runs);
}

#[test]
fn bad_versions_are_caught_quickly() {
    let bad = Rates::measure("bad", 3_000..5_500, |sim| {
        errors_rise(sim);
        sim.requests = sim.requests.max(BUSY);
        sim.step()
    });
    assert_eq!((bad.promoted, bad.caught), (0, bad.runs));
    // An interval lasts until the canary has a hundred requests, and the stable version may have no
    // more.
    let thin = Rates::measure("bad, few requests", 5_500..6_000, |sim| {
        errors_rise(sim);
        sim.requests = 100 + sim.requests % 300;
        sim.step()
    });
    assert!(thin.promoted == 0 && thin.caught * 100 >= thin.runs * 85);
}

#[test]
fn slow_versions_never_get_all_requests() {
    let slow = Rates::measure("slow", 6_000..7_000, |sim| {
        sim.slowdown_bad = 2.0;
        // Nobody notices a few milliseconds more.
        sim.median_millis = sim.median_millis.max(20.0);
        sim.requests = sim.requests.max(BUSY);
        sim.step()
    });
    assert!(slow.promoted == 0 && slow.caught * 100 >= slow.runs * 95);
}

#[test]
fn low_volume_causes_no_rollback() {
    let few = Rates::measure("low volume", 7_000..7_500, |sim| {
        sim.requests = 5 + sim.requests % 40;
        None
    });
    assert_eq!((few.rolled_back, few.promoted), (0, few.runs));
}

#[test]
fn flapping_dependency_rarely_causes_rollback() {
    let flapping = Rates::measure("flapping", 7_500..8_500, |sim| {
        sim.flaps = 0.3;
        None
    });
    assert!(flapping.rolled_back * 1_000 <= flapping.runs);
    assert_eq!(flapping.promoted + flapping.rolled_back, flapping.runs);
}

#[test]
fn lost_or_late_stats_are_tolerated() {
    let good = Rates::measure("partitioned and flapping", 8_500..9_500, |sim| {
        sim.reports = ReportFaults::PARTITIONED;
        sim.flaps = 0.3;
        None
    });
    assert!(good.rolled_back * 1_000 <= good.runs && good.promoted + good.rolled_back == good.runs);
    let bad = Rates::measure("partitioned, bad", 9_500..10_000, |sim| {
        errors_rise(sim);
        sim.reports = ReportFaults::PARTITIONED;
        sim.requests = sim.requests.max(2 * BUSY);
        sim.step()
    });
    assert!(bad.promoted == 0 && bad.caught * 100 >= bad.runs * 99);
}
