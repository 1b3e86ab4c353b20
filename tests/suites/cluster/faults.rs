//! A leader is killed or paused under load: no limit is exceeded, and no call is lost or counted
//! twice. The checks use the callers' history and one read of the counter.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::{LIMITS, SECTIONS};

/// Far above an election and the calls before and after it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A fault of a leader under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
}

/// Has every node's callers send while one node after another loses the group of the watched key.
async fn run_scenario(
    fault: Fault,
    limit: &'static str,
    calls: usize,
) -> anyhow::Result<(Cluster, History)> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let check = move || Check::limit(limit).value("client", "everybody");
    let callers = Callers::new(&cluster, 3)?;
    let done = callers.done();
    let running = tokio::spawn(callers.run(check, calls));
    let reached = async |count: usize| {
        wait::until("calls", TIMEOUT, async || match done.load(Ordering::Relaxed) {
            seen if seen >= count => Probe::Ready(()),
            seen => Probe::NotYet(format!("{seen} of {count}")),
        })
        .await
    };
    reached(calls).await?;
    match fault {
        Fault::Kill => {
            let leader = cluster.leader(1, "").await?;
            cluster.kill(&leader)?;
        }
        Fault::Pause => {
            for group in [1, 2, 3] {
                let leader = cluster.leader(group, "").await?;
                cluster.node(&leader)?.pause()?;
                // Others are elected for what it led, while it does not know.
                cluster.leader(group, &leader).await?;
                let so_far = done.load(Ordering::Relaxed);
                reached((so_far + calls / 2).min(calls * 8)).await?;
                cluster.node(&leader)?.resume()?;
                cluster.wait_healthy().await?;
            }
        }
    }
    let history = tokio::time::timeout(TIMEOUT, running).await.context("callers")???;
    cluster.wait_healthy().await?;
    Ok((cluster, history))
}

/// Hits that the watched key has by now.
pub(crate) fn hits(cluster: &Cluster, limit: &str) -> anyhow::Result<usize> {
    let node = cluster.nodes().first().context("no node")?;
    let found = node.run_json(&["counters", "find", limit])?;
    let counters = found["counters"].as_array().context("no counters")?;
    ensure!(counters.len() == 1, "{found}");
    let hits = counters[0]["hits"].as_u64().context("no hits")?;
    Ok(usize::try_from(hits)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_loses_no_acknowledged_call() -> anyhow::Result<()> {
    let (cluster, history) = run_scenario(Fault::Kill, "costly", 60).await?;
    history.expect_shared(1_000)?;
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_opens_no_limit() -> anyhow::Result<()> {
    let (_cluster, history) = run_scenario(Fault::Kill, "shared", 80).await?;
    history.expect_shared(300)?;
    ensure!(history.count(Outcome::Denied) > 0, "the limit was never met");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_leader_keeps_counts_exact() -> anyhow::Result<()> {
    let (cluster, history) = run_scenario(Fault::Pause, "costly", 60).await?;
    history.expect_shared(1_000)?;
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn window_holds_while_leaders_pause() -> anyhow::Result<()> {
    let (_cluster, history) = run_scenario(Fault::Pause, "slide", 120).await?;
    history.expect_no_window_over(100, Duration::from_secs(2))
}
