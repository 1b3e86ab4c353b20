//! The report, as JSON and as a table. Goals are printed beside the results, but not evaluated.

use std::fmt;

use serde::Serialize;
use tollgate_benches::drive::Shape;
use tollgate_benches::machine::Machine;
use tollgate_benches::measurement::SampleStats;
use tollgate_benches::settings::BenchSettings;
use tollgate_benches::spread::Spread;

use super::api_keys::ApiKeyResult;
use super::cold_jwt::ColdJwtResult;
use super::in_process::InProcessResult;
use super::rounds::Round;
use super::servers::Side;

/// The target cost over gRPC, as a multiple of the floor.
const GOAL: f64 = 1.3;

/// All of one run.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) machine: Machine,
    #[serde(flatten)]
    pub(crate) extent: BenchSettings,
    pub(crate) rows: Vec<Row>,
    pub(crate) in_process: Vec<InProcessResult>,
    pub(crate) cold: Option<ColdJwtResult>,
    pub(crate) keys: Option<ApiKeyResult>,
}

/// One case in one shape. Ratios are of the CPU per decision, taken within each round.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    case: &'static str,
    connections: usize,
    streams: usize,
    floor: SampleStats,
    /// The floor server, returning Tollgate's response.
    writer: SampleStats,
    tollgate: SampleStats,
    writer_to_floor: Spread,
    tollgate_to_writer: Spread,
    tollgate_to_floor: Spread,
    goal_to_floor: f64,
}

impl Row {
    /// Sums the rounds up.
    pub(crate) fn from_rounds(case: &'static str, shape: Shape, rounds: &[Round]) -> Self {
        let ratio = |over: Side, under: Side| {
            let cpu = |round: &Round, side| round[side as usize].cpu_us_per_decision;
            Spread::from_values(rounds.iter().map(|round| cpu(round, over) / cpu(round, under)))
        };
        let stats =
            |side| SampleStats::from_samples(rounds.iter().map(move |round| round[side as usize]));
        Self {
            case,
            connections: shape.connections,
            streams: shape.streams,
            floor: stats(Side::Floor),
            writer: stats(Side::Writer),
            tollgate: stats(Side::Tollgate),
            writer_to_floor: ratio(Side::Writer, Side::Floor),
            tollgate_to_writer: ratio(Side::Tollgate, Side::Writer),
            tollgate_to_floor: ratio(Side::Tollgate, Side::Floor),
            goal_to_floor: GOAL,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}\n{}", self.machine, self.extent)?;
        self.write_rows(out)?;
        self.write_in_process(out)?;
        self.write_cold(out)?;
        self.keys.iter().try_for_each(|keys| write!(out, "\n{keys}"))
    }
}

impl Report {
    fn write_rows(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rows.is_empty() {
            return Ok(());
        }
        let [case, shape, server] = ["case", "shape", "server"];
        let [writer, floor, goal] = ["÷ writer (CPU)", "÷ floor (CPU)", "goal"];
        let head = SampleStats::TABLE_HEADER;
        writeln!(
            out,
            "\n{case:<11} {shape:>5} {server:<8} {head} {writer:>18} {floor:>18} {goal:>5}"
        )?;
        for row in &self.rows {
            let shape = format!("{}x{}", row.connections, row.streams);
            let mut line = |server: &str, stats: &SampleStats, ratios: [String; 3]| {
                let [writer, floor, goal] = ratios;
                let case = row.case;
                writeln!(
                    out,
                    "{case:<11} {shape:>5} {server:<8} {stats} {writer:>18} {floor:>18} {goal:>5}"
                )
            };
            let none = String::new;
            line("floor", &row.floor, [none(), "1".to_owned(), none()])?;
            let to_floor = row.writer_to_floor.to_string();
            line("writer", &row.writer, ["1".to_owned(), to_floor, none()])?;
            let ratios = [row.tollgate_to_writer, row.tollgate_to_floor].map(|one| one.to_string());
            let [writer, floor] = ratios;
            line("tollgate", &row.tollgate, [writer, floor, row.goal_to_floor.to_string()])?;
        }
        Ok(())
    }

    fn write_in_process(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.in_process.is_empty() {
            return Ok(());
        }
        let [case, nanos, goal] = ["case", "in-process ns/decision", "goal"];
        writeln!(out, "\n{case:<11} {nanos:>23} {goal:>6} {:>21}", "allocations/decision")?;
        for one in &self.in_process {
            let InProcessResult { case, nanos_per_decision, allocations_per_decision, .. } = one;
            let goal = one.goal_nanos.map(|goal| goal.to_string()).unwrap_or_default();
            writeln!(
                out,
                "{case:<11} {nanos_per_decision:>23.0} {goal:>6} {allocations_per_decision:>21}"
            )?;
        }
        Ok(())
    }

    fn write_cold(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(cold) = &self.cold else { return Ok(()) };
        let ColdJwtResult {
            nanos_per_decision,
            nanos_per_signature,
            ratio_to_signature,
            goal_ratio,
        } = cold;
        let [case, whole, raw] = ["case", "in-process ns/decision", "ns/signature alone"];
        let [ratio, goal] = ["÷ signature", "goal"];
        writeln!(out, "\n{case:<11} {whole:>23} {raw:>18} {ratio:>18} {goal:>5}")?;
        let (case, ratio) = (super::cold_jwt::NAME, ratio_to_signature.to_string());
        writeln!(
            out,
            "{case:<11} {nanos_per_decision:>23.0} {nanos_per_signature:>18.0} {ratio:>18} {goal_ratio:>5}"
        )
    }
}
