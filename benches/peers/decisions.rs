//! Measures every decision service in each round, and reports them beside Tollgate's node alone.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use serde::Serialize;
use tollgate_benches::callers::{self, Pace, RunLength};
use tollgate_benches::drive::{ConnectionPool, Order, Shape};
use tollgate_benches::machine::Machine;
use tollgate_benches::measurement::{
    RUN_TIME_MAX, Sample, SampleStats, check, cpu_ratio, rotation,
};
use tollgate_benches::spread::Spread;
use tollgate_benches::usage;

use super::messages::{self, KEYS};
use super::servers::{Peers, Target};
use crate::cluster::nodes::{Node, Nodes};

/// Over all addresses of a service; three nodes get as many each.
const SHAPE: Shape = Shape { connections: 9, streams: 16 };

/// The decision services of one run.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    machine: Machine,
    versions: BTreeMap<&'static str, String>,
    rounds: u32,
    length: Duration,
    rows: Vec<Row>,
    skipped: Vec<String>,
}

/// One service: rate and cost at saturation, latency at half of that rate.
#[derive(Debug, Serialize)]
struct Row {
    name: &'static str,
    #[serde(flatten)]
    stats: SampleStats,
    /// CPU per decision, divided by that of Tollgate's node alone in the same round.
    to_tollgate: Spread,
}

/// Measures this Tollgate, or the one built beside this program, and the peers that are there.
pub(super) async fn measure(
    binary: Option<&Path>,
    rounds: u32,
    length: Duration,
) -> anyhow::Result<Report> {
    // Read first: afterwards the load average includes this run itself.
    let machine = Machine::read();
    let built = std::env::current_exe()?.with_file_name("tollgate");
    let limits = messages::tollgate_limits();
    let nodes = Nodes::start(binary.unwrap_or(&built), NonZeroUsize::MIN, &limits).await?;
    let mut peers = Peers::start().await?;
    let bodies = Arc::new(messages::rls_requests());
    let tollgate = |name, nodes: &[Node]| Target {
        name,
        addresses: nodes.iter().map(|node| node.process.address()).collect(),
        pids: nodes.iter().map(|node| node.process.pid()).collect(),
        method: messages::RLS,
        bodies: Arc::clone(&bodies),
    };
    let alone = tollgate("Tollgate, 1 node", std::slice::from_ref(&nodes.single));
    let mut loads = Vec::new();
    let own = [alone, tollgate("Tollgate, 3 nodes", &nodes.cluster)];
    for target in own.into_iter().chain(peers.targets.drain(..)) {
        eprintln!("{}: a first call for each client", target.name);
        loads.push(Load::start(target).await?);
    }
    let mut samples = vec![Vec::new(); loads.len()];
    for round in 0..rounds {
        eprintln!("decisions: round {} of {rounds}", round + 1);
        // All at full load first, so that the readings of a ratio are close in time.
        let mut saturated = Vec::new();
        for at in rotation(round, loads.len()) {
            let pace = Pace::ClosedLoop(RunLength::Time(length));
            saturated.push((at, loads[at].run(pace, Order::Random, round).await?));
        }
        for (at, full) in saturated {
            let half = loads[at].run(full.half_load(length), Order::Random, round).await?;
            samples[at].push(full.with_latency_of(&half));
        }
    }
    let row = |(load, own): (&Load, &Vec<Sample>)| Row {
        name: load.target.name,
        stats: SampleStats::from_samples(own.iter().copied()),
        to_tollgate: cpu_ratio(own, &samples[0]),
    };
    let rows = loads.iter().zip(&samples).map(row).collect();
    Ok(Report { machine, versions: peers.versions, rounds, length, rows, skipped: peers.skipped })
}

/// The connections to one service.
struct Load {
    target: Target,
    pools: Vec<ConnectionPool>,
}

impl Load {
    /// Connects, and creates every client's counter.
    async fn start(target: Target) -> anyhow::Result<Self> {
        let shape = Shape { connections: SHAPE.connections / target.addresses.len(), ..SHAPE };
        let mut pools = Vec::new();
        for address in &target.addresses {
            pools.push(ConnectionPool::connect(*address, target.method, shape).await?);
        }
        let load = Self { target, pools };
        load.run(Pace::ClosedLoop(RunLength::Calls(KEYS.into())), Order::RoundRobin, 0).await?;
        Ok(load)
    }

    async fn run(&self, pace: Pace, order: Order, round: u32) -> anyhow::Result<Sample> {
        let Target { name, pids, bodies, .. } = &self.target;
        let each = SHAPE.connections * SHAPE.streams / self.pools.len();
        let seeded = self.pools.iter().zip(u64::from(round) << 8..);
        let callers = seeded.flat_map(|(pool, seed)| pool.callers(bodies, order, seed, each));
        let cpu = || pids.iter().map(|pid| usage::cpu_time(*pid)).sum::<Result<Duration, _>>();
        let before = cpu()?;
        let outcome = callers::run(callers, pace, RUN_TIME_MAX).await.context(*name)?;
        let used = cpu()?.saturating_sub(before);
        check(&outcome, Code::Ok).context(*name)?;
        let resident =
            pids.iter().map(|pid| usage::resident_bytes(*pid)).sum::<Result<u64, _>>()?;
        Ok(Sample::new(&outcome, used, resident))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, rounds, length, .. } = self;
        let versions: Vec<_> =
            self.versions.iter().map(|(name, version)| format!("{name} {version}")).collect();
        let Shape { connections, streams } = SHAPE;
        writeln!(out, "{machine}\nbeside: {}", versions.join(", "))?;
        writeln!(
            out,
            "{rounds} rounds of {length:?}; {connections} connections × {streams} calls, {KEYS} keys; \
             latency at half load; median (min-max)\n"
        )?;
        let [name, ratio] = ["", "÷ Tollgate, 1 node"];
        writeln!(out, "{name:<19} {} {ratio:>20}", SampleStats::TABLE_HEADER)?;
        for Row { name, stats, to_tollgate } in &self.rows {
            writeln!(out, "{name:<19} {stats} {:>20}", to_tollgate.to_string())?;
        }
        self.skipped.iter().try_for_each(|peer| writeln!(out, "skipped {peer}"))
    }
}
