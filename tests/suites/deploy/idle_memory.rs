//! Memory use of an idle single node, also after restarts.

use anyhow::ensure;
use tollgate_tests::memory_usage::anonymous_bytes;
use tollgate_tests::tollgate::Tollgate;

/// Twice what it holds; the program's own pages are counted apart.
const ANON_BYTES_MAX: u64 = 24 << 20;

#[tokio::test]
async fn idle_node_uses_little_memory() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().node("data_dir: data").start().await?;
    for start in 1..=3 {
        let held = anonymous_bytes(node.process().pid())?;
        ensure!(held < ANON_BYTES_MAX, "start {start}: {held} bytes");
        node.restart().await?;
    }
    Ok(())
}
