//! Clients that are slow, or send more than they may.

use std::io::Write as _;

use super::fixture::{Fixture, read_to_end, status};

/// Slowloris: each byte comes in time, the head does not.
#[test]
fn incomplete_head_times_out() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\nx-a").unwrap();
    assert_eq!(status(&read_to_end(&mut stream)), 408);
    assert!(fixture.upstream.received().is_empty());
}

#[test]
fn idle_connection_is_closed() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    assert_eq!(read_to_end(&mut stream), "");
    stream = fixture.connect();
    stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").unwrap();
    assert_eq!(status(&read_to_end(&mut stream)), 200, "and whoever has asked, after the answer");
}

#[test]
fn oversized_body_is_always_refused() {
    let fixture = Fixture::new();
    let long = "x".repeat(1_001);
    let head = "POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n";
    let declared = format!("{head}content-length: 1001\r\n\r\n{long}");
    assert_eq!(status(&fixture.send(declared.as_bytes())), 413);
    assert!(fixture.upstream.received().is_empty(), "what says so reaches nobody");
    let chunked = format!("{head}transfer-encoding: chunked\r\n\r\n3e9\r\n{long}\r\n0\r\n\r\n");
    assert_eq!(status(&fixture.send(chunked.as_bytes())), 413);
}

/// A denied request gets no `100 Continue`.
#[test]
fn denial_precedes_the_body() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    let head =
        "POST /denied HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\ncontent-length: 900\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    let response = read_to_end(&mut stream);
    assert_eq!(status(&response), 429, "{response}");
    assert!(!response.contains("100 Continue") && fixture.upstream.received().is_empty());
}

#[test]
fn cancelled_request_is_recorded() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    stream.write_all(b"GET /silent HTTP/1.1\r\nhost: a\r\n\r\n").unwrap();
    while fixture.upstream.received().is_empty() {
        std::thread::yield_now();
    }
    drop(stream);
    let records = fixture.records.take(1);
    assert!(matches!(&*records, [one] if one.status == 499 && one.reason == "cancelled"));
}
