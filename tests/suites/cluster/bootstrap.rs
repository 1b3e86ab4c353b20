//! Cluster bootstrap with nodes that start together, late or twice, or survive alone.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Decide as _};
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::{Callers, node_client};
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::faults::hits;
use crate::cluster::{LIMITS, SECTIONS};

/// The longest wait from a process's start to its log line about the cluster.
const LOG_TIMEOUT: Duration = Duration::from_secs(20);

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

/// The id of the one cluster that all nodes belong to.
fn cluster_id(cluster: &Cluster) -> anyhow::Result<String> {
    let mut ids = BTreeSet::new();
    for node in cluster.nodes() {
        let status = node.status()?;
        ensure!(status["members"].as_array().is_some_and(|members| members.len() == 3), "{status}");
        ids.insert(status["cluster"].as_str().context("no cluster")?.to_owned());
    }
    let id = ids.pop_first().context("no nodes")?;
    ensure!(ids.is_empty(), "{ids:?} beside {id}");
    Ok(id)
}

/// Waits until a process has logged this event with this word in it.
pub(crate) async fn wait_logged(process: &Process, event: &str, text: &str) -> anyhow::Result<()> {
    wait::until(&format!("`{event}` with `{text}`"), LOG_TIMEOUT, async || {
        let is_logged = events(process, event).iter().any(|event| event.to_string().contains(text));
        if is_logged { Probe::Ready(()) } else { Probe::NotYet(process.log_tail()) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_start_order_forms_one_cluster() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let mut seen = BTreeSet::from([cluster_id(&cluster)?]);
    for late in NAMES {
        for is_late in [false, true] {
            NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
            let others = NAMES.into_iter().filter(|name| !is_late || *name != late);
            let launched = others.map(|name| Ok((name, cluster.launch(name)?)));
            let launched = launched.collect::<anyhow::Result<Vec<_>>>()?;
            let mut last = None;
            if is_late {
                for (_, process) in &launched {
                    wait_logged(process, "cluster_awaited", late).await?;
                }
                last = Some((late, cluster.launch(late)?));
            }
            for (name, process) in launched.into_iter().chain(last) {
                cluster.rejoin(name, process).await?;
            }
            ensure!(seen.insert(cluster_id(&cluster)?), "a cluster of nodes that forgot it");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_node_name_is_refused() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    // It cannot contact its namesake, whose address it lacks, so another node must lead.
    let leader = cluster.leader(0, "").await?;
    let name = NAMES.into_iter().find(|name| *name != leader).context("one node")?;
    // By the same file but for where it listens, as on another machine.
    let (config, port) = (cluster.config_for_another(name)?, HeldPort::any()?);
    let listen = config.lines().find(|line| line.trim_start().starts_with("listen:"));
    let own = listen.and_then(|line| line.split('"').nth(1)).context("no address")?;
    let elsewhere = port.address()?.to_string();
    fs::write(cluster.config_file("second"), config.replace(own, &elsewhere))?;
    let second = cluster.launch_with_config(name, "second")?;
    let first = cluster.nodes().iter().find(|node| node.name() == name).context("no first")?;
    wait_logged(&second, "cluster_refused", &super::tls::peer_address(first)?.to_string()).await?;
    wait_logged(first.process(), "peer_complains", &elsewhere).await?;
    ensure!(events(&second, "ready").is_empty(), "{}", second.log_tail());
    cluster.wait_healthy().await?;
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survivor_resumes_once_all_run() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    expect_equal_replicas(&cluster).await?;
    cluster.kill("a")?;
    cluster.kill("b")?;
    let first = cluster.launch("a")?;
    wait_logged(&first, "cluster_joining", "").await?;
    let other = Check::limit("costly").value("client", "other");
    let response = node_client(cluster.node("c")?)?.peek(&other).await;
    ensure!(response.is_err(), "b may only be cut off: {response:?}");
    for (name, process) in [("a", first), ("b", cluster.launch("b")?)] {
        cluster.rejoin(name, process).await?;
    }
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_node_exits_on_signal() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    for signal in [Signal::Interrupt, Signal::Terminate] {
        let mut process = cluster.launch("a")?;
        wait_logged(&process, "alive", "").await?;
        process.signal(signal)?;
        let exit = process.wait_exit(LOG_TIMEOUT).await?;
        // It must exit itself: a container's first process is not killed by the signal.
        ensure!(exit.code() == Some(0), "{exit}\n{}", process.log_tail());
    }
    Ok(())
}
