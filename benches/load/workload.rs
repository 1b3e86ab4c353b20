//! A gRPC workload, and the rounds in which several servers get it in several shapes.

use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use prost::Message;

use super::bodies::Bodies;
use super::callers::{RUN_TIME_MAX, RunLength};
use super::drive::{ConnectionPool, RunSpec, Shape};
use super::measurement::Sample;
use super::method::Method;
use super::node::Binary;
use super::picker::Order;
use super::process::ServerProcess;
use super::report::Report;
use super::runner::{in_turn, is_selected, rounds, seconds};

/// Unmeasured calls on every new set of connections.
const WARM_UP: RunLength = RunLength::Calls(2_000);

/// With few connections 128 calls are in flight, as busy proxies have them; with 64 connections one
/// on each, where system calls dominate.
const SHAPES: [Shape; 4] = [
    Shape { connections: 2, streams: 64 },
    Shape { connections: 4, streams: 32 },
    Shape::PROXY,
    Shape { connections: 64, streams: 1 },
];

/// Requests, and the answer that each must get.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) method: Method,
    pub(crate) bodies: Arc<Bodies>,
    pub(crate) expected: Code,
}

impl Workload {
    pub(crate) fn new<M: Message>(
        method: Method,
        requests: impl IntoIterator<Item = M>,
        expected: Code,
    ) -> Self {
        Self { method, bodies: Arc::new(Bodies::encode(requests)), expected }
    }

    /// The same requests, for a floor that allows all of them.
    pub(crate) fn allowed(&self) -> Self {
        Self { expected: Code::Ok, ..self.clone() }
    }

    pub(crate) async fn connect(
        &self,
        server: &ServerProcess,
        shape: Shape,
    ) -> anyhow::Result<ConnectionPool> {
        ConnectionPool::connect(server.address(), self.method, shape).await
    }

    /// The whole response to the first request.
    pub(crate) async fn response<M: Message + Default>(
        &self,
        server: &ServerProcess,
    ) -> anyhow::Result<M> {
        let pool = self.connect(server, Shape::SERIAL).await?;
        pool.call_once(self.bodies.first(), RUN_TIME_MAX).await
    }

    /// Sends `calls` requests in order.
    pub(crate) async fn send(&self, pool: &ConnectionPool, calls: u64) -> anyhow::Result<()> {
        let work = RunSpec { order: Order::RoundRobin, ..self.random(RunLength::Calls(calls), 0) };
        pool.run(&work).await?.check(self.expected)
    }

    /// A run in random order, which is the same for every server in a round.
    pub(crate) fn random(&self, length: RunLength, round: u32) -> RunSpec {
        let bodies = Arc::clone(&self.bodies);
        RunSpec { bodies, order: Order::Random, length, seed: round.into(), time_max: RUN_TIME_MAX }
    }

    /// Returns new connections that have carried some calls.
    pub(crate) async fn warm_up(
        &self,
        server: &ServerProcess,
        shape: Shape,
        round: u32,
    ) -> anyhow::Result<ConnectionPool> {
        let pool = self.connect(server, shape).await?;
        pool.run(&self.random(WARM_UP, round)).await?.check(self.expected)?;
        Ok(pool)
    }

    pub(crate) async fn measure(
        &self,
        server: &ServerProcess,
        shape: Shape,
        length: RunLength,
        round: u32,
    ) -> anyhow::Result<Sample> {
        let pool = self.warm_up(server, shape, round).await?;
        Sample::measure(&[server.pid()], self.expected, pool.run(&self.random(length, round))).await
    }
}

/// One of the servers that are compared.
pub(crate) struct Side {
    pub(crate) name: &'static str,
    pub(crate) server: ServerProcess,
    pub(crate) workload: Workload,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// Readings of each server, case and connection shape.
    #[arg(long, default_value = "9")]
    pub(crate) rounds: NonZeroU32,
    /// Seconds of each reading.
    #[arg(long, default_value = "0.5", value_parser = seconds)]
    seconds: Duration,
    /// Calls of each reading, however long they take.
    #[arg(long, conflicts_with = "seconds")]
    calls: Option<NonZeroU64>,
    /// Only with this many connections; may be repeated.
    #[arg(long, value_name = "NUMBER", value_parser = ["2", "4", "8", "64"])]
    connections: Vec<String>,
    /// Worker threads of each server.
    #[arg(long, default_value = "1")]
    pub(crate) workers: NonZeroUsize,
    #[command(flatten)]
    pub(crate) binary: Binary,
}

impl Settings {
    pub(crate) fn length(&self) -> RunLength {
        self.calls.map_or(RunLength::Time(self.seconds), |calls| RunLength::Calls(calls.get()))
    }

    pub(crate) fn shapes(&self) -> impl Iterator<Item = Shape> {
        SHAPES
            .into_iter()
            .filter(|shape| is_selected(&self.connections, &shape.connections.to_string()))
    }

    pub(crate) fn describe(&self) -> String {
        let length = self.calls.map_or(format!("{:?}", self.seconds), |n| format!("{n} calls"));
        format!("{} rounds of {length}; {} worker(s) a server", self.rounds, self.workers)
    }

    /// Measures the sides in every shape, and relates each to those before it.
    pub(crate) async fn compare(
        &self,
        case: &str,
        sides: &[Side],
        report: &mut Report,
    ) -> anyhow::Result<()> {
        for round in rounds(case, self.rounds) {
            for shape in self.shapes() {
                let measure = async |Side { name, server, workload }: &Side| {
                    let sample = workload.measure(server, shape, self.length(), round).await;
                    sample.with_context(|| format!("{case}: {name}, {shape}"))
                };
                let samples = in_turn(round, sides, measure).await?;
                let shape = shape.to_string();
                for (at, sample) in samples.iter().enumerate() {
                    let labels = [("case", case), ("shape", &shape), ("server", sides[at].name)];
                    let row = report.row("over gRPC", &labels);
                    sample.record(row);
                    for (side, earlier) in sides.iter().zip(&samples[..at]) {
                        sample.record_ratio(row, side.name, earlier);
                    }
                }
            }
        }
        Ok(())
    }
}
