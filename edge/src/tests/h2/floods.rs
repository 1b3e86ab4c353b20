//! Tests HTTP/2 floods that amplify the edge's work or memory.

use std::time::Duration;

use tollgate_runtime::io_timeout;

use super::peer::{Event, Peer};
use super::wire::*;
use crate::Settings;
use crate::tests::fixture::Fixture;

/// More than any bound, and few enough to be over at once.
const MANY: u32 = 20_000;

/// Bytes of a head that does not end, at most.
const HEAD_BYTES_MAX: usize = 256 * 1024;

/// The number of a client's stream, of which there were so many before.
const fn stream(before: u32) -> u32 {
    2 * before + 1
}

/// Sends a flood; returns the GOAWAY code and how many requests reached the upstream. Asserts that
/// another client is served meanwhile.
fn reason(before: &[u8], frames: impl Fn(u32) -> Vec<u8>) -> (Option<u32>, usize) {
    let fixture = Fixture::http2(Settings::default());
    let (mut other, mut one) = (Peer::handshake(&fixture), Peer::handshake(&fixture));
    one.send_in_background([before.to_vec(), (0..MANY).flat_map(frames).collect()].concat());
    other.send(&get(1));
    assert!(other.response_body(1).starts_with("GET / HTTP/1.1"));
    (one.goaway_code(), fixture.upstream.received().len() - 1)
}

/// CVE-2023-44487; and CVE-2025-8671, where it is the edge that is made to reset.
#[test]
fn rapid_reset_closes_the_connection() {
    type Frames = fn(u32) -> Vec<u8>;
    let all: [(&str, Frames); 6] = [
        ("taken back", |at| [get(stream(at)), reset(stream(at), CANCEL)].concat()),
        ("a window beyond its end", |at| {
            [post(stream(at)), window(stream(at), u32::MAX >> 1)].concat()
        }),
        ("a stream that depends on itself", |at| priority(stream(at), stream(at), 0)),
        ("a head that is none", |at| {
            headers(stream(at), END_BOTH, &request("GET", &[("te", "gzip")]))
        }),
        ("a body that is too long", |at| {
            let head = request("POST", &[("content-length", "1")]);
            [headers(stream(at), END_HEADERS, &head), data(stream(at), END_STREAM, b"test")]
                .concat()
        }),
        ("more at once than there may be", |at| post(stream(at))),
    ];
    for (what, frames) in all {
        let (reason, reached) = reason(&[], frames);
        assert_eq!(reason, Some(ENHANCE_YOUR_CALM), "{what}");
        assert!(reached <= 100, "{what}: {reached} reached the upstream");
    }
}

#[test]
fn empty_data_flood_is_stopped() {
    let (reason, _) = reason(&post(1), |_| data(1, 0, b""));
    assert_eq!(reason, Some(ENHANCE_YOUR_CALM));
}

/// Tiny frames that queue up close the connection; forwarded ones exceed the body bound.
#[test]
fn tiny_data_flood_is_stopped() {
    let fixture = Fixture::http2(Settings::default());
    let mut one = Peer::handshake(&fixture);
    one.send_in_background([post(1), data(1, 0, b"x").repeat(MANY as usize)].concat());
    loop {
        match one.next() {
            Event::Frame(frame) if frame.kind == GO_AWAY => {
                assert_eq!(frame.code(), Some(ENHANCE_YOUR_CALM));
                return;
            }
            Event::Frame(frame) if frame.kind == HEADERS && frame.stream == 1 => return,
            Event::Frame(_) => {}
            event => panic!("{event:?} instead of an end"),
        }
    }
}

/// CVE-2024-27316.
#[test]
fn continuation_flood_is_stopped() {
    let fixture = Fixture::http2(Settings::default());
    let partial = request("GET", &[]);
    let endless = [partial.clone(), vec![0], number(0, 7, 1 << 20)].concat();
    for (what, head, more) in [
        ("fields", &partial, large_field().repeat(4)),
        ("one field", &endless, vec![b'x'; FRAME_BYTES]),
        ("small frames", &partial, fields(&[("x-a", "b")])),
        ("empty frames", &partial, Vec::new()),
    ] {
        let mut one = Peer::handshake(&fixture);
        let more = continuation(1, 0, &more);
        let count = (HEAD_BYTES_MAX / more.len()).min(1_000);
        one.send_in_background([headers(1, END_STREAM, head), more.repeat(count)].concat());
        assert_eq!(one.goaway_code(), Some(ENHANCE_YOUR_CALM), "{what}");
    }
    assert!(fixture.upstream.received().is_empty());
}

/// Each PING and SETTINGS needs an ack, and the next one waits for it.
#[test]
fn unread_acks_close_the_connection() {
    let short =
        io_timeout::IoTimeouts { write: Duration::from_millis(200), ..Settings::default().http2 };
    let fixture = Fixture::http2(Settings { http2: short, ..Settings::default() });
    for (what, burst) in [("pings", ping()), ("settings", settings(&[]))] {
        let mut one = Peer::handshake(&fixture);
        let some = burst.repeat(MANY as usize);
        let count = (0..1_000).take_while(|_| one.try_send(&some)).count();
        assert!(count < 1_000, "{what}");
    }
}

#[test]
fn reading_client_gets_every_ack() {
    let fixture = Fixture::http2(Settings::default());
    for (kind, burst) in [(PING, ping()), (SETTINGS, settings(&[]))] {
        let mut one = Peer::handshake(&fixture);
        one.send_in_background(burst.repeat(MANY as usize));
        let mut acks = 0;
        while acks < MANY {
            match one.next() {
                Event::Frame(frame) => acks += u32::from(frame.kind == kind && frame.is_ack()),
                event => panic!("{event:?} after {acks}"),
            }
        }
    }
}
