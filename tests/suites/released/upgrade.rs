//! A rolling upgrade from an earlier version to this build, under load.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::history::Outcome;
use tollgate_tests::released::versions;

use super::records::{summary, wait_everywhere};
use crate::cluster::LIMITS;
use crate::cluster::callers::{Callers, TIMEOUT};
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;

/// `orders` is never spent, so that every call is counted; `slide` is spent all the time.
const SECTIONS: &str = "
limits:
  orders: {by: [client], limit: 1000000, window: 365d}
  slide: {by: [client], limit: 100, window: 2s, algorithm: sliding_window}
providers: {keys: {api_key: {}}}
";

/// Callers of each limit.
const CALLERS: usize = 4;

/// Calls before a node is replaced, and after the last one.
const CALLS: usize = 200;

/// One in this many calls may time out: earlier versions delay some during a leader change. None is
/// counted twice.
const CALLS_PER_TIMEOUT: usize = 100;

/// The address that a node's file has when it may be any.
const ANY_DECIDE: &str = "decide: {address: \"127.0.0.1:0\"}";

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

/// Restarts a node on the same address.
async fn replace(cluster: &mut Cluster, name: &'static str) -> anyhow::Result<()> {
    let address = cluster.node(name)?.addresses().decide;
    cluster.stop(name).await?;
    let _held = HeldPort::hold(address)?;
    cluster.edit_config(name, ANY_DECIDE, &format!("decide: {{address: \"{address}\"}}"))?;
    cluster.start_again(name).await
}

async fn upgrade(binary: &Path) -> anyhow::Result<()> {
    let keys = durability_keys("disk");
    let plan = ClusterOptions {
        keys: &keys,
        limits: LIMITS,
        sections: SECTIONS,
        binary: Some(binary),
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
    cluster.upgrade();
    for name in NAMES {
        orders.wait_calls(CALLS).await?;
        replace(&mut cluster, name).await?;
    }
    orders.wait_calls(CALLS).await?;
    let (orders, slide) = (orders.stop().await?, slide.stop().await?);
    orders.expect_counted(hits(&cluster, "orders")?)?;
    slide.expect_no_window_over(100, Duration::from_secs(2))?;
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
async fn rolling_upgrade_counts_hits_exactly() -> anyhow::Result<()> {
    for version in versions()? {
        upgrade(&version.binary()).await.with_context(|| version.name)?;
    }
    Ok(())
}
