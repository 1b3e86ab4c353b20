//! A data directory that has gone missing does not pass for a first start.

use std::fs;

use anyhow::{Context as _, ensure};
use tollgate_tests::process::Process;

use super::site::{Site, refusal, remove, stop};

/// Makes a sale, and moves all data to `old`. Returns the refusal of the next start.
async fn lose_data(site: &Site, require_data: bool) -> anyhow::Result<String> {
    let first = &site.nodes[0];
    let processes = site.start(0).await?;
    first.sell(1).await?;
    stop(processes).await?;
    if require_data {
        site.edit("node: {", "node: {require_data: true, ")?;
    }
    // An empty member joins those that have data.
    if site.nodes.len() > 1 {
        remove(&first.data)?;
    }
    stop(site.start(1).await?).await?;

    fs::rename(site.dir.path().join("data"), site.dir.path().join("old"))?;
    // The first attempt must leave nothing that passes for data.
    refusal(&mut site.launch()?[0]).await?;
    refusal(&mut site.launch()?[0]).await
}

async fn expect_restore(site: &Site) -> anyhow::Result<()> {
    let first = &site.nodes[0];
    let old = site.dir.path().join("old/a");
    let _process = Process::start("a", first.serve(None)?.arg("--recover-from").arg(old))?;
    first.expect_sales(1).await
}

#[tokio::test]
async fn missing_directory_stops_the_start() -> anyhow::Result<()> {
    for durability in [None, Some("os")] {
        let site = Site::new(durability)?.with_home();
        let message = lose_data(&site, false).await?;
        let data = site.dir.path().join("data");
        ensure!(message.contains(&*data.to_string_lossy()), "{message}");
        expect_restore(&site).await?;

        remove(&data)?;
        let (_, rest) = message.split_once("`rm ").context(message.clone())?;
        let (mark, _) = rest.split_once('`').context("no mark")?;
        ensure!(
            site.dir.path().join("home").is_dir()
                && mark.starts_with(&*site.dir.path().to_string_lossy())
        );
        fs::remove_file(mark)?;
        site.start(0).await?;
    }
    Ok(())
}

#[tokio::test]
async fn require_data_needs_no_mark() -> anyhow::Result<()> {
    for durability in [None, Some("os")] {
        let site = Site::new(durability)?;
        let message = lose_data(&site, true).await?;
        ensure!(message.contains("node.require_data"), "{message}");
        expect_restore(&site).await?;
    }
    Ok(())
}

#[tokio::test]
async fn naming_a_directory_strands_no_default_one() -> anyhow::Result<()> {
    let site = Site::new(None)?.with_home();
    let node = &site.nodes[0];
    site.edit("data_dir: data/a", "data_dir: ''")?;
    let processes = site.start(0).await?;
    node.sell(1).await?;
    stop(processes).await?;

    site.edit("data_dir: ''", "data_dir: data/a")?;
    let message = refusal(&mut node.launch()?).await?;
    let (_, rest) = message.split_once("--recover-from ").context(message.clone())?;
    let (default, _) = rest.split_once('`').context("no directory")?;
    let restored = Process::start("a", node.serve(None)?.args(["--recover-from", default]))?;
    node.expect_sales(1).await?;
    stop(vec![restored]).await?;
    site.start(1).await.map(drop)
}

#[tokio::test]
async fn edited_directory_strands_no_data() -> anyhow::Result<()> {
    let site = Site::new(None)?.with_home();
    let node = &site.nodes[0];
    let processes = site.start(0).await?;
    node.sell(1).await?;
    stop(processes).await?;
    let earlier = node.data.to_string_lossy();
    for (old, new) in [("data_dir: data/a", "data_dir: ''"), ("data_dir: ''", "data_dir: other")] {
        site.edit(old, new)?;
        let message = refusal(&mut node.launch()?).await?;
        ensure!(message.contains(&format!("--recover-from {earlier}`")), "{message}");
    }
    let restored = Process::start("a", node.serve(None)?.args(["--recover-from", &earlier]))?;
    node.expect_sales(1).await?;
    node.sell(2).await?;
    stop(vec![restored]).await?;

    // The first directory lacks the second sale.
    site.edit("data_dir: other", "data_dir: data/a")?;
    let message = refusal(&mut node.launch()?).await?;
    ensure!(message.contains("outdated"), "{message}");
    let newer = site.dir.path().join("other");
    let restored = Process::start("a", node.serve(None)?.arg("--recover-from").arg(newer))?;
    node.expect_sales(2).await?;
    stop(vec![restored]).await?;
    site.start(2).await.map(drop)
}

#[tokio::test]
async fn edited_directory_of_all_members_strands_no_data() -> anyhow::Result<()> {
    let site = Site::new(Some("os"))?.with_home();
    let processes = site.start(0).await?;
    site.nodes[0].sell(1).await?;
    stop(processes).await?;
    site.edit("data_dir: data", "data_dir: other")?;
    for (node, process) in site.nodes.iter().zip(&mut site.launch()?) {
        let message = refusal(process).await?;
        ensure!(message.contains(&format!("move {} to", node.data.display())), "{message}");
    }
    fs::rename(site.dir.path().join("data"), site.dir.path().join("away"))?;
    let message = refusal(&mut site.launch()?[0]).await?;
    ensure!(message.contains("which is gone"), "{message}");

    // One member copies the data from those that have moved theirs.
    remove(&site.dir.path().join("away/a"))?;
    remove(&site.dir.path().join("other"))?;
    fs::rename(site.dir.path().join("away"), site.dir.path().join("other"))?;
    site.start(1).await.map(drop)
}

#[tokio::test]
async fn container_without_a_volume_is_refused() -> anyhow::Result<()> {
    let site = Site::new(None)?;
    // Nobody can create this directory, should the check fail.
    site.edit("data/a", "/etc/passwd/data")?;
    let device = |path| anyhow::Ok(std::os::unix::fs::MetadataExt::dev(&fs::metadata(path)?));
    if device("/etc/passwd")? != device("/")? {
        let name = "storage::missing::container_without_a_volume_is_refused";
        tollgate_tests::skip::skip(name, "/etc/passwd is on a volume");
        return Ok(());
    }
    let mut command = site.nodes[0].serve(None)?;
    command.env("TOLLGATE_REQUIRE_VOLUME", "true");
    let message = refusal(&mut Process::start("a", &mut command)?).await?;
    ensure!(message.contains("on no volume") && message.contains("`node.data_dir`"), "{message}");
    Ok(())
}
