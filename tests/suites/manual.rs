//! Checks every configuration and runs every command in README.md and docs/.
//!
//! A block that takes more than this machine says so in its page, in the line before it:
//! `<!-- not run: takes Kubernetes -->`. The other suites try what a page claims; here it only has
//! to work.

mod blocks;
mod runner;

use std::fs;

use anyhow::ensure;
use tollgate_tests::{binary, skip, terminal};

use self::blocks::Block;
use self::runner::{Dependencies, PageRunner};
use crate::deploy::OPEN_LISTENER;

/// What a fragment about `cluster` leaves out.
const CLUSTER: &str = "cluster:
  secret: ${file:cluster.secret}
  members: {a: {address: '127.0.0.1:1'}, b: {address: '127.0.0.1:2'}, c: {address: '127.0.0.1:3'}}
";

/// The output of `tollgate check` if it refuses the configuration.
fn refusal(block: &Block) -> anyhow::Result<Option<String>> {
    let mut text = block.text.clone();
    if !text.contains("members:") {
        text = text.replace("cluster:\n", CLUSTER);
    }
    let dir = tempfile::tempdir()?;
    runner::write_referenced_files(dir.path(), &text)?;
    let file = dir.path().join("tollgate.yaml");
    fs::write(&file, text)?;
    let checked = binary::command()?.arg("check").arg(file).output()?;
    let printed = [checked.stdout, checked.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    // A complete file, used unchanged, must not expose clients' quotas.
    let is_whole = block.text.starts_with("# tollgate.yaml");
    let is_open = is_whole && printed.contains(OPEN_LISTENER);
    let is_refused = !checked.status.success() || is_open;
    Ok(is_refused.then(|| format!("{}: {printed}", block.at)))
}

#[test]
fn every_configuration_in_the_docs_loads() -> anyhow::Result<()> {
    let blocks: Vec<_> = blocks::pages()?.into_iter().flatten().collect();
    let mut refused = Vec::new();
    for block in blocks.iter().filter(|block| block.is_configuration()) {
        refused.extend(refusal(block)?);
    }
    ensure!(refused.is_empty(), "{}", refused.join("\n"));
    Ok(())
}

#[tokio::test]
async fn every_command_in_the_docs_works() -> anyhow::Result<()> {
    if let Some(tool) = terminal::missing_tool() {
        let name = "manual::every_command_in_the_docs_works";
        skip::skip(name, &format!("there is no {tool}"));
        return Ok(());
    }
    let peers = Dependencies::start().await?;
    let mut failed = Vec::new();
    for page in blocks::pages()? {
        let mut reader = PageRunner::new(&peers);
        for block in &page {
            if let Err(error) = reader.run_block(block).await {
                failed.push(format!("{}: {error:#}", block.at));
            }
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}
