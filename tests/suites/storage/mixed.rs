//! An old copy that is copied over newer files never serves a mix of the two.

use std::process::Command;

use anyhow::ensure;
use tollgate_tests::process::Process;

use super::site::{Site, refusal, remove, retry, stop};

/// Leaves a copy with one sale in `old`, and two sales in `data`.
async fn sell_twice(site: &Site, is_killed: bool) -> anyhow::Result<()> {
    for sale in [1, 2] {
        let processes = site.start(sale - 1).await?;
        site.nodes[0].sell(sale).await?;
        if is_killed {
            drop(processes);
        } else {
            stop(processes).await?;
        }
        if sale == 1 {
            site.copy("data", "old")?;
        }
    }
    Ok(())
}

/// Copies a folder of `old` over the one in `data`, and deletes nothing.
fn copy_over(site: &Site, folder: &str) -> anyhow::Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["-Rp", &format!("old/{folder}/."), &format!("data/{folder}")]);
    ensure!(copy.current_dir(&site.dir).status()?.success());
    Ok(())
}

#[tokio::test]
async fn single_node_refuses_two_runs() -> anyhow::Result<()> {
    for is_killed in [false, true] {
        let site = Site::new(None)?;
        let node = &site.nodes[0];
        sell_twice(&site, is_killed).await?;
        copy_over(&site, "a")?;
        for folder in ["counters", "groups/0"] {
            let message = refusal(&mut node.launch()?).await?;
            ensure!(message.contains("two runs") && message.contains(folder), "{message}");
            // The records show the mix by themselves.
            site.copy("old/a/counters", "data/a/counters")?;
        }
        let old = site.dir.path().join("old/a");
        let _process = Process::start("a", node.serve(None)?.arg("--recover-from").arg(old))?;
        node.expect_sales(1).await?;
    }
    Ok(())
}

#[tokio::test]
async fn members_serve_no_mix_of_two_runs() -> anyhow::Result<()> {
    let site = Site::new(Some("os"))?;
    sell_twice(&site, false).await?;
    site.copy("data", "new")?;

    // The others repair one member.
    copy_over(&site, "a")?;
    drop(site.start(2).await?);

    site.copy("new", "data")?;
    copy_over(&site, ".")?;
    let processes = site.launch()?;
    retry("a refusal", async || {
        let mut lines =
            processes.iter().flat_map(|it| [it.stdout().all(), it.stderr().all()].concat());
        ensure!(lines.any(|line| line.contains("two runs") && line.contains("--recover-from")));
        Ok(())
    })
    .await?;
    ensure!(!site.nodes.iter().any(super::site::Node::is_listening));
    drop(processes);

    remove(&site.dir.path().join("data"))?;
    site.copy("old", "data")?;
    site.start(1).await.map(drop)
}
