//! RLS decisions at a node alone, at each node of a cluster, and at an agent.

use std::num::NonZeroU32;
use std::time::Duration;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_tests::rls::request;

use crate::cluster::nodes::Nodes;
use crate::cluster::status::ClusterViews;
use crate::load::callers::RunLength;
use crate::load::drive::Shape;
use crate::load::method::RLS;
use crate::load::process::ServerProcess;
use crate::load::report::Report;
use crate::load::runner::{self, in_turn};
use crate::load::usage;
use crate::load::workload::Workload;

const TITLE: &str = "RLS, 8 connections × 16 calls; CPU of all processes";
/// Each key is hot in both cases.
const KEYS: [u32; 2] = [1, 100];
/// Not measured: keys turn hot, and their slices grow to the demand.
const RAMP_UP: Duration = Duration::from_millis(500);
/// A side and the node alone take turns of this length. The speed of a shared machine drifts by
/// more within a second than the two differ.
const TURN: Duration = Duration::from_millis(100);

/// The server under load, its limit, and the processes whose CPU time counts.
struct Side<'a> {
    name: String,
    limit: &'static str,
    target: &'a ServerProcess,
    processes: Vec<&'a ServerProcess>,
}

impl Side<'_> {
    fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(self.processes.iter().map(|one| usage::cpu_time(one.pid())).sum::<Result<_, _>>()?)
    }

    /// CPU time of the thread that answers calls, without heartbeats and renewals.
    fn worker(&self) -> anyhow::Result<Duration> {
        Ok(usage::threads(self.target.pid(), "core-")?.into_iter().map(|(_, time)| time).sum())
    }
}

/// The sum of one side's turns.
#[derive(Clone, Copy, Default)]
struct Sample {
    calls: f64,
    seconds: f64,
    cpu: Duration,
    worker: Duration,
    messages: f64,
}

impl Sample {
    fn cpu_us(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.calls
    }

    fn worker_us(&self) -> f64 {
        self.worker.as_secs_f64() * 1e6 / self.calls
    }
}

fn sides<'a>(nodes: &'a Nodes, agent: &'a ServerProcess) -> Vec<Side<'a>> {
    let cluster: Vec<_> = nodes.cluster.iter().collect();
    let side =
        |name: &str, limit, target, processes| Side { name: name.into(), limit, target, processes };
    let (single, all) = (&nodes.single, [&cluster[..], &[agent]].concat());
    let mut sides = vec![side("node alone", "exact", single, vec![single])];
    sides.push(side("cluster, exact", "exact", cluster[0], cluster.clone()));
    for (name, node) in crate::cluster::nodes::NAMES.into_iter().zip(&cluster) {
        sides.push(side(&format!("cluster, leased at {name}"), "leased", node, cluster.clone()));
    }
    sides.push(side("agent, exact", "exact", agent, all.clone()));
    sides.push(side("agent, leased", "leased", agent, all));
    sides
}

pub(super) async fn measure(
    nodes: &Nodes,
    agent: &ServerProcess,
    rounds: NonZeroU32,
    length: Duration,
    report: &mut Report,
) -> anyhow::Result<()> {
    let sides = sides(nodes, agent);
    for keys in KEYS {
        for round in runner::rounds(&format!("RLS, {keys} key(s)"), rounds) {
            let samples = in_turn(round, &sides, async |side| {
                sample(nodes, [side, &sides[0]], keys, round, length).await
            });
            for (side, [own, alone]) in sides.iter().zip(samples.await?) {
                report
                    .row(TITLE, &[("keys", &keys.to_string()), ("decided by", &side.name)])
                    .median("req/s", own.calls / own.seconds)
                    .range("CPU µs/decision", own.cpu_us())
                    .range("÷ node alone", own.cpu_us() / alone.cpu_us())
                    .median("worker only", own.worker_us() / alone.worker_us())
                    .median("batches to leaders/1000", own.messages * 1e3 / own.calls);
            }
        }
    }
    Ok(())
}

/// Loads a side and the node alone in turns, for `length` each.
async fn sample(
    nodes: &Nodes,
    pair: [&Side<'_>; 2],
    keys: u32,
    round: u32,
    length: Duration,
) -> anyhow::Result<[Sample; 2]> {
    // Batches that the nodes have sent to a leader, themselves included.
    let batches = async || {
        anyhow::Ok(ClusterViews::fetch(&nodes.cluster).await?.gateway_total(|it| it.batches) as f64)
    };
    let mut loads = Vec::new();
    for side in pair {
        let one = |key| request("tollgate", &[("limit", side.limit), ("user", &format!("{key}"))]);
        let workload = Workload::new(RLS, (0..keys).map(one), Code::Ok);
        let pool = workload.warm_up(side.target, Shape::PROXY, round).await?;
        loads.push((pool, workload.random(RunLength::Time(TURN), round)));
    }
    let (mut samples, mut messages) = ([Sample::default(); 2], 0.0);
    for length in [RAMP_UP, length] {
        (samples, messages) = ([Sample::default(); 2], batches().await?);
        for _ in 0..length.as_millis().div_ceil(TURN.as_millis()) {
            for ((side, (pool, work)), sum) in pair.iter().zip(&loads).zip(&mut samples) {
                let (cpu, worker) = (side.cpu()?, side.worker()?);
                let outcome = pool.run(work).await?;
                sum.cpu += side.cpu()?.saturating_sub(cpu);
                sum.worker += side.worker()?.saturating_sub(worker);
                outcome.check(Code::Ok)?;
                sum.calls += outcome.completed() as f64;
                sum.seconds += outcome.completed() as f64 / outcome.per_second();
            }
        }
    }
    if pair[0].processes.len() > 1 {
        samples[0].messages = batches().await? - messages;
    }
    Ok(samples)
}
