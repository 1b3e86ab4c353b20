//! `bench start`: the cost of restarting a single node with many API keys.
//!
//! The keys are imported, each of which is two records. Then the node shuts down gracefully, and
//! after that it is killed; each time it starts again. CPU time is until it is ready.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::ensure;
use clap::Parser;
use serde::Serialize;
use tollgate_benches::machine::Machine;
use tollgate_benches::usage;
use tollgate_tests::tollgate::Tollgate;

/// Arbitrary: imported keys require a pepper.
const PEPPER: &str = "0123456789abcdef0123456789abcdef";

const SECTIONS: &str = "authorization: {api_keys: {peppers: [\"${file:pepper}\"]}}";

const KEYS_FILE: &str = "keys.csv";

/// An odd constant of no meaning: the fraction of the golden ratio. Keys are nowhere near each
/// other.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// Measures the CPU time and the memory of starts with many API keys.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Keys that the node has; may be repeated. Default: 0, 1000000.
    #[arg(long = "keys")]
    keys: Vec<u64>,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    machine: Machine,
    starts: Vec<Start>,
}

#[derive(Debug, Serialize)]
struct Start {
    keys: u64,
    /// How the process before it ended.
    after: &'static str,
    cpu: Duration,
    /// The most that was resident until it was ready.
    peak_bytes: u64,
    /// What was resident in the process before, which had the same keys.
    running_bytes: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let machine = Machine::read();
    let keys = if arguments.keys.is_empty() { vec![0, 1_000_000] } else { arguments.keys.clone() };
    let mut starts = Vec::new();
    for keys in keys {
        eprintln!("a node with {keys} keys");
        starts.extend(measure(keys).await?);
    }
    let report = Report { machine, starts };
    let table = table(&report)?;
    if arguments.json {
        eprint!("{table}");
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{table}");
    }
    Ok(())
}

async fn measure(keys: u64) -> anyhow::Result<[Start; 2]> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS);
    let mut node = node.file("pepper", PEPPER).file(KEYS_FILE, &csv(keys)?).start().await?;
    if keys > 0 {
        let file = node.dir().join(KEYS_FILE);
        let imported = node.command_line()?.args(["keys", "import"]).arg(file).output()?;
        ensure!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    }
    let running_bytes = usage::resident_bytes(node.process().pid())?;
    node.stop().await?;
    node.start_again().await?;
    let graceful = sample_start(&mut node, keys, "SIGTERM", running_bytes)?;
    let running_bytes = usage::resident_bytes(node.process().pid())?;
    node.kill()?;
    node.start_again().await?;
    Ok([graceful, sample_start(&mut node, keys, "SIGKILL", running_bytes)?])
}

fn sample_start(
    node: &mut Tollgate,
    keys: u64,
    after: &'static str,
    running_bytes: u64,
) -> anyhow::Result<Start> {
    let pid = node.process().pid();
    let (cpu, peak_bytes) = (usage::cpu_time(pid)?, usage::peak_bytes(pid)?);
    Ok(Start { keys, after, cpu, peak_bytes, running_bytes })
}

fn csv(keys: u64) -> anyhow::Result<String> {
    let mut text = String::from("key,client\n");
    for number in 1..=keys {
        let key = number.wrapping_mul(STEP);
        writeln!(text, "{key:016x}{number:016x},client-{number}")?;
    }
    Ok(text)
}

fn table(report: &Report) -> anyhow::Result<String> {
    let mut text = format!("{}\n\n", report.machine);
    text.push_str("    keys  after     CPU s  peak MiB  before MiB  peak ÷ before\n");
    for Start { keys, after, cpu, peak_bytes, running_bytes } in &report.starts {
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let (cpu, peak, before) =
            (cpu.as_secs_f64(), mebibytes(*peak_bytes), mebibytes(*running_bytes));
        let ratio = peak / before;
        writeln!(
            text,
            "{keys:>8}  {after:<7} {cpu:>7.2} {peak:>9.1} {before:>11.1} {ratio:>14.2}"
        )?;
    }
    Ok(text)
}
