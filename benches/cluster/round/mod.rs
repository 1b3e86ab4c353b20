//! The cost of a Raft round, from a lone call to full load, where batches hide it.
//!
//! Every service gets the same question: one hit for one of many clients, under a limit that is
//! never reached.

mod allocations;
mod lines;
pub(crate) mod service;
pub(crate) mod stores;

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::Message as _;
use tollgate_tests::rls;

use self::service::{Connected, Load, Protocol, Service};
use super::nodes::{self, Nodes};
use crate::load::bodies::Bodies;
use crate::load::measurement::Sample;
use crate::load::method::{self, Method};
use crate::load::process::ServerProcess;
use crate::load::report::{Report, Summary};
use crate::load::runner::{self, in_turn};
use crate::load::usage;

/// The case's name in `bench cluster`.
pub(crate) const NAME: &str = "round";

/// The clients.
pub(crate) const KEYS: u32 = 100_000;

/// Hits an hour for each client.
pub(crate) const LIMIT: i32 = 1_000_000;

/// Envoy's protocol. An answer without a limit would mean that nothing was counted.
const RLS: Method = Method {
    code: |message| {
        let response = tollgate_proto::rls::RateLimitResponse::decode(message)?;
        let is_counted = response.statuses.first().is_some_and(|one| one.current_limit.is_some());
        Ok(if is_counted { response.overall_code() } else { Code::Unknown })
    },
    ..method::RLS
};

pub(crate) fn clients() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("client-{number}"))
}

/// The question in Envoy's protocol.
pub(crate) fn rls() -> Protocol {
    let request =
        |name: String| rls::request("tollgate", &[("limit", "hourly"), ("client", &name)]);
    Protocol::Grpc(RLS, Arc::new(Bodies::encode(clients().map(request))))
}

/// The services of one run. The first two are Tollgate's single node and its cluster.
#[derive(Default)]
pub(crate) struct Lineup {
    pub(crate) services: Vec<Service>,
    nodes: Vec<ServerProcess>,
}

impl Lineup {
    /// Starts a single node and three members of this binary.
    pub(crate) async fn add_nodes(
        &mut self,
        name: &str,
        binary: &Path,
        workers: NonZeroUsize,
        groups: usize,
    ) -> anyhow::Result<()> {
        let Nodes { single, cluster, .. } =
            Nodes::start(binary, workers, groups, &limits()).await?;
        self.add(format!("{name}, 1 node"), vec![single]);
        self.add(format!("{name}, 3 nodes"), cluster);
        Ok(())
    }

    /// Starts three members for each `durability` besides the default.
    pub(crate) async fn add_other_durabilities(
        &mut self,
        binary: &Path,
        workers: NonZeroUsize,
        groups: usize,
    ) -> anyhow::Result<()> {
        for durability in ["memory", "disk"] {
            let keys = format!("  durability: {durability}\n  data_dir: data\n");
            let cluster = nodes::start_cluster(binary, workers, groups, &limits(), &keys).await?;
            self.add(format!("Tollgate, 3 nodes, {durability}"), cluster);
        }
        Ok(())
    }

    fn add(&mut self, name: String, nodes: Vec<ServerProcess>) {
        self.services.push(Service {
            name,
            build: String::new(),
            addresses: nodes.iter().map(ServerProcess::address).collect(),
            pids: nodes.iter().map(ServerProcess::pid).collect(),
            protocol: rls(),
        });
        self.nodes.extend(nodes);
    }

    /// Measures every service at each of `loads`.
    pub(crate) async fn measure(
        &self,
        loads: &[Load],
        rounds: NonZeroU32,
        time: Duration,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let mut all = Vec::new();
        for service in &self.services {
            eprintln!("{}: a first call for each client", service.name);
            all.push(service.connect().await.context(service.name.clone())?);
            if !service.build.is_empty() {
                report.note(format!("{}: {}", service.name, service.build));
            }
        }
        for &load in loads {
            let title = format!("a decision, {load}");
            for round in runner::rounds(&title, rounds) {
                let read = async |one: &Connected<'_>| read(one, load, time, round).await;
                let readings = in_turn(round, &all, read).await?;
                for (service, reading) in self.services.iter().zip(&readings) {
                    let row = report.row(&title, &[("server", &service.name)]);
                    reading.sample.record(row);
                    reading.sample.record_ratio(row, "1 node", &readings[0].sample);
                    row.median(
                        "3 nodes ÷ this (p50)",
                        readings[1].sample.p50_us / reading.sample.p50_us,
                    );
                    row.median("TCP segments", reading.segments).median("wake-ups", reading.wakes);
                    row.add("MiB, files once", usage::distinct_mib(&service.pids)?, Summary::Max);
                }
            }
            for one in &all {
                let counted = allocations::per_call(&one.service.pids, one.run(load, time, 0));
                if let Some(count) = counted.await? {
                    let row = report.row(&title, &[("server", &one.service.name)]);
                    row.median("allocations", count);
                }
            }
        }
        Ok(())
    }
}

fn limits() -> String {
    format!("limits:\n  hourly: {{by: [client], rate: {LIMIT}/h, algorithm: fixed_window}}\n")
}

/// One service's figures in one round, for each decision.
struct Reading {
    sample: Sample,
    /// The segments of the whole machine, including the call and its response.
    segments: f64,
    wakes: f64,
}

async fn read(
    one: &Connected<'_>,
    load: Load,
    time: Duration,
    round: u32,
) -> anyhow::Result<Reading> {
    let Service { name, pids, .. } = one.service;
    let (segments, wakes, mut calls) = (usage::tcp_segments()?, usage::wake_ups(pids)?, 0.0);
    let run =
        async { one.run(load, time, round).await.inspect(|it| calls = it.completed() as f64) };
    Ok(Reading {
        sample: Sample::measure(pids, Code::Ok, run).await.context(name.clone())?,
        segments: usage::tcp_segments()?.saturating_sub(segments) as f64 / calls,
        wakes: usage::wake_ups(pids)?.saturating_sub(wakes) as f64 / calls,
    })
}
