//! Host faults under a live process: a failing disk or a stepped wall clock. The node acknowledges
//! nothing that it has not stored, and the others continue.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Decide as _};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{Disk, FaultInjector, Faults};
use tollgate_tests::http;
use tollgate_tests::startup::all_events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::{Callers, node_client};
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::faults::hits;
use crate::cluster::{LIMITS, SECTIONS};

/// The longest wait from a fault to its log line.
const LOG_TIMEOUT: Duration = Duration::from_secs(20);

/// Calls between two events.
const CALLS: usize = 100;

/// Two years: a window of one year that went by this clock would be another one.
const YEARS: i64 = 2 * 366 * 86_400;

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

async fn start(keys: &str, failing: FaultInjector) -> anyhow::Result<Cluster> {
    let failing = Some(failing);
    Cluster::start_with_options(ClusterOptions {
        keys,
        limits: LIMITS,
        sections: SECTIONS,
        faults: failing,
        ..ClusterOptions::default()
    })
    .await
}

async fn run_disk_fault(name: &str, disk: Disk, why: &str) -> anyhow::Result<()> {
    let Some(failing) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start("  durability: disk\n  data_dir: data\n", failing).await?;
    let callers = Callers::new(&cluster, 2)?.in_background(check);
    callers.wait_calls(CALLS).await?;
    let leader = cluster.leader(1, "").await?;
    let faulty = NAMES.into_iter().find(|name| *name == leader).context("no such node")?;
    cluster.faults()?.set(faulty, Faults { disk, ..Faults::default() })?;
    // An idle group writes nothing and may keep its leader.
    callers.wait_calls(CALLS).await?;
    let process = cluster.node(faulty)?.process();
    wait::until("a word about the disk", LOG_TIMEOUT, async || {
        let is_logged = all_events(process)
            .iter()
            .any(|event| event["level"] == "ERROR" && event.to_string().contains(why));
        if is_logged { Probe::Ready(()) } else { Probe::NotYet(process.log_tail()) }
    })
    .await?;
    let mut history = callers.stop().await?;

    // These two would be a majority if the faulty node acknowledged unwritten entries.
    let mut others = NAMES.into_iter().filter(|name| *name != faulty);
    let (healthy, lost) = others.next().zip(others.next()).context("three nodes")?;
    cluster.kill(lost)?;
    let other = Check::limit("costly").value("client", "somebody");
    let response = node_client(cluster.node(healthy)?)?.check(&other).await;
    ensure!(response.is_err(), "one disk is no majority: {response:?}");
    cluster.kill(faulty)?;
    cluster.faults()?.set(faulty, Faults::default())?;
    cluster.start_all_again(&[faulty, lost]).await?;
    history.calls.extend(Callers::new(&cluster, 2)?.run(check, 200).await?.calls);
    history.expect_shared(1_000)?;
    expect_equal_replicas(&cluster).await?;
    history.expect_counted(hits(&cluster, "everybody")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_acknowledges_nothing() -> anyhow::Result<()> {
    let name = "cluster::host_faults::full_disk_acknowledges_nothing";
    run_disk_fault(name, Disk::Full, "No space left").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sync_acknowledges_nothing() -> anyhow::Result<()> {
    let name = "cluster::host_faults::failed_sync_acknowledges_nothing";
    run_disk_fault(name, Disk::SyncFails, "Input/output error").await
}

/// Waits until a path of a listener returns this status.
async fn wait_status(address: SocketAddr, path: &str, status: u16) -> anyhow::Result<()> {
    wait::until(path, LOG_TIMEOUT, async || match http::get(address, path, &[]).await {
        Ok(page) if page.status == status => Probe::Ready(()),
        Ok(page) => Probe::NotYet(page.text().into_owned()),
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faulty_disk_is_unready_until_repaired() -> anyhow::Result<()> {
    let name = "cluster::host_faults::faulty_disk_is_unready_until_repaired";
    let Some(failing) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut cluster = start("  durability: os\n  data_dir: data\n", failing).await?;
    let (addresses, id) =
        (cluster.node("a")?.addresses(), cluster.node("a")?.status()?["id"].take());
    let mut history = Callers::new(&cluster, 1)?.run(check, 5).await?;
    for disk in [Disk::Full, Disk::SyncFails] {
        cluster.faults()?.set("a", Faults { disk, ..Faults::default() })?;
        history.calls.extend(Callers::new(&cluster, 1)?.run(check, 5).await?.calls);
        wait_status(addresses.admin, "/readyz", 503).await?;
        wait_status(addresses.http, "/healthcheck", 500).await?;
        wait_status(addresses.admin, "/livez", 200).await?;
        cluster.faults()?.set("a", Faults::default())?;
        wait_status(addresses.admin, "/readyz", 200).await?;
        cluster.wait_healthy().await?;
    }
    cluster.kill("a")?;
    cluster.start_again("a").await?;
    ensure!(cluster.node("a")?.status()?["id"] == id, "its log was damaged");
    expect_equal_replicas(&cluster).await?;
    history.expect_counted(hits(&cluster, "everybody")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_step_opens_no_window() -> anyhow::Result<()> {
    let name = "cluster::host_faults::clock_step_opens_no_window";
    let Some(failing) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let cluster = start("", failing).await?;
    let sliding = || Check::limit("slide").value("client", "everybody");
    let callers = Callers::new(&cluster, 2)?.in_background(check);
    let slid = Callers::new(&cluster, 1)?.in_background(sliding);
    // Each node leads some group; step every clock forwards and back.
    for name in NAMES {
        for wall_seconds in [YEARS, -YEARS, 0] {
            cluster.faults()?.set(name, Faults { wall_seconds, ..Faults::default() })?;
            callers.wait_calls(CALLS).await?;
        }
    }
    slid.stop().await?.expect_no_window_over(100, Duration::from_secs(2))?;
    let mut history = callers.stop().await?;
    history.calls.extend(Callers::new(&cluster, 2)?.run(check, 200).await?.calls);
    history.expect_shared(1_000)?;
    expect_equal_replicas(&cluster).await?;
    history.expect_counted(hits(&cluster, "costly")?)
}
