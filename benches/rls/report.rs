//! The report: one object, and the table made from it.
//!
//! Every figure is the median of the rounds; where a spread matters, with minimum and maximum. The
//! ratio is taken within a round and only then over the rounds.

use std::fmt;

use serde::Serialize;
use tollgate_benches::drive::Shape;
use tollgate_benches::machine::Machine;
use tollgate_benches::measurement::SampleStats;
use tollgate_benches::settings::BenchSettings;
use tollgate_benches::spread::Spread;

use super::balance::Balance;
use super::in_process::InProcess;
use super::memory::Memory;
use super::rounds::Pair;

/// All of one run.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    #[serde(flatten)]
    pub(crate) extent: BenchSettings,
    pub(crate) rows: Vec<Row>,
    pub(crate) in_process: Vec<InProcess>,
    pub(crate) balances: Vec<Balance>,
    pub(crate) memories: Vec<Memory>,
}

/// One case in one shape.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    case: &'static str,
    connections: usize,
    streams: usize,
    floor: SampleStats,
    tollgate: SampleStats,
    /// CPU per decision of Tollgate, divided by the floor's of the same round.
    ratio_to_floor: Spread,
}

impl Report {
    /// An empty report.
    pub(crate) fn new(machine: Machine, extent: BenchSettings) -> Self {
        Self {
            machine,
            extent,
            rows: Vec::new(),
            in_process: Vec::new(),
            balances: Vec::new(),
            memories: Vec::new(),
        }
    }
}

impl Row {
    /// Sums the rounds up.
    pub(crate) fn new(case: &'static str, shape: Shape, pairs: &[Pair]) -> Self {
        let ratio =
            |pair: &Pair| pair.tollgate.cpu_us_per_decision / pair.floor.cpu_us_per_decision;
        Self {
            case,
            connections: shape.connections,
            streams: shape.streams,
            floor: SampleStats::from_samples(pairs.iter().map(|pair| pair.floor)),
            tollgate: SampleStats::from_samples(pairs.iter().map(|pair| pair.tollgate)),
            ratio_to_floor: Spread::from_values(pairs.iter().map(ratio)),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}\n{}", self.machine, self.extent)?;
        self.write_rows(out)?;
        self.write_in_process(out)?;
        self.write_balances(out)?;
        self.write_memories(out)
    }
}

impl Report {
    fn write_rows(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rows.is_empty() {
            return Ok(());
        }
        let [case, shape, server, ratio] = ["case", "shape", "server", "÷ floor (CPU)"];
        writeln!(
            out,
            "\n{case:<17} {shape:>5} {server:<8} {} {ratio:>18}",
            SampleStats::TABLE_HEADER
        )?;
        for row in &self.rows {
            write_line(out, row, "floor", &row.floor, "1")?;
            write_line(out, row, "tollgate", &row.tollgate, &row.ratio_to_floor.to_string())?;
        }
        Ok(())
    }

    fn write_in_process(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.in_process.is_empty() {
            return Ok(());
        }
        writeln!(out, "\n{:<17} {:>24}", "case", "in-process ns/decision")?;
        for InProcess { case, nanos_per_decision } in &self.in_process {
            writeln!(out, "{case:<17} {nanos_per_decision:>24.0}")?;
        }
        Ok(())
    }

    fn write_balances(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.balances.is_empty() {
            return Ok(());
        }
        writeln!(out, "\n{:>5} {:>6} {:>24}", "cores", "shape", "busiest core ÷ mean")?;
        for Balance { cores, connections, streams, max_to_mean } in &self.balances {
            let shape = format!("{connections}x{streams}");
            writeln!(out, "{cores:>5} {shape:>6} {:>24}", max_to_mean.to_string())?;
        }
        Ok(())
    }

    fn write_memories(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.memories.is_empty() {
            return Ok(());
        }
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let [keys, idle, full, each] = ["keys", "idle MiB", "full MiB", "B/key"];
        writeln!(out, "\n{:<15} {keys:>9} {idle:>9} {full:>9} {each:>7}", "rule")?;
        for Memory { rule, keys, idle_bytes, full_bytes, bytes_per_key } in &self.memories {
            let (idle, full) = (mebibytes(*idle_bytes), mebibytes(*full_bytes));
            writeln!(out, "{rule:<15} {keys:>9} {idle:>9.1} {full:>9.1} {bytes_per_key:>7.1}")?;
        }
        Ok(())
    }
}

fn write_line(
    out: &mut fmt::Formatter<'_>,
    row: &Row,
    server: &str,
    stats: &SampleStats,
    ratio: &str,
) -> fmt::Result {
    let shape = format!("{}x{}", row.connections, row.streams);
    writeln!(out, "{:<17} {shape:>5} {server:<8} {stats} {ratio:>18}", row.case)
}

#[cfg(test)]
mod tests {
    use tollgate_benches::measurement::Sample;

    use super::*;

    fn spread(median: f64, min: f64, max: f64) -> Spread {
        Spread { median, min, max }
    }

    fn sample(cpu_us_per_decision: f64) -> Sample {
        Sample { cpu_us_per_decision, ..Sample::default() }
    }

    #[test]
    fn ratio_is_computed_per_round() {
        // The second round is slow for both sides.
        let pairs = [(7.0, 7.7), (14.0, 15.4), (7.0, 8.4)]
            .map(|(floor, tollgate)| Pair { floor: sample(floor), tollgate: sample(tollgate) });
        let row = Row::new("case", Shape { connections: 8, streams: 16 }, &pairs);
        assert_eq!(row.ratio_to_floor, spread(1.1, 1.1, 1.2));
        assert!(row.tollgate.to_string().contains("8.40 (7.70-15.40)"), "{}", row.tollgate);
    }
}
