//! Checks every configuration and runs every command in the repository's Markdown files.
//!
//! CONTRIBUTING.md lists the markers with which a page steers this. The other suites test what a
//! page claims; here its examples must work and print what the page shows.

mod blocks;
mod ports;
mod runner;

use std::fs;

use anyhow::{Context as _, ensure};
use tollgate_tests::{binary, skip, terminal};

use self::blocks::{Block, Kind};
use self::runner::{Dependencies, PageRunner};

/// The keys that a fragment about `cluster` leaves out.
const CLUSTER: &str = "cluster:
  secret: ${file:cluster.secret}
  members: {a: {address: '127.0.0.1:1'}, b: {address: '127.0.0.1:2'}, c: {address: '127.0.0.1:3'}}
";

/// The output of `tollgate check` if it refuses the configuration.
fn refusal(block: &Block) -> anyhow::Result<Option<String>> {
    let mut text = block.written_config().unwrap_or(&block.text).to_owned();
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
    let is_refused = !checked.status.success();
    Ok(is_refused.then(|| format!("{}: {printed}", block.at)))
}

#[test]
fn every_documented_configuration_loads() -> anyhow::Result<()> {
    let mut refused = Vec::new();
    for block in blocks::pages()?.iter().flat_map(|page| &page.blocks) {
        match block.kind {
            Kind::Configuration | Kind::LimitFile => refused.extend(refusal(block)?),
            Kind::Commands if block.written_config().is_some() => refused.extend(refusal(block)?),
            Kind::Unknown => refused.push(format!("{}: nothing tests this block", block.at)),
            // A running node loads the edits in the next test.
            Kind::Edit | Kind::Tests | Kind::Commands | Kind::Skipped => {}
        }
    }
    ensure!(refused.is_empty(), "{}", refused.join("\n"));
    Ok(())
}

#[tokio::test]
async fn every_documented_command_works() -> anyhow::Result<()> {
    if let Some(tool) = terminal::missing_tool() {
        skip::skip("manual::every_documented_command_works", &format!("there is no {tool}"));
        return Ok(());
    }
    let peers = Dependencies::start().await?;
    let pages = blocks::pages()?;
    let mut failed = Vec::new();
    for page in &pages {
        if pages.iter().any(|other| other.continues.as_ref() == Some(&page.path)) {
            continue;
        }
        let earlier = page.continues.as_ref().map(|path| {
            let earlier = pages.iter().find(|other| other.path == *path);
            earlier.with_context(|| format!("there is no {}", path.display()))
        });
        let blocks = earlier.transpose()?.into_iter().chain([page]).flat_map(|page| &page.blocks);
        if let Err(error) = PageRunner::new(&peers).run(blocks).await {
            failed.push(format!("{error:#}"));
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}
