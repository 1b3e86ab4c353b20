//! `bench start`: the cost of restarting a single node with many API keys.
//!
//! The keys are imported, each of which is two records. Then the node shuts down gracefully, and
//! after that it is killed; each time it starts again. CPU time is until it is ready.

use std::fmt::Write as _;

use anyhow::ensure;
use clap::Parser;
use tollgate_tests::tollgate::Tollgate;

use crate::load::report::Report;
use crate::load::usage;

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
    /// Keys that the node has; may be repeated. A million do not fit beside its own records.
    #[arg(long, default_values_t = [0, 999_000])]
    keys: Vec<u64>,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    for keys in &arguments.keys {
        eprintln!("a node with {keys} keys");
        restart(*keys, report).await?;
    }
    Ok(())
}

async fn restart(keys: u64, report: &mut Report) -> anyhow::Result<()> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS);
    let mut node = node.file("pepper", PEPPER).file(KEYS_FILE, &csv(keys)?).start().await?;
    if keys > 0 {
        let file = node.dir().join(KEYS_FILE);
        let imported = node.command_line()?.args(["keys", "import"]).arg(file).output()?;
        ensure!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    }
    for (signal, is_graceful) in [("SIGTERM", true), ("SIGKILL", false)] {
        let before = usage::resident_mib(&[node.process().pid()])?;
        if is_graceful {
            node.stop().await?;
        } else {
            node.kill()?;
        }
        node.start_again().await?;
        let pid = node.process().pid();
        let (cpu, peak) = (usage::cpu_time(pid)?, usage::mib(usage::peak_bytes(pid)?));
        report
            .row("restarts", &[("keys", &keys.to_string()), ("after", signal)])
            .median("CPU s", cpu.as_secs_f64())
            .median("peak MiB", peak)
            .median("before MiB", before)
            .median("peak ÷ before", peak / before);
    }
    Ok(())
}

fn csv(keys: u64) -> anyhow::Result<String> {
    let mut text = String::from("key,client\n");
    for number in 1..=keys {
        let key = number.wrapping_mul(STEP);
        writeln!(text, "{key:016x}{number:016x},client-{number}")?;
    }
    Ok(text)
}
