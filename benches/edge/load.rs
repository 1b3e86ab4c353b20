//! The load driver: each connection sends requests in sequence and checks every response.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use envoy_types::pb::envoy::service::ratelimit::v3::rate_limit_response::Code;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::origin::BODY_BYTES;
use super::servers::Case;
use crate::load::callers::{self, Caller, Pace, RUN_TIME_MAX};
use crate::load::measurement::Sample;

pub(crate) async fn measure(case: &Case, connections: usize, pace: Pace) -> anyhow::Result<Sample> {
    // Connect and check the first responses before measuring.
    let (shared, mut connecting) = (Arc::new(case.clone()), JoinSet::new());
    for case in std::iter::repeat_n(shared, connections) {
        connecting.spawn(async move {
            Ok(HttpCaller { stream: connect(&case).await?, case, buffer: Vec::new() })
        });
    }
    let clients: Vec<_> = connecting.join_all().await.into_iter().collect::<anyhow::Result<_>>()?;
    let run = callers::run(clients, pace, RUN_TIME_MAX);
    Sample::measure(&case.pids, Code::Ok, run).await.context(case.name)
}

/// A client that keeps its connection.
struct HttpCaller {
    stream: TcpStream,
    case: Arc<Case>,
    buffer: Vec<u8>,
}

impl Caller for HttpCaller {
    type Error = anyhow::Error;

    async fn call(&mut self, _: u64) -> anyhow::Result<Code> {
        send_request(&mut self.stream, &self.case, &mut self.buffer).await.map(|()| Code::Ok)
    }
}

/// Opens a connection and checks one response.
pub(crate) async fn connect(case: &Case) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(case.address).await.context(case.name)?;
    stream.set_nodelay(true)?;
    send_request(&mut stream, case, &mut Vec::new()).await.context(case.name)?;
    Ok(stream)
}

/// Sends requests one after the other on one connection.
pub(crate) async fn send_sequential(case: &Case, requests: u64) -> anyhow::Result<()> {
    let (mut stream, mut buffer) = (connect(case).await?, Vec::new());
    for _ in 0..requests {
        send_request(&mut stream, case, &mut buffer).await.context(case.name)?;
    }
    Ok(())
}

/// One request and its whole answer.
async fn send_request(
    stream: &mut TcpStream,
    case: &Case,
    buffer: &mut Vec<u8>,
) -> anyhow::Result<()> {
    stream.write_all(&case.request).await?;
    buffer.clear();
    let mut total_len = None;
    while total_len.is_none_or(|total_len| buffer.len() < total_len) {
        ensure!(stream.read_buf(buffer).await? > 0, "the connection ended");
        if total_len.is_none()
            && let Some(end) = buffer.windows(4).position(|end| end == b"\r\n\r\n")
        {
            let head = String::from_utf8_lossy(&buffer[..end]).to_ascii_lowercase();
            let status = format!("http/1.1 {} ", case.status);
            ensure!(head.starts_with(&status), "{head}");
            if head.contains("text/event-stream") {
                while !buffer.ends_with(b"\r\n0\r\n\r\n") {
                    ensure!(stream.read_buf(buffer).await? > 0, "the stream ended");
                }
                return Ok(());
            }
            let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
            let length: usize = length.context("no length")?.trim().parse()?;
            // A proxy may return 200 without calling the upstream.
            ensure!(case.status != 200 || length >= BODY_BYTES, "not from the upstream: {head}");
            total_len = Some(end + 4 + length);
        }
    }
    Ok(())
}
