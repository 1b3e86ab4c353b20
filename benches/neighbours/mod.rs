//! `bench neighbours`: a caller's latency next to a noisy neighbour.
//!
//! An honest caller calls at a steady rate, first alone, then beside a greedy one on every listener
//! ([`greedy_client`]). The node's one worker has a core for itself and serves all with it; the
//! callers have the others, where the honest one goes first. So what the two figures differ by is
//! how the node shares its time. Where cores cannot be kept apart, the table says so. It ends with
//! an error if calls failed, or if the greedy caller made others wait too long.

mod affinity;
mod honest;
mod report;

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use tollgate_benches::machine::Machine;
use tollgate_benches::usage::cpu_time;
use tollgate_tests::greedy_client::{self, GreedyClient, Intensity, Listeners};
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use self::affinity::CpuAffinity;
use self::report::{CpuShares, Reading, Report};

/// A run that takes so much longer than its readings has gone wrong.
const EXTRA_TIME_MAX: Duration = Duration::from_secs(120);

/// The greedy caller's connections: active ones per activity, and idle ones per listener. The
/// latter are more than a client opens by accident, and fewer than the file limit.
const GREEDY_LOAD: Intensity = Intensity { callers: 6, silent: 200 };

/// How often the greedy caller reports its answers.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Measures what a steady caller waits at a node, alone and beside a greedy one.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Seconds of each of the two readings.
    #[arg(long, default_value = "60", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Calls of the honest caller a second.
    #[arg(long, default_value = "200", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    rate: u64,
    /// Print one JSON object; the table goes to standard error.
    #[arg(long)]
    json: bool,
    /// Be the greedy caller of the listeners decide, http, admin and edge until ended.
    #[arg(long, hide = true, num_args = 4)]
    greedy: Option<Vec<SocketAddr>>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    if let Some(listeners) = &arguments.greedy {
        return run_greedy(listeners).await;
    }
    let time_max = Duration::from_secs(2 * arguments.seconds) + EXTRA_TIME_MAX;
    // Whichever comes first, leaving here ends the node and the greedy caller.
    let report = tokio::select! {
        report = measure(arguments) => report?,
        () = tokio::time::sleep(time_max) => bail!("not done after {time_max:?}"),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminated.recv() => bail!("terminated"),
    };
    if arguments.json {
        eprint!("{report}");
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{report}");
    }
    report.check()
}

async fn measure(arguments: &Arguments) -> anyhow::Result<Report> {
    if cfg!(debug_assertions) {
        eprintln!("a debug build: good for trying this out, not for figures");
    }
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let node = Tollgate::builder().workers(1).edge("").limits("honest.yaml", honest::LIMITS);
    let mut node = node.sections(greedy_client::SECTION).start().await?;
    let places = CpuAffinity::assign(node.process().pid());
    let time = Duration::from_secs(arguments.seconds);
    // Connections, buckets and caches are there before anything counts.
    honest::run(&node, arguments.rate, Duration::from_secs(1)).await?;
    eprintln!("alone, {time:?}");
    let alone = sample(&mut node, None, arguments.rate, time).await?;
    let mut greedy = spawn_greedy(&node).await?;
    eprintln!("beside a greedy caller, {time:?}");
    let beside = sample(&mut node, Some(greedy.pid()), arguments.rate, time).await?;
    ensure!(greedy.exited()?.is_none(), "the greedy caller ended\n{}", greedy.log_tail());
    let responses = greedy.stdout().last(1).concat();
    Ok(Report { machine, places, alone, beside, greedy: responses })
}

async fn sample(
    node: &mut Tollgate,
    greedy: Option<u32>,
    rate: u64,
    time: Duration,
) -> anyhow::Result<Reading> {
    let pid = node.process().pid();
    let used = || -> anyhow::Result<[Duration; 3]> {
        let greedy = greedy.map(cpu_time).transpose()?.unwrap_or_default();
        Ok([cpu_time(pid)?, cpu_time(std::process::id())?, greedy])
    };
    let before = used()?;
    let outcome = honest::run(node, rate, time).await?;
    let cpu = CpuShares::between(before, used()?, outcome.elapsed);
    Ok(Reading::new(&outcome, cpu))
}

/// Starts the greedy caller as a lower-priority process.
async fn spawn_greedy(node: &Tollgate) -> anyhow::Result<Process> {
    let built = std::env::current_exe().context("the path of this program")?;
    let listeners = [node.decide_addr(), node.http_addr(), node.admin_addr(), node.edge_addr()?];
    let mut command = Command::new("nice");
    // The lowest priority, whatever this process has.
    command.args(["-n", "39"]).arg(built).args(["neighbours", "--greedy"]);
    command.args(listeners.map(|listener| listener.to_string()));
    let greedy = Process::start("the greedy caller", &mut command)?;
    // It is running once it reports responses.
    wait::until("a greedy caller", EXTRA_TIME_MAX, async || {
        if greedy.stdout().all().is_empty() {
            Probe::NotYet(greedy.log_tail())
        } else {
            Probe::Ready(())
        }
    })
    .await?;
    Ok(greedy)
}

async fn run_greedy(listeners: &[SocketAddr]) -> anyhow::Result<()> {
    let [decide, http, admin, edge] = *listeners else { bail!("--greedy takes four listeners") };
    let greedy = GreedyClient::start(Listeners { decide, http, admin, edge }, GREEDY_LOAD)?;
    let mut pace = tokio::time::interval(REPORT_EVERY);
    pace.tick().await;
    loop {
        pace.tick().await;
        let responses = greedy.completed().map(|(kind, count)| format!("{kind:?} {count}"));
        println!("{}", responses.join(", "));
    }
}
