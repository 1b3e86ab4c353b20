//! Nodes with counters on disk keep their identity across restarts, even simultaneous ones.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::FaultInjector;
use tollgate_tests::history::{History, Outcome};
use tollgate_tests::process::Signal;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::bootstrap::wait_logged;
use crate::cluster::callers::Callers;
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

/// Far above a restart and the calls meanwhile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls of each caller, in the midst of which the nodes end.
const CALLS: usize = 60;

/// The two durabilities that outlast a process.
const DURABLE_MODES: [&str; 2] = ["os", "disk"];

async fn start(durability: &str) -> anyhow::Result<Cluster> {
    Cluster::start_with(&durability_keys(durability), LIMITS, SECTIONS).await
}

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

/// The id of each member, as a node knows them.
fn ids(cluster: &Cluster) -> anyhow::Result<BTreeMap<String, String>> {
    let status = cluster.nodes().first().context("no node")?.status()?;
    let members = status["members"].as_array().context("no members")?;
    let text = |member: &Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
    Ok(members.iter().map(|member| (text(member, "name"), text(member, "id"))).collect())
}

/// Injects a fault while all nodes are under load.
async fn under_load(
    cluster: &mut Cluster,
    fault: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<History> {
    let callers = Callers::new(cluster, 2)?;
    let done = callers.done();
    let running = tokio::spawn(callers.run(check, CALLS));
    wait::until("calls", TIMEOUT, async || match done.load(Ordering::Relaxed) {
        seen if seen >= CALLS => Probe::Ready(()),
        seen => Probe::NotYet(format!("{seen} calls")),
    })
    .await?;
    fault(cluster).await?;
    tokio::time::timeout(TIMEOUT, running).await.context("callers")??
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_crash_loses_no_acknowledged_call() -> anyhow::Result<()> {
    for durability in DURABLE_MODES {
        let mut cluster = start(durability).await?;
        let before = ids(&cluster)?;
        let kill =
            async |cluster: &mut Cluster| NAMES.into_iter().try_for_each(|name| cluster.kill(name));
        let mut history = under_load(&mut cluster, kill).await?;
        ensure!(history.count(Outcome::Allowed) >= CALLS, "{durability}: too few were answered");
        cluster.start_all_again(&NAMES).await?;
        ensure!(ids(&cluster)? == before, "{durability}: a node came back as another");
        history.expect_counted(hits(&cluster, "costly")?)?;
        history.calls.extend(Callers::new(&cluster, 2)?.run(check, CALLS).await?.calls);
        history.expect_shared(1_000)?;
        history.expect_counted(hits(&cluster, "costly")?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_keeps_member_ids() -> anyhow::Result<()> {
    for durability in DURABLE_MODES {
        let mut cluster = start(durability).await?;
        let before = ids(&cluster)?;
        let mut history = History { calls: Vec::new() };
        for name in NAMES {
            let restart = async |cluster: &mut Cluster| {
                cluster.stop(name).await?;
                cluster.start_again(name).await
            };
            history.calls.extend(under_load(&mut cluster, restart).await?.calls);
        }
        ensure!(ids(&cluster)? == before, "{durability}: a node came back as another");
        history.expect_shared(1_000)?;
        history.expect_counted(hits(&cluster, "costly")?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_node_rejoins_with_new_id() -> anyhow::Result<()> {
    let mut cluster = start("disk").await?;
    let history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    let before = ids(&cluster)?;
    cluster.stop("a").await?;
    std::fs::remove_dir_all(cluster.dir().join("data/a/groups"))?;
    cluster.start_again("a").await?;
    cluster.kill("b")?;
    damage(&cluster.dir().join("data/b/groups/1"))?;
    cluster.start_again("b").await?;
    let after = ids(&cluster)?;
    ensure!(after["a"] != before["a"] && after["b"] != before["b"], "{before:?} {after:?}");
    ensure!(after["c"] == before["c"], "{before:?} {after:?}");
    let is_kept = |dir| cluster.dir().join(format!("data/b/{dir}/0000000000000001/1")).exists();
    ensure!(is_kept("previous") || is_kept("lost"), "what was damaged is gone");
    history.expect_counted(hits(&cluster, "costly")?)
}

/// A cluster with `os` and some hits, whose machines can reboot.
async fn start_with_hits(test: &str) -> anyhow::Result<Option<(Cluster, History)>> {
    let Some(faults) = FaultInjector::or_skip(test)? else { return Ok(None) };
    let keys = durability_keys("os");
    let options = ClusterOptions {
        keys: &keys,
        limits: LIMITS,
        sections: SECTIONS,
        faults: Some(faults),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(options).await?;
    let history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    Ok(Some((cluster, history)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_keeps_the_counters() -> anyhow::Result<()> {
    let Some((mut cluster, history)) = start_with_hits("power_loss_keeps_the_counters").await?
    else {
        return Ok(());
    };
    for victims in [&NAMES[..], &NAMES[1..]] {
        let before = ids(&cluster)?;
        for name in victims {
            cluster.kill(name)?;
            cluster.faults()?.reboot(name)?;
        }
        cluster.start_all_again(victims).await?;
        let after = ids(&cluster)?;
        let has_new_id = |name: &&&str| after[**name] != before[**name];
        ensure!(NAMES.iter().filter(has_new_id).eq(victims), "{before:?} {after:?}");
        history.expect_counted(hits(&cluster, "costly")?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stop_while_waiting_is_clean() -> anyhow::Result<()> {
    let Some((mut cluster, history)) = start_with_hits("stop_while_waiting_is_clean").await? else {
        return Ok(());
    };
    let before = ids(&cluster)?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    for name in NAMES {
        let mut process = cluster.launch(name)?;
        wait_logged(&process, "cluster_resuming", "quorum").await?;
        process.signal(Signal::Terminate)?;
        ensure!(process.wait_exit(TIMEOUT).await?.success());
        cluster.faults()?.reboot(name)?;
    }
    cluster.start_all_again(&NAMES).await?;
    ensure!(ids(&cluster)? == before, "a node came back as another");
    history.expect_counted(hits(&cluster, "costly")?)
}

/// Flips a bit in the midst of a group's oldest log file.
fn damage(group: &std::path::Path) -> anyhow::Result<()> {
    let files = std::fs::read_dir(group)?.filter_map(|file| Some(file.ok()?.path()));
    let oldest = files.filter(|path| path.extension().is_some_and(|kind| kind == "log")).min();
    let oldest = oldest.context("no log")?;
    let mut bytes = std::fs::read(&oldest)?;
    *bytes.get_mut(20).context("an empty log")? ^= 1;
    Ok(std::fs::write(oldest, bytes)?)
}
