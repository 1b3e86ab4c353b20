//! Memory and CPU per key in the local ledger, compared with a common concurrent map; and the
//! effect of a key flood on a full ledger.
//!
//! Every case runs in a process of its own, so that its memory is its own. Nothing is sent
//! anywhere.

mod baseline;
mod cases;
mod flood;

use std::process::Command;

use anyhow::ensure;
use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::load::report::Report;

/// Measures the local ledger: bytes and nanoseconds a key, and a flood against its bound.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Keys of each case
    #[arg(long, default_value_t = 1_000_000)]
    keys: u32,
    /// Random keys of the flood, against a bound of --keys
    #[arg(long, default_value_t = 10_000_000)]
    flood: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Fixed windows in the ledger.
    FixedWindow,
    /// Token buckets in the ledger.
    TokenBucket,
    /// Sliding windows of a limit of ten, with one hit each.
    SlidingWindow,
    /// The same counters and texts in a `DashMap`.
    Dashmap,
    /// A flood of one domain against the bound.
    Flood,
}

/// The figures that a case's process prints.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CaseStats {
    /// Keys that are held at the end.
    keys: usize,
    /// Bytes of the keys' printable texts, on average.
    text_bytes: f64,
    /// Growth of resident memory per key.
    bytes: f64,
    /// CPU of the first charge of a key, which makes its bucket.
    first_nanos: f64,
    /// CPU of a later charge, keys in random order.
    later_nanos: f64,
    notes: Vec<String>,
}

pub(crate) fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    for case in Case::value_variants().iter().filter_map(Case::to_possible_value) {
        let name = case.get_name();
        eprintln!("{name} …");
        let output = Command::new(std::env::current_exe()?)
            .args(["ledger-case", name, &arguments.keys.to_string(), &arguments.flood.to_string()])
            .output()?;
        ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
        let stats: CaseStats = serde_json::from_slice(&output.stdout)?;
        report
            .row("local ledger", &[("case", name)])
            .median("keys", stats.keys as f64)
            .median("B/key", stats.bytes)
            .median("text B/key", stats.text_bytes)
            .median("without text", stats.bytes - stats.text_bytes)
            .median("first ns", stats.first_nanos)
            .median("later ns", stats.later_nanos);
        for note in stats.notes {
            report.note(format!("{name}: {note}"));
        }
    }
    Ok(())
}

/// Runs one case in this process, and prints its figures.
pub(crate) fn run_case(case: Case, keys: u32, flood: u32) -> anyhow::Result<()> {
    let stats = match case {
        Case::Dashmap => baseline::run(keys)?,
        Case::Flood => flood::run(keys, flood)?,
        case => cases::run(case, keys)?,
    };
    println!("{}", serde_json::to_string(&stats)?);
    Ok(())
}
