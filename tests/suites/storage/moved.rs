//! Nodes stop acknowledging changes that go to files which no start would read.

use std::fs;

use anyhow::ensure;
use serde_json::json;

use super::site::{Site, charge, retry};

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
