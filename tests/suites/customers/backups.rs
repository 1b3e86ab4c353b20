//! Backups, restores and salvage, between single nodes and clusters.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup};

use super::{TIMEOUT, check, items, words};
use crate::cluster::LIMITS;
use crate::cluster::bootstrap::wait_logged;
use crate::cluster::consistency::expect_equal_replicas;

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  yearly: {by: [client], limit: 1000, window: year, metered: true}
  tokens: {by: [client], limit: 0, window: never}
  rate: {by: [client], rate: 1/d, burst: 5}
";

const CLIENTS: [&str; 6] = ["c0", "c1", "c2", "c3", "c4", "c5"];

/// A node on which each client has 7 credits, a total of 4, and no burst left.
async fn shop() -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).start().await?;
    node.run_json(&words("keys create --client c0"))?;
    for client in CLIENTS {
        node.run_json(&words(&top_up(client)))?;
        for (limit, hits) in [("tokens", 3), ("yearly", 4), ("rate", 5)] {
            ensure!(check(node.http_addr(), [limit, client], hits).await? == 200);
        }
    }
    Ok(node)
}

fn top_up(client: &str) -> String {
    format!("credits add tokens 10 --client {client} --id p1")
}

/// Checks the books, in which the first client has `first` credits. It repeats each top-up.
fn expect_books(run: impl Fn(&[&str]) -> anyhow::Result<Value>, first: u64) -> anyhow::Result<()> {
    for client in CLIENTS {
        let found = run(&words(&top_up(client)))?;
        ensure!(found["balance"] == if client == "c0" { first } else { 7 }, "{found}");
    }
    ensure!(super::used(&run(&words("usage --period all"))?)? == 24);
    ensure!(items(&run(&words("keys list"))?, "keys")?.len() == 1);
    Ok(())
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap_or_default()
}

async fn expect_refusal(node: &mut Tollgate, from: &[PathBuf], hint: &str) -> anyhow::Result<()> {
    let error = node.start_recovered(from).await.err().context("the node started")?;
    ensure!(format!("{error:#}").contains(hint), "no `{hint}` in {error:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_restores_an_intact_backup_once() -> anyhow::Result<()> {
    let mut node = shop().await?;
    let [file, cut, data] = ["backup", "cut", "data"].map(|name| [node.dir().join(name)]);
    let saved = node.run_json(&["backup", text(&file[0])])?;
    ensure!(saved["durable_counters"] == 12 && saved["other_counters"] == 6, "{saved}");
    ensure!(node.run_json(&["backup", "--verify", text(&file[0])])? == saved);
    ensure!(fs::metadata(&file[0])?.permissions().mode() & 0o077 == 0);
    ensure!(node.run_json(&["backup", text(&file[0])]).is_err(), "replaced a backup");
    let streamed = node.command_line()?.args(["backup", "-"]).output()?.stdout;
    fs::write(&cut[0], &streamed)?;
    node.run_json(&["backup", "--verify", text(&cut[0])])?;
    fs::write(&cut[0], &streamed[..streamed.len() - 1])?;
    ensure!(node.run_json(&["backup", "--verify", text(&cut[0])]).is_err());
    node.wait_events("backup_sent", 2).await?;
    ensure!(node.log().iter().any(|line| line["action"] == "backup_started"));
    ensure!(check(node.http_addr(), ["tokens", "c0"], 5).await? == 200);
    node.stop().await?;

    expect_refusal(&mut node, &cut, "cut short").await?;
    node.start_recovered(&file).await?;
    expect_books(|it| node.run_json(it), 7)?;
    ensure!(check(node.http_addr(), ["rate", "c1"], 1).await? == 429);
    ensure!(check(node.http_addr(), ["tokens", "c0"], 1).await? == 200);
    node.kill()?;
    fs::write(data[0].join("restored"), "damaged")?;
    node.start_recovered(&file).await?;
    expect_books(|it| node.run_json(it), 6)?;
    node.stop().await?;

    fs::create_dir(data[0].join("restoring"))?;
    expect_refusal(&mut node, &[], "--recover-from").await?;
    node.start_recovered(&[data[0].join("replaced-1")]).await?;
    expect_books(|it| node.run_json(it), 2)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn salvage_saves_what_a_restore_refuses() -> anyhow::Result<()> {
    let mut node = shop().await?;
    let [file, data] = ["backup", "data"].map(|name| [node.dir().join(name)]);
    let mut salvage = node.command_line()?;
    salvage.args(["salvage", text(&data[0]), "--output", text(&file[0])]);
    ensure!(!salvage.output()?.status.success(), "read the files of a running node");
    node.stop().await?;
    fs::remove_dir_all(data[0].join("groups"))?;
    expect_refusal(&mut node, &data, "tollgate salvage").await?;
    let output = salvage.output()?;
    ensure!(String::from_utf8_lossy(&output.stdout).contains("group 0"), "{output:?}");
    node.start_recovered(&file).await?;
    node.wait_events("restored_with_loss", 1).await?;
    node.run_json(&words("keys create --client c0"))?;
    expect_books(|it| node.run_json(it), 7)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_grows_to_three_and_back() -> anyhow::Result<()> {
    let mut node = shop().await?;
    node.stop().await?;
    let keys = "  data_dir: data\n  durability: disk\n";
    let mut cluster = Cluster::start_with(keys, LIMITS, SECTIONS).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    let [data, file, copy] = ["data", "backup", "copy"].map(|name| cluster.dir().join(name));
    fs::remove_dir_all(&data)?;
    fs::rename(node.dir().join("data"), &data)?;
    ensure!(!cluster.launch("a")?.wait_exit(TIMEOUT).await?.success(), "ignored the node's data");
    cluster.start_recovered("a", &data).await?;
    cluster.start_all_again(&["b", "c"]).await?;
    cluster.wait_members(&NAMES).await?;
    expect_books(|it| cluster.run_json("c", it), 7)?;
    ensure!(cluster.run_json("b", &["backup", text(&file)])?["groups"] == 3);

    // `c` misses a change, and then has no quorum.
    cluster.stop("c").await?;
    cluster.wait_healthy().await?;
    cluster.run_json("a", &words("credits add tokens 1 --client c0 --id p2"))?;
    cluster.kill("b")?;
    ensure!(cluster.run_json("a", &["backup", text(&copy)]).is_err() && !copy.exists());
    cluster.kill("a")?;
    let mut waiting = cluster.launch("c")?;
    let saved = wait::until("a snapshot", TIMEOUT, async || {
        match cluster.run_json("c", &["cluster", "snapshot", text(&copy)]) {
            Ok(saved) => Probe::Ready(saved),
            Err(error) => Probe::NotYet(error.to_string()),
        }
    });
    ensure!(items(&saved.await?, "warnings")?.len() == 4);
    waiting.kill()?;

    let dirs = vec![data.join("c"), data.join("b")];
    for (sources, first) in [(vec![file], 7), (dirs, 8), (vec![copy], 7)] {
        node.start_recovered(&sources).await?;
        expect_books(|it| node.run_json(it), first)?;
        ensure!(check(node.http_addr(), ["rate", "c1"], 1).await? == 429);
        node.stop().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_file_never_discards_credits() -> anyhow::Result<()> {
    let mut cluster =
        Cluster::start_with("  durability: os\n  data_dir: data\n", LIMITS, SECTIONS).await?;
    cluster.node("a")?.run_json(&words(&top_up("c0")))?;
    expect_equal_replicas(&cluster).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    let file = fs::read_to_string(cluster.config_file("a"))?;
    let in_memory = file.replace("durability: os", "durability: memory").replace(SECTIONS, "");
    fs::write(cluster.config_file("memory"), in_memory)?;
    let process = cluster.launch_with_config("a", "memory")?;
    wait_logged(&process, "cluster_refused", "data/a/groups").await?;
    drop(process);

    fs::copy(cluster.config_file("memory"), cluster.config_file("a"))?;
    let process = cluster.launch_recovered("a", &cluster.dir().join("data/b"))?;
    wait_logged(&process, "cluster_refused", "`cluster.durability`").await?;
    drop(process);
    fs::write(cluster.config_file("a"), &file)?;

    fs::write(cluster.config_file("nested"), file.replace("data_dir: data", "data_dir: data/a"))?;
    let mut process = cluster.launch_with_config("a", "nested")?;
    ensure!(!process.wait_exit(TIMEOUT).await?.success());
    ensure!(process.log_tail().contains("`cluster.data_dir`"), "{}", process.log_tail());

    let renames = [("a", "d"), ("b", "e"), ("c", "f")];
    let mut launched = Vec::new();
    for (old, new) in renames {
        let mut file = fs::read_to_string(cluster.config_file(old))?;
        for (from, to) in renames {
            file = file.replace(&format!(" {from}: {{"), &format!(" {to}: {{"));
        }
        fs::write(cluster.config_file(new), file)?;
        launched.push(cluster.launch(new)?);
    }
    wait_logged(&launched[0], "cluster_refused", "data/a").await?;
    drop(launched);

    cluster.start_all_again(&NAMES).await?;
    let found = cluster.node("a")?.run_json(&words("credits add tokens 1 --client c0 --id p2"))?;
    ensure!(found["balance"] == 11, "{found}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_data_fences_a_restored_member() -> anyhow::Result<()> {
    let mut cluster =
        Cluster::start_with("  durability: os\n  data_dir: data\n", LIMITS, SECTIONS).await?;
    let [data, file] = ["data", "backup"].map(|name| cluster.dir().join(name));
    cluster.run_json("a", &words(&top_up("c0")))?;
    cluster.run_json("a", &["backup", text(&file)])?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    fs::remove_dir_all(data.join("a"))?;
    cluster.start_recovered("a", &file).await?;
    let http = cluster.node("a")?.addresses().http;
    for (name, status) in [("b", 200), ("c", 503)] {
        ensure!(!cluster.launch(name)?.wait_exit(TIMEOUT).await?.success());
        ensure!(check(http, ["tokens", "c0"], 1).await? == status, "after `{name}`");
    }
    wait_logged(cluster.node("a")?.process(), "member_unready", "--recover-from").await?;
    ensure!(!cluster.launch_recovered("b", &file)?.wait_exit(TIMEOUT).await?.success());

    // They have seen the restored cluster serve, so they do not resume in its absence.
    cluster.kill("a")?;
    for process in [cluster.launch("b")?, cluster.launch("c")?] {
        wait_logged(&process, "cluster_resuming", "all members").await?;
    }
    let mut restarted = cluster.launch("a")?;
    ensure!(check(startup::ready(&mut restarted).await?.http, ["tokens", "c0"], 1).await? == 503);
    for name in ["b", "c"] {
        fs::remove_dir_all(data.join(name))?;
    }
    drop(restarted);
    cluster.start_all_again(&NAMES).await?;
    ensure!(cluster.run_json("a", &words(&top_up("c0")))?["balance"] == 9);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_records_survive_a_forgotten_flag() -> anyhow::Result<()> {
    let sections = "providers: {keys: {api_key: {}}}
routes: [{id: open, match: {path: /}, auth: none}]";
    let mut cluster = Cluster::start_with_options(ClusterOptions {
        keys: "  data_dir: data\n  durability: memory\n",
        limits: LIMITS,
        sections,
        decide_keys: ", permissions: [agent]",
        ..ClusterOptions::default()
    })
    .await?;
    let [data, file] = ["data/a", "backup"].map(|name| cluster.dir().join(name));
    cluster.run_json("a", &["backup", text(&file)])?;
    cluster.run_json("a", &words("keys create --client c0"))?;
    expect_equal_replicas(&cluster).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    fs::remove_dir_all(&data)?;
    cluster.start_recovered("a", &file).await?;
    let node = cluster.node("a")?.addresses().decide;
    let keys = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let agent = Agent::start(cluster.dir(), "agent", &[node], keys, sections).await?;
    wait_verdict(&agent, 200).await?;
    for name in ["b", "c"] {
        ensure!(!cluster.launch(name)?.wait_exit(TIMEOUT).await?.success());
    }
    // The restored records may lack a block.
    wait_verdict(&agent, 503).await?;
    ensure!(cluster.run_json("a", &words("keys list")).is_err());
    cluster.kill("a")?;
    fs::remove_dir_all(&data)?;
    cluster.start_all_again(&NAMES).await?;
    ensure!(items(&cluster.run_json("a", &words("keys list"))?, "keys")?.len() == 1);
    wait_verdict(&agent, 200).await
}

async fn wait_verdict(agent: &Agent, expected: u16) -> anyhow::Result<()> {
    let address = agent.address("http")?;
    let headers = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/"),
        ("x-forwarded-for", "192.0.2.1"),
    ];
    wait::until(&format!("status {expected}"), TIMEOUT, async || {
        match http::get(address, "/auth/forward", &headers).await {
            Ok(response) if response.status == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}
