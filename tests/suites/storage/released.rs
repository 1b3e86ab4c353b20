//! A released version and this one take turns on a single node's directory, after stops and kills.

use std::fs;

use anyhow::ensure;
use tollgate_tests::process::Process;
use tollgate_tests::released;

use super::site::{Site, TIMEOUT, remove, stop};

#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn single_node_survives_upgrades_and_rollbacks() -> anyhow::Result<()> {
    for version in released::versions()? {
        let site = Site::new(None)?;
        let node = &site.nodes[0];
        let hold = format!("cluster: {{max_feature_level: {}}}", version.feature_level()?);
        fs::write(&node.config, fs::read_to_string(&node.config)? + &hold)?;
        let binary = version.binary();
        for sales in 0..7 {
            let binary = (sales % 2 == 0).then_some(binary.as_path());
            let process = Process::start("node", &mut node.serve(binary)?)?;
            node.expect_sales(sales).await?;
            node.sell(sales + 1).await?;
            if sales < 3 {
                stop(vec![process]).await?;
            }
            if sales == 0 {
                site.copy("data", "whole")?;
                remove(&node.data.join("counters"))?;
                let mut refused = node.launch()?;
                ensure!(!refused.wait_exit(TIMEOUT).await?.success());
                ensure!(refused.log_tail().contains("/counters"), "{}", refused.log_tail());
                site.copy("whole", "data")?;
            }
        }
    }
    Ok(())
}
