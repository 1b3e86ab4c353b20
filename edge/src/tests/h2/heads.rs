//! Tests the translation of HTTP/2 requests for an HTTP/1 upstream.

use super::peer::{Event, Peer};
use super::wire::*;
use crate::Settings;
use crate::tests::fixture::Fixture;

/// The upstream's echo of the request, or the edge's local reply.
fn echo(fixture: &Fixture, block: &[u8]) -> String {
    let mut one = Peer::handshake(fixture);
    one.send(&headers(1, END_BOTH, block));
    one.response_body(1)
}

/// A server that reads `_` as `-`, like CGI, would take it for a header that only the edge may set.
#[test]
fn underscore_headers_are_refused() {
    let fixture = Fixture::http2(Settings::default());
    for name in ["x_user_id", "x-user_id", "x_forwarded_for", "x_real_ip"] {
        let echoed = echo(&fixture, &request("GET", &[(name, "root")]));
        assert!(echoed.contains("underscore"), "{name}: {echoed}");
    }
    assert!(fixture.upstream.received().is_empty());
    let echoed =
        echo(&fixture, &request("GET", &[("x-user-id", "root"), ("x-forwarded-for", "root")]));
    assert!(echoed.contains("x-user-id: 127.0.0.1") && !echoed.contains("root"), "{echoed}");
}

#[test]
fn request_trailers_are_dropped() {
    let fixture = Fixture::http2(Settings::default());
    let mut one = Peer::handshake(&fixture);
    one.send(&headers(1, END_HEADERS, &request("POST", &[("trailer", "x-user-id")])));
    one.send(&data(1, 0, b"test"));
    one.send(&headers(1, END_BOTH, &fields(&[("x-user-id", "root"), ("x-test", "root")])));
    let echoed = one.response_body(1);
    assert!(
        echoed.ends_with("test") && !echoed.contains("root") && !echoed.contains("trailer"),
        "{echoed}"
    );
}

/// RFC 9113 §8.2.3.
#[test]
fn split_cookies_are_joined() {
    let fixture = Fixture::http2(Settings::default());
    let echoed =
        echo(&fixture, &request("GET", &[("cookie", "a=1"), ("x-a", "b"), ("cookie", "b=2")]));
    assert!(
        echoed.contains("cookie: a=1; b=2\r\n") && echoed.matches("cookie").count() == 1,
        "{echoed}"
    );
}

/// CVE-2026-49975, CVE-2026-47774: one request byte expands to an indexed field.
#[test]
fn header_bounds_apply_after_decompression() {
    let fixture = Fixture::http2(Settings::default());
    let many = |value: &str, count: usize| {
        let remembered = [vec![0x40], plain("x-a"), plain(value)].concat();
        [request("GET", &[]), remembered, indexed(62).repeat(count - 1)].concat()
    };
    assert_eq!(echo(&fixture, &many("", 99)).matches("x-a:").count(), 99);
    assert!(echo(&fixture, &many("", 100)).contains("headers_too_large"));
    assert_eq!(echo(&fixture, &many(&"x".repeat(3_900), 8)).matches("x-a:").count(), 8);
    assert!(echo(&fixture, &many(&"x".repeat(3_900), 9)).contains("headers_too_large"));
    assert_eq!(fixture.records.take(4).len(), 4);
    // Hyper refuses these itself, and closes the connection for much larger ones.
    assert_eq!(echo(&fixture, &many(&"x".repeat(3_900), 18)), "");
    assert_eq!(fixture.records.take(1)[0].reason, "headers_too_large");
    let mut one = Peer::handshake(&fixture);
    one.send(&headers(1, END_BOTH, &many(&"x".repeat(3_900), 4_000)));
    assert_eq!(one.goaway_code(), Some(ENHANCE_YOUR_CALM));
    assert_eq!(fixture.upstream.received().len(), 2);
}

/// Each may be a header of its own, and an empty one is a byte of the request.
#[test]
fn cookie_crumbs_count_toward_bounds() {
    let fixture = Fixture::http2(Settings::default());
    let crumbs = |count| [request("GET", &[]), indexed(32).repeat(count)].concat();
    assert_eq!(echo(&fixture, &crumbs(850)).matches("cookie: ").count(), 1);
    assert!(echo(&fixture, &crumbs(900)).contains("headers_too_large"));
    assert_eq!(fixture.upstream.received().len(), 1);
}

/// A body in a `HEAD` response is a protocol error, also in local replies (RFC 9113 §8.1).
#[test]
fn head_response_has_no_body() {
    let fixture = Fixture::http2(Settings::default());
    for path in ["/", "/denied"] {
        let mut one = Peer::handshake(&fixture);
        let all = [(":method", "HEAD"), (":scheme", "http"), (":path", path), (":authority", "a")];
        one.send(&headers(1, END_BOTH, &fields(&all)));
        let first = loop {
            match one.next() {
                Event::Frame(frame) if frame.stream == 1 => break frame,
                Event::Frame(_) => {}
                event => panic!("{path}: {event:?}"),
            }
        };
        assert!(first.kind == HEADERS && first.is_last(), "{path}: {first:?}");
    }
}
