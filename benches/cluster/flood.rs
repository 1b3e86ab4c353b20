//! A flood of one client that is over its limit, at all nodes at once: its denials must cost the
//! cluster next to nothing.

use std::time::Duration;

use anyhow::{Context as _, bail};
use tollgate_benches::callers::{Pace, RunLength};
use tollgate_benches::outcome::Outcome;
use tollgate_benches::picker::Order;

use super::cases::{Api, Requests};
use super::clients::{self, Share};
use super::measurement::{delta, entries};
use super::rounds::Bench;
use super::status::ClusterViews;

/// Its name for `--case`.
pub(crate) const NAME: &str = "flood";

/// What the limit allows; as in `cases.rs`.
const LIMIT: u64 = 1_000;

/// Calls of each flood, as multiples of the limit.
pub(crate) const TIMES: [u64; 2] = [10, 100];

/// The result of one flood.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FloodResult {
    /// As a multiple of the limit.
    pub(crate) times: u64,
    pub(crate) allowed: u64,
    pub(crate) denied: u64,
    /// Entries that the logs grew by while the limit was spent.
    pub(crate) entries_spending: f64,
    /// And afterwards, when all was denied.
    pub(crate) entries_denying: f64,
    /// The time of the denials.
    pub(crate) took: Duration,
}

/// Floods once, with a key that was never used: as many calls as the limit allows, then the others.
pub(crate) async fn run(bench: &Bench, round: u32, times: u64) -> anyhow::Result<FloodResult> {
    let requests = Requests::single(NAME, NAME, format!("{times}-{round}"));
    let (spending, entries_spending) = send(bench, &requests, LIMIT).await?;
    let (denying, entries_denying) = send(bench, &requests, LIMIT * (times - 1)).await?;
    Ok(FloodResult {
        times,
        allowed: spending.ok + denying.ok,
        denied: spending.over + denying.over,
        entries_spending,
        entries_denying,
        took: denying.elapsed,
    })
}

/// Makes so many calls at all nodes; how many entries the logs grew by meanwhile.
async fn send(bench: &Bench, requests: &Requests, calls: u64) -> anyhow::Result<(Outcome, f64)> {
    let shares = bench.node_clients.iter().map(|node| Share { node, order: Order::Random });
    let shares: Vec<_> = shares.collect();
    let before = ClusterViews::fetch(&bench.nodes.cluster).await?;
    let pace = Pace::ClosedLoop(RunLength::Calls(calls));
    let outcome = clients::run(Api::Rls, requests, &shares, pace, 0).await.context(NAME)?;
    let after = ClusterViews::fetch(&bench.nodes.cluster).await?;
    if let Some(failure) = &outcome.first_failure {
        bail!("{NAME}: {} calls failed, the first of them: {failure}", outcome.failed);
    }
    Ok((outcome, delta(&before, &after, entries)))
}
