//! Cluster operations: membership changes, leadership transfer and recovery from majority loss.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::history::Outcome;
use tollgate_tests::http;
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

/// The timeout for lines that follow an answer.
const TIMEOUT: Duration = Duration::from_secs(20);

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfers_to_named_member() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    for name in NAMES {
        // Through any node.
        for node in cluster.nodes() {
            // On a busy machine, an election may follow the transfer at once.
            wait::until(&format!("a transfer to {name}"), TIMEOUT, async || {
                let output = node.run_json(&["cluster", "transfer", "1", name]);
                match (output, cluster.leader(1, "").await) {
                    (Ok(_), Ok(leader)) if leader == name => Probe::Ready(()),
                    other => Probe::NotYet(format!("{other:?}")),
                }
            })
            .await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_member_rejoins_only_after_add() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    let first = cluster.nodes().first().context("no node")?;
    first.remove_member("c").await?;
    cluster.stop("c").await?;
    cluster.wait_members(&["a", "b"]).await?;
    let refused = cluster.start_again("c").await.err().context("it came back unasked")?;
    ensure!(format!("{refused:#}").contains("tollgate cluster add c"), "{refused:#}");
    cluster.nodes().first().context("no node")?.run_json(&["cluster", "add", "c"])?;
    cluster.start_again("c").await?;
    cluster.wait_members(&NAMES).await?;
    history.calls.extend(Callers::new(&cluster, 2)?.run(check, 20).await?.calls);
    history.expect_counted(hits(&cluster, "costly")?)?;
    // Each change has its event, on whichever node made it; the last one no operator has made.
    // The removal and the invitation.
    wait_audit(&cluster, "cluster_changed", "socket:", 2).await?;
    let admitted = wait_audit(&cluster, "member_admitted", "node:c", 1).await?;
    let status = cluster.node("c")?.status()?;
    // The status has the ID in hexadecimal, the audit event in decimal.
    let id = u64::from_str_radix(status["id"].as_str().context("no ID")?, 16)?.to_string();
    ensure!(admitted.iter().any(|after| after.contains(&id)), "{id}: {admitted:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_share_shrinks_after_add() -> anyhow::Result<()> {
    let sections = format!(
        "{SECTIONS}  split: {{by: [client], limit: 6, window: 365d, on_unavailable: local}}\n"
    );
    let mut cluster = Cluster::start_with(&durability_keys("os"), LIMITS, &sections).await?;
    cluster.node("a")?.remove_member("c").await?;
    cluster.stop("c").await?;
    cluster.wait_members(&["a", "b"]).await?;
    // This process of `b` starts as one of two members.
    cluster.stop("b").await?;
    cluster.start_again("b").await?;
    cluster.node("a")?.run_json(&["cluster", "add", "c"])?;
    cluster.start_again("c").await?;
    cluster.wait_members(&NAMES).await?;
    cluster.kill("a")?;
    cluster.kill("c")?;
    let request = r#"{"subject": {"limit": {"name": "split", "values": {"client": "c"}}}}"#;
    let address = cluster.node("b")?.addresses().http;
    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.push(http::post(address, "/v1/check", &[], request).await?.status.as_u16());
    }
    ensure!(statuses == [200, 200, 429], "a third of 6 is 2: {statuses:?}");
    Ok(())
}

/// Waits until `who`'s audit events about c have `count` different `after` states.
/// Waits until `who`'s audit events about c have `count` different `after` states.
async fn wait_audit(
    cluster: &Cluster,
    action: &str,
    who: &str,
    count: usize,
) -> anyhow::Result<BTreeSet<String>> {
    let begins =
        |value: &Value, text: &str| value.as_str().is_some_and(|all| all.starts_with(text));
    wait::until(action, TIMEOUT, async || {
        let events = cluster.nodes().iter().flat_map(|node| events(node.process(), "audit"));
        let events = events.filter(|event| event["resource"] == "c" && event["action"] == action);
        let events = events.filter(|event| begins(&event["who"], who));
        let states: BTreeSet<_> = events.map(|event| event["after"].to_string()).collect();
        match states.len() >= count {
            true => Probe::Ready(states),
            false => Probe::NotYet(format!("{who}: {states:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counters_recover_from_last_node() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    // A response proves only that a majority has the hit. A report waits for its own replica.
    cluster.node("c")?.run_json(&["counters", "find", "costly"])?;
    cluster.kill("a")?;
    cluster.kill("b")?;
    let backup = cluster.dir().join("copy");
    let last = cluster.nodes().first().context("no node")?;
    last.run_json(&["cluster", "snapshot", &backup.display().to_string()])?;
    cluster.kill("c")?;
    cluster.start_recovered("c", &backup).await?;
    history.expect_counted(hits(&cluster, "costly")?)?;
    // It decides alone, for as long as that takes.
    let alone = Callers::new(&cluster, 1)?.run(check, 200).await?;
    ensure!(alone.count(Outcome::Allowed) == 200, "{} of 200", alone.count(Outcome::Allowed));
    history.calls.extend(alone.calls);
    // The others are new nodes of the new cluster.
    cluster.start_all_again(&["a", "b"]).await?;
    cluster.wait_members(&NAMES).await?;
    history.expect_counted(hits(&cluster, "costly")?)
}
