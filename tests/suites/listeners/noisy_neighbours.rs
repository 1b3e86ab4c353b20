//! A greedy caller fails nobody else's calls. Nothing is timed here; `cargo xtask bench neighbours`
//! measures latency.

use anyhow::{Context as _, ensure};
use tollgate_tests::greedy_client::{self, GreedyClient, Intensity, Listeners};
use tollgate_tests::tollgate::Tollgate;

use crate::listeners::honest_caller::HonestCaller;

/// Responses the greedy caller must get per kind of call.
const RESPONSES: u64 = 3;

/// Few, because others use this machine, too.
const INTENSITY: Intensity = Intensity { callers: 2, silent: 20 };

/// Honest calls, at most: far more than it takes.
const CALLS_MAX: usize = 100_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn greedy_caller_fails_no_calls() -> anyhow::Result<()> {
    // All share one core of the node.
    let node = Tollgate::builder().workers(1).edge("").sections(greedy_client::SECTION);
    let mut honest = HonestCaller::start(node).await?;
    let node = &honest.tollgate;
    let (decide, http, admin) = (node.decide_addr(), node.http_addr(), node.admin_addr());
    let at = Listeners { decide, http, admin, edge: node.edge_addr()? };
    let greedy = GreedyClient::start(at, INTENSITY)?;
    for call in 0..CALLS_MAX {
        let beside = || format!("call {call}, beside {:?}", greedy.completed());
        honest.expect_served().await.with_context(beside)?;
        let healthy = honest.tollgate.http_get("/healthcheck").await.with_context(beside)?;
        let ready = honest.tollgate.admin_get("/readyz").await.with_context(beside)?;
        ensure!(healthy.status == 200 && ready.status == 200, "{healthy:?} {ready:?}");
        // The greedy one is served as well: nobody is refused for asking much.
        if greedy.completed().iter().all(|(_, responses)| *responses >= RESPONSES) {
            return Ok(());
        }
    }
    anyhow::bail!("after {CALLS_MAX} calls it had {:?}", greedy.completed())
}
