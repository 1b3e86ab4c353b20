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
const RAMP_UP: RunLength = RunLength::Time(Duration::from_millis(500));

/// Who gets the load, for which limit, and whose CPU counts.
struct Side<'a> {
    name: String,
    limit: &'static str,
    target: &'a ServerProcess,
    processes: Vec<&'a ServerProcess>,
}

#[derive(Clone, Copy)]
struct Sample {
    per_second: f64,
    cpu_us: f64,
    worker_us: f64,
    messages_per_thousand: f64,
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
                let one = |key| {
                    request("tollgate", &[("limit", sides[at].limit), ("user", &format!("{key}"))])
                };
                let bodies = Arc::new(Bodies::encode((0..keys).map(one)));
                let length = RunLength::Time(length);
                let load = Measurement { method: RLS, bodies, shape: SHAPE, length, round };
                samples[at].push(sample(nodes, &sides[at], &load).await?);
            }
        }
        for (side, own) in sides.iter().zip(&samples) {
            let spread = |figure: fn(&Sample) -> f64| Spread::from_values(own.iter().map(figure));
            let ratio = |figure: fn(&Sample) -> f64| {
                let pairs = own.iter().zip(&samples[0]);
                Spread::from_values(pairs.map(|(own, alone)| figure(own) / figure(alone)))
            };
            rows.push(RlsRow {
                keys,
                name: side.name.clone(),
                per_second: spread(|sample| sample.per_second),
                cpu_us: spread(|sample| sample.cpu_us),
                ratio: ratio(|sample| sample.cpu_us),
                worker_ratio: ratio(|sample| sample.worker_us),
                messages_per_thousand: spread(|sample| sample.messages_per_thousand),
            });
        }
    }
    Ok(rows)
}

async fn sample(nodes: &Nodes, side: &Side<'_>, load: &Measurement) -> anyhow::Result<Sample> {
    let cpu =
        || side.processes.iter().map(|one| usage::cpu_time(one.pid())).sum::<Result<Duration, _>>();
    let worker = || {
        let threads = usage::threads(side.target.pid(), "core-")?;
        anyhow::Ok(threads.into_iter().map(|(_, time)| time).sum::<Duration>())
    };
    // What the nodes have sent to a leader, themselves included.
    let batches = async || {
        anyhow::Ok(ClusterViews::fetch(&nodes.cluster).await?.gateway_total(|it| it.batches) as f64)
    };
    let (pool, mut work) = load.warm_up(side.target, Code::Ok).await?;
    let length = std::mem::replace(&mut work.length, RAMP_UP);
    check(&pool.run(&work).await?, Code::Ok)?;
    work.length = length;
    let (messages, before, worker_before) = (batches().await?, cpu()?, worker()?);
    let outcome = pool.run(&work).await?;
    let (cpu, worker) = (cpu()?.saturating_sub(before), worker()?.saturating_sub(worker_before));
    let messages = batches().await? - messages;
    check(&outcome, Code::Ok)?;
    let (calls, is_alone) = (outcome.completed() as f64, side.processes.len() == 1);
    Ok(Sample {
        per_second: outcome.per_second(),
        cpu_us: cpu.as_secs_f64() * 1e6 / calls,
        worker_us: worker.as_secs_f64() * 1e6 / calls,
        messages_per_thousand: if is_alone { 0.0 } else { messages * 1e3 / calls },
    })
}
