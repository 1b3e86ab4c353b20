//! Unfinished calls over many connections: their memory is bounded node-wide, excess calls are
//! refused with a reason, and calls sent in one piece are served.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_tests::http;
use tollgate_tests::raw_grpc::{CALL_TIMEOUT, RawGrpc, framed};
use tollgate_tests::raw_h2::{
    END_HEADERS, END_STREAM, Kind, RawH2, call_head, frame, frames, setting,
};
use tollgate_tests::rls::{SHOULD_RATE_LIMIT, request};
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::wait::{self, Probe};
use tonic::Code;

use crate::listeners::attack_fixture::AttackFixture;

/// A budget that fits 256 waiting calls.
const SMALL: &str = "bounds: {max_in_flight_size: 4MiB}";
/// That budget, plus a debug build's overhead for a thousand calls.
const GROWTH_MAX: u64 = 48 << 20;

/// Connections and calls of an attack: ten times what may wait.
const CONNECTIONS: u32 = 20;
const CALLS: u32 = 128;

/// The address of the attacks, and another one.
const ATTACKER: Ipv4Addr = Ipv4Addr::LOCALHOST;
const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// An attack leaves less of its share than one more of its calls takes, which is 76 KiB. These calls
/// need more: two are free, and each further one counts 16 KiB.
const PROBE_CALLS: usize = 8;

const INITIAL_WINDOW: u16 = 4;

fn small() -> Builder {
    Tollgate::builder().sections(SMALL)
}

/// Calls 1, 3, 5, … of one connection: their heads, and `body` with `flags` as their first bytes.
fn calls(count: u32, flags: u8, body: &[u8]) -> Vec<u8> {
    let head = call_head(SHOULD_RATE_LIMIT);
    let call = |index: u32| {
        let stream = 2 * index + 1;
        let head = frame(Kind::Headers, END_HEADERS, stream, &head);
        [head, frame(Kind::Data, flags, stream, body)].concat()
    };
    (0..count).flat_map(call).collect()
}

/// Opens the connections, each with the same bytes.
async fn attack(
    fixture: &mut AttackFixture,
    connections: u32,
    settings: &[u8],
    bytes: &[u8],
) -> anyhow::Result<Vec<RawH2>> {
    let address = fixture.decide();
    let attack = async {
        let mut held = Vec::new();
        for _ in 0..connections {
            let mut connection = RawH2::connect(address, settings).await?;
            ensure!(connection.send(bytes).await, "the node takes no more");
            held.push(connection);
        }
        Ok(held)
    };
    fixture.run_attack(GROWTH_MAX, attack).await
}

/// Waits until the node has refused some calls for lack of budget.
async fn wait_refused(fixture: &AttackFixture) -> anyhow::Result<()> {
    let refused = wait::until("refused calls", CALL_TIMEOUT, async || {
        let metrics = fixture.honest.tollgate.admin_get("/metrics").await;
        let series = "tollgate_calls_refused_total{reason=\"no_room\"}";
        match metrics.map(|page| page.metric(series)) {
            Ok(Some(1..)) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    });
    refused.await
}

/// Whether any of [`PROBE_CALLS`] on one connection, each sent in two pieces, is refused for lack
/// of budget.
async fn is_over_budget(fixture: &AttackFixture, from: Ipv4Addr) -> anyhow::Result<bool> {
    let message = framed(&request("honest", &[("client", "other")]).encode_to_vec());
    let stream = http::connect_from(from, fixture.decide()).await?;
    let mut raw = RawGrpc::from_stream(stream, fixture.decide()).await?;
    let mut calls = Vec::new();
    for _ in 0..PROBE_CALLS {
        let mut call = raw.open(SHOULD_RATE_LIMIT)?;
        call.send(message.slice(..7)).await?;
        calls.push(call);
    }
    // An answer to a later call: the first pieces have arrived.
    raw.call_unframed(SHOULD_RATE_LIMIT, message.clone()).await?;
    let mut is_refused = false;
    for mut call in calls {
        call.send(message.slice(7..)).await?;
        let response = call.finish().await?;
        ensure!(response.code == Code::Ok, "{response:?}");
        is_refused |= response.is_undecided_denial();
    }
    Ok(is_refused)
}

#[tokio::test]
async fn half_sent_messages_are_bounded() -> anyhow::Result<()> {
    let mut fixture = AttackFixture::start(small()).await?;
    ensure!(!is_over_budget(&fixture, ATTACKER).await?);
    // Half-sent messages end after ten seconds: on a slow machine before anybody has looked.
    let mut found = false;
    for _attempt in 0..3 {
        let half_sent = calls(CALLS, 0, &[0, 0, 0, 0xFF, 0xFF]);
        let held = attack(&mut fixture, CONNECTIONS, &[], &half_sent).await?;
        wait_refused(&fixture).await?;
        ensure!(!is_over_budget(&fixture, NEIGHBOUR).await?, "another address finds no room");
        found = is_over_budget(&fixture, ATTACKER).await?;
        drop(held);
        if found {
            break;
        }
    }
    ensure!(found, "an address that has used up its share finds room");
    // What they held is free again.
    let free = wait::until("room", CALL_TIMEOUT, async || {
        match is_over_budget(&fixture, ATTACKER).await {
            Ok(false) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    });
    free.await
}

#[tokio::test]
async fn long_half_sent_messages_are_bounded() -> anyhow::Result<()> {
    let mut fixture = AttackFixture::start(small()).await?;
    // 16 KB of a message of 64 KiB, as often as a new connection may send them.
    let part = [vec![0, 0, 1, 0, 0], vec![b'x'; 16_000]].concat();
    let _held = attack(&mut fixture, 10 * CONNECTIONS, &[], &calls(4, 0, &part)).await?;
    wait_refused(&fixture).await
}

#[tokio::test]
async fn zero_window_responses_are_bounded() -> anyhow::Result<()> {
    let mut fixture = AttackFixture::start(small()).await?;
    let message = framed(&request("honest", &[("client", "hostile")]).encode_to_vec());
    let no_window = setting(INITIAL_WINDOW, 0);
    let held =
        attack(&mut fixture, CONNECTIONS, &no_window, &calls(CALLS, END_STREAM, &message)).await?;
    wait_refused(&fixture).await?;
    // Refused calls were reset, so their connections could retry.
    let mut resets = 0;
    for connection in held {
        let read = connection.finish().await?;
        resets += frames(&read).iter().filter(|(kind, ..)| *kind == 3).count();
    }
    ensure!(resets > 1_000, "{resets} resets");
    Ok(())
}

#[tokio::test]
async fn half_sent_http1_bodies_are_bounded() -> anyhow::Result<()> {
    let sections = "bounds: {max_in_flight_size: 1MiB}";
    let mut fixture = AttackFixture::start(Tollgate::builder().sections(sections)).await?;
    let address = fixture.honest.tollgate.http_addr();
    let head = "POST /json HTTP/1.1\r\nhost: x\r\ncontent-length: 200000\r\n\r\n";
    let half = [head.as_bytes(), &vec![b' '; 100_000]].concat();
    let attack = async {
        let mut held = Vec::new();
        for _ in 0..20 {
            let mut stream = TcpStream::connect(address).await?;
            // The node may refuse before it has read all.
            let _ = stream.write_all(&half).await;
            held.push(stream);
        }
        Ok(held)
    };
    let held = fixture.run_attack(GROWTH_MAX, attack).await?;
    wait_refused(&fixture).await?;
    let mut reading = JoinSet::new();
    for mut stream in held {
        reading.spawn(async move {
            let mut response = vec![0; 4_096];
            let count = stream.read(&mut response).await.unwrap_or(0);
            String::from_utf8_lossy(&response[..count]).into_owned()
        });
    }
    // Nine of them fit; the others are refused at once, long before the nine are given up.
    for _ in 0..10 {
        let response = tokio::time::timeout(CALL_TIMEOUT, reading.join_next()).await;
        let response = response.context("no answer")?.context("no connection")??;
        ensure!(
            response.starts_with("HTTP/1.1 503 ") && response.contains("no_room"),
            "{response}"
        );
    }
    let whole = r#"{"domain":"honest","descriptors":[{"entries":[{"key":"client","value":"x"}]}]}"#;
    let response = http::post(address, "/json", &[], whole).await?;
    ensure!(response.status == 200, "{response:?}");
    Ok(())
}

#[tokio::test]
async fn endless_http1_heads_are_refused() -> anyhow::Result<()> {
    let mut fixture = AttackFixture::start(small()).await?;
    let address = fixture.honest.tollgate.http_addr();
    let attack = async {
        for line in ["x: y\r\n".to_owned(), format!("x: {}", "y".repeat(1_000))] {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(b"POST /json HTTP/1.1\r\nhost: x\r\n").await?;
            let endless = async { while stream.write_all(line.as_bytes()).await.is_ok() {} };
            let refused = tokio::time::timeout(CALL_TIMEOUT, endless).await;
            ensure!(refused.is_ok(), "the node reads a head of {line:?} without end");
        }
        Ok(())
    };
    fixture.run_attack(GROWTH_MAX, attack).await
}

#[tokio::test]
async fn dripping_message_times_out() -> anyhow::Result<()> {
    let mut fixture = AttackFixture::start(small()).await?;
    let mut raw = RawGrpc::connect(fixture.decide()).await?;
    let drips = async {
        let mut call = raw.open(SHOULD_RATE_LIMIT)?;
        call.send(framed(&[0; 10_000]).slice(..5)).await?;
        let mut pace = tokio::time::interval(Duration::from_millis(200));
        for _ in 0..60 {
            pace.tick().await;
            call.send(bytes::Bytes::from_static(&[0])).await?;
        }
        call.finish().await
    };
    let response = fixture.run_attack(GROWTH_MAX, drips).await?;
    ensure!(response.is_undecided_denial(), "{response:?}");
    Ok(())
}
