//! `bench edge`: the cost of forwarding a request, compared with other proxies in front of the same
//! upstream.
//!
//! Every proxy runs as a process with one worker, on loopback, in one run, interleaved; each adds
//! `X-Forwarded-For`, and logs nothing where its name does not say so. The driver and the upstream
//! share the machine with it, so that requests a second are an indication, and the proxy's own CPU
//! per request is what carries over. At the end, it measures memory per idle connection. It does
//! not keep results and does not say whether they are good.

mod bare_hyper;
mod idle;
mod load;
mod nodes;
mod origin;
mod other_proxies;
mod paired;
mod report;
mod servers;

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use tollgate_benches::machine::Machine;
use tollgate_benches::measurement::rotation;
use tollgate_benches::{pair, run};

use self::load::Load;
pub(crate) use self::report::Report;
use self::report::{CaseResult, Row};
use self::servers::Fleet;

/// Headroom for pooled upstream connections and closing ones.
const EXTRA_CONNECTIONS: usize = 128;

/// Measures the edge beside nginx, HAProxy, Envoy, Traefik and Caddy, as far as they are there.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pair: pair::Options,
    #[command(flatten)]
    options: Options,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
    /// Seconds after which the whole run fails.
    #[arg(long, default_value = "900", value_name = "SECONDS")]
    timeout: NonZeroU64,
    /// Be the upstream, and listen here: the run starts itself so.
    #[arg(long, hide = true)]
    origin: Option<SocketAddr>,
    /// Be a proxy that only forwards: listen here, and ask there.
    #[arg(long, hide = true, num_args = 2)]
    bare: Vec<SocketAddr>,
}

/// What is measured, and for how long.
#[derive(Debug, clap::Args)]
#[group(id = "edge")]
pub(crate) struct Options {
    /// Tollgate; default: the one built beside this program.
    #[arg(long, value_name = "PATH")]
    pub(crate) server_bin: Option<PathBuf>,
    /// Turns of each server. Many short ones even out a noisy machine better than a few long ones.
    #[arg(long, default_value = "15")]
    pub(crate) rounds: u32,
    /// How long each turn takes.
    #[arg(long, default_value = "0.2", value_name = "SECONDS")]
    pub(crate) seconds: f64,
    /// Clients of a proxy that ask all the time, one request after the other.
    #[arg(long, default_value = "32", value_name = "COUNT")]
    connections: usize,
    /// Connections that stay after one request, as far as the limit of open files allows. 0: none.
    #[arg(long, default_value = "10000", value_name = "COUNT")]
    idle: usize,
}

// One thread: the driver is one core's load, whatever the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(address) = arguments.origin {
        return origin::serve(address).await;
    }
    if let [address, upstream] = arguments.bare[..] {
        return bare_hyper::serve(address, upstream).await;
    }
    let time_max = Duration::from_secs(arguments.timeout.get());
    if arguments.pair.against.is_some() {
        return run::run(paired::measure(arguments), time_max, arguments.json).await;
    }
    run::run(measure(&arguments.options), time_max, arguments.json).await
}

/// Measures every proxy that is there.
pub(crate) async fn measure(arguments: &Options) -> anyhow::Result<Report> {
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    // Raise the limit first, so that child processes inherit it.
    let idle_count = idle::feasible_count(arguments.idle);
    // Under load, each connection may have another one to the upstream.
    let open = idle_count.max(arguments.connections * 2) + EXTRA_CONNECTIONS;
    let fleet = servers::start(arguments.server_bin.as_deref(), open).await?;
    let length = Duration::try_from_secs_f64(arguments.seconds)?;
    let load = Load { connections: arguments.connections, length };
    let mut results: Vec<_> = fleet.cases.iter().map(CaseResult::empty).collect();
    for round in 0..arguments.rounds {
        eprintln!("proxies: round {} of {}", round + 1, arguments.rounds);
        // All at full load first, so that the readings of a ratio are close in time.
        let mut saturated = Vec::new();
        for at in rotation(round, fleet.cases.len()) {
            saturated.push((at, load.saturate(&fleet.cases[at]).await?));
        }
        for (at, full) in saturated {
            let half = load.halve(&fleet.cases[at], &full).await?;
            results[at].samples.push(full.with_latency_of(&half));
        }
    }
    if idle_count > 0 {
        eprintln!("{idle_count} connections that stay");
        measure_idle(&fleet, idle_count, &mut results).await?;
    }
    Ok(Report {
        machine,
        versions: fleet.versions,
        load,
        rounds: arguments.rounds,
        idle_wanted: arguments.idle,
        idle_connections: idle_count,
        composed: report::composed(&results),
        rows: Row::all(&results),
        skipped: fleet.skipped,
    })
}

/// Once for each process: its further cases have the same memory, and would find it grown already.
async fn measure_idle(
    fleet: &Fleet,
    count: usize,
    results: &mut [CaseResult],
) -> anyhow::Result<()> {
    for (at, case) in fleet.cases.iter().enumerate() {
        let measured = fleet.cases[..at].iter().position(|earlier| earlier.pids == case.pids);
        results[at].idle = match measured {
            Some(earlier) => results[earlier].idle,
            None => Some(idle::measure(case, count).await?),
        };
    }
    Ok(())
}
