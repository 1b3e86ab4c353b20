//! The cost of open dashboards to a node at 1,000 decisions a second.
//!
//! Two nodes get that load at the same time, so that the machine's noise affects both. One of them
//! streams to the dashboards, which sign in and reconnect as browsers do. All CPU time of each
//! process counts.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tollgate_tests::http;
use tollgate_tests::tollgate::ADMIN_SOCKET_VARIABLE;

use super::Arguments;
use super::cases::{self, Case};
use crate::load::callers::{self, Pace, RUN_TIME_MAX, RunLength};
use crate::load::drive::Shape;
use crate::load::measurement::Sample;
use crate::load::pair::TITLE;
use crate::load::picker::Order;
use crate::load::process::ServerProcess;
use crate::load::report::Report;
use crate::load::runner::rounds;

const PER_SECOND: u64 = 1_000;

/// Calls that may be in flight.
const SHAPE: Shape = Shape { connections: 2, streams: 8 };

/// Lets the samplers settle.
const WARM_UP: Duration = Duration::from_millis(1_500);

/// A shorter reading would not have two refreshes of each page.
const READING_MIN: Duration = Duration::from_secs(4);

/// The queries of the pages Overview, Live, Counters, Limits and Cluster. No two share an answer.
const PAGES: [&str; 5] = [
    "show=traffic,top,counters&rows=20&keys=5",
    "show=decisions&rows=20",
    "show=counters&rows=100",
    "show=limits",
    "show=status,events&rows=30",
];

/// Compares a node with this many dashboards to one without any.
pub(crate) async fn measure(
    arguments: &Arguments,
    dashboards: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let settings = &arguments.settings;
    let binary = &settings.binary.path;
    let other = arguments.pair.against.as_ref().unwrap_or(binary);
    report.note(format!("this: {} with {dashboards} dashboards", binary.display()));
    report.note(format!("against: {} with none; {PER_SECOND} decisions a second", other.display()));
    let time = match settings.length() {
        RunLength::Time(time) => time.max(READING_MIN),
        RunLength::Calls(calls) => {
            Duration::from_millis(calls * 1_000 / PER_SECOND).max(READING_MIN)
        }
    };
    let node = cases::node(settings.workers);
    for case in arguments.grpc_cases() {
        for _ in rounds(case.name, settings.rounds) {
            let (this, against) = (&node.start(binary)?, &node.start(other)?);
            let (_open, events) = open_dashboards(binary, &this.admin_socket(), dashboards).await?;
            // The server that is called first in each millisecond wakes a core for both.
            let forward = read(&case, [this, against], time).await?;
            let backward = read(&case, [against, this], time).await?;
            ensure!(*events.borrow() >= 2 * dashboards, "the dashboards got too few events");
            let row = report.row(TITLE, &[("load", case.name), ("figure", "CPU µs/request")]);
            row.compare(forward[0].midpoint(backward[1]), forward[1].midpoint(backward[0]));
        }
    }
    Ok(())
}

/// The CPU time of a decision at each server, in microseconds.
async fn read(
    case: &Case,
    servers: [&ServerProcess; 2],
    time: Duration,
) -> anyhow::Result<[f64; 2]> {
    let cost = async |server: &ServerProcess| {
        let pool = case.workload.connect(server, SHAPE).await?;
        let run = |time, seed| {
            let count = SHAPE.connections * SHAPE.streams;
            let all = pool.callers(&case.workload.bodies, Order::Random, seed, count);
            callers::run(all, Pace::OpenLoop { per_second: PER_SECOND, time }, time + RUN_TIME_MAX)
        };
        run(WARM_UP, 0).await?;
        let sample = Sample::measure(&[server.pid()], case.workload.expected, run(time, 1)).await?;
        anyhow::Ok(sample.cpu_us)
    };
    tokio::try_join!(cost(servers[0]), cost(servers[1])).map(Into::into)
}

/// Signs in by a link and opens the streams; they close with the set. Also returns their events.
async fn open_dashboards(
    binary: &Path,
    socket: &Path,
    count: usize,
) -> anyhow::Result<(JoinSet<anyhow::Result<()>>, watch::Receiver<usize>)> {
    let mut command = Command::new(binary);
    let link =
        command.args(["dashboard", "-o", "name"]).env(ADMIN_SOCKET_VARIABLE, socket).output()?;
    let link = String::from_utf8(link.stdout)?;
    let parts = link.trim().trim_start_matches("http://").split_once("/dashboard/#link=");
    let (address, secret) = parts.context("`tollgate dashboard` printed no link")?;
    let (address, body) = (address.parse()?, json!({ "link": secret }).to_string());
    let signed_in = http::post(address, "/dashboard/session", &[], body).await?;
    let cookie = signed_in.header("set-cookie").and_then(|cookie| cookie.split(';').next());
    let session: Value = serde_json::from_slice(&signed_in.body)?;
    let (cookie, session) = cookie.zip(session["session"].as_str()).context("no session")?;
    let (mut streams, (events, counted)) = (JoinSet::new(), watch::channel(0));
    for page in PAGES.iter().cycle().take(count) {
        let head = format!(
            "GET /v1/activity?{page} HTTP/1.1\r\nhost: {address}\r\naccept: text/event-stream\r\n\
             cookie: {cookie}\r\nx-tollgate-session: {session}\r\n"
        );
        streams.spawn(follow(address, head, events.clone()));
    }
    Ok((streams, counted))
}

async fn follow(
    address: SocketAddr,
    head: String,
    events: watch::Sender<usize>,
) -> anyhow::Result<()> {
    let (reader, mut writer) = TcpStream::connect(address).await?.into_split();
    let (mut lines, mut cursor) = (BufReader::new(reader).lines(), String::new());
    loop {
        writer.write_all(format!("{head}last-event-id: {cursor}\r\n\r\n").as_bytes()).await?;
        // The last chunk has the length zero.
        while let Some(line) = lines.next_line().await?.filter(|line| line != "0") {
            if let Some(id) = line.strip_prefix("id: ") {
                id.clone_into(&mut cursor);
                events.send_modify(|count| *count += 1);
            }
        }
    }
}
