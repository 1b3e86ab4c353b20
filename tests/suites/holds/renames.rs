//! Requests that run while their budget is renamed.

use anyhow::ensure;
use tokio::io::AsyncReadExt as _;
use tollgate_tests::tollgate::Tollgate;

use super::costs::{BUDGET, sections};
use super::model::{Model, TOKENS};
use super::{TIMEOUT, open, wait_remaining};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_settle_across_rename_and_rollback() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let sections = sections(model.address, model.address).replace("concurrent: 1", "concurrent: 4");
    let node = Tollgate::builder().sections(&sections).edge("").start().await?;
    // This edge keeps the old file.
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let old = std::fs::read_to_string(node.config_file())?;
    let new = old.replace("  tokens: {", "  words: {renamed_from: tokens, ");
    let new = new.replace("name: tokens", "name: words");
    let mut streams = Vec::new();
    for (loads, file) in [(2, &new), (3, &old)] {
        for edge in [node.edge_addr()?, standalone.address] {
            let (status, stream) = open(edge, "/chat").await?;
            ensure!(status == 200);
            streams.push(stream);
        }
        node.replace_config(file)?;
        node.wait_events("config_loaded", loads).await?;
    }
    model.finish();
    for mut stream in streams {
        stream.read_to_end(&mut Vec::new()).await?;
    }
    wait_remaining(node.http_addr(), "tokens", BUDGET - 4 * TOKENS, TIMEOUT).await
}
