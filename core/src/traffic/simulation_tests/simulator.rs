//! A seeded simulation of a service with two versions, its users, and edges whose stats may be late
//! or lost.

use crate::traffic::{Histogram, IntervalStats, VersionStats, Weight};

/// Edges, each with the same part of the requests.
const EDGES: u64 = 2;

/// The simulated traffic and its reporting.
pub(super) struct Simulator {
    /// Requests in an interval.
    pub(super) requests: u64,
    /// The share of errors, and that of a canary that has turned bad.
    pub(super) errors: f64,
    pub(super) errors_bad: f64,
    /// Errors come in bursts of this size, as from retries.
    pub(super) error_burst: u64,
    /// The slowdown factor of a bad canary.
    pub(super) slowdown_bad: f64,
    /// How likely a dependency of both versions fails, or recovers, in half an interval.
    pub(super) flaps: f64,
    pub(super) reports: ReportFaults,
    /// Whether the canary has turned bad.
    pub(super) is_bad: bool,
    /// The median latency, in milliseconds, and the deviation of its logarithm.
    pub(super) median_millis: f64,
    deviation: f64,
    /// The share of errors that the failed dependency causes.
    outage: f64,
    /// Delayed stats.
    late: IntervalStats,
    rng: Rng,
}

/// The probabilities that an edge's stats of half an interval are lost, or arrive an interval late.
#[derive(Clone, Copy)]
pub(super) struct ReportFaults {
    lost: f64,
    late: f64,
}

impl ReportFaults {
    const RELIABLE: Self = Self { lost: 0.0, late: 0.0 };
    pub(super) const PARTITIONED: Self = Self { lost: 0.2, late: 0.2 };
}

impl Simulator {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng(seed);
        Self {
            requests: (100.0 * 500_f64.powf(rng.unit())) as u64,
            errors: 0.02 * rng.unit(),
            errors_bad: 0.0,
            error_burst: 1,
            slowdown_bad: 1.0,
            flaps: 0.0,
            reports: ReportFaults::RELIABLE,
            is_bad: false,
            median_millis: 5.0 * 100_f64.powf(rng.unit()),
            deviation: 0.4 + 0.6 * rng.unit(),
            outage: 0.0,
            late: IntervalStats::default(),
            rng,
        }
    }

    /// Any step of the default plan.
    pub(super) fn step(&mut self) -> Option<usize> {
        Some((self.rng.next() % 4) as usize)
    }

    /// Discards the counts of earlier epochs.
    pub(super) fn start_epoch(&mut self) {
        self.late = IntervalStats::default();
    }

    /// The stats that arrive in an interval.
    pub(super) fn interval(&mut self, weight: Weight) -> IntervalStats {
        let mut arrived = std::mem::take(&mut self.late);
        for part in 0..2 * EDGES {
            if part % EDGES == 0 && self.rng.unit() < self.flaps {
                let failed = 0.05 + 0.4 * self.rng.unit();
                self.outage = if self.outage > 0.0 { 0.0 } else { failed };
            }
            let stats = self.part((self.requests + part) / (2 * EDGES), weight);
            let fate = self.rng.unit() - self.reports.lost;
            if fate >= self.reports.late {
                arrived.add(&stats);
            } else if fate >= 0.0 {
                self.late.add(&stats);
            }
        }
        arrived
    }

    fn part(&mut self, requests: u64, weight: Weight) -> IntervalStats {
        let canary = self.rng.binomial(requests, f64::from(weight.basis_points()) / 10_000.0);
        let (errors, slowdown) =
            if self.is_bad { (self.errors_bad, self.slowdown_bad) } else { (0.0, 1.0) };
        IntervalStats::new(
            self.version(requests - canary, self.errors, 1.0),
            self.version(canary, errors.max(self.errors), slowdown),
        )
    }

    fn version(&mut self, requests: u64, errors: f64, slowdown: f64) -> VersionStats {
        let errors = 1.0 - (1.0 - errors) * (1.0 - self.outage);
        let groups = self.rng.binomial(requests, errors / self.error_burst as f64);
        let errors = (groups * self.error_burst).min(requests);
        let latency = self.latency(requests, slowdown);
        let duration = latency.clone();
        VersionStats { requests, errors, latency, duration, ..VersionStats::default() }
    }

    fn latency(&mut self, requests: u64, slowdown: f64) -> Histogram {
        let (mut left, mut beyond) = (requests, 1.0);
        let mut counts = [0; Histogram::BUCKETS];
        for (bucket, count) in counts.iter_mut().enumerate() {
            if left == 0 {
                break;
            }
            let slower = Histogram::bound(bucket).map_or(0.0, |bound| {
                let times = bound.as_secs_f64() * 1_000.0 / (self.median_millis * slowdown);
                normal_tail(times.ln() / self.deviation)
            });
            *count = self.rng.binomial(left, (1.0 - slower / beyond).max(0.0));
            left -= *count;
            beyond = slower;
        }
        Histogram::from_counts(&counts)
    }
}

/// The part of a normal distribution beyond a number of deviations: Abramowitz and Stegun, 26.2.17.
fn normal_tail(deviations: f64) -> f64 {
    if deviations < 0.0 {
        return 1.0 - normal_tail(-deviations);
    }
    let t = 1.0 / (1.0 + 0.231_641_9 * deviations);
    let factors = [1.330_274_429, -1.821_255_978, 1.781_477_937, -0.356_563_782, 0.319_381_530];
    let sum = factors.into_iter().fold(0.0, |sum, factor| (sum + factor) * t);
    sum * (-deviations * deviations / 2.0).exp() / std::f64::consts::TAU.sqrt()
}

/// SplitMix64 (Steele, Lea and Flood 2014).
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Between zero and one, neither of them included.
    pub(super) fn unit(&mut self) -> f64 {
        ((self.next() >> 11) as f64 + 0.5) / (1_u64 << 53) as f64
    }

    /// Samples a binomial: exactly if few trials succeed or fail, else by normal approximation.
    fn binomial(&mut self, trials: u64, chance: f64) -> u64 {
        if chance > 0.5 {
            return trials - self.binomial(trials, 1.0 - chance);
        }
        let mean = trials as f64 * chance;
        if mean <= 0.0 {
            return 0;
        }
        if mean > 30.0 {
            let angle = std::f64::consts::TAU * self.unit();
            let deviations = (-2.0 * self.unit().ln()).sqrt() * angle.cos();
            let count = mean + deviations * (mean * (1.0 - chance)).sqrt();
            return (count.round() as u64).min(trials);
        }
        // From one success to the next one.
        let failure = (1.0 - chance).ln();
        let (mut count, mut at) = (0, 0.0);
        loop {
            at += (self.unit().ln() / failure).floor() + 1.0;
            if at > trials as f64 {
                return count;
            }
            count += 1;
        }
    }
}
