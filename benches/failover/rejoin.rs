//! Measures a killed node's time to rejoin and serve, by key count.

use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use tollgate_benches::clock::Stopwatch;
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::cluster::Cluster;

/// How often a node comes back, for each number of keys.
const ROUNDS: usize = 5;

/// Checks of one call: as many as it may have.
const BATCH: u64 = 1_000;

/// For a batch of new keys.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Seconds from the start of the process until it was ready.
#[derive(Debug, Serialize)]
pub(crate) struct RejoinTimes {
    pub(crate) keys: u64,
    pub(crate) rounds: usize,
    pub(crate) median: f64,
    pub(crate) max: f64,
}

/// Fills the cluster with keys, then repeatedly kills and restarts a node.
pub(crate) async fn measure(cluster: &mut Cluster, keys: u64) -> anyhow::Result<RejoinTimes> {
    let node = cluster.nodes().first().context("no node")?;
    let endpoint = format!("http://{}", node.addresses().decide);
    let client = Client::builder().endpoint(endpoint).timeout(TIMEOUT).build()?;
    for first in (0..keys).step_by(BATCH as usize) {
        let check = |key: u64| Check::limit("many").value("client", key.to_string());
        let checks: Vec<_> = (first..keys.min(first + BATCH)).map(check).collect();
        for decision in client.check_batch(&checks).await? {
            let _ = decision?;
        }
    }
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        cluster.kill("c")?;
        let started = Stopwatch::start();
        cluster.start_again("c").await?;
        times.push(started.elapsed());
    }
    times.sort_unstable();
    let seconds = |at: usize| times[at].as_secs_f64();
    Ok(RejoinTimes { keys, rounds: ROUNDS, median: seconds(ROUNDS / 2), max: seconds(ROUNDS - 1) })
}
