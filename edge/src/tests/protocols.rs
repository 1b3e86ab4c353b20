//! Tests protocol detection without ALPN.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use super::fixture::{Fixture, read_to_end, status};
use super::h2::serves_http2;
use crate::Settings;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[test]
fn one_listener_serves_both_protocols() {
    let fixture = Fixture::with_protocol(None, Settings::default());
    for _ in 0..2 {
        assert!(serves_http2(&fixture));
        assert_eq!(status(&fixture.get("/", "")), 200);
    }
}

/// A partial preface has the same timeout as any head.
#[test]
fn incomplete_preface_times_out() {
    let fixture = Fixture::new();
    // A prefix that forms a complete HTTP/1 head has an unsupported version.
    for (length, expected) in [(1, 408), (4, 408), (14, 408), (18, 505), (23, 505)] {
        let mut stream = fixture.connect();
        stream.write_all(&PREFACE[..length]).unwrap();
        assert_eq!(status(&read_to_end(&mut stream)), expected, "{length}");
    }
    assert_eq!(read_to_end(&mut fixture.connect()), "", "and whoever says nothing is let go");
}

/// Byte by byte, each of them in time.
#[test]
fn trickled_preface_still_times_out() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    stream.set_read_timeout(Some(Duration::from_millis(30))).unwrap();
    let mut response = [0; 12];
    for byte in PREFACE {
        let _ = stream.write_all(&[*byte]);
        if stream.read_exact(&mut response).is_ok() {
            break;
        }
    }
    assert_eq!(&response, b"HTTP/1.1 408");
}

/// RFC 7540 §3.2, which RFC 9113 has given up: an ordinary request.
#[test]
fn h2c_upgrade_is_ignored() {
    let fixture = Fixture::new();
    let upgrade = "connection: upgrade, http2-settings, close\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABkAAQAoAAAAAIAAAAA\r\n";
    let response = fixture.send(format!("GET / HTTP/1.1\r\nhost: a\r\n{upgrade}\r\n").as_bytes());
    assert_eq!(status(&response), 200, "{response}");
    let received = fixture.upstream.received().join("\n").to_ascii_lowercase();
    assert!(!received.contains("h2c") && !received.contains("http2-settings"), "{received}");
}
