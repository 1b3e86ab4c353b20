//! `bench lease`: what a decision costs with leases, in a client, a node and an agent.
//!
//! Beside them stand `governor` in this process, a node alone, and the same cluster deciding exactly.

mod in_process;
mod report;
mod rls;

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Parser;
use tollgate_benches::clock::Stopwatch;
use tollgate_benches::machine::Machine;
use tollgate_benches::process::ServerProcess;
use tollgate_benches::spread::Spread;
use tollgate_benches::{node, run, usage};

use self::report::{AgentCost, Report};
use crate::cluster::nodes::Nodes;

/// Nothing is ever denied.
const LIMITS: &str = "limits:
  exact: {by: [user], limit: 4000000000, window: 365d}
  leased: {by: [user], limit: 4000000000, window: 365d, mode: auto}
";

/// Measures leased decisions beside `governor`, a node alone and an exact cluster.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Readings of each case.
    #[arg(long, default_value = "9")]
    rounds: NonZeroU32,
    /// Milliseconds of each reading.
    #[arg(long, default_value = "1000", value_parser = clap::value_parser!(u64).range(50..=60_000))]
    millis: u64,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let (rounds, length) = (arguments.rounds.get(), Duration::from_millis(arguments.millis));
    let time_max = (length + Duration::from_secs(2)) * rounds * 50;
    run::run(measure(rounds, length), time_max, arguments.json).await
}

async fn measure(rounds: u32, length: Duration) -> anyhow::Result<Report> {
    let (machine, binary) = (Machine::read(), std::env::current_exe()?.with_file_name("tollgate"));
    let nodes = Nodes::start(&binary, NonZeroUsize::MIN, LIMITS).await?;
    let addresses: Vec<_> = nodes.cluster.iter().map(|node| node.process.address()).collect();
    let idle_cluster_ms = idle_cpu(&nodes, rounds, length).await?;
    let in_process = in_process::measure(&addresses, rounds, length).await?;
    let files = tempfile::tempdir()?;
    let listed: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let config = format!(
        "agent: {{nodes: {listed:?}, address: \"127.0.0.1:0\", admin: {{address: \"127.0.0.1:0\"}}}}\n\
         telemetry: {{log_format: json}}\n{LIMITS}"
    );
    std::fs::write(files.path().join("agent.yaml"), config)?;
    let mut ready_ms = Vec::new();
    for _ in 0..rounds {
        let stopwatch = Stopwatch::start();
        let _agent = start_agent(&binary, files.path())?;
        ready_ms.push(stopwatch.elapsed().as_secs_f64() * 1e3);
    }
    let agent = start_agent(&binary, files.path())?;
    let idle_bytes = usage::resident_bytes(agent.pid())?;
    let rls = rls::measure(&nodes, &agent, rounds, length).await?;
    let (ready_ms, peak_bytes) =
        (Spread::from_values(ready_ms.into_iter()), usage::peak_bytes(agent.pid())?);
    let private_bytes = usage::private_bytes(agent.pid())?;
    Ok(Report {
        machine,
        rounds,
        idle_cluster_ms,
        in_process,
        rls,
        agent: AgentCost { ready_ms, idle_bytes, peak_bytes, private_bytes },
    })
}

/// Milliseconds of CPU in a second that the cluster takes without calls, mostly for heartbeats.
async fn idle_cpu(nodes: &Nodes, rounds: u32, length: Duration) -> anyhow::Result<Spread> {
    let each = || nodes.cluster.iter().map(|node| usage::cpu_time(node.process.pid()));
    let mut samples = Vec::new();
    for _ in 0..rounds {
        let before: Duration = each().sum::<Result<_, _>>()?;
        tokio::time::sleep(length).await;
        let used = each().sum::<Result<Duration, _>>()?.saturating_sub(before);
        samples.push(used.div_duration_f64(length) * 1e3);
    }
    Ok(Spread::from_values(samples.into_iter()))
}

fn start_agent(binary: &Path, files: &Path) -> anyhow::Result<ServerProcess> {
    let mut command = Command::new(binary);
    command.env_clear().env("TOLLGATE_ADMIN_SOCKET", files.join("agent.sock"));
    command.args(["agent", "--config"]).arg(files.join("agent.yaml"));
    Ok(node::launch(command)?)
}
