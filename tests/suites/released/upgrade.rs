//! The manual's steps for an upgrade to this build and for a rollback, with data.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::history::Outcome;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::released::{Version, versions};
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http, startup};

use super::records::{summary, wait_everywhere};
use crate::admin::cluster_tokens::{
    ADMIN, WITH_TOKENS, create_token, edit_all, restart_all, wait_status,
};
use crate::cluster::LIMITS;
use crate::cluster::callers::{BackgroundLoad, Callers, TIMEOUT};
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;

/// `orders` is never spent, so that every call is counted; `slide` is spent all the time.
const SECTIONS: &str = "
limits:
  orders: {by: [client], limit: 1000000, window: 365d}
  slide: {by: [client], limit: 10, window: 2s, algorithm: sliding_window}
providers: {keys: {api_key: {}}}
";

/// Callers of each limit.
const CALLERS: usize = 4;

/// Calls before a node is replaced, and after the last one.
const CALLS: usize = 40;

/// One in this many calls may time out: earlier versions delay some during a leader change. None is
/// counted twice.
const CALLS_PER_TIMEOUT: usize = 40;

/// Far longer than a node takes to stop, or a cluster to raise its level.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// From this feature level on, a single node stores counters.
const LEVEL_OF_DURABLE_COUNTERS: u64 = 11;

const SINGLE_NODE: &str = "
node: {data_dir: data, drain_notice: 0s, workers: 1}
listeners:
  decide: {address: '127.0.0.1:0'}
  http: {address: '127.0.0.1:0'}
  admin: {address: '127.0.0.1:0', tokens_file: tokens.json}
telemetry: {log_format: json}
providers: {keys: {api_key: {}}}
";

const METERED: &str = "limits: {total: {by: [client], limit: 99, window: never, metered: true}}\n";

/// The line of `cluster` that keeps a rollback possible, with the key that the manual names.
fn pin(version: &Version) -> anyhow::Result<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations/upgrade.md");
    let page = fs::read_to_string(page)?;
    let (_, steps) = page.split_once("# Upgrade\n").context("no section on upgrades")?;
    let (_, step) = steps.split_once(". Set `cluster.").context("no step sets a key")?;
    let (key, _) = step.split_once('`').context("no key")?;
    Ok(format!("  {key}: {}\n", version.feature_level()?))
}

/// A retrying client for all nodes; each call has its own idempotency key.
fn client(cluster: &Cluster) -> anyhow::Result<Client> {
    let mut builder = Client::builder().timeout(TIMEOUT).retry_percent(100);
    for node in cluster.nodes() {
        builder = builder.endpoint(format!("http://{}", node.addresses().decide));
    }
    Ok(builder.build()?)
}

fn check(limit: &'static str) -> impl Fn() -> Check + Clone + Send + Sync + 'static {
    let number = Arc::new(AtomicU64::new(0));
    move || {
        let name = format!("{limit}-{}", number.fetch_add(1, Ordering::Relaxed));
        Check::limit(limit).value("client", "everybody").idempotency_key(name)
    }
}

/// Restarts one node after another with a binary.
async fn roll(
    cluster: &mut Cluster,
    binary: Option<&Path>,
    load: &BackgroundLoad,
) -> anyhow::Result<()> {
    cluster.set_binary(binary);
    for name in NAMES {
        load.wait_calls(CALLS).await?;
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
    }
    Ok(())
}

/// A member that does not resume from its files gets a new ID.
fn member_ids(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    cluster.nodes().iter().map(|node| Ok(node.status()?["id"].to_string())).collect()
}

async fn wait_level(cluster: &Cluster, level: u64) -> anyhow::Result<()> {
    wait::until(&format!("feature level {level}"), STEP_TIMEOUT, async || {
        match cluster.nodes()[0].status() {
            Ok(status) if status["feature_level"] == level => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

async fn upgrade_cluster(version: &Version, newest_level: u64) -> anyhow::Result<()> {
    let old = version.binary();
    let keys = durability_keys("disk");
    let plan = ClusterOptions {
        keys: &keys,
        limits: LIMITS,
        sections: SECTIONS,
        binary: Some(&old),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(plan).await?;
    let node = cluster.nodes().first().context("no node")?;
    let key = node.run_json(&["keys", "create", "--client", "acme"])?;
    let revocation = node.run_json(&[
        "revocations",
        "create",
        "--issuer",
        "https://idp.example",
        "--user",
        "ann",
    ])?;
    let records = [summary(&key["issued"]), summary(&revocation["revocation"])];
    let orders = Callers::with_client(client(&cluster)?, CALLERS).in_background(check("orders"));
    let slide = Callers::with_client(client(&cluster)?, CALLERS).in_background(check("slide"));
    let pin = pin(version)?;
    for name in NAMES {
        cluster.edit_config(name, "  members:\n", &format!("{pin}  members:\n"))?;
    }
    roll(&mut cluster, None, &orders).await.context("the upgrade")?;
    wait_level(&cluster, version.feature_level()?).await?;
    let ids = member_ids(&cluster)?;
    roll(&mut cluster, Some(&old), &orders).await.context("the rollback")?;
    ensure!(member_ids(&cluster)? == ids, "the old version has discarded a data directory");
    wait_everywhere(&cluster, &records).await?;
    for name in NAMES {
        cluster.edit_config(name, &pin, "")?;
    }
    roll(&mut cluster, None, &orders).await.context("the final upgrade")?;
    wait_level(&cluster, newest_level).await?;
    orders.wait_calls(CALLS).await?;
    let (orders, slide) = (orders.stop().await?, slide.stop().await?);
    orders.expect_counted(hits(&cluster, "orders")?)?;
    slide.expect_no_window_over(10, Duration::from_secs(2))?;
    ensure!(slide.count(Outcome::Denied) > 0, "the limit was never met");
    for history in [&orders, &slide] {
        let [unknown, not_done] =
            [Outcome::Unknown, Outcome::NotExecuted].map(|outcome| history.count(outcome));
        let calls = history.calls.len();
        let summary = format!("{unknown} and {not_done} of {calls} calls had no answer in time");
        println!("{summary}");
        ensure!((unknown + not_done) * CALLS_PER_TIMEOUT <= calls, summary);
    }
    wait_everywhere(&cluster, &records).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn upgrade_and_rollback_count_hits_exactly() -> anyhow::Result<()> {
    let versions = versions()?;
    let newest_level = versions.last().context("no version")?.feature_level()?;
    for version in versions {
        upgrade_cluster(&version, newest_level).await.with_context(|| version.name)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn token_revoked_during_a_rollback_stays_revoked() -> anyhow::Result<()> {
    for version in versions()? {
        let pin = pin(&version)?;
        let mut cluster =
            Cluster::start_with(&(durability_keys("disk") + &pin), LIMITS, SECTIONS).await?;
        edit_all(&cluster, ADMIN, WITH_TOKENS)?;
        restart_all(&mut cluster).await?;
        let (kept, _) = create_token(cluster.node("a")?)?;
        let (revoked, id) = create_token(cluster.node("a")?)?;
        cluster.set_binary(Some(&version.binary()));
        restart_all(&mut cluster).await?;
        cluster.run_json("b", &["admin", "token", "revoke", &id, "--yes"])?;
        edit_all(&cluster, &pin, "")?;
        cluster.set_binary(None);
        restart_all(&mut cluster).await?;
        wait_status(&cluster, &kept, 200).await?;
        wait_status(&cluster, &revoked, 401).await.with_context(|| version.name)?;
    }
    Ok(())
}

/// Each run adds a key, an admin token and a hit, and must find those of all earlier runs.
async fn upgrade_single_node(version: &Version) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("tollgate.yaml");
    let has_counters = version.feature_level()? >= LEVEL_OF_DURABLE_COUNTERS;
    let plain = format!("{SINGLE_NODE}{}", if has_counters { METERED } else { "" });
    let pinned = format!("{plain}cluster:\n{}", pin(version)?);
    let old = version.binary();
    let runs = [(Some(&*old), &plain), (None, &pinned), (Some(&*old), &pinned), (None, &plain)];
    for (run, (program, config)) in (1_usize..).zip(runs) {
        fs::write(&file, config)?;
        let command = || {
            let mut command = binary::command_for(program)?;
            command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
            anyhow::Ok(command)
        };
        let admin = |words: &[&str]| binary::run_json(&mut command()?, words);
        let mut node = Process::start("node", command()?.args(["serve", "--config"]).arg(&file))?;
        let addresses = startup::ready(&mut node).await.with_context(|| format!("run {run}"))?;
        admin(&["keys", "create", "--client", "acme"])?;
        admin(&["admin", "token", "create", "--name", "ci", "--role", "viewer"])?;
        let keys = admin(&["keys", "list"])?;
        let tokens = admin(&["admin", "token", "list"])?;
        for list in [&keys["keys"], &tokens["tokens"]] {
            ensure!(list.as_array().map(Vec::len) == Some(run), "run {run}: {list}");
        }
        if has_counters {
            let check =
                r#"{"subject": {"limit": {"name": "total", "values": {"client": "acme"}}}}"#;
            http::post(addresses.http, "/v1/check", &[], check).await?;
            let found = admin(&["counters", "find", "total"])?;
            ensure!(found["counters"][0]["hits"] == run, "run {run}: {found}");
        }
        node.signal(Signal::Terminate)?;
        ensure!(node.wait_exit(STEP_TIMEOUT).await?.success(), "{}", node.log_tail());
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn single_node_keeps_data_through_a_rollback() -> anyhow::Result<()> {
    for version in versions()? {
        upgrade_single_node(&version).await.with_context(|| version.name)?;
    }
    Ok(())
}
