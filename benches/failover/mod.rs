//! `bench failover`: how long a cluster is unavailable on node loss or leadership transfer, and how
//! long a rejoin takes.
//!
//! Three nodes run as child processes on loopback. Callers on the surviving nodes send sequential
//! requests for decisions of one group; the time without decisions is the longest time between two
//! answers.

mod gap;
pub(crate) mod rejoin;

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::Parser;
use tollgate_tests::cluster::{Cluster, ClusterOptions};

use self::gap::Event;
use crate::load::report::Report;

const LIMITS: &str = "domain: unused\ndescriptors: [{key: unused}]\n";

const SECTIONS: &str = "counter_store: {max_counters: 4000000, max_size: 1GiB}\n\
                        limits: {many: {by: [client], limit: 1000000000, window: 365d}}";

/// Measures the time without decisions when a node is killed or leadership is transferred, and the
/// time that a node needs to rejoin.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Repetitions of each event.
    #[arg(long, default_value = "20")]
    rounds: NonZeroU32,
    /// Keys that the cluster has when a node comes back; may be repeated.
    #[arg(long, default_values_t = [0, 100_000, 1_000_000])]
    keys: Vec<u64>,
    /// The cluster's `durability`.
    #[arg(long, default_value = "memory", value_parser = ["memory", "os", "disk"])]
    durability: String,
    /// Another binary, whose cluster gets each event too.
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let Arguments { rounds, keys, durability, against } = arguments;
    report.note(format!("{rounds} rounds of each event; durability: {durability}"));
    let settings = match durability.as_str() {
        "memory" => String::new(),
        durable => format!("  durability: {durable}\n  data_dir: data\n"),
    };
    let start = |binary| {
        let options = ClusterOptions { keys: &settings, binary, ..ClusterOptions::default() };
        Cluster::start_with_options(ClusterOptions {
            limits: LIMITS,
            sections: SECTIONS,
            ..options
        })
    };
    let other = against.as_deref().map(|binary| ("other", Some(binary)));
    for event in Event::ALL {
        for (name, binary) in std::iter::once(("this", None)).chain(other) {
            gap::measure(&mut start(binary).await?, name, event, *rounds, report).await?;
        }
    }
    for keys in keys {
        eprintln!("a node comes back to {keys} keys");
        rejoin::measure(&mut start(None).await?, *keys, report).await?;
    }
    Ok(())
}
