//! Whatever a client sends, the edge answers it in full, and nobody answers for the edge: what the framing passes,
//! hyper has to take.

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

use super::world::{Everybody, Records};
use crate::*;

/// What is answered, and recorded, when a client has sent `bytes` and waits.
fn exchange(bytes: &[u8], leaves: bool) -> (String, Vec<Record>) {
    let reply = Reply { status: http::StatusCode::OK, body: "ok".into() };
    let route = Route { action: Action::Reply(reply), ..Route::default() };
    let path = PathPattern::parse("/*").unwrap();
    let routes = Routes::new(vec![(Match { path, ..Match::default() }, route)]).unwrap();
    let table = Table { routes, ..Table::default() };
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    let records = Records::default();
    let edge = Edge::new(Everybody(Arc::new(table)), [7; 16], clock, Rc::new(records.clone()));
    let (near, far) = duplex(1 << 20);
    let client = Client { peer: Some(Ipv4Addr::LOCALHOST.into()), ..Client::default() };
    let drain = Drain::new();
    let served = serve(Rc::new(edge), far, client, None, Settings::default(), drain.watch());
    let talk = async {
        let (mut reader, mut writer) = tokio::io::split(near);
        let _ = writer.write_all(bytes).await;
        if leaves {
            let _ = writer.shutdown().await;
        }
        let mut answer = Vec::new();
        let _ = reader.read_to_end(&mut answer).await;
        String::from_utf8_lossy(&answer).into_owned()
    };
    // Clients that say no more are waited for; here that takes no time.
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (answer, ()) = LocalSet::new().block_on(&runtime, async { tokio::join!(talk, served) });
    (answer, records.take(0))
}

/// Each answer is one of the edge's own, and each request has a record.
fn assert_in_full(bytes: &[u8], leaves: bool) {
    let (answer, records) = exchange(bytes, leaves);
    let case = format!("{:?}\n{answer}\n{records:?}", String::from_utf8_lossy(bytes));
    let answers = answer.matches("HTTP/1.").count();
    assert!(answers > 0 && answers == records.len(), "{case}");
    assert_eq!(answer.matches("x-request-id: ").count(), answers, "{case}");
    for record in &records {
        let is_refused = record.status.as_u16() >= 400;
        assert_eq!(is_refused, !record.reason.is_empty(), "{case}");
        let method = record.refused_head.as_ref().map_or(record.method.as_str(), |it| &it.method);
        let error = format!(r#"{{"error":"{}""#, record.reason);
        assert!(!is_refused || method == "HEAD" || answer.contains(&error), "{case}");
    }
}

fn target() -> impl Strategy<Value = Vec<u8>> {
    let begins =
        select(vec!["/", "/", "/", "/?", "", "*", "a", "//", "http://a", "HTTPS://a/", "x://a/"]);
    let byte =
        prop_oneof![8 => b'!'..=b'~', 1 => any::<u8>(), 1 => select(b"\"<>`#?/%@:[]".to_vec())];
    let rest = prop_oneof![
        8 => prop::collection::vec(byte, 0..12),
        1 => (select(b"a\"\xff".to_vec()), 1_000_usize..70_000).prop_map(|(byte, count)| vec![byte; count]),
    ];
    (begins, rest).prop_map(|(begins, rest)| [begins.as_bytes(), &rest].concat())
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
    fn every_head_is_answered_by_the_edge(head in head()) {
        assert_in_full(&head, false);
    }
}

/// Every byte, in every place of a target: what hyper makes of it is no matter of luck.
#[test]
fn every_byte_of_a_target_is_judged_before_hyper() {
    for byte in 0..=u8::MAX {
        for (before, behind) in
            [("/a", "b"), ("/a?b", "c"), ("", "a"), ("http://a", "/"), ("http://a/", "?")]
        {
            let target = [before.as_bytes(), &[byte], behind.as_bytes()].concat();
            let head = [b"GET ", &target[..], b" HTTP/1.1\r\nHost: a\r\n\r\n"].concat();
            assert_in_full(&head, false);
        }
    }
}

/// Whoever has sent a part of a head and leaves, or says no more, has asked for something.
#[test]
fn a_head_that_ends_early_is_recorded() {
    let head = b"GET /a?b=secret HTTP/1.1\r\nHost: shop\r\nUser-Agent: probe\r\nX-A: b\r\n";
    for length in [1, 5, 20, 45, head.len()] {
        for (leaves, due) in [(true, "unfinished_head"), (false, "request_timeout")] {
            assert_in_full(&head[..length], leaves);
            let (_, records) = exchange(&head[..length], leaves);
            assert_eq!(records[0].reason, due, "{length}: {records:?}");
        }
    }
    let (_, records) = exchange(head, false);
    let refused = records[0].refused_head.as_ref().unwrap();
    assert_eq!((&*refused.method, &*refused.path), ("GET", "/a"));
    assert_eq!(records[0].host.as_ref().unwrap(), "shop");
    assert_eq!(records[0].user_agent.as_ref().unwrap(), "probe");
    for nothing in [&b""[..], b"\r\n"] {
        let (answer, records) = exchange(nothing, false);
        assert!(answer.is_empty() && records.is_empty(), "whoever asks nothing: {answer}");
    }
}
