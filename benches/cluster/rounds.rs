//! The measuring: in every round each case is asked of the node alone, of the leaders, and of all
//! nodes alike; each at full load, and then at half of the rate that was reached.
//!
//! A machine has slow spells; what all sides of a round meet alike cancels out in their ratio.

use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use tollgate_benches::callers::{Length, Pace};
use tollgate_benches::outcome::Outcome;
use tollgate_benches::picks::Order;
use tollgate_benches::reading::rotation;

use super::cases::{Api, Case, Question, Requests};
use super::doors::{self, Door, Share};
use super::nodes::Nodes;
use super::reading::{self, Figures, name};
use super::tenants;
use super::views::GROUPS;

/// Who is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Asked {
    /// The node that is no member of the cluster.
    Single,
    /// For each client the node that leads its group.
    Leaders,
    /// All nodes alike, whoever the client is.
    AllNodes,
}

pub(crate) const ASKED: [Asked; 3] = [Asked::Single, Asked::Leaders, Asked::AllNodes];

/// What was read of one case in one round.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) asked: Asked,
    pub(crate) full: Figures,
    /// At half of the rate of `full`.
    pub(crate) half: Figures,
}

/// All that the rounds need.
pub(crate) struct Bench {
    pub(crate) nodes: Nodes,
    /// One to each node of the cluster.
    pub(crate) doors: Vec<Door>,
    single: Door,
    tenants: Vec<String>,
    requests: Vec<(Question, Requests)>,
}

impl Bench {
    /// Connects to all nodes.
    pub(crate) async fn new(nodes: Nodes) -> anyhow::Result<Self> {
        let single = Door::open(nodes.single.process.address()).await?;
        let mut doors = Vec::new();
        for node in &nodes.cluster {
            doors.push(Door::open(node.process.address()).await?);
        }
        let door = doors.first().context("no node")?;
        let tenants = tenants::find(&nodes.cluster, door).await?;
        Ok(Self { nodes, doors, single, tenants, requests: Vec::new() })
    }

    /// Makes the requests of a case and sends each of them once, so that no reading makes buckets:
    /// what is measured is a key that comes back.
    pub(crate) async fn prepare(&mut self, case: &Case) -> anyhow::Result<()> {
        if self.requests.iter().any(|(question, _)| *question == case.question) {
            return Ok(());
        }
        let requests = Requests::of(case.question, &self.tenants);
        let pace = Pace::Answered(Length::Calls(requests.bodies.count()));
        for door in [Some(&self.single), self.doors.first()].into_iter().flatten() {
            let share = Share { door, order: Order::InTurn };
            doors::run(Api::Stream, &requests, &[share], pace, 0).await?;
        }
        self.requests.push((case.question, requests));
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
        for at in rotation(round, ASKED.len()) {
            let asked = ASKED[at];
            let sample = self.sample(case, asked, round, time).await;
            samples.push(sample.with_context(|| format!("{}, {asked:?}", case.name))?);
        }
        Ok(samples)
    }

    async fn sample(
        &self,
        case: &Case,
        asked: Asked,
        round: u32,
        time: Duration,
    ) -> anyhow::Result<Sample> {
        let requests = self.requests.iter().find(|(question, _)| *question == case.question);
        let (_, requests) = requests.context("a case that was not prepared")?;
        let shares = self.shares(case, asked).await?;
        let nodes = match asked {
            Asked::Single => std::slice::from_ref(&self.nodes.single),
            Asked::Leaders | Asked::AllNodes => &self.nodes.cluster,
        };
        let load = async |pace| -> anyhow::Result<Outcome> {
            Ok(doors::run(case.api, requests, &shares, pace, u64::from(round)).await?)
        };
        let full = reading::read(nodes, load(Pace::Answered(Length::Time(time)))).await?;
        let reached = full.get(name::RATE).copied().unwrap_or_default();
        let rate = Pace::Rate { per_second: (reached / 2.0) as u64, time };
        let half = reading::read(nodes, load(rate)).await?;
        Ok(Sample { asked, full, half })
    }

    async fn shares(&self, case: &Case, asked: Asked) -> anyhow::Result<Vec<Share<'_>>> {
        let order = Order::Drawn;
        if asked == Asked::Single {
            return Ok(vec![Share { door: &self.single, order }]);
        }
        if asked == Asked::AllNodes {
            return Ok(self.doors.iter().map(|door| Share { door, order }).collect());
        }
        let leaders = self.nodes.leaders().await?;
        let door = |leader: usize| self.doors.get(leader).context("a leader without a door");
        if case.question.is_hot {
            // The first client is in the first group.
            return Ok(vec![Share { door: door(leaders[0])?, order }]);
        }
        let of_group = |(group, leader): (usize, &usize)| {
            let order = Order::DrawnEvery { first: group as u64, step: GROUPS as u64 };
            Ok(Share { door: door(*leader)?, order })
        };
        leaders.iter().enumerate().map(of_group).collect()
    }
}
