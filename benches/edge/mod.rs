//! `bench-edge`: what it costs to forward a request, beside other proxies before the same upstream.
//!
//! Every proxy runs as a process with one worker, on loopback, in one run, interleaved; each adds
//! `X-Forwarded-For`, and logs nothing where its name does not say so. The driver and the upstream share the
//! machine with it, so that requests a second are an indication, and the proxy's own CPU per request is what
//! carries over. At the end, connections that only stay show what each takes. It does not keep results and does
//! not say whether they are good.

mod bare;
mod idle;
mod load;
mod nodes;
mod origin;
mod paired;
mod peers;
mod report;
mod servers;

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use tollgate_benches::machine::Machine;
use tollgate_benches::{pair, run};

use self::load::Load;
use self::report::{Found, Report, Row};
use self::servers::Fleet;

/// Connections of a proxy beside those that are asked for: kept ones to the upstream, and those about to end.
const OPEN_BESIDE: usize = 128;

/// Measures the edge beside nginx, HAProxy, Envoy, Traefik and Caddy, as far as they are there.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pair: pair::Options,
    /// Tollgate; default: the one built beside this program.
    #[arg(long, value_name = "PATH")]
    server_bin: Option<PathBuf>,
    /// Turns of each proxy. With `--against`, 9 are needed at least to see small differences.
    #[arg(long, default_value = "5")]
    rounds: u32,
    /// How long each turn takes.
    #[arg(long, default_value = "1", value_name = "SECONDS")]
    seconds: f64,
    /// Connections that ask all the time, one request after the other.
    #[arg(long, default_value = "32", value_name = "COUNT")]
    connections: usize,
    /// Connections that stay after one request, as far as the limit of open files allows. 0: none.
    #[arg(long, default_value = "10000", value_name = "COUNT")]
    idle: usize,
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

// One thread: the driver is one core's load, whatever the machine.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(address) = arguments.origin {
        return origin::serve(address).await;
    }
    if let [address, upstream] = arguments.bare[..] {
        return bare::serve(address, upstream).await;
    }
    let time_max = Duration::from_secs(arguments.timeout.get());
    if arguments.pair.against.is_some() {
        return run::run(paired::measure(arguments), time_max, arguments.json).await;
    }
    run::run(measure(arguments), time_max, arguments.json).await
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    // Read first: afterwards the load average tells of this run itself.
    let machine = Machine::read();
    // Before anything is started, which has the same limits.
    let staying = idle::possible(arguments.idle);
    // While they ask, each connection may have another one to the upstream.
    let open = staying.max(arguments.connections * 2) + OPEN_BESIDE;
    let fleet = servers::start(arguments.server_bin.as_deref(), open).await?;
    let length = Duration::try_from_secs_f64(arguments.seconds)?;
    let load = Load { connections: arguments.connections, length };
    let mut found: Vec<_> = fleet.cases.iter().map(Found::nothing).collect();
    for round in 0..arguments.rounds as usize {
        eprintln!("round {} of {}", round + 1, arguments.rounds);
        // Going last may be an advantage or not: nobody has it always.
        for turn in 0..fleet.cases.len() {
            let at = (turn + round) % fleet.cases.len();
            found[at].samples.push(load.run(&fleet.cases[at]).await?);
        }
    }
    if staying > 0 {
        eprintln!("{staying} connections that stay");
        measure_idle(&fleet, staying, &mut found).await?;
    }
    Ok(Report {
        machine,
        versions: fleet.versions,
        load,
        rounds: arguments.rounds,
        idle_wanted: arguments.idle,
        idle_connections: staying,
        composed: report::composed(&found),
        rows: Row::all(&found),
        absent: fleet.absent,
    })
}

/// Once for each process: its further cases have the same memory, and would find it grown already.
async fn measure_idle(fleet: &Fleet, count: usize, found: &mut [Found]) -> anyhow::Result<()> {
    for (at, case) in fleet.cases.iter().enumerate() {
        let known = fleet.cases[..at].iter().position(|earlier| earlier.pids == case.pids);
        found[at].idle = match known {
            Some(earlier) => found[earlier].idle,
            None => Some(idle::measure(case, count).await?),
        };
    }
    Ok(())
}
