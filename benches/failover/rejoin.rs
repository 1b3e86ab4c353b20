//! Measures a killed node's time to rejoin and serve, by key count.

use std::time::Duration;

use anyhow::Context as _;
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::cluster::Cluster;

use crate::load::clock::Stopwatch;
use crate::load::report::Report;

/// How often a node comes back, for each number of keys.
const ROUNDS: usize = 5;

/// Checks of one call: as many as it may have.
const BATCH: u64 = 1_000;

/// For a batch of new keys.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Fills the cluster with keys, then repeatedly kills and restarts a node.
pub(crate) async fn measure(
    cluster: &mut Cluster,
    keys: u64,
    report: &mut Report,
) -> anyhow::Result<()> {
    fill(cluster, keys).await?;
    let row = report.row("a killed node comes back", &[("keys", &keys.to_string())]);
    for _ in 0..ROUNDS {
        cluster.kill("c")?;
        let started = Stopwatch::start();
        cluster.start_again("c").await?;
        row.range("seconds until ready", started.elapsed().as_secs_f64());
    }
    Ok(())
}

/// Creates `keys` counters of the limit `many`.
pub(crate) async fn fill(cluster: &Cluster, keys: u64) -> anyhow::Result<()> {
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
    Ok(())
}
