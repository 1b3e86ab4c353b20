//! RLS decisions at a node alone, at each node of a cluster, and at an agent.

use std::sync::Arc;
use std::time::Duration;

use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_benches::bodies::Bodies;
use tollgate_benches::drive::{RunLength, Shape};
use tollgate_benches::measurement::{Measurement, check, rotation};
use tollgate_benches::method::RLS;
use tollgate_benches::process::ServerProcess;
use tollgate_benches::spread::Spread;
use tollgate_benches::usage;
use tollgate_tests::rls::request;

use super::report::RlsRow;
use crate::cluster::nodes::Nodes;
use crate::cluster::status::ClusterViews;

const SHAPE: Shape = Shape { connections: 8, streams: 16 };
/// Each key is hot in both cases.
const KEYS: [u32; 2] = [1, 100];
/// Not measured: keys turn hot, and their slices grow to the demand.
const RAMP_UP: Duration = Duration::from_millis(500);
/// A side and the node alone take turns of this length. The speed of a shared machine drifts by more
/// within a second than the two differ.
const TURN: Duration = Duration::from_millis(100);

/// Who gets the load, for which limit, and whose CPU counts.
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
    let cluster: Vec<_> = nodes.cluster.iter().map(|node| &node.process).collect();
    let side =
        |name: &str, limit, target, processes| Side { name: name.into(), limit, target, processes };
    let (single, all) = (&nodes.single.process, [&cluster[..], &[agent]].concat());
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
    rounds: u32,
    length: Duration,
) -> anyhow::Result<Vec<RlsRow>> {
    let (sides, mut rows) = (sides(nodes, agent), Vec::new());
    for keys in KEYS {
        let mut samples = vec![Vec::new(); sides.len()];
        for round in 0..rounds {
            eprintln!("RLS, {keys} key(s): round {} of {rounds}", round + 1);
            for at in rotation(round, sides.len()) {
                let pair = [&sides[at], &sides[0]].map(|side| (side, load(side, keys, round)));
                samples[at].push(sample(nodes, &pair, length).await?);
            }
        }
        for (side, own) in sides.iter().zip(&samples) {
            let spread = |figure: fn(&Sample) -> f64| {
                Spread::from_values(own.iter().map(|[own, _]| figure(own)))
            };
            let ratio = |figure: fn(&Sample) -> f64| {
                Spread::from_values(own.iter().map(|[own, alone]| figure(own) / figure(alone)))
            };
            rows.push(RlsRow {
                keys,
                name: side.name.clone(),
                per_second: spread(|sample| sample.calls / sample.seconds),
                cpu_us: spread(Sample::cpu_us),
                ratio: ratio(Sample::cpu_us),
                worker_ratio: ratio(Sample::worker_us),
                messages_per_thousand: spread(|sample| sample.messages * 1e3 / sample.calls),
            });
        }
    }
    Ok(rows)
}

fn load(side: &Side<'_>, keys: u32, round: u32) -> Measurement {
    let one = |key| request("tollgate", &[("limit", side.limit), ("user", &format!("{key}"))]);
    let bodies = Arc::new(Bodies::encode((0..keys).map(one)));
    Measurement { method: RLS, bodies, shape: SHAPE, length: RunLength::Time(TURN), round }
}

/// Loads a side and the node alone in turns, for `length` each.
async fn sample(
    nodes: &Nodes,
    pair: &[(&Side<'_>, Measurement); 2],
    length: Duration,
) -> anyhow::Result<[Sample; 2]> {
    // What the nodes have sent to a leader, themselves included.
    let batches = async || {
        anyhow::Ok(ClusterViews::fetch(&nodes.cluster).await?.gateway_total(|it| it.batches) as f64)
    };
    let mut loads = Vec::new();
    for (side, load) in pair {
        loads.push(load.warm_up(side.target, Code::Ok).await?);
    }
    let (mut samples, mut messages) = ([Sample::default(); 2], 0.0);
    for length in [RAMP_UP, length] {
        (samples, messages) = ([Sample::default(); 2], batches().await?);
        for _ in 0..length.as_millis().div_ceil(TURN.as_millis()) {
            for (((side, _), (pool, work)), sum) in pair.iter().zip(&loads).zip(&mut samples) {
                let (cpu, worker) = (side.cpu()?, side.worker()?);
                let outcome = pool.run(work).await?;
                sum.cpu += side.cpu()?.saturating_sub(cpu);
                sum.worker += side.worker()?.saturating_sub(worker);
                check(&outcome, Code::Ok)?;
                sum.calls += outcome.completed() as f64;
                sum.seconds += outcome.completed() as f64 / outcome.per_second();
            }
        }
    }
    if pair[0].0.processes.len() > 1 {
        samples[0].messages = batches().await? - messages;
    }
    Ok(samples)
}
