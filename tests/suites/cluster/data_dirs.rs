//! Data directories: a stale copy is detected, and one without counters still identifies the
//! cluster to continue.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::printed::has_values;
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

/// The longest wait from process start to the log line about its data.
const LOG_TIMEOUT: Duration = Duration::from_secs(20);

/// Counters in memory, records on disk.
const RECORDS_ON_DISK: &str = "  data_dir: data\n  durability: memory\n";

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

fn copy_dir(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    for file in fs::read_dir(from)? {
        let file = file?.path();
        let to = to.join(file.file_name().context("no name")?);
        if file.is_dir() {
            copy_dir(&file, &to)?;
        } else {
            fs::copy(&file, &to)?;
        }
    }
    Ok(())
}

/// The id of a member, as another node knows it.
fn id(cluster: &Cluster, name: &str) -> anyhow::Result<String> {
    let status = cluster.nodes().first().context("no node")?.status()?;
    let members = status["members"].as_array().context("no members")?;
    let member = members.iter().find(|member| member["name"] == name).context("no member")?;
    Ok(member["id"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_data_rejoins_with_new_id() -> anyhow::Result<()> {
    for durability in ["os", "disk"] {
        let mut cluster =
            Cluster::start_with(&durability_keys(durability), LIMITS, SECTIONS).await?;
        let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
        let before = id(&cluster, "c")?;
        cluster.stop("c").await?;
        let (own, image) = (cluster.dir().join("data/c"), cluster.dir().join("image"));
        copy_dir(&own, &image)?;
        cluster.start_again("c").await?;
        ensure!(id(&cluster, "c")? == before, "{durability}: its own folder is no old copy");
        history.calls.extend(Callers::new(&cluster, 2)?.run(check, 60).await?.calls);
        cluster.kill("c")?;
        copy_dir(&image, &own)?;
        cluster.start_again("c").await?;
        let logged = events(cluster.node("c")?.process(), "data_is_an_old_copy");
        ensure!(logged.len() == 1, "{durability}: {logged:?}");
        ensure!(id(&cluster, "c")? != before, "{durability}: it votes by a log that forgot");
        history.calls.extend(Callers::new(&cluster, 2)?.run(check, 200).await?.calls);
        history.expect_shared(1_000)?;
        expect_equal_replicas(&cluster).await?;
        history.expect_counted(hits(&cluster, "costly")?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bootstrap_inherits_from_one_cluster_only() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(RECORDS_ON_DISK, LIMITS, SECTIONS).await?;
    let first = cluster.nodes()[0].status()?["cluster"].as_str().context("no cluster")?.to_owned();
    for _ in 0..2 {
        NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
        cluster.start_all_again(&NAMES).await?;
        let now = cluster.nodes()[0].status()?;
        ensure!(now["cluster"] != first.as_str(), "nobody has its counters");
        for node in cluster.nodes() {
            let found = events(node.process(), "inherited_state_found");
            ensure!(found.len() == 1 && found[0]["origin"] == first.as_str(), "{found:?}");
        }
    }
    // Somebody puts the disk of another cluster into a node.
    let dir = cluster.dir().join("data");
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    copy_dir(&dir.join("a"), &dir.join("old"))?;
    NAMES.into_iter().try_for_each(|name| fs::remove_dir_all(dir.join(name)))?;
    cluster.start_all_again(&NAMES).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    copy_dir(&dir.join("old"), &dir.join("a"))?;
    let launched = NAMES.into_iter().map(|name| cluster.launch(name));
    let launched = launched.collect::<anyhow::Result<Vec<_>>>()?;
    // The first node to reach all peers exits, and the others wait for it.
    wait::until("a word about two clusters", LOG_TIMEOUT, async || {
        let refused = launched.iter().flat_map(|process| events(process, "cluster_refused"));
        let logged: Vec<_> = refused.map(|event| event["reason"].to_string()).collect();
        let is_it = |reason: &String| has_values(reason, &["`a`", "`b`", &first]);
        if logged.iter().any(is_it) {
            Probe::Ready(())
        } else {
            Probe::NotYet(format!("{logged:?}"))
        }
    })
    .await
}
