//! `bench offline`: `tollgate replay` beside GoAccess, and `tollgate test` on many tests.
//!
//! The log is in the combined format. It has a request every 10 ms, of which a tenth are a second
//! late, and a few addresses send most of them.

use std::fmt::Write as _;
use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::ensure;
use clap::Parser;
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::binary;

use crate::load::report::Report;
use crate::load::usage;

const FILE: &str = "listeners: {edge: {address: ':8000'}}
node: {data_dir: data}
upstreams: {shop: {endpoints: ['127.0.0.1:3000']}}
providers: {keys: {api_key: {}}}
limits:
  visitor: {by: [ip], rate: 60/min}
  login: {by: [ip], limit: 5, window: 15m, algorithm: sliding_window}
  plan: {by: [client], limit: 1000, window: month, metered: true}
authorization: {path_suffixes: false}
routes:
  - {id: shop, auth: none, limits: [visitor], upstream: shop}
  - {id: login, match: {path: /login}, auth: none, limits: [visitor, login], upstream: shop}
  - {id: api, match: {path: /api/*}, auth: keys, limits: [plan], upstream: shop}
";

const STEPS: &str = "
  steps:
    - {request: POST /login, repeat: 5, expect: allowed}
    - {request: POST /login, expect: {status: 429, limit: login}}
    - {after: 15m, request: POST /login, expect: allowed}
    - {request: GET /api/orders, as: {client: acme}, expect: {charge: {plan: 1}}}
";

const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";

/// How often a process's memory is read, and its end noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Measures replays of a generated log, and a file of tests.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// Lines of the log; may be repeated.
    #[arg(long, default_values_t = [1_000_000, 10_000_000])]
    lines: Vec<u64>,
    /// Addresses in the log.
    #[arg(long, default_value_t = 100_000)]
    callers: u64,
    /// Tests in the file, each of eight requests.
    #[arg(long, default_value_t = 1_000)]
    tests: u64,
}

pub(crate) async fn measure(arguments: &Arguments, report: &mut Report) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("tollgate.yaml"), FILE)?;
    let mut tests = String::new();
    (0..arguments.tests).try_for_each(|number| write!(tests, "- name: test {number}{STEPS}"))?;
    fs::write(dir.path().join("tollgate.test.yaml"), tests)?;
    for _ in 0..5 {
        let (seconds, peak) = run(binary::command()?.arg("test"), dir.path()).await?;
        let row = report.row("tests", &[("tests", &arguments.tests.to_string())]);
        row.median("seconds", seconds).median("peak MiB", peak);
    }
    let has_peer = Command::new("goaccess").arg("--version").output().is_ok();
    if !has_peer {
        report.note("without GoAccess, which Debian packages as `goaccess`");
    }
    for lines in &arguments.lines {
        eprintln!("a log of {lines} lines");
        write_log(&dir.path().join("access.log"), *lines, arguments.callers)?;
        let (mut replay, mut peer) = (binary::command()?, Command::new("goaccess"));
        replay.args(["replay", "access.log", "--html", "replay.html"]);
        peer.args(["access.log", "--log-format=COMBINED", "--no-progress", "-o", "peer.html"]);
        for (name, command) in [("Tollgate", &mut replay)]
            .into_iter()
            .chain(has_peer.then_some(("GoAccess", &mut peer)))
        {
            let (seconds, peak) = run(command, dir.path()).await?;
            report
                .row("logs", &[("lines", &lines.to_string()), ("program", name)])
                .median("seconds", seconds)
                .median("lines/s", *lines as f64 / seconds)
                .median("peak MiB", peak);
        }
    }
    Ok(())
}

/// The seconds and the peak memory of a command.
async fn run(command: &mut Command, dir: &Path) -> anyhow::Result<(f64, f64)> {
    let (clock, mut peak) = (SystemClock::start(), 0);
    let started = clock.monotonic();
    let mut child = command.current_dir(dir).stdout(Stdio::null()).spawn()?;
    loop {
        peak = usage::peak_bytes(child.id()).unwrap_or(peak);
        if let Some(status) = child.try_wait()? {
            ensure!(status.success(), "{command:?} failed: {status}");
            return Ok((clock.monotonic().since(started).as_secs_f64(), usage::mib(peak)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn write_log(path: &Path, lines: u64, callers: u64) -> anyhow::Result<()> {
    ensure!(lines <= 200_000_000, "`--lines` must be at most 200,000,000, which fill 23 days");
    let file = fs::OpenOptions::new().create(true).write(true).truncate(true).open(path)?;
    let (mut log, mut random) = (BufWriter::new(file), 1_u64);
    for line in 0..lines {
        // Knuth's linear congruential generator.
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let share = (random >> 40) as f64 / f64::from(1 << 24);
        let caller = (share.powi(4) * callers as f64) as u32;
        let address = std::net::Ipv4Addr::from(caller.wrapping_mul(0x9e37_79b1));
        let second = (line / 100).saturating_sub(u64::from(line % 10 == 0));
        let (day, hour, minute) = (1 + second / 86_400, second / 3_600 % 24, second / 60 % 60);
        write!(
            log,
            "{address} - - [{day:02}/Jan/2026:{hour:02}:{minute:02}:{:02} +0000] ",
            second % 60
        )?;
        match (random >> 20) % 1_000 {
            ..50 => write!(log, "\"POST /login")?,
            item => write!(log, "\"GET /items/{item}?page=2")?,
        }
        writeln!(log, " HTTP/1.1\" 200 5120 \"https://shop.example/\" \"{AGENT}\"")?;
    }
    Ok(log.flush()?)
}
