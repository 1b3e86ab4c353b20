//! Memory use of an idle single node, also after restarts.

use std::fs;

use anyhow::ensure;
use tollgate_tests::memory_usage::anonymous_bytes;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::Tollgate;

/// The kernel's transparent huge page setting.
const HUGE_PAGES: &str = "/sys/kernel/mm/transparent_hugepage/enabled";

/// Twice what it holds; the program's own pages are counted apart.
const ANON_BYTES_MAX: u64 = 24 << 20;

#[tokio::test]
async fn idle_node_uses_little_memory() -> anyhow::Result<()> {
    if fs::read_to_string(HUGE_PAGES).is_ok_and(|given| given.contains("[always]")) {
        skip("idle_node_uses_little_memory", "each touched page counts as 2 MiB here");
        return Ok(());
    }
    let mut node = Tollgate::builder().node("data_dir: data").start().await?;
    for start in 1..=3 {
        let held = anonymous_bytes(node.process().pid())?;
        ensure!(held < ANON_BYTES_MAX, "start {start}: {held} bytes");
        node.restart().await?;
    }
    Ok(())
}
