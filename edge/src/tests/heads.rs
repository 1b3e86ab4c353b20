//! The edge itself responds to every request head: hyper must accept whatever the framing layer
//! passes.

use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::select;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::runtime::Builder;
use tokio::task::LocalSet;
use tollgate_core::route::{Match, PathPattern, Routes};
use tollgate_core::time::{ManualClock, Wall};
use tollgate_runtime::drain::Drain;

use super::fixture::{AllowAll, Records};
use crate::*;

/// The responses and records for a client that sends `bytes`.
fn exchange(bytes: &[u8], half_closes: bool) -> (String, Vec<AccessRecord>) {
    let reply = DirectResponse { status: http::StatusCode::OK, body: "ok".into() };
    let route = Route { action: Action::Reply(reply), ..Route::default() };
    let path = PathPattern::parse("/*").unwrap();
    let routes = Routes::new(vec![(Match { path, ..Match::default() }, route)]).unwrap();
    let table = RouteTable { routes, ..RouteTable::default() };
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    let records = Records::default();
    let edge = Edge::new(
        AllowAll(Arc::new(table)),
        crate::EdgePools::default(),
        [7; 16],
        clock,
        Rc::new(records.clone()),
    );
    let (near, far) = duplex(1 << 20);
    let client = Downstream { peer: Some(Ipv4Addr::LOCALHOST.into()), ..Downstream::default() };
    let (settings, drain) = (Settings::default(), Drain::new());
    let served = serve(Rc::new(edge), far, client, None, &settings, drain.watch());
    let peer = async {
        let (mut reader, mut writer) = tokio::io::split(near);
        let _ = writer.write_all(bytes).await;
        if half_closes {
            let _ = writer.shutdown().await;
        }
        let mut response = Vec::new();
        let _ = reader.read_to_end(&mut response).await;
        String::from_utf8_lossy(&response).into_owned()
    };
    // Paused time makes the read timeouts instant.
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (response, ()) = LocalSet::new().block_on(&runtime, async { tokio::join!(peer, served) });
    (response, records.take(0))
}

/// Asserts that every response comes from the edge and has a record.
fn assert_handled(bytes: &[u8], half_closes: bool) {
    let (response, records) = exchange(bytes, half_closes);
    let case = format!("{:?}\n{response}\n{records:?}", String::from_utf8_lossy(bytes));
    let responses = response.matches("HTTP/1.").count();
    assert!(responses > 0 && responses == records.len(), "{case}");
    assert_eq!(response.matches("x-request-id: ").count(), responses, "{case}");
    for record in &records {
        let is_refused = record.status.as_u16() >= 400;
        assert_eq!(is_refused, !record.reason.is_empty(), "{case}");
        let method = record.refused_head.as_ref().map_or(record.method.as_str(), |it| &it.method);
        let error = format!(r#"{{"error":"{}""#, record.reason);
        assert!(!is_refused || method == "HEAD" || response.contains(&error), "{case}");
    }
}

fn target() -> impl Strategy<Value = Vec<u8>> {
    let prefix =
        select(vec!["/", "/", "/", "/?", "", "*", "a", "//", "http://a", "HTTPS://a/", "x://a/"]);
    let byte =
        prop_oneof![8 => b'!'..=b'~', 1 => any::<u8>(), 1 => select(b"\"<>`#?/%@:[]".to_vec())];
    let rest = prop_oneof![
        8 => prop::collection::vec(byte, 0..12),
        1 => (select(b"a\"\xff".to_vec()), 1_000_usize..70_000).prop_map(|(byte, count)| vec![byte; count]),
    ];
    (prefix, rest).prop_map(|(prefix, rest)| [prefix.as_bytes(), &rest].concat())
}

fn header() -> impl Strategy<Value = Vec<u8>> {
    let name = prop_oneof![
        4 => select(vec!["Connection", "Expect", "Upgrade", "Content-Length", "Transfer-Encoding", "Host"])
            .prop_map(|name| name.as_bytes().to_vec()),
        4 => prop::collection::vec(b'!'..=b'~', 1..6),
        1 => prop::collection::vec(any::<u8>(), 0..4),
    ];
    let value = prop_oneof![
        4 => select(vec![
            "a", "", "close", "keep-alive", "100-continue", "h2c", "chunked", "gzip, chunked", "0", "00",
            "18446744073709551615", "18446744073709551614", "9223372036854775808", "\t 0 ",
        ])
        .prop_map(|value| value.as_bytes().to_vec()),
        2 => prop::collection::vec(any::<u8>(), 0..8),
        1 => (10_usize..40_000).prop_map(|count| vec![b'v'; count]),
    ];
    let end = select(vec!["\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\n", "\r"]);
    (name, value, end)
        .prop_map(|(name, value, end)| [&name, &b": "[..], &value, end.as_bytes()].concat())
}

fn head() -> impl Strategy<Value = Vec<u8>> {
    let before = select(vec!["", "", "", "\r\n", "\r\n\r\n", "\n"]);
    let method =
        select(vec!["GET", "GET", "HEAD", "OPTIONS", "CONNECT", "TRACE", "get", "A-B!", "G:T", ""]);
    let version =
        select(vec!["HTTP/1.1", "HTTP/1.1", "HTTP/1.1", "HTTP/1.0", "HTTP/2.0", "HTTP/1.2", ""]);
    let host = select(vec!["Host: a\r\n", "Host: a\r\n", "Host: a\r\n", "Host:\r\n", ""]);
    let headers = prop_oneof![
        9 => prop::collection::vec(header(), 0..4),
        1 => (90_usize..110).prop_map(|count| vec![b"a: b\r\n".to_vec(); count]),
    ];
    let end = select(vec!["\r\n", "\r\n", "\r\n", "\r\n", "\n", ""]);
    (before, method, target(), version, host, headers, end).prop_map(
        |(before, method, target, version, host, headers, end)| {
            let line =
                [method.as_bytes(), b" ", &target, b" ", version.as_bytes(), b"\r\n"].concat();
            [before.as_bytes(), &line, host.as_bytes(), &headers.concat(), end.as_bytes()].concat()
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn edge_responds_to_every_head(head in head()) {
        assert_handled(&head, false);
    }
}

/// Covers every byte in every part of a target.
#[test]
fn every_target_byte_is_validated() {
    for byte in 0..=u8::MAX {
        for (before, tail) in
            [("/a", "b"), ("/a?b", "c"), ("", "a"), ("http://a", "/"), ("http://a/", "?")]
        {
            let target = [before.as_bytes(), &[byte], tail.as_bytes()].concat();
            let head = [b"GET ", &target[..], b" HTTP/1.1\r\nHost: a\r\n\r\n"].concat();
            assert_handled(&head, false);
        }
    }
}

/// A partial head followed by a close or silence counts as a request.
#[test]
fn truncated_head_is_recorded() {
    let head = b"GET /a?b=secret HTTP/1.1\r\nHost: shop\r\nUser-Agent: probe\r\nX-A: b\r\n";
    for length in [1, 5, 20, 45, head.len()] {
        for (half_closes, expected) in [(true, "unfinished_head"), (false, "request_timeout")] {
            assert_handled(&head[..length], half_closes);
            let (_, records) = exchange(&head[..length], half_closes);
            assert_eq!(records[0].reason, expected, "{length}: {records:?}");
        }
    }
    let (_, records) = exchange(head, false);
    let refused = records[0].refused_head.as_ref().unwrap();
    assert_eq!((&*refused.method, &*refused.path), ("GET", "/a"));
    assert_eq!(records[0].host.as_ref().unwrap(), "shop");
    assert_eq!(records[0].user_agent.as_ref().unwrap(), "probe");
    for empty in [&b""[..], b"\r\n"] {
        let (response, records) = exchange(empty, false);
        assert!(response.is_empty() && records.is_empty(), "whoever asks nothing: {response}");
    }
}
