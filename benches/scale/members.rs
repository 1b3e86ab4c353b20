//! The CPU time of a decision, by the number of members and of their threads.

use std::time::Duration;

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tollgate_tests::cluster::{Cluster, ClusterOptions, Node, SPARES};
use tollgate_tests::rls::request;

use super::{Arguments, options, pids};
use crate::load::callers::{self, Pace, RUN_TIME_MAX, RunLength};
use crate::load::drive::{ConnectionPool, Shape};
use crate::load::method::RLS;
use crate::load::outcome::Outcome;
use crate::load::picker::Order;
use crate::load::report::Report;
use crate::load::runner::{self, in_turn};
use crate::load::usage;
use crate::load::workload::Workload;

const KEYS: u32 = 100_000;

/// The calls in flight at each member: of a busy one, and of one near its limit.
const CALLS: [usize; 2] = [64, 512];

/// Members that share two cores wait for them much longer than for a network.
const TIMERS: &str = "  election_timeout: 2s\n";

/// RLS connections to some members.
pub(super) struct Load {
    workload: Workload,
    pools: Vec<ConnectionPool>,
}

impl Load {
    /// Connects, and creates the counters.
    pub(super) async fn open(nodes: &[Node]) -> anyhow::Result<Self> {
        let one = |key| request("tollgate", &[("limit", "many"), ("client", &format!("{key}"))]);
        let workload = Workload::new(RLS, (0..KEYS).map(one), Code::Ok);
        let mut pools = Vec::new();
        for node in nodes {
            pools.push(ConnectionPool::connect(node.addresses().decide, RLS, Shape::PROXY).await?);
        }
        workload.send(pools.first().context("no node")?, KEYS.into()).await?;
        Ok(Self { workload, pools })
    }

    /// Runs `calls` callers at each member.
    pub(super) async fn run(&self, calls: usize, pace: Pace) -> anyhow::Result<Outcome> {
        let callers = (self.pools.iter().zip(0..)).flat_map(|(pool, seed)| {
            pool.callers(&self.workload.bodies, Order::Random, seed, calls)
        });
        let outcome = callers::run(callers, pace, RUN_TIME_MAX).await?;
        outcome.check(Code::Ok).map(|()| outcome)
    }

    /// The decisions per second, and the microseconds of CPU that each member spent on each.
    async fn cost(
        &self,
        cluster: &Cluster,
        calls: usize,
        length: Duration,
    ) -> anyhow::Result<(f64, Vec<f64>)> {
        let run = self.run(calls, Pace::ClosedLoop(RunLength::Time(length)));
        let (outcome, cpu) = usage::cpu_during(&pids(cluster), run).await?;
        let each = cpu.iter().map(|seconds| seconds * 1e6 / outcome.completed() as f64);
        Ok((outcome.per_second(), each.collect()))
    }
}

/// Nine members beside three, with the same calls in flight at each member.
pub(super) async fn compare_sizes(
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut sides = Vec::new();
    for spares in [&[][..], &SPARES] {
        let options = ClusterOptions { has_spares: true, keys: TIMERS, ..options(1) };
        let mut cluster = Cluster::start_with_options(options).await?;
        cluster.grow(spares).await?;
        sides.push((Load::open(cluster.nodes()).await?, cluster));
    }
    for calls in CALLS {
        for round in runner::rounds(&format!("{calls} calls a member"), arguments.rounds) {
            let cost = async |(load, cluster): &(Load, _)| {
                load.cost(cluster, calls, arguments.seconds).await
            };
            let costs = in_turn(round, &sides, cost).await?;
            for (per_second, each) in &costs {
                let (members, all) = (each.len(), each.iter().sum::<f64>());
                let labels =
                    [("calls a member", &*calls.to_string()), ("members", &members.to_string())];
                report
                    .row("RLS at all members, 3 replicas; CPU of all members", &labels)
                    .median("req/s", *per_second)
                    .range("CPU µs/decision", all)
                    .range("÷ three members", all / costs[0].1.iter().sum::<f64>())
                    .median("µs of the busiest member", each.iter().copied().fold(0.0, f64::max));
            }
        }
    }
    for node in sides.last().context("no cluster")?.1.nodes() {
        let share = stored_keys(node)? as f64 * 100.0 / f64::from(KEYS);
        report.row("nine members", &[]).range("% of the counters on a member", share);
    }
    Ok(())
}

/// The counters of which a member has a replica.
pub(super) fn stored_keys(node: &Node) -> anyhow::Result<u64> {
    let status = node.status()?;
    let groups = status["groups"].as_array().context("no groups")?.iter();
    Ok(groups.filter(|it| it["state"] != "remote").filter_map(|it| it["keys"].as_u64()).sum())
}

/// Three members with two workers beside three with one.
pub(super) async fn compare_workers(
    arguments: &Arguments,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut sides = Vec::new();
    for workers in [1, 2] {
        let options = ClusterOptions { keys: TIMERS, ..options(workers) };
        let cluster = Cluster::start_with_options(options).await?;
        sides.push((Load::open(cluster.nodes()).await?, cluster));
    }
    for round in runner::rounds("workers", arguments.rounds) {
        let sample = async |(load, cluster): &(Load, Cluster)| {
            let before = thread_times(cluster)?;
            let (_, each) = load.cost(cluster, CALLS[0], arguments.seconds).await?;
            let members = thread_times(cluster)?.into_iter().zip(before);
            let shares = members.map(|(after, before)| busiest_share(&after, &before));
            anyhow::Ok((each.iter().sum::<f64>(), shares.fold(0.0, f64::max)))
        };
        let samples = in_turn(round, &sides, sample).await?;
        for ((cpu, share), workers) in samples.iter().zip(["1", "2"]) {
            report
                .row("RLS at three members; CPU of all members", &[("workers", workers)])
                .range("CPU µs/decision", *cpu)
                .range("÷ one worker", cpu / samples[0].0)
                .range("% of a member in its busiest thread", share * 100.0);
        }
    }
    Ok(())
}

/// The CPU time of each member's lasting threads.
fn thread_times(cluster: &Cluster) -> anyhow::Result<Vec<Vec<(String, Duration)>>> {
    let of = |pid| Ok([usage::threads(pid, "cluster")?, usage::threads(pid, "core-")?].concat());
    pids(cluster).into_iter().map(of).collect()
}

fn busiest_share(after: &[(String, Duration)], before: &[(String, Duration)]) -> f64 {
    let used = after.iter().map(|(name, time)| {
        let earlier = before.iter().find(|(other, _)| other == name);
        time.saturating_sub(earlier.map_or(Duration::ZERO, |(_, time)| *time)).as_secs_f64()
    });
    used.clone().fold(0.0, f64::max) / used.sum::<f64>()
}
