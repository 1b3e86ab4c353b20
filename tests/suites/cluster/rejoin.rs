//! Lost nodes rejoin: each incarnation replaces the previous member and has the counters before it
//! serves.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::faults::hits;
use crate::cluster::{LIMITS, SECTIONS};

/// Far above an election, a snapshot and the calls meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls of each caller while a node is away and comes back.
const CALLS: usize = 60;

/// The configuration keys for this durability.
pub(crate) fn durability_keys(durability: &str) -> String {
    match durability {
        "memory" => String::new(),
        mode => format!("  durability: {mode}\n  data_dir: data\n"),
    }
}

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

/// Stops and restarts a node while the others are under load.
async fn restart_under_load(
    cluster: &mut Cluster,
    name: &'static str,
    stop: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<History> {
    let callers = Callers::without(cluster, name, 2)?;
    let done = callers.done();
    let running = tokio::spawn(callers.run(check, CALLS));
    wait::until("calls", TIMEOUT, async || match done.load(Ordering::Relaxed) {
        seen if seen >= CALLS / 4 => Probe::Ready(()),
        seen => Probe::NotYet(format!("{seen} calls")),
    })
    .await?;
    stop(cluster).await?;
    cluster.start_again(name).await?;
    tokio::time::timeout(TIMEOUT, running).await.context("callers")??
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_kills_lose_no_acknowledged_call() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut history = History { calls: Vec::new() };
    // Afterwards no original member is left.
    for name in NAMES {
        let kill = async |cluster: &mut Cluster| cluster.kill(name);
        history.calls.extend(restart_under_load(&mut cluster, name, kill).await?.calls);
    }
    for node in cluster.nodes() {
        let status = node.status()?;
        ensure!(status["members"].as_array().is_some_and(|members| members.len() == 3), "{status}");
    }
    history.expect_shared(1_000)?;
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_barely_affects_callers() -> anyhow::Result<()> {
    for durability in ["memory", "os", "disk"] {
        let mut cluster =
            Cluster::start_with(&durability_keys(durability), LIMITS, SECTIONS).await?;
        for name in NAMES {
            let end = async |cluster: &mut Cluster| cluster.stop(name).await;
            let history = restart_under_load(&mut cluster, name, end).await?;
            let answered = history.count(Outcome::Allowed) + history.count(Outcome::Denied);
            // None, but on a machine so busy that a batch is under way for longer than its caller
            // waits.
            let (callers, calls) = (history.calls.len() / CALLS, history.calls.len());
            ensure!(answered + callers >= calls, "{durability}: {answered} of {calls}");
        }
    }
    Ok(())
}
