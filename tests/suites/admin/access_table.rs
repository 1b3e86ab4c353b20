//! The table of default access in docs/reference/access.md, cell by cell, against real processes.
//!
//! Observed access is compared with the table's text, so changing a default means changing a cell.
//! The callers and probes are in `access_fixture.rs`.

use anyhow::{Context as _, ensure};

use crate::admin::access_fixture::{AccessFixture, CALLERS, LISTENERS};

const PAGE: &str = include_str!("../../../docs/reference/access.md");

/// The start of the table's header row.
const HEAD: &str = "| listener |";

/// The texts of a row.
fn cells(line: &str) -> Vec<&str> {
    line.trim().trim_matches('|').split('|').map(str::trim).collect()
}

/// The rows of the table, its head first; without the line between them.
fn table() -> anyhow::Result<Vec<Vec<&'static str>>> {
    let lines = PAGE.lines().skip_while(|line| !line.starts_with(HEAD));
    let lines = lines.take_while(|line| line.starts_with('|'));
    let rows: Vec<_> = lines.filter(|line| !line.starts_with("|-")).map(cells).collect();
    let columns = rows.first().context("the page has no table of listeners")?.len();
    ensure!(rows.iter().all(|row| row.len() == columns), "rows of different lengths: {rows:?}");
    Ok(rows)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_is_as_the_table_says() -> anyhow::Result<()> {
    let rows = table()?;
    let (head, rows) = rows.split_first().context("no rows")?;
    let callers: Vec<_> = CALLERS.iter().map(|(name, _)| *name).collect();
    ensure!(head[1..] == callers, "the table has {head:?}, this test {callers:?}");
    let listeners: Vec<_> = LISTENERS.iter().map(|(name, _)| *name).collect();
    let named: Vec<_> = rows.iter().map(|row| row[0]).collect();
    ensure!(named == listeners, "the table has {named:?}, this test {listeners:?}");

    let mut fixture = AccessFixture::start().await?;
    let mut mismatches = Vec::new();
    for (row, (listener, place)) in rows.iter().zip(LISTENERS) {
        for (documented, (caller, who)) in row[1..].iter().zip(CALLERS) {
            let found = fixture.access_level(place, who).await;
            let found = found.with_context(|| format!("{listener} × {caller}"))?;
            // None: this machine cannot try it, and the skip was reported by name.
            if found.is_some_and(|found| found != *documented) {
                mismatches.push(format!(
                    "{listener} × {caller}: `{documented}` is said, {found:?} found"
                ));
            }
        }
    }
    ensure!(
        mismatches.is_empty(),
        "docs/reference/access.md is wrong, or a default is:\n{}",
        mismatches.join("\n")
    );
    Ok(())
}
