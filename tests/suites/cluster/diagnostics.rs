//! Nodes on both sides of a cluster fault report it, in the log and in `status`.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::http;
use tollgate_tests::printed::has_values;
use tollgate_tests::process::Process;
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::bootstrap::wait_logged;
use crate::cluster::{LIMITS, SECTIONS};

/// The longest wait from a fault to its report: several probe rounds plus the peer timeout.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

/// How each configuration names the secret.
const SECRET_KEY: &str = "secret: \"${file:cluster.secret}\"";

/// A stopped cluster, to be restarted with faulty configuration.
async fn stopped_cluster() -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    Ok(cluster)
}

fn launch(cluster: &Cluster, names: &[&'static str]) -> anyhow::Result<Vec<Process>> {
    names.iter().map(|name| cluster.launch(name)).collect()
}

/// Waits until one problem in the node's status has all `values`.
/// Waits until one problem in the node's status has all `values`.
async fn wait_trouble(cluster: &Cluster, name: &str, values: &[&str]) -> anyhow::Result<Value> {
    let is_reported = |status: &Value| {
        let mut troubles = status["troubles"].as_array().into_iter().flatten();
        troubles.any(|one| has_values(&one.to_string(), values))
    };
    wait::until(&format!("{name} with {values:?}"), REPORT_TIMEOUT, async || {
        match cluster.run_json(name, &["status"]) {
            Ok(status) if is_reported(&status) => Probe::Ready(status),
            Ok(status) => Probe::NotYet(status.to_string()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_node_answers_status() -> anyhow::Result<()> {
    let cluster = stopped_cluster().await?;
    let _launched = launch(&cluster, &["a", "b"])?;
    let status = wait_trouble(&cluster, "a", &["waiting", "c"]).await?;
    ensure!(status["ready"] == false, "{status}");
    wait_trouble(&cluster, "b", &["`c`", "refused", "127.0.0.1"]).await?;
    let late = cluster.run_json("a", &["status", "--exit-code"]).err().context("it is healthy")?;
    ensure!(late.to_string().contains("exit status: 10"), "{late:#}");
    // What would change something is refused for the same reason.
    let early =
        cluster.run_json("a", &["cluster", "snapshot", "copy"]).err().context("it copied")?;
    ensure!(has_values(&early.to_string(), &["waiting", "c"]), "{early:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_report_secret_mismatch() -> anyhow::Result<()> {
    let cluster = stopped_cluster().await?;
    fs::write(cluster.dir().join("other.secret"), "the secret of another cluster")?;
    cluster.edit_config("c", SECRET_KEY, "secret: \"${file:other.secret}\"")?;
    let launched = launch(&cluster, &NAMES)?;
    for (process, (name, other)) in launched.iter().zip([("a", "c"), ("b", "c"), ("c", "a")]) {
        wait_logged(process, "peer_secret_refused", "127.0.0.1").await?;
        wait_trouble(&cluster, name, &[&format!("`{other}`"), "127.0.0.1", "cluster.secret"])
            .await?;
    }
    // Each side counts what it refused, and what it was refused, before it is a member of anything.
    for (process, other) in launched.iter().zip(["c", "c", "a"]) {
        wait_logged(process, "own_secret_refused", other).await?;
        wait_refusals(process, "by=\"node\",reason=\"secret\"").await?;
        wait_refusals(process, "by=\"peer\",reason=\"secret\"").await?;
    }
    let logged = events(&launched[0], "own_secret_refused");
    ensure!(logged.len() == 1, "{logged:?}");
    Ok(())
}

/// Waits until a process that is no member yet has counted refusals with these labels.
async fn wait_refusals(process: &Process, labels: &str) -> anyhow::Result<()> {
    let alive = events(process, "alive").pop().context("it does not live")?;
    let admin = alive["address"].as_str().context("no address")?.parse()?;
    let series = format!("tollgate_cluster_refused_total{{{labels}}}");
    wait::until(&series, REPORT_TIMEOUT, async || match http::get(admin, "/metrics", &[]).await {
        Ok(page) if page.metric(&series) > Some(0) => Probe::Ready(()),
        Ok(page) => Probe::NotYet(page.text().into_owned()),
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unresolvable_address_is_reported() -> anyhow::Result<()> {
    let cluster = stopped_cluster().await?;
    // Only one node's file is wrong, so it learns the right address once c runs.
    cluster.edit_config("a", " c: {address: \"127.0.0.1:", " c: {address: \"nobody.invalid:")?;
    let _first = launch(&cluster, &["a", "b"])?;
    wait_trouble(&cluster, "a", &["`c`", "nobody.invalid", "DNS"]).await?;
    let _last = launch(&cluster, &["c"])?;
    wait_trouble(&cluster, "a", &["`c`", "nobody.invalid", "127.0.0.1"]).await?;
    cluster.run_json("a", &["status", "--wait"])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_member_degrades_the_cluster() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    cluster.stop("a").await?;
    cluster.edit_config("a", "shutdown_delay: 0s", "shutdown_delay: 60s")?;
    cluster.start_again("a").await?;
    wait_member_state(&cluster, "up").await?;
    cluster.drain("a")?;
    wait_member_state(&cluster, "unready").await?;
    for name in NAMES {
        let status = cluster.run_json(name, &["cluster", "status", "--fail-on-degraded"]);
        ensure!(status.is_err_and(|error| error.to_string().contains("exit status: 10")), "{name}");
    }
    Ok(())
}

/// Waits until both other members show `a` in this state.
async fn wait_member_state(cluster: &Cluster, state: &str) -> anyhow::Result<()> {
    for name in ["b", "c"] {
        wait::until(&format!("a {state} at {name}"), REPORT_TIMEOUT, async || {
            match cluster.run_json(name, &["cluster", "status"]) {
                Ok(status) if status["members"][0]["state"] == state => Probe::Ready(()),
                Ok(status) => Probe::NotYet(status.to_string()),
                Err(error) => Probe::NotYet(format!("{error:#}")),
            }
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_survivor_suggests_recovery() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    // Even a node that leads nothing must notice that it has no peers.
    for group in 0..=3 {
        if cluster.leader(group, "nobody").await? == "c" {
            cluster.transfer(group, "a").await?;
        }
    }
    cluster.kill("a")?;
    wait_trouble(&cluster, "c", &["`a`", "127.0.0.1"]).await?;
    let degraded = cluster.run_json("c", &["cluster", "status", "--fail-on-degraded"]);
    ensure!(degraded.is_err_and(|error| error.to_string().contains("exit status: 10")));
    cluster.kill("b")?;
    let advice = "tollgate cluster snapshot";
    wait_trouble(&cluster, "c", &[advice]).await?;
    let late =
        cluster.run_json("c", &["cluster", "status", "--exit-code"]).err().context("whole")?;
    ensure!(late.to_string().contains("exit status: 10"), "{late:#}");
    // The advice comes with the first group that loses its leader, and the others follow.
    let admin = cluster.node("c")?.addresses().admin;
    for group in 0..=3 {
        let line = format!("tollgate_raft_has_leader{{group=\"{group}\"}} 0");
        http::wait_metric(admin, &line, REPORT_TIMEOUT).await?;
    }
    wait_logged(cluster.node("c")?.process(), "cluster_majority_lost", advice).await?;
    let dir = cluster.dir().join("copy").display().to_string();
    let copied = cluster.run_json("c", &["cluster", "snapshot", &dir])?;
    let next = format!("--node c --recover-from {dir}");
    ensure!(copied["now"].as_str().is_some_and(|now| now.contains(&next)), "{copied}");
    Ok(())
}
