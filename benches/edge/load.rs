//! The load driver: each connection sends requests in sequence and checks every response.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_benches::clock::Stopwatch;

use super::origin::BODY_BYTES;
use super::servers::Case;

/// The load's concurrency and duration.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Load {
    pub(crate) connections: usize,
    pub(crate) length: Duration,
}

/// One measurement of one proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) cpu_us: f64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) resident_mib: f64,
}

impl Load {
    /// Runs the load for one measurement.
    pub(crate) async fn run(&self, case: &Case) -> anyhow::Result<Sample> {
        // Connect and check the first responses before measuring.
        let mut streams = Vec::new();
        for _ in 0..self.connections {
            streams.push(connect(case).await?);
        }
        let cpu = case.cpu_time()?;
        let (stopwatch, length) = (Stopwatch::start(), self.length);
        let mut clients = JoinSet::new();
        for mut stream in streams {
            let case = case.clone();
            clients.spawn(async move {
                let mut times = Histogram::<u64>::new(2)?;
                let mut buffer = Vec::new();
                while stopwatch.elapsed() < length {
                    let sent = Stopwatch::start();
                    send_request(&mut stream, &case, &mut buffer).await.context(case.name)?;
                    times.record(sent.elapsed().as_micros() as u64)?;
                }
                anyhow::Ok(times)
            });
        }
        let mut times = Histogram::<u64>::new(2)?;
        while let Some(ended) = clients.join_next().await {
            times.add(ended??)?;
        }
        let (elapsed, count) = (stopwatch.elapsed().as_secs_f64(), times.len() as f64);
        let used = case.cpu_time()?.saturating_sub(cpu);
        Ok(Sample {
            cpu_us: used.as_secs_f64() * 1e6 / count,
            per_second: count / elapsed,
            p50_us: times.value_at_quantile(0.5) as f64,
            p99_us: times.value_at_quantile(0.99) as f64,
            p999_us: times.value_at_quantile(0.999) as f64,
            resident_mib: case.resident_mib()?,
        })
    }
}

/// Opens a connection and checks one response.
pub(crate) async fn connect(case: &Case) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(case.address).await.context(case.name)?;
    stream.set_nodelay(true)?;
    send_request(&mut stream, case, &mut Vec::new()).await.context(case.name)?;
    Ok(stream)
}

/// So many requests, one after the other on one connection.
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
            let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
            let length: usize = length.context("no length")?.trim().parse()?;
            // A proxy may return 200 without calling the upstream.
            ensure!(case.status != 200 || length >= BODY_BYTES, "not from the upstream: {head}");
            total_len = Some(end + 4 + length);
        }
    }
    Ok(())
}
