//! Concurrency limits, costs from the response and debt, through real proxies and clusters.

mod bills;
mod cluster;
mod costs;
mod debt;
pub(crate) mod ext_proc;
pub(crate) mod model;
pub(crate) mod proxies;
mod renames;
mod seen;
mod voids;
mod waits;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::http;
use tollgate_tests::wait::{self, Probe};

/// Shorter than a hold's term, so that expiry cannot hide a leak.
const TIMEOUT: Duration = Duration::from_secs(18);

/// The body of a chat stream that does not ask for its usage.
const STREAM: &str = r#"{"stream":true}"#;

/// Sends a request that the model handles as `action` says.
async fn send(proxy: SocketAddr, path: &str, action: &str) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(proxy).await?;
    let head = format!("PUT {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\nx-do: {action}\r\n");
    let request = format!("{head}content-length: {}\r\n\r\n{STREAM}", STREAM.len());
    stream.write_all(request.as_bytes()).await?;
    Ok(stream)
}

/// Reads the status of a response, and leaves the rest.
async fn status(stream: &mut TcpStream) -> anyhow::Result<u16> {
    let mut start = [0; 12];
    tokio::time::timeout(TIMEOUT, stream.read_exact(&mut start)).await??;
    Ok(str::from_utf8(&start[9..])?.parse()?)
}

/// Reads until the text has come, or without one until the connection ends.
pub(crate) async fn read_until(stream: &mut TcpStream, text: Option<&str>) -> anyhow::Result<()> {
    let mut read = Vec::new();
    while !text.is_some_and(|text| String::from_utf8_lossy(&read).contains(text)) {
        if tokio::time::timeout(TIMEOUT, stream.read_buf(&mut read)).await?.unwrap_or(0) == 0 {
            anyhow::ensure!(text.is_none(), "the response lacks {text:?}");
            break;
        }
    }
    Ok(())
}

/// Opens a stream that lasts until the model finishes, and returns its status.
async fn open(proxy: SocketAddr, path: &str) -> anyhow::Result<(u16, TcpStream)> {
    let mut stream = send(proxy, path, "wait").await?;
    Ok((status(&mut stream).await?, stream))
}

/// The hits or slots of a shared limit that are neither spent nor held.
async fn remaining(node: SocketAddr, limit: &str) -> anyhow::Result<u64> {
    let body = json!({"subject": {"limit": {"name": limit}}, "hits": 0});
    let response = http::post(node, "/v1/peek", &[], body.to_string()).await?;
    let body: Value = serde_json::from_slice(&response.body)?;
    body["statuses"][0]["remaining"].as_u64().with_context(|| body.to_string())
}

async fn wait_remaining(
    node: SocketAddr,
    limit: &str,
    expected: u64,
    bound: Duration,
) -> anyhow::Result<()> {
    wait::until(&format!("{expected} left of {limit}"), bound, async || {
        match remaining(node, limit).await {
            Ok(found) if found == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}
