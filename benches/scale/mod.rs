//! `bench scale`: what more members, more cores and more counters cost a cluster.
//!
//! All members run as child processes on loopback and share the machine's cores, so the figures are
//! CPU time and memory, not throughput.

mod large;
mod members;

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use tollgate_tests::cluster::{Cluster, ClusterOptions};

use crate::load::report::Report;
use crate::load::runner::{self, is_selected, seconds};
use crate::load::usage;

const CASES: [&str; 4] = ["idle", "members", "threads", "large"];

const LIMITS: &str = "domain: unused\ndescriptors: [{key: unused}]\n";

/// Room for ten million counters in groups that fill unevenly.
const SECTIONS: &str = "counter_store: {max_counters: 11000000, max_size: 2GiB}\n\
                        limits: {many: {by: [client], limit: 1000000000, window: 365d}}";

/// Measures idle clusters, nine members beside three, the threads of a member, and a large store.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Readings of each case.
    #[arg(long, default_value = "5")]
    rounds: NonZeroU32,
    /// Seconds of each reading.
    #[arg(long, default_value = "2", value_parser = seconds)]
    seconds: Duration,
    /// Only this case; may be repeated.
    #[arg(long = "case", value_name = "NAME", value_parser = PossibleValuesParser::new(CASES))]
    cases: Vec<String>,
    /// The counters of the case `large`.
    #[arg(long, default_value = "10000000")]
    keys: u64,
    /// Another binary for the case `idle`.
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    report.note(format!("{} rounds of {:?}", arguments.rounds, arguments.seconds));
    for case in CASES.into_iter().filter(|case| is_selected(&arguments.cases, case)) {
        match case {
            "idle" => idle(arguments, report).await?,
            "members" => members::compare_sizes(arguments, report).await?,
            "threads" => members::compare_workers(arguments, report).await?,
            _ => large::measure(arguments, report).await?,
        }
    }
    Ok(())
}

fn options<'a>(workers: usize) -> ClusterOptions<'a> {
    ClusterOptions { limits: LIMITS, sections: SECTIONS, workers, ..ClusterOptions::default() }
}

fn pids(cluster: &Cluster) -> Vec<u32> {
    cluster.nodes().iter().map(|node| node.process().pid()).collect()
}

async fn idle(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let mut sides: Vec<(_, _, _, Option<&Path>)> = vec![
        ("1 worker", 1, "", None),
        ("2 workers", 2, "", None),
        ("2 workers, 24 groups", 2, "  groups: 24\n", None),
    ];
    sides.extend(arguments.against.as_deref().map(|it| ("other binary", 2, "", Some(it))));
    for (name, workers, keys, binary) in sides {
        let options = ClusterOptions { keys, binary, ..options(workers) };
        let cluster = Cluster::start_with_options(options).await?;
        // The leaders spread in this time.
        tokio::time::sleep(arguments.seconds * 2).await;
        for _ in runner::rounds(name, arguments.rounds) {
            let wait = async {
                tokio::time::sleep(arguments.seconds).await;
                Ok(())
            };
            let ((), cpu) = usage::cpu_during(&pids(&cluster), wait).await?;
            let cores = cpu.iter().sum::<f64>() / arguments.seconds.as_secs_f64();
            report.row("three idle members", &[("members", name)]).range("millicores", cores * 1e3);
        }
    }
    Ok(())
}
