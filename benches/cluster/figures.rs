//! Records a round's figures, their ratios to the single node, and the goals.

use super::cases::{Api, Case};
use crate::load::report::{Report, Summary};

/// The nodes that get the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The node that is no member of the cluster.
    Single,
    /// For each client the node that leads its group.
    Leaders,
    /// All nodes alike, regardless of the client.
    AllNodes,
}

pub(crate) const TARGETS: [(&str, Target); 3] =
    [("single", Target::Single), ("leaders", Target::Leaders), ("all nodes", Target::AllNodes)];

/// One reading. CPU time is per decision; it and memory are summed over the nodes.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) p999_ms: f64,
    pub(crate) cpu_us: f64,
    pub(crate) driver_cpu_us: f64,
    pub(crate) rss_mib: f64,
    pub(crate) failed_calls: f64,
    /// The figures that only a cluster has, by heading.
    pub(crate) cluster: Vec<(String, f64, Summary)>,
}

impl Figures {
    fn columns(&self) -> [(&'static str, f64, Summary); 8] {
        [
            ("decisions/s", self.per_second, Summary::Range),
            ("p50 ms", self.p50_ms, Summary::Median),
            ("p99 ms", self.p99_ms, Summary::Range),
            ("p99.9 ms", self.p999_ms, Summary::Median),
            ("CPU µs", self.cpu_us, Summary::Range),
            ("driver µs", self.driver_cpu_us, Summary::Median),
            ("RSS MiB", self.rss_mib, Summary::Median),
            ("failed calls", self.failed_calls, Summary::Max),
        ]
    }
}

/// `round` has the readings at full and at half load, in the order of [`TARGETS`].
pub(crate) fn record(case: &Case, round: &[[Figures; 2]], report: &mut Report) {
    for ((name, target), readings) in TARGETS.into_iter().zip(round) {
        for ((load, own), single) in ["full", "half"].into_iter().zip(readings).zip(&round[0]) {
            let labels = [("case", case.name), ("target", name), ("load", load)];
            let columns = own.columns().into_iter().zip(single.columns());
            for ((heading, value, summary), (_, single, _)) in columns {
                report.row("decisions", &labels).add(heading, value, summary);
                if target != Target::Single && single > 0.0 {
                    report.row("÷ single", &labels).add(heading, value / single, summary);
                }
            }
            for (heading, value, summary) in &own.cluster {
                report.row("members and logs", &labels).add(heading, *value, *summary);
            }
        }
        if target != Target::Single {
            let [full, half] = readings;
            let (rate, micros) = match case.api {
                Api::Rls => (60_000.0, 20.0),
                Api::Stream => (100_000.0, 12.0),
            };
            report
                .row("goals", &[("case", case.name), ("target", name)])
                .add("decisions/s", full.per_second, Summary::AtLeast(rate))
                .add("p99 ms at half load", half.p99_ms, Summary::AtMost(5.0))
                .add("CPU µs", full.cpu_us, Summary::AtMost(micros));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::cases::CASES;

    fn readings(rate: f64, cpu_us: f64) -> [Figures; 2] {
        [rate, rate / 2.0].map(|per_second| Figures {
            per_second,
            cpu_us,
            p99_ms: 4.0,
            ..Figures::default()
        })
    }

    #[test]
    fn shared_noise_cancels_out_of_ratios() {
        let mut report = Report::default();
        record(&CASES[0], &[readings(90_000.0, 6.0), readings(60_000.0, 15.0)], &mut report);
        // The second round lies in a slow spell.
        record(&CASES[0], &[readings(45_000.0, 12.0), readings(30_000.0, 30.0)], &mut report);
        let tables = &report.to_json()["tables"];
        assert_eq!(tables["÷ single"][0]["CPU µs"], json!({"median": 2.5, "min": 2.5, "max": 2.5}));
        assert_eq!(tables["decisions"][2]["decisions/s"]["median"], 45_000.0);
        let goals = ["decisions/s", "p99 ms at half load", "CPU µs"]
            .map(|heading| ["median", "is_met"].map(|key| &tables["goals"][0][heading][key]));
        assert_eq!(json!(goals), json!([[45_000.0, false], [4.0, true], [22.5, false]]));
        assert_eq!(tables["goals"].as_array().unwrap().len(), 1, "the single node has no goals");
    }
}
