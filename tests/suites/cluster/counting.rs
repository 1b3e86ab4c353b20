//! Three nodes count as one: a limit of N is N over all of them, for Envoy and for native callers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Decide as _};
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, generic_key};
use tollgate_tests::history::Outcome;
use tollgate_tests::http;
use tollgate_tests::rls::{admitted, request};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::{Callers, node_client};
use crate::cluster::{LIMITS, SECTIONS};
use crate::telemetry::metrics_reference;

const METRICS_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn native_callers_share_one_limit() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let check = || Check::limit("shared").value("client", "everybody");
    let history = Callers::new(&cluster, 4)?.run(check, 50).await?;
    history.expect_shared(300)?;
    ensure!(history.count(Outcome::Allowed) == 300, "{}", history.count(Outcome::Allowed));
    ensure!(history.count(Outcome::Denied) == 300, "{}", history.count(Outcome::Denied));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envoy_shares_limit_across_nodes() -> anyhow::Result<()> {
    let name = "cluster::counting::envoy_shares_limit_across_nodes";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let upstream = Upstream::start().await?;
    let [a, b, c] = [0, 1, 2].map(|at| cluster.nodes()[at].addresses().decide);
    let route = Route::new("/").descriptor(&[generic_key("shared")]);
    let bootstrap = Bootstrap::new(a, upstream.address(), "edge").add_endpoint(b).add_endpoint(c);
    let envoy = Envoy::start(&binary, &bootstrap.failure_mode_deny().route(route)).await?;
    let (mut passed, mut refused) = (0, 0);
    for _ in 0..120 {
        match envoy.get("/", &[]).await?.status.as_u16() {
            200 => passed += 1,
            429 => refused += 1,
            other => anyhow::bail!("{other} after {passed} and {refused}"),
        }
    }
    ensure!((passed, refused) == (50, 70), "{passed} passed, {refused} were refused");
    ensure!(upstream.received() == 50, "{} arrived", upstream.received());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rls_callers_share_every_key() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut clients = Vec::new();
    for node in cluster.nodes() {
        clients.push(node.rls().await?);
    }
    for key in ["one", "two", "three", "four", "five"] {
        let mut passed = 0;
        for at in 0..210 {
            let client = &mut clients[at % NAMES.len()];
            let response = client.should_rate_limit(request("edge", &[("key", key)])).await?;
            passed += u32::from(admitted(response.get_ref())?);
        }
        ensure!(passed == 200, "{passed} of {key}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_agree_on_cluster_status() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut leaders = Vec::new();
    for node in cluster.nodes() {
        let status = node.status()?;
        ensure!(status["node"] == node.name(), "{status}");
        ensure!(status["members"].as_array().is_some_and(|members| members.len() == 3), "{status}");
        let groups = status["groups"].as_array().context("no groups")?.clone();
        ensure!(groups.len() == 4, "{status}");
        let reported = groups.iter().map(|group| group["leader"].to_string()).collect::<Vec<_>>();
        leaders.push(reported);
    }
    ensure!(leaders.windows(2).all(|pair| pair[0] == pair[1]), "{leaders:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_cluster_metrics_are_exported() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let is_of_cluster =
        |name: &&str| name.starts_with("tollgate_raft_") || name.starts_with("tollgate_cluster_");
    let documented: Vec<_> =
        metrics_reference::rows().map(|row| row[0]).filter(is_of_cluster).collect();
    ensure!(documented.len() > 20, "{documented:?}");
    for node in cluster.nodes() {
        // A member is ready before it has measured a round trip.
        let what = format!("all documented metrics of {}", node.name());
        let metrics = wait::until(&what, METRICS_TIMEOUT, async || {
            let metrics = match http::get(node.addresses().admin, "/metrics", &[]).await {
                Ok(response) => response.text().into_owned(),
                Err(error) => return Probe::Never(format!("{error:#}")),
            };
            let exported: Vec<_> =
                metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
            match documented.iter().find(|name| !exported.contains(name)) {
                Some(name) => Probe::NotYet(format!("{name} is missing")),
                None => Probe::Ready(metrics),
            }
        })
        .await?;
        metrics_reference::ensure_documented(&metrics)?;
    }
    Ok(())
}

/// Entries in the logs of all groups, those included that leaders write for themselves.
fn entries(cluster: &Cluster) -> anyhow::Result<u64> {
    let mut of_groups = BTreeMap::new();
    for node in cluster.nodes() {
        for group in node.status()?["groups"].as_array().context("no groups")? {
            let committed = group["committed_index"].as_u64().context("no index")?;
            let most = of_groups.entry(group["group"].to_string()).or_insert(0);
            *most = committed.max(*most);
        }
    }
    Ok(of_groups.values().sum())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denial_flood_writes_few_entries() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let check = || Check::limit("costly").value("client", "flood");
    let spent = node_client(&cluster.nodes()[0])?.check(&check().hits(1_000)).await?;
    ensure!(spent.allowed(), "{spent:?}");
    let before = entries(&cluster)?;
    // Ten times the limit and more, so that the ticks of leaders meanwhile are few beside it.
    let history = Callers::new(&cluster, 4)?.run(check, 1_000).await?;
    let cost = usize::try_from(entries(&cluster)? - before)?;
    let denied = history.count(Outcome::Denied);
    ensure!(denied == 12_000, "{denied} of 12000 were denied");
    ensure!(cost < denied / 100, "{cost} entries for {denied} denials");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_and_buckets_hold_cluster_wide() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let bucket = || Check::limit("bucket").value("client", "c");
    let history = Callers::new(&cluster, 2)?.run(bucket, 300).await?;
    history.expect_no_burst_over(50, 200.0)?;
    let slide = || Check::limit("slide").value("client", "c");
    let history = Callers::new(&cluster, 2)?.run(slide, 200).await?;
    history.expect_no_window_over(100, Duration::from_secs(2))?;
    ensure!(
        history.count(Outcome::Unknown) == 0,
        "unanswered: {}",
        history.count(Outcome::Unknown)
    );
    Ok(())
}
