//! A customer's latency at the edge, beside each [flood](tollgate_tests::flood).
//!
//! Every flood gets a new node. The customer opens a new connection for each request, and its body
//! is read by a limit. Its p99 is compared with that beside an ordinary flood, of requests like its
//! own.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tokio::runtime::{Builder, Runtime};
use tollgate_tests::flood::{Backends, Flood, Kind, MEMORY_BYTES, Sender, Site};
use tollgate_tests::process::Process;
use tollgate_tests::wait::{self, Probe};

use super::affinity::{self, CpuAffinity};
use super::reading::{self, Reading};
use super::{Arguments, spawn_at_lowest_priority};
use crate::load::callers::{self, Caller, Pace, RUN_TIME_MAX};
use crate::load::clock::Stopwatch;
use crate::load::report::{Report, Row};
use crate::load::usage;

const TITLE: &str = "a customer at the edge, beside a flood";

/// The customer's requests that may be in flight.
const CALLERS: usize = 16;

/// After a flood, the node's memory must be back within this time.
const RETURN_TIME_MAX: Duration = Duration::from_secs(60);

/// Memory counts as returned if the node has at most this much more than before the flood.
const RETAINED_BYTES_MAX: u64 = 20 << 20;

/// On their own thread, the upstreams' work for a flood does not queue before the customer's calls.
static UPSTREAMS: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build());

/// Runs one flood until the process is killed.
#[derive(Debug, clap::Parser)]
pub(crate) struct FloodArguments {
    edge: SocketAddr,
    #[arg(value_parser = parse_kind)]
    kind: Kind,
    #[arg(value_enum)]
    role: Role,
    key: String,
}

/// A [`Sender`] without its key.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Role {
    Customer,
    Stranger,
    Anonymous,
}

pub(super) fn parse_kind(name: &str) -> Result<Kind, String> {
    for kind in Kind::ALL {
        if format!("{kind:?}").eq_ignore_ascii_case(name) {
            return Ok(kind);
        }
    }
    Err(format!("the floods are {:?}", Kind::ALL))
}

pub(super) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let row = report.row(TITLE, &[("flood", "Ordinary"), ("from", "Customer")]);
    let ordinary = sample(arguments, Kind::Ordinary, Role::Customer, row).await?;
    let mut faults = Vec::new();
    for kind in Kind::ALL {
        let is_chosen = arguments.flood.is_empty() || arguments.flood.contains(&kind);
        if kind == Kind::Ordinary || !is_chosen {
            continue;
        }
        for role in [Role::Customer, Role::Stranger, Role::Anonymous] {
            let labels = [("flood", &*format!("{kind:?}")), ("from", &*format!("{role:?}"))];
            let row = report.row(TITLE, &labels);
            let checked = match sample(arguments, kind, role, row).await {
                Ok(beside) => {
                    row.median("p99 ÷ ordinary", beside.p99_ms / ordinary.p99_ms);
                    reading::check(&ordinary, &beside)
                }
                Err(error) => Err(error),
            };
            if let Err(error) = checked {
                faults.push(format!("{kind:?} from {role:?}: {error:#}"));
            }
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

async fn sample(
    arguments: &Arguments,
    kind: Kind,
    role: Role,
    row: &mut Row,
) -> anyhow::Result<Reading> {
    eprintln!("{kind:?} from {role:?}");
    affinity::reset();
    let upstreams = UPSTREAMS.as_ref().context("no runtime for the upstreams")?;
    let mut site = Site::start(upstreams.spawn(Backends::start()).await??).await?;
    let pid = site.node.process().pid();
    CpuAffinity::assign(pid, "edge-");
    site.check().await?;
    let before = usage::private_bytes(pid)?;
    let flood = spawn_flood(&site, kind, role).await?;
    let reading = run_customer(arguments, &site, pid, row).await?;
    site.check().await?;
    drop(flood);
    let peak = usage::peak_bytes(pid)?;
    row.median("peak MiB", usage::mib(peak));
    ensure!(peak < MEMORY_BYTES, "the node took {:.0} MiB", usage::mib(peak));
    row.median("memory back, s", time_of_return(pid, before).await?.as_secs_f64());
    Ok(reading)
}

struct Customer {
    edge: SocketAddr,
    key: String,
}

impl Caller for Customer {
    type Error = anyhow::Error;

    async fn call(&mut self, _: u64) -> anyhow::Result<Code> {
        Site::post(self.edge, "chat", self.key.clone()).await?;
        Ok(Code::Ok)
    }
}

async fn run_customer(
    arguments: &Arguments,
    site: &Site,
    pid: u32,
    row: &mut Row,
) -> anyhow::Result<Reading> {
    let time = Duration::from_secs(arguments.seconds);
    let callers =
        (0..CALLERS).map(|_| Customer { edge: site.edge, key: site.neighbour_key.clone() });
    let pace = Pace::OpenLoop { per_second: arguments.rate, time };
    let run = callers::run(callers, pace, time + RUN_TIME_MAX);
    let (outcome, cpu) = usage::cpu_during(&[pid], run).await?;
    let reading = super::record(&outcome, row);
    row.median("node cores", reading::cpu_shares(&cpu, outcome.elapsed)[0]);
    Ok(reading)
}

async fn time_of_return(pid: u32, before: u64) -> anyhow::Result<Duration> {
    let stopwatch = Stopwatch::start();
    wait::until("the memory's return", RETURN_TIME_MAX, async || match usage::private_bytes(pid) {
        Ok(bytes) if bytes <= before + RETAINED_BYTES_MAX => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?} bytes, from {before}")),
    })
    .await?;
    Ok(stopwatch.elapsed())
}

async fn spawn_flood(site: &Site, kind: Kind, role: Role) -> anyhow::Result<Process> {
    let role = format!("{role:?}").to_lowercase();
    let arguments = [site.edge.to_string(), format!("{kind:?}"), role, site.greedy_key.clone()];
    spawn_at_lowest_priority("flood", &arguments).await
}

pub(crate) async fn run(arguments: FloodArguments) -> anyhow::Result<()> {
    let sender = match arguments.role {
        Role::Customer => Sender::Customer(arguments.key),
        Role::Stranger => Sender::Stranger,
        Role::Anonymous => Sender::Anonymous,
    };
    let flood = Flood::start(arguments.edge, arguments.kind, &sender).context("no flood")?;
    flood.wait_for_full_strength().await?;
    println!("running");
    pending().await
}
