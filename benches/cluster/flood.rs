//! A flood of one client that is over its limit, at all nodes at once: its denials must cost the
//! cluster next to nothing.

use anyhow::{Context as _, bail};

use super::bench::Bench;
use super::cases::{Api, Requests};
use super::clients::{self, Share};
use super::measurement::{delta, entries};
use super::status::ClusterViews;
use crate::load::callers::{Pace, RunLength};
use crate::load::outcome::Outcome;
use crate::load::picker::Order;
use crate::load::report::{Report, Summary};

/// The name for `--case`.
pub(crate) const NAME: &str = "flood";

/// The limit `flood` of `cases.rs`.
const LIMIT: u64 = 1_000;

/// Calls of each flood, as multiples of the limit.
pub(crate) const TIMES: [u64; 2] = [10, 100];

/// Floods once, with a key that was never used: as many calls as the limit allows, then the others.
pub(crate) async fn run(
    bench: &Bench,
    round: u32,
    times: u64,
    report: &mut Report,
) -> anyhow::Result<()> {
    let requests = Requests::single(NAME, NAME, format!("{times}-{round}"));
    let (spending, entries_spending) = send(bench, &requests, LIMIT).await?;
    let (denying, entries_denying) = send(bench, &requests, LIMIT * (times - 1)).await?;
    let denied = (spending.over + denying.over) as f64;
    let entries = entries_denying * 100.0 / denied.max(1.0);
    report
        .row(NAME, &[("requests", &(LIMIT * times).to_string())])
        .median("allowed", (spending.ok + denying.ok) as f64)
        .median("denied", denied)
        .range("denials/s", denied / denying.elapsed.as_secs_f64())
        .median("entries to spend the limit", entries_spending)
        .add("entries/100 denials", entries, Summary::AtMost(1.0))
        .add("in the worst round", entries, Summary::Max);
    Ok(())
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
