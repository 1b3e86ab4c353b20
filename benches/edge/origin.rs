//! The upstream: responds to every request with one kilobyte.

use std::net::SocketAddr;
use std::sync::LazyLock;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Bytes of an answer's body.
pub(crate) const BODY_BYTES: usize = 1_024;

/// JSON, for routes that read it.
static BODY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let empty = br#"{"items": [""]}"#;
    let (begin, end) = empty.split_at(empty.len() - 3);
    [begin, &vec![b'x'; BODY_BYTES - empty.len()], end].concat()
});

/// Answers until the process is ended.
pub(crate) async fn serve(address: SocketAddr) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address).await?;
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
    let response: &'static [u8] = Vec::leak([head.into_bytes(), BODY.to_vec()].concat());
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        // Reap finished tasks, which would accumulate otherwise.
        while connections.try_join_next().is_some() {}
        connections.spawn(respond_all(stream, response));
    }
}

/// Requests have no bodies, so that each head is one.
async fn respond_all(mut stream: TcpStream, response: &[u8]) -> std::io::Result<()> {
    let mut read = Vec::new();
    while stream.read_buf(&mut read).await? > 0 {
        while let Some(end) = read.windows(4).position(|end| end == b"\r\n\r\n") {
            read.drain(..end + 4);
            stream.write_all(response).await?;
        }
    }
    Ok(())
}
