//! What a node's folder is worth: an old copy of it is noticed, and one without counters still says which
//! cluster is to go on.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::launched::events;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::{LIMITS, SECTIONS};
use crate::cluster_callers::Callers;
use crate::cluster_equal::are_equal;
use crate::cluster_faults::hits;
use crate::cluster_returns::kept;

/// From the start of processes to their word about what they have.
const TOLD_BOUND: Duration = Duration::from_secs(20);

/// Counters in memory, and what the cluster keeps beside them on the disk.
const BESIDE: &str = "  data_dir: data\n";

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    for file in fs::read_dir(from)? {
        let file = file?.path();
        let to = to.join(file.file_name().context("no name")?);
        if file.is_dir() {
            copy(&file, &to)?;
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
async fn a_node_that_is_given_an_old_copy_of_its_folder_says_so_and_joins_as_another()
-> anyhow::Result<()> {
    for durability in ["os", "disk"] {
        let mut cluster = Cluster::start_with(&kept(durability), LIMITS, SECTIONS).await?;
        let mut history = Callers::of(&cluster, 2)?.run(check, 20).await?;
        let before = id(&cluster, "c")?;
        cluster.end("c").await?;
        let (own, image) = (cluster.folder().join("data/c"), cluster.folder().join("image"));
        copy(&own, &image)?;
        cluster.start_again("c").await?;
        ensure!(id(&cluster, "c")? == before, "{durability}: its own folder is no old copy");
        history.calls.extend(Callers::of(&cluster, 2)?.run(check, 60).await?.calls);
        cluster.kill("c")?;
        copy(&image, &own)?;
        cluster.start_again("c").await?;
        let told = events(cluster.node("c")?.process(), "data_is_an_old_copy");
        ensure!(told.len() == 1, "{durability}: {told:?}");
        ensure!(id(&cluster, "c")? != before, "{durability}: it votes by a log that forgot");
        history.calls.extend(Callers::of(&cluster, 2)?.run(check, 200).await?.calls);
        history.expect_shared(1_000)?;
        are_equal(&cluster).await?;
        history.expect_counted(hits(&cluster, "costly")?)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_counters_in_memory_go_on_from_one_cluster_s_folders_and_never_from_two()
-> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(BESIDE, LIMITS, SECTIONS).await?;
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
    let folder = cluster.folder().join("data");
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    copy(&folder.join("a"), &folder.join("old"))?;
    NAMES.into_iter().try_for_each(|name| fs::remove_dir_all(folder.join(name)))?;
    cluster.start_all_again(&NAMES).await?;
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    copy(&folder.join("old"), &folder.join("a"))?;
    let launched = NAMES.into_iter().map(|name| cluster.launch(name));
    let launched = launched.collect::<anyhow::Result<Vec<_>>>()?;
    // Whoever hears all of them first ends, and the others wait for it.
    wait::until("a word about two clusters", TOLD_BOUND, async || {
        let refused = launched.iter().flat_map(|process| events(process, "cluster_refused"));
        let told: Vec<_> = refused.map(|event| event["reason"].to_string()).collect();
        let is_it = |reason: &String| reason.contains("a and b are of different clusters");
        if told.iter().any(is_it) { Probe::Holds(()) } else { Probe::NotYet(format!("{told:?}")) }
    })
    .await
}
