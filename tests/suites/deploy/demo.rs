//! `tollgate` without arguments serves a demo and prints what to try.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, STOP_TIMEOUT};
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, http};

use crate::telemetry::metrics_reference;

const START_TIMEOUT: Duration = Duration::from_secs(15);

/// Per printed command: how often to run it, the final status (0 if not shown), and text expected
/// in the response.
const EXPECTED: [(usize, u16, &str); 14] = [
    (1, 401, "error"),
    (6, 429, "retry-after"),
    (6, 200, "GET /orders?user_id=7"),
    (1, 0, "/v1/check"),
    (1, 200, "\"x-user-id\": \"bob\""),
    (1, 200, "\"resources\""),
    (1, 308, "location: http://127.0.0.1"),
    (1, 200, "v2"),
    (6, 429, "retry-after"),
    (1, 0, "tollgate_edge_requests_total"),
    (1, 0, "v2"),
    (6, 503, "breaker_open"),
    (1, 200, "x-partial: news"),
    (1, 0, "v2"),
];

#[tokio::test]
async fn every_printed_command_works() -> anyhow::Result<()> {
    let name = "deploy::demo::every_printed_command_works";
    if Command::new("curl").arg("--version").output().is_err() {
        skip(name, "there is no curl");
        return Ok(());
    }
    let (_process, text, _dir) = start_demo().await?;
    let tour = tour(&text).await?;
    let text = [text, tour].join("\n").replace("\\\n", "");
    let lines: Vec<_> = text.lines().filter(|line| line.starts_with("  curl ")).collect();
    ensure!(lines.len() == EXPECTED.len(), "{text}");
    for (line, (calls, status, expected)) in lines.into_iter().zip(EXPECTED) {
        let mut response = String::new();
        for _ in 0..calls {
            let called = Command::new("sh").args(["-c", line.trim()]).output()?;
            response = String::from_utf8(called.stdout).context("text")?;
        }
        let is_right = status == 0 || response.starts_with(&format!("HTTP/1.1 {status}"));
        ensure!(is_right && response.contains(expected), "{line}\n{response}");
    }
    let scrape = text.lines().find(|line| line.contains("/metrics")).context("no /metrics")?;
    let admin = addresses(scrape).pop_first().context("no admin address")?;
    metrics_reference::ensure_documented(&http::get(admin, "/metrics", &[]).await?.text())
}

#[tokio::test]
async fn tour_lists_addresses_and_exits_cleanly() -> anyhow::Result<()> {
    let (mut process, text, _dir) = start_demo().await?;
    let text = tour(&text).await?;
    ensure!(!text.contains("tg_") && !text.contains("#link="), "a secret in\n{text}");
    for name in ["edge", "grpc", "http", "admin"] {
        ensure!(text.contains(name), "{name} is not named in\n{text}");
    }
    let printed = addresses(&text);
    ensure!(printed.len() >= 4, "addresses {printed:?} in\n{text}");
    for address in printed {
        ensure!(address.port() != 0, "a port that is none in\n{text}");
        let connected = tokio::net::TcpStream::connect(address).await;
        connected.with_context(|| format!("nothing listens on {address}:\n{text}"))?;
    }
    process.signal(Signal::Interrupt)?;
    let exit = process.wait_exit(STOP_TIMEOUT).await?;
    ensure!(exit.code() == Some(0), "{exit}\n{}", process.log_tail());
    Ok(())
}

#[tokio::test]
async fn whole_output_fits_one_screen() -> anyhow::Result<()> {
    let (mut process, text, _dir) = start_demo().await?;
    tour(&text).await?;
    process.signal(Signal::Interrupt)?;
    process.wait_exit(STOP_TIMEOUT).await?;
    ensure!(process.stderr().all().is_empty(), "{}", process.log_tail());
    let lines = process.stdout().all();
    let rows: usize = lines.iter().map(|line| line.chars().count().div_ceil(80).max(1)).sum();
    // The command and the cursor each take a row, too.
    ensure!(rows + 2 <= 24, "{rows} rows:\n{text}");
    ensure!(text.contains("/dashboard/#link=") && text.matches("curl -i").count() == 3, "{text}");
    Ok(())
}

/// Fetches the tour that the banner names.
async fn tour(banner: &str) -> anyhow::Result<String> {
    let line = banner.lines().find(|line| line.ends_with("/tour")).context("no /tour")?;
    let edge = addresses(line).pop_first().context("no edge address")?;
    Ok(http::get(edge, "/tour", &[]).await?.text().to_string())
}

/// Starts the bare binary on ports of its own, and reads all that it prints.
async fn start_demo() -> anyhow::Result<(Process, String, tempfile::TempDir)> {
    let dir = tempfile::tempdir()?;
    let mut command = binary::command()?;
    command.env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"));
    for listener in ["DECIDE", "HTTP", "ADMIN", "EDGE"] {
        command.env(format!("TOLLGATE_{listener}_ADDRESS"), "127.0.0.1:0");
    }
    let mut process = Process::start("tollgate", &mut command)?;
    let output = wait::until("the end of what it prints", START_TIMEOUT, async || {
        if let Ok(Some(exit)) = process.exited() {
            return Probe::Never(format!("tollgate ended with {exit}"));
        }
        let text = process.stdout().all().join("\n");
        if text.contains("tollgate init") { Probe::Ready(text) } else { Probe::NotYet(text) }
    });
    let output = output.await;
    let text = output.with_context(|| process.log_tail())?;
    Ok((process, text, dir))
}

fn addresses(text: &str) -> BTreeSet<SocketAddr> {
    let words = text.split(|c: char| !(c.is_ascii_digit() || c == '.' || c == ':'));
    words.filter_map(|word| word.trim_matches(['.', ':']).parse().ok()).collect()
}
