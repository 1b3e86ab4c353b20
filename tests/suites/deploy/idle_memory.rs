//! Memory use of an idle single node, also after restarts, and of its idle connections.

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::memory_usage::anonymous_bytes;
use tollgate_tests::tollgate::Tollgate;

/// Twice what it holds; the program's own pages are counted apart.
const ANON_BYTES_MAX: u64 = 24 << 20;

/// Two batches stay below the usual limit of 1,024 open files.
const CONNECTIONS: u64 = 300;

/// Half of what a connection takes with its buffers. `cargo xtask bench edge` has the exact figure.
const CONNECTION_BYTES_MAX: u64 = 6 << 10;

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

#[tokio::test]
async fn idle_connection_gives_up_its_buffers() -> anyhow::Result<()> {
    let routes = "routes: [{id: a, auth: none, direct_response: {body: ok}}]";
    let mut node = Tollgate::builder().sections(routes).edge("").start().await?;
    let (mut streams, mut held) = (Vec::new(), Vec::new());
    // The first batch fills the slots of the connections that keep their buffers.
    for _ in 0..2 {
        for _ in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(node.edge_addr()?).await?;
            stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await?;
            ensure!(stream.read(&mut [0; 1024]).await? > 0);
            streams.push(stream);
        }
        held.push(anonymous_bytes(node.process().pid())?);
    }
    let each = held[1].saturating_sub(held[0]) / CONNECTIONS;
    ensure!(each < CONNECTION_BYTES_MAX, "{each} bytes a connection");
    Ok(())
}
