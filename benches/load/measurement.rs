//! Measures a server's performance and cost under a common load.
//!
//! Every answer is checked: a run with a single failed or unexpected answer is no measurement.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use serde::Serialize;

use crate::bodies::Bodies;
use crate::callers::Pace;
use crate::drive::{ConnectionPool, Order, RunLength, RunSpec, Shape};
use crate::method::Method;
use crate::outcome::Outcome;
use crate::process::ServerProcess;
use crate::spread::Spread;
use crate::usage;

/// Unmeasured warm-up calls on every new set of connections.
const WARM_UP: RunLength = RunLength::Calls(2_000);

/// A longer measurement means that the server is not responding.
pub const RUN_TIME_MAX: Duration = Duration::from_secs(120);

/// The load that every server gets in a round.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// The call.
    pub method: Method,
    /// The requests, one or many to draw from.
    pub bodies: Arc<Bodies>,
    /// Connections and calls in flight.
    pub shape: Shape,
    /// How long.
    pub length: RunLength,
    /// Seeds the request order.
    pub round: u32,
}

impl Measurement {
    /// Returns warmed-up connections to `server`, and the run to measure.
    ///
    /// # Errors
    /// If a call fails or is not answered as `expected`.
    pub async fn warm_up(
        &self,
        server: &ServerProcess,
        expected: Code,
    ) -> anyhow::Result<(ConnectionPool, RunSpec)> {
        let pool = ConnectionPool::connect(server.address(), self.method, self.shape).await?;
        let mut work = RunSpec {
            bodies: Arc::clone(&self.bodies),
            order: Order::Random,
            length: WARM_UP,
            seed: u64::from(self.round),
            time_max: RUN_TIME_MAX,
        };
        check(&pool.run(&work).await?, expected)?;
        work.length = self.length;
        Ok((pool, work))
    }

    /// Measures `server`.
    ///
    /// # Errors
    /// If a call fails or is not answered as `expected`.
    pub async fn run(&self, server: &ServerProcess, expected: Code) -> anyhow::Result<Sample> {
        let (pool, work) = self.warm_up(server, expected).await?;
        let before = usage::cpu_time(server.pid())?;
        let outcome = pool.run(&work).await?;
        let cpu = usage::cpu_time(server.pid())?.saturating_sub(before);
        check(&outcome, expected)?;
        Ok(Sample::new(&outcome, cpu, usage::resident_bytes(server.pid())?))
    }
}

/// Whether every call of a run was answered, and as it should be.
///
/// # Errors
/// What went wrong first.
pub fn check(outcome: &Outcome, expected: Code) -> anyhow::Result<()> {
    if let Some(failure) = &outcome.first_failure {
        bail!("{} calls failed, the first of them: {failure}", outcome.failed);
    }
    let unexpected = match expected {
        Code::Ok => outcome.over + outcome.other,
        Code::OverLimit => outcome.ok + outcome.other,
        Code::Unknown => outcome.ok + outcome.over,
    };
    ensure!(unexpected == 0, "{unexpected} answers were not {expected:?}");
    Ok(())
}

/// The result of one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// Answered calls.
    pub requests_per_second: f64,
    /// Median latency.
    pub p50_us: f64,
    /// 99th percentile latency.
    pub p99_us: f64,
    /// 99.9th percentile latency.
    pub p999_us: f64,
    /// What the server's process spent, divided by the answered calls.
    pub cpu_us_per_decision: f64,
    /// Its memory afterwards.
    pub rss_bytes: u64,
}

impl Sample {
    /// Of a run for which the server used this much CPU time and memory.
    pub fn new(outcome: &Outcome, cpu: Duration, rss_bytes: u64) -> Self {
        let micros = |quantile| outcome.latency.value_at_quantile(quantile) as f64 / 1_000.0;
        Self {
            requests_per_second: outcome.per_second(),
            p50_us: micros(0.5),
            p99_us: micros(0.99),
            p999_us: micros(0.999),
            cpu_us_per_decision: cpu.as_secs_f64() * 1e6 / outcome.completed() as f64,
            rss_bytes,
        }
    }

    /// The pace of half its rate.
    pub fn half_load(&self, time: Duration) -> Pace {
        Pace::OpenLoop { per_second: (self.requests_per_second / 2.0) as u64, time }
    }

    /// Its rate and cost, with the latencies of another run.
    #[must_use]
    pub const fn with_latency_of(self, other: &Self) -> Self {
        Self { p50_us: other.p50_us, p99_us: other.p99_us, p999_us: other.p999_us, ..self }
    }
}

/// One server's CPU per call, divided by another's in the same round.
pub fn cpu_ratio(own: &[Sample], other: &[Sample]) -> Spread {
    let rounds = own.iter().zip(other);
    Spread::from_values(
        rounds.map(|(own, other)| own.cpu_us_per_decision / other.cpu_us_per_decision),
    )
}

/// The readings of one server over the rounds.
#[derive(Debug, Serialize)]
pub struct SampleStats {
    requests_per_second: Spread,
    p50_us: Spread,
    p99_us: Spread,
    p999_us: Spread,
    cpu_us_per_decision: Spread,
    /// The most of all rounds.
    rss_bytes: u64,
}

impl SampleStats {
    /// The column headings.
    pub const TABLE_HEADER: &str =
        "    req/s  p50 µs  p99 µs p99.9 µs      CPU µs/decision RSS MiB";

    /// Sums the rounds up.
    pub fn from_samples(samples: impl Iterator<Item = Sample> + Clone) -> Self {
        let spread = |figure: fn(Sample) -> f64| Spread::from_values(samples.clone().map(figure));
        Self {
            requests_per_second: spread(|sample| sample.requests_per_second),
            p50_us: spread(|sample| sample.p50_us),
            p99_us: spread(|sample| sample.p99_us),
            p999_us: spread(|sample| sample.p999_us),
            cpu_us_per_decision: spread(|sample| sample.cpu_us_per_decision),
            rss_bytes: samples.map(|sample| sample.rss_bytes).max().unwrap_or_default(),
        }
    }
}

impl fmt::Display for SampleStats {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:>9.0} {:>7.0} {:>7.0} {:>8.0} {:>20} {:>7.1}",
            self.requests_per_second.median,
            self.p50_us.median,
            self.p99_us.median,
            self.p999_us.median,
            self.cpu_us_per_decision.to_string(),
            self.rss_bytes as f64 / f64::from(1 << 20),
        )
    }
}

/// The order in which `sides` servers are measured in a round. It rotates, because going first or
/// last may be an advantage.
pub fn rotation(round: u32, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).map(move |side| (side + round as usize) % sides)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_head_stands_above_its_columns() {
        let stats = SampleStats::from_samples([Sample::default()].into_iter()).to_string();
        assert_eq!(stats.chars().count(), SampleStats::TABLE_HEADER.chars().count());
    }
}
