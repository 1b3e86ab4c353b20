//! The measurement loop: each round runs every case against the single node, the leaders and all
//! nodes, at full load and then at half the achieved rate.
//!
//! Machine slowdowns that affect a whole round cancel out in the ratios.

use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use tollgate_benches::callers::{Pace, RunLength};
use tollgate_benches::measurement::rotation;
use tollgate_benches::outcome::Outcome;
use tollgate_benches::picker::Order;

use super::cases::{Api, Case, Requests, Workload};
use super::clients::{self, NodeClient, Share};
use super::measurement::{self, Stats, name};
use super::nodes::Nodes;
use super::status::GROUPS;
use super::tenants;

/// Where requests are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    /// The node that is no member of the cluster.
    Single,
    /// For each client the node that leads its group.
    Leaders,
    /// All nodes alike, regardless of the client.
    AllNodes,
}

pub(crate) const TARGETS: [Target; 3] = [Target::Single, Target::Leaders, Target::AllNodes];

/// One case's measurements in one round.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) target: Target,
    pub(crate) full: Stats,
    /// At half of the rate of `full`.
    pub(crate) half: Stats,
}

/// All that the rounds need.
pub(crate) struct Bench {
    pub(crate) nodes: Nodes,
    /// One to each node of the cluster.
    pub(crate) node_clients: Vec<NodeClient>,
    single: NodeClient,
    tenants: Vec<String>,
    requests: Vec<(Workload, Requests)>,
}

impl Bench {
    /// Connects to all nodes.
    pub(crate) async fn new(nodes: Nodes) -> anyhow::Result<Self> {
        let single = NodeClient::open(nodes.single.process.address()).await?;
        let mut node_clients = Vec::new();
        for node in &nodes.cluster {
            node_clients.push(NodeClient::open(node.process.address()).await?);
        }
        let client = node_clients.first().context("no node")?;
        let tenants = tenants::find(&nodes.cluster, client).await?;
        Ok(Self { nodes, node_clients, single, tenants, requests: Vec::new() })
    }

    /// Builds a case's requests and sends each once, so that measurements hit only existing
    /// buckets.
    pub(crate) async fn prepare(&mut self, case: &Case) -> anyhow::Result<()> {
        if self.requests.iter().any(|(workload, _)| *workload == case.workload) {
            return Ok(());
        }
        let requests = Requests::new(case.workload, &self.tenants);
        let pace = Pace::ClosedLoop(RunLength::Calls(requests.bodies.count()));
        for client in [Some(&self.single), self.node_clients.first()].into_iter().flatten() {
            let share = Share { node: client, order: Order::RoundRobin };
            clients::run(Api::Stream, &requests, &[share], pace, 0).await?;
        }
        self.requests.push((case.workload, requests));
        Ok(())
    }

    /// One round of a case.
    pub(crate) async fn round(
        &self,
        case: &Case,
        round: u32,
        time: Duration,
    ) -> anyhow::Result<Vec<Sample>> {
        let mut samples = Vec::new();
        for at in rotation(round, TARGETS.len()) {
            let target = TARGETS[at];
            let sample = self.sample(case, target, round, time).await;
            samples.push(sample.with_context(|| format!("{}, {target:?}", case.name))?);
        }
        Ok(samples)
    }

    async fn sample(
        &self,
        case: &Case,
        target: Target,
        round: u32,
        time: Duration,
    ) -> anyhow::Result<Sample> {
        let requests = self.requests.iter().find(|(workload, _)| *workload == case.workload);
        let (_, requests) = requests.context("a case that was not prepared")?;
        let shares = self.shares(case, target).await?;
        let nodes = match target {
            Target::Single => std::slice::from_ref(&self.nodes.single),
            Target::Leaders | Target::AllNodes => &self.nodes.cluster,
        };
        let load = async |pace| -> anyhow::Result<Outcome> {
            Ok(clients::run(case.api, requests, &shares, pace, u64::from(round)).await?)
        };
        let full =
            measurement::measure(nodes, load(Pace::ClosedLoop(RunLength::Time(time)))).await?;
        let reached = full.get(name::RATE).copied().unwrap_or_default();
        let rate = Pace::OpenLoop { per_second: (reached / 2.0) as u64, time };
        let half = measurement::measure(nodes, load(rate)).await?;
        Ok(Sample { target, full, half })
    }

    async fn shares(&self, case: &Case, target: Target) -> anyhow::Result<Vec<Share<'_>>> {
        let order = Order::Random;
        if target == Target::Single {
            return Ok(vec![Share { node: &self.single, order }]);
        }
        if target == Target::AllNodes {
            return Ok(self
                .node_clients
                .iter()
                .map(|client| Share { node: client, order })
                .collect());
        }
        let leaders = self.nodes.leaders().await?;
        let client =
            |leader: usize| self.node_clients.get(leader).context("a leader without a door");
        if case.workload.is_hot {
            // The first client is in the first group.
            return Ok(vec![Share { node: client(leaders[0])?, order }]);
        }
        let of_group = |(group, leader): (usize, &usize)| {
            let order = Order::RandomStride { first: group as u64, step: GROUPS as u64 };
            Ok(Share { node: client(*leader)?, order })
        };
        leaders.iter().enumerate().map(of_group).collect()
    }
}
