//! Files that are moved, deleted or overwritten under a running node.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::json;

use super::site::{Site, charge, retry, stop};

#[tokio::test]
async fn replaced_directory_stops_all_writes() -> anyhow::Result<()> {
    for durability in [None, Some("os")] {
        let site = Site::new(durability)?;
        let node = &site.nodes[0];
        let processes = site.start(0).await?;
        node.sell(1).await?;
        node.top_up("probe", 1_000_000, 1).await?;
        let [data, moved] = ["data", "moved"].map(|name| site.dir.path().join(name));
        fs::rename(&data, &moved)?;
        site.copy("moved", "data")?;
        retry("a refusal", async || {
            ensure!(node.decide("/v1/check", &charge("credits", "probe", 1)).await?.status != 200);
            ensure!(node.admin("/v1/status", None).await?.text().contains("/end"));
            Ok(())
        })
        .await?;
        let record = node.admin("/v1/clients", Some(&json!({"name": "sale-2"}))).await?;
        ensure!(record.status.is_server_error(), "{}", record.text());

        fs::remove_dir_all(&data)?;
        fs::rename(&moved, &data)?;
        node.sell(2).await?;
        drop(processes);
        site.start(2).await?;
    }
    Ok(())
}

/// A cleanup job, log rotation, and a restore without a stop.
const ACCIDENTS: [&str; 4] = [
    "find data -name '*.log' -delete -o -name 'journal-*' -delete",
    "find data -name '*.snapshot' -delete",
    "for file in data/*/groups/*/*.log; do : > $file; done",
    "cp -R old/. data",
];

#[tokio::test]
async fn running_nodes_replace_lost_files() -> anyhow::Result<()> {
    for durability in [None, Some("os")] {
        let site = Site::new(durability)?;
        let node = &site.nodes[0];
        let mut processes = site.start(0).await?;
        for (sale, accident) in (1..).zip(ACCIDENTS) {
            retry("a copy", async || site.copy("data", "old")).await?;
            node.sell(sale).await?;
            shell(&site, accident)?;
            stop(processes).await?;
            processes = site.start(sale).await.context(accident)?;
        }
        // Idle nodes do not wait for their stop.
        shell(&site, "rm data/*/groups/*/*.log data/*/groups/*/*.snapshot")?;
        let is_repaired = "for group in data/*/groups/[0-9]; do \
            [ -f $group/*.snapshot ] && [ -f $group/*.log ] || exit; done 2> /dev/null";
        retry("new files", async || shell(&site, is_repaired)).await?;
        drop(processes);
        site.start(ACCIDENTS.len() as u64).await?;
    }
    Ok(())
}

fn shell(site: &Site, script: &str) -> anyhow::Result<()> {
    let status = Command::new("sh").args(["-c", script]).current_dir(&site.dir).status()?;
    ensure!(status.success(), "`{script}` failed");
    Ok(())
}
