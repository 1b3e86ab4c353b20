//! Starts at which the counters are empty: what was spent before is forgotten, and a limit says
//! whether it may be spent again.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::cluster::{Cluster, Node};
use tollgate_tests::http;
use tollgate_tests::rls::{self, RateLimitServiceClient, request};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::transport::Channel;

/// Far above the second after which a node reports.
const TIMEOUT: Duration = Duration::from_secs(20);

const STARTS: &str = "tollgate_cold_starts_total ";

/// Two limits of two hits, one with the given `initial_state`.
fn limits(initial_state: &str) -> String {
    format!(
        "
domain: d
descriptors:
  - {{key: lost, rate_limit: {{unit: year, requests_per_unit: 2}}}}
  - {{key: kept, rate_limit: {{unit: year, requests_per_unit: 2, initial_state: {initial_state}}}}}
"
    )
}

/// How many of three hits pass.
async fn admitted(mut client: RateLimitServiceClient<Channel>, key: &str) -> anyhow::Result<u32> {
    let mut admitted = 0;
    for _ in 0..3 {
        let response = client.should_rate_limit(request("d", &[(key, "x")])).await?.into_inner();
        admitted += u32::from(rls::admitted(&response)?);
    }
    Ok(admitted)
}

#[tokio::test]
async fn cold_start_mode_controls_restart() -> anyhow::Result<()> {
    let builder = Tollgate::builder().node("data_dir: off");
    let mut node = builder.limits("d.yaml", &limits("unused")).start().await?;
    for key in ["lost", "kept"] {
        ensure!(admitted(node.rls().await?, key).await? == 2, "{key} at first");
    }
    node.kill()?;
    node.replace_limits("d.yaml", &limits("exhausted"))?;
    node.start_again().await?;
    ensure!(admitted(node.rls().await?, "lost").await? == 2, "a fresh one is not open again");
    ensure!(admitted(node.rls().await?, "kept").await? == 0, "more than the limit of a year");
    let logged = node.wait_events("cold_start", 1).await?;
    ensure!(logged.len() == 1 && logged[0]["limits_spent"] == 1, "{logged:?}");
    let metrics = node.admin_get("/metrics").await?;
    ensure!(metrics.text().contains("tollgate_cold_starts_total 1\n"), "{}", metrics.text());
    // An operator's reset opens it.
    let found = node.run_json(&["counters", "find", "kept"])?;
    let key = found["counters"][0]["key"].as_str().with_context(|| found.to_string())?;
    node.run_json(&["counters", "reset", key, "--yes"])?;
    ensure!(admitted(node.rls().await?, "kept").await? == 2, "a reset did not open it");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_cold_starts_only_once() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&limits("exhausted"), "").await?;
    let started = async |cluster: &Cluster| -> anyhow::Result<u32> {
        let mut sum = 0;
        for node in cluster.nodes() {
            sum += starts(node).await?;
        }
        Ok(sum)
    };
    wait::until("the cold start", TIMEOUT, async || match started(&cluster).await {
        Ok(1) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    for node in cluster.nodes() {
        ensure!(admitted(node.rls().await?, "kept").await? == 0, "{} allows it", node.name());
    }
    let [first, .., last] = cluster.nodes() else { anyhow::bail!("no three nodes") };
    let found = first.run_json(&["counters", "find", "kept"])?;
    let key = found["counters"][0]["key"].as_str().with_context(|| found.to_string())?;
    first.run_json(&["counters", "reset", key, "--yes"])?;
    wait::until("the open limit", TIMEOUT, async || match last.rls().await {
        Ok(client) => match admitted(client, "kept").await {
            Ok(0) | Err(_) => Probe::NotYet("denied".to_owned()),
            Ok(admitted) => Probe::Ready(admitted),
        },
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await?;
    // What the wait has left.
    admitted(last.rls().await?, "kept").await?;
    // A rejoining node receives the counters, so there is no cold start.
    cluster.kill("b")?;
    cluster.start_again("b").await?;
    ensure!(admitted(cluster.node("b")?.rls().await?, "kept").await? == 0, "it forgot");
    ensure!(starts(cluster.node("b")?).await? == 0, "it began");
    Ok(())
}

/// The cold starts that a node has reported.
async fn starts(node: &Node) -> anyhow::Result<u32> {
    let page = http::get(node.addresses().admin, "/metrics", &[]).await?;
    let text = page.text();
    let count = text.lines().find_map(|line| line.strip_prefix(STARTS)).context("no figure")?;
    Ok(count.parse()?)
}
