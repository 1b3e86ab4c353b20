//! Measures a server's performance and cost under a common load.
//!
//! Every answer is checked: a run with a single failed or unexpected answer is no measurement.

use std::time::Duration;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;

use super::callers::{Pace, RunLength};
use super::outcome::Outcome;
use super::report::{Row, Summary};
use super::runner::in_turn;
use super::usage;

/// The result of one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    /// The server's CPU time per answered call.
    pub(crate) cpu_us: f64,
    /// The server's memory after the run.
    pub(crate) rss_mib: f64,
}

impl Sample {
    /// Measures the server that consists of these processes during `run`.
    pub(crate) async fn measure(
        pids: &[u32],
        expected: Code,
        run: impl Future<Output = anyhow::Result<Outcome>>,
    ) -> anyhow::Result<Self> {
        let (outcome, cpu) = usage::cpu_during(pids, run).await?;
        outcome.check(expected)?;
        Ok(Self {
            per_second: outcome.per_second(),
            p50_us: outcome.latency_ms(0.5) * 1e3,
            p99_us: outcome.latency_ms(0.99) * 1e3,
            p999_us: outcome.latency_ms(0.999) * 1e3,
            cpu_us: cpu.iter().sum::<f64>() * 1e6 / outcome.completed() as f64,
            rss_mib: usage::resident_mib(pids)?,
        })
    }

    pub(crate) fn record(&self, row: &mut Row) {
        row.median("req/s", self.per_second)
            .median("p50 µs", self.p50_us)
            .median("p99 µs", self.p99_us)
            .median("p99.9 µs", self.p999_us)
            .range("CPU µs/request", self.cpu_us)
            .add("RSS MiB", self.rss_mib, Summary::Max);
    }

    /// Records the CPU time relative to that of the server `name` in the same round.
    pub(crate) fn record_ratio(&self, row: &mut Row, name: &str, other: &Self) {
        row.range(&format!("÷ {name} (CPU)"), self.cpu_us / other.cpu_us);
    }
}

/// One round of each side's rate and cost at saturation, and its latency at half of that rate.
pub(crate) async fn full_and_half_load<S>(
    round: u32,
    sides: &[S],
    time: Duration,
    run: impl AsyncFn(&S, Pace) -> anyhow::Result<Sample>,
) -> anyhow::Result<Vec<Sample>> {
    // All at full load first, so that the readings of a ratio are close in time.
    let pace = Pace::ClosedLoop(RunLength::Time(time));
    let full = in_turn(round, sides, async |side| run(side, pace).await).await?;
    let saturated: Vec<_> = sides.iter().zip(full).collect();
    in_turn(round, &saturated, async |&(side, full)| {
        let pace = Pace::OpenLoop { per_second: (full.per_second / 2.0) as u64, time };
        let Sample { p50_us, p99_us, p999_us, .. } = run(side, pace).await?;
        Ok(Sample { p50_us, p99_us, p999_us, ..full })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::report::Report;

    #[test]
    fn ratio_is_computed_per_round() {
        let mut report = Report::default();
        // The second round is slow for both sides.
        for round in [[7.0, 7.7], [14.0, 15.4], [7.0, 8.4]] {
            let [floor, tollgate] = round.map(|cpu_us| Sample { cpu_us, ..Sample::default() });
            tollgate.record(report.row("", &[]));
            tollgate.record_ratio(report.row("", &[]), "floor", &floor);
        }
        assert!(report.to_string().contains("1.10 (1.10-1.20)"), "{report}");
        assert!(report.to_string().contains("8.40 (7.70-15.40)"), "{report}");
    }
}
