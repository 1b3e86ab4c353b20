//! Reports are current and complete, or fail: in a partition, during a move, and beside a lost group.

use std::fs;
use std::sync::mpsc::{self, TryRecvError};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, ClusterOptions, SPARES};
use tollgate_tests::http::post;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::clocks::{CLIENTS, charge_all};
use super::{TIMEOUT, check, items, used, words};
use crate::cluster::LIMITS;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  monthly: {by: [client], limit: 1000, window: month, metered: true}
  per-user: {by: [client, user], limit: 1000, window: month, metered: true}";

const KEYS: &str = "  data_dir: data
  durability: os
  heartbeat_interval: 60ms
  election_timeout: 400ms
";

async fn start(options: ClusterOptions<'_>) -> anyhow::Result<Cluster> {
    let options = ClusterOptions { keys: KEYS, limits: LIMITS, sections: SECTIONS, ..options };
    let mut cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    charge_all(cluster.node("a")?.addresses().http, 1).await?;
    Ok(cluster)
}

/// Runs the commands at once, because each waits for a leader before it fails.
fn expect_refusals(cluster: &Cluster, name: &str, commands: &[&str]) -> anyhow::Result<()> {
    std::thread::scope(|scope| {
        let run = |command| scope.spawn(move || cluster.run_json(name, &words(command)));
        for thread in Vec::from_iter(commands.iter().copied().map(run)) {
            let result = thread.join().ok().context("a command panicked")?;
            ensure!(result.is_err() && format!("{result:?}").contains("Raft group"), "{result:?}");
        }
        Ok(())
    })
}

async fn first_success(cluster: &Cluster, name: &str, command: &str) -> anyhow::Result<Value> {
    wait::until(command, TIMEOUT, async || match cluster.run_json(name, &words(command)) {
        Ok(report) => Probe::Ready(report),
        Err(error) => Probe::NotYet(error.to_string()),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_member_reports_nothing_stale() -> anyhow::Result<()> {
    let mut cluster = start(ClusterOptions { has_links: true, ..Default::default() }).await?;
    cluster.links()?.isolate("c");
    let commands = [
        "clients list",
        "clients show acme",
        "keys list",
        "blocks list",
        "revocations list",
        "admin token list",
        "usage",
        "usage --period all",
        "counters find monthly",
        "counters top",
    ];
    expect_refusals(&cluster, "c", &commands)?;
    charge_all(cluster.node("a")?.addresses().http, 2).await?;
    cluster.run_json("a", &words("clients create acme"))?;
    cluster.links()?.heal();
    ensure!(items(&first_success(&cluster, "c", "clients list").await?, "clients")?.len() == 1);
    ensure!(
        used(&first_success(&cluster, "c", "usage --period all").await?)? == 2 * CLIENTS as u64
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_client_is_reported_beside_lost_group() -> anyhow::Result<()> {
    let mut cluster = start(ClusterOptions { has_spares: true, ..Default::default() }).await?;
    cluster.grow(&SPARES[..2]).await?;
    let status = cluster.node("c")?.status()?;
    let replicas = items(&status["groups"][1], "replicas")?.iter().filter_map(Value::as_str);
    replicas.filter(|name| *name != "c").take(2).try_for_each(|name| cluster.kill(name))?;
    expect_refusals(&cluster, "c", &["usage", "usage --period all", "counters find monthly"])?;

    let http = cluster.node("c")?.addresses().http;
    let mut number = 0;
    let client = wait::until("a client in a healthy group", TIMEOUT, async || {
        number += 1;
        let client = format!("new{number}");
        match check(http, ["monthly", &client], 7).await {
            Ok(200) => Probe::Ready(client),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    let usage = first_success(&cluster, "c", &format!("usage --client {client}")).await?;
    ensure!(usage["limits"][0]["hits"] == 7, "{usage}");
    let command = format!("usage --period all --client {client}");
    ensure!(used(&first_success(&cluster, "c", &command).await?)? == 7);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_complete_during_moves() -> anyhow::Result<()> {
    let mut cluster = start(ClusterOptions { has_spares: true, ..Default::default() }).await?;
    let (mut backup, file) = (cluster.command_line("a")?, cluster.dir().join("backup"));
    backup.args(["backup", "-o", "json"]).arg(&file);
    let (stop, stopped) = mpsc::channel::<()>();
    let backups = std::thread::spawn(move || {
        let mut complete = 0;
        while stopped.try_recv() == Err(TryRecvError::Empty) || complete == 0 {
            let output = backup.output()?;
            if output.status.success() {
                let saved: Value = serde_json::from_slice(&output.stdout)?;
                ensure!(saved["durable_counters"] == CLIENTS, "{saved}");
                fs::remove_file(&file)?;
                complete += 1;
            } else {
                // An election may outlast the command's patience.
                ensure!(stopped.try_recv() == Err(TryRecvError::Empty), "{output:?}");
            }
        }
        Ok(())
    });
    cluster.grow(&SPARES[..2]).await?;
    drop(stop);
    backups.join().ok().context("the backups panicked")?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_resume_after_a_group_starts_over() -> anyhow::Result<()> {
    let keys = KEYS.replace("durability: os", "durability: memory");
    let options = ClusterOptions { has_spares: true, keys: &keys, ..Default::default() };
    let mut cluster =
        Cluster::start_with_options(ClusterOptions { limits: LIMITS, ..options }).await?;
    cluster.grow(&SPARES[..1]).await?;
    let holders = cluster.node("a")?.status()?["groups"][1]["replicas"].clone();
    let is_holder = |name: &&str| holders.as_array().is_some_and(|all| all.contains(&json!(name)));
    let (holders, others): (Vec<_>, Vec<_>) = ["a", "b", "c", "d"].into_iter().partition(is_holder);
    // Each report adds an entry, so the old log is longer than the attempts below make the new one.
    for _ in 0..20 {
        first_success(&cluster, others[0], "usage --period all").await?;
    }
    for name in &holders {
        cluster.kill(name)?;
    }
    cluster.start_all_again(&holders).await?;
    let mut reports = (0..3).map(|_| cluster.run_json(others[0], &words("usage --period all")));
    ensure!(reports.any(|report| report.is_ok()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_values_keep_their_client() -> anyhow::Result<()> {
    let sections = "limits: {paths: {by: [user, client], limit: 9, window: month, metered: true}}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    for (user, client) in [
        ("ü".repeat(125), "acme"),
        ("ü".repeat(125), "bolt"),
        ("u\u{1e}client\u{1f}bolt".into(), "acme"),
    ] {
        let values = json!({"user": user, "client": client});
        let body = json!({"subject": {"limit": {"name": "paths", "values": values}}});
        ensure!(post(node.http_addr(), "/v1/check", &[], body.to_string()).await?.status == 200);
    }
    let export = node.run_json(&words("usage --period all --client acme"))?;
    ensure!(used(&export)? == 2 && export["totals"][0]["client"] == "acme", "{export}");
    Ok(())
}
