//! Network faults: full and one-way partitions, slow links and reset connections. No limit is
//! exceeded, and every acknowledged call is counted once.

use std::time::Duration;

use anyhow::ensure;
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node};
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::http;
use tollgate_tests::network::LinkState;
use tollgate_tests::seed::Seed;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::faults::hits;
use crate::cluster::{LIMITS, SECTIONS};

/// Hits of the limit that is watched: more than are sent before the first fault.
const LIMIT: usize = 2_000;

/// Calls between two events.
const CALLS: usize = 100;

/// The timeout for a node that was cut off to answer again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// Groups of counters.
const GROUPS: [u64; 3] = [1, 2, 3];

async fn start() -> anyhow::Result<Cluster> {
    let sections = format!(
        "{SECTIONS}  parted: {{by: [client], limit: {LIMIT}, window: 365d}}\n  \
         shut: {{by: [client], limit: {LIMIT}, window: 365d, on_unavailable: deny}}\n"
    );
    Cluster::start_with_options(ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        has_links: true,
        ..ClusterOptions::default()
    })
    .await
}

fn check() -> Check {
    Check::limit("parted").value("client", "everybody")
}

/// Checks, without a deadline, a limit that denies while the ledger is unavailable.
async fn check_fail_closed(node: &Node) -> anyhow::Result<u16> {
    let request = r#"{"subject": {"limit": {"name": "shut", "values": {"client": "c"}}}}"#;
    Ok(http::post(node.addresses().http, "/v1/check", &[], request).await?.status.as_u16())
}

/// Spends the rest of the limit and verifies the whole history.
async fn verify(cluster: &Cluster, mut history: History) -> anyhow::Result<()> {
    expect_equal_replicas(cluster).await?;
    history.expect_counted(hits(cluster, "parted")?)?;
    let rest = Callers::new(cluster, 2)?.run(check, LIMIT / 6 + CALLS).await?;
    history.calls.extend(rest.calls);
    history.expect_shared(LIMIT)?;
    expect_equal_replicas(cluster).await?;
    history.expect_counted(hits(cluster, "parted")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn majority_continues_without_isolated_node() -> anyhow::Result<()> {
    let cluster = start().await?;
    let callers = Callers::new(&cluster, 2)?.in_background(check);
    // Each node leads some group, so the callers' leader is isolated once.
    for node in cluster.nodes() {
        callers.wait_calls(CALLS).await?;
        cluster.links()?.isolate(node.name());
        for group in GROUPS {
            cluster.leader(group, node.name()).await?;
        }
        callers.wait_calls(CALLS).await?;
        // `on_unavailable` of this limit says: deny.
        ensure!(check_fail_closed(node).await? == 429, "{} decided alone", node.name());
        cluster.links()?.heal();
        cluster.wait_healthy().await?;
        // Its connections may be a moment behind.
        wait::until("an answer of the cluster's", RECOVERY_TIMEOUT, async || {
            match check_fail_closed(node).await {
                Ok(200) => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    verify(&cluster, callers.stop().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_way_partition_replaces_leader() -> anyhow::Result<()> {
    let cluster = start().await?;
    let callers = Callers::new(&cluster, 2)?.in_background(check);
    for can_send in [false, true] {
        callers.wait_calls(CALLS).await?;
        let leader = cluster.leader(1, "").await?;
        match can_send {
            true => cluster.links()?.cut_inbound(&leader),
            false => cluster.links()?.cut_outbound(&leader),
        }
        for group in GROUPS {
            cluster.leader(group, &leader).await?;
        }
        callers.wait_calls(CALLS).await?;
        cluster.links()?.heal();
        cluster.wait_healthy().await?;
    }
    verify(&cluster, callers.stop().await?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flaky_links_keep_counts_exact() -> anyhow::Result<()> {
    let cluster = start().await?;
    let mut seed = Seed::printed()?;
    cluster.links()?.set_all(LinkState::Slow(Duration::from_millis(3)));
    let callers = Callers::new(&cluster, 2)?.in_background(check);
    for _ in 0..12 {
        callers.wait_calls(CALLS / 4).await?;
        let from = seed.below(NAMES.len());
        let to = (from + 1 + seed.below(NAMES.len() - 1)) % NAMES.len();
        cluster.links()?.reset_connections(NAMES[from], NAMES[to]);
    }
    cluster.links()?.heal();
    cluster.wait_healthy().await?;
    let history = callers.stop().await?;
    let answered = history.count(Outcome::Allowed) + history.count(Outcome::Denied);
    ensure!(answered * 2 > history.calls.len(), "{answered} of {}", history.calls.len());
    verify(&cluster, history).await
}
