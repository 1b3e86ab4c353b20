//! A flood of one client that is over its limit, at all nodes at once: its denials must cost the
//! cluster next to nothing.

use std::time::Duration;

use anyhow::{Context as _, bail};
use tollgate_benches::callers::{Length, Pace};
use tollgate_benches::outcome::Outcome;
use tollgate_benches::picks::Order;

use super::cases::{Api, Requests};
use super::doors::{self, Share};
use super::reading::{entries, grown};
use super::rounds::Bench;
use super::views::Views;

/// The name that `--case` knows it by.
pub(crate) const NAME: &str = "flood";

/// What the limit allows; as in `cases.rs`.
const LIMIT: u64 = 1_000;

/// Calls of each flood, as multiples of the limit.
pub(crate) const TIMES: [u64; 2] = [10, 100];

/// What one flood met.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flood {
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
pub(crate) async fn run(bench: &Bench, round: u32, times: u64) -> anyhow::Result<Flood> {
    let requests = Requests::of_one(NAME, NAME, format!("{times}-{round}"));
    let (spending, entries_spending) = ask(bench, &requests, LIMIT).await?;
    let (denying, entries_denying) = ask(bench, &requests, LIMIT * (times - 1)).await?;
    Ok(Flood {
        times,
        allowed: spending.ok + denying.ok,
        denied: spending.over + denying.over,
        entries_spending,
        entries_denying,
        took: denying.took,
    })
}

/// Makes so many calls at all nodes; how many entries the logs grew by meanwhile.
async fn ask(bench: &Bench, requests: &Requests, calls: u64) -> anyhow::Result<(Outcome, f64)> {
    let shares = bench.doors.iter().map(|door| Share { door, order: Order::Drawn });
    let shares: Vec<_> = shares.collect();
    let before = Views::of(&bench.nodes.cluster).await?;
    let pace = Pace::Answered(Length::Calls(calls));
    let outcome = doors::run(Api::Rls, requests, &shares, pace, 0).await.context(NAME)?;
    let after = Views::of(&bench.nodes.cluster).await?;
    if let Some(failure) = &outcome.first_failure {
        bail!("{NAME}: {} calls failed, the first of them: {failure}", outcome.failed);
    }
    Ok((outcome, grown(&before, &after, entries)))
}
