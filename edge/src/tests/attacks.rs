//! Regression tests for known attacks on other proxies.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use tollgate_core::route::HostPattern;

use super::fixture::{Fixture, read_to_end, status};
use crate::{CertificateHosts, Downstream};

/// A smuggled request.
const SMUGGLED: &str = "GET /hidden HTTP/1.1\r\nhost: a\r\n\r\n";

/// Reads until the connection closes or resets.
fn read_until_close(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    if let Err(error) = stream.read_to_end(&mut response) {
        // A client that keeps sending after the response is cut off.
        assert_ne!(error.kind(), ErrorKind::WouldBlock, "the edge neither answers nor ends");
    }
    String::from_utf8_lossy(&response).into_owned()
}

/// CVE-2025-4366.
#[test]
fn unread_body_never_becomes_request() {
    let fixture = Fixture::new();
    let tail = "GET /behind HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
    for (path, count, has_length, expected) in
        [("/denied", 20, true, 429), ("/denied", 30_000, false, 429), ("/", 30_000, true, 413)]
    {
        let body = SMUGGLED.repeat(count);
        let length = body.len();
        let framed = if has_length {
            format!("content-length: {length}\r\n\r\n{body}")
        } else {
            format!("transfer-encoding: chunked\r\n\r\n{length:x}\r\n{body}\r\n0\r\n\r\n")
        };
        let request = format!("POST {path} HTTP/1.1\r\nhost: a\r\n{framed}{tail}");
        let mut stream = fixture.connect();
        let _ = stream.write_all(request.as_bytes());
        let response = read_until_close(&mut stream);
        assert_eq!(status(&response), expected, "{path}, {length}: {response}");
        let received = fixture.upstream.received();
        assert!(received.iter().all(|head| head.starts_with("GET /behind ")), "{received:?}");
    }
}

/// An upstream that gets only the head would execute a different request.
#[test]
fn every_method_forwards_chunked_body() {
    let fixture = Fixture::new();
    for method in ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
        let head = format!("{method} / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n");
        let body = "transfer-encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n";
        let response = fixture.send(format!("{head}{body}").as_bytes());
        assert!(status(&response) == 200 && response.ends_with("\nhello"), "{method}: {response}");
    }
}

/// CVE-2025-66490, CVE-2026-48020: a prefix was taken away, and what was left read anew.
#[test]
fn path_traversal_cannot_escape_route() {
    let fixture = Fixture::with(&[("/api/*", "/public/*", &[]), ("/denied/*", "", &[])], &[]);
    let joints = ["", "/", "//", "/./", "%2f", "%2F", "%5c", "\\", ";/", "/;/"];
    let ups = ["..", "%2e%2e", ".%2E", "..;", "%252e%252e", "...", "x/../.."];
    for joint in joints {
        for up in ups {
            for end in ["denied/x", "%64enied/x", "DENIED/x", "denied%2fx"] {
                let tail = if joint.is_empty() { "/" } else { joint };
                let target = format!("/api{joint}{up}{tail}{end}");
                let response = fixture.get(&target, "");
                let is_expected = [200, 400, 404, 429].contains(&status(&response));
                assert!(is_expected, "{target}: {response}");
            }
        }
    }
    let received = fixture.upstream.received();
    assert!(!received.is_empty(), "some of them are paths of the route");
    for head in received {
        let path = head.split(' ').nth(1).unwrap();
        let is_plain = !path.contains(['%', '\\', ';']) && !path.contains("//");
        let moves = path.split('/').any(|segment| [".", ".."].contains(&segment));
        assert!(path.starts_with("/public/") && is_plain && !moves, "{path}");
    }
}

/// CVE-2024-45410.
#[test]
fn connection_cannot_strip_protected_headers() {
    let fixture = Fixture::new();
    for name in [
        "Host",
        "content-length",
        "Transfer-Encoding",
        "authorization",
        "cookie",
        "forwarded",
        "x-real-ip",
        "X-Forwarded-For",
        "x-forwarded-host",
        "x-forwarded-proto",
        "x-forwarded-whatever",
        "x-request-id",
        "traceparent",
    ] {
        let response = fixture.get("/", &format!("connection: x-hop, {name}\r\n"));
        assert_eq!(status(&response), 400, "{name}: {response}");
    }
    assert!(fixture.upstream.received().is_empty());
    // The edge adds its own headers after processing `Connection`.
    let echoed = fixture.get("/", "connection: x-user-id, x-trace-id\r\n");
    assert!(echoed.contains("x-user-id: 127.0.0.1") && echoed.contains("x-trace-id: "), "{echoed}");
}

/// GHSA-5m6w-wvh7-57vm, GHSA-6384-m2mw-rf54.
#[test]
fn identity_headers_cannot_be_spoofed() {
    let fixture = Fixture::new();
    for name in [
        "x-user-id",
        "x-secret",
        "x-forwarded-for",
        "x-forwarded-host",
        "x-forwarded-proto",
        "x-forwarded-port",
        "x-forwarded-prefix",
        "x-forwarded-client-cert",
        "client-cert",
        "x-real-ip",
        "forwarded",
        "true-client-ip",
    ] {
        for spelled in [
            name.to_owned(),
            name.to_uppercase(),
            name.replace('-', "_"),
            name.replacen('-', "_", 1),
            format!("{name} "),
            format!("{name}\t"),
            format!(" {name}"),
        ] {
            let response = fixture.get("/", &format!("{spelled}: evil\r\n{spelled}: evil\r\n"));
            assert!(!response.is_empty() && !response.contains("evil"), "{spelled:?}: {response}");
        }
        let head = "POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n";
        let framed = format!("trailer: {name}\r\ntransfer-encoding: chunked\r\n\r\n");
        let body = format!("2\r\nhi\r\n0\r\n{name}: evil\r\n\r\n");
        let response = fixture.send(format!("{head}{framed}{body}").as_bytes());
        assert!(status(&response) == 200 && !response.contains("evil"), "{name}: {response}");
    }
}

/// Control characters in a log could drive the reader's terminal.
#[test]
fn control_characters_are_refused() {
    let fixture = Fixture::new();
    for byte in (0..b' ').chain([0x7f]).filter(|byte| *byte != b'\t') {
        let head = b"GET / HTTP/1.1\r\nhost: a\r\nuser-agent: a";
        let request = [&head[..], &[byte], b"b\r\nconnection: close\r\n\r\n"].concat();
        assert_eq!(status(&fixture.send(&request)), 400, "{byte:#x}");
        assert_eq!(status(&fixture.get(&format!("/a%{byte:02x}b"), "")), 400, "{byte:#x}");
    }
    assert!(fixture.upstream.received().is_empty());
}

/// Slowloris, by the hundred.
#[test]
fn slow_heads_block_no_others() {
    let fixture = Fixture::new();
    let start = |_| {
        let mut stream = fixture.connect();
        stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\nx-a").unwrap();
        stream
    };
    let mut slow: Vec<_> = (0..100).map(start).collect();
    assert_eq!(status(&fixture.get("/", "")), 200);
    assert!(slow.iter_mut().all(|stream| status(&read_to_end(stream)) == 408));
    assert_eq!(fixture.upstream.received().len(), 1);
}

/// RFC 9110 §7.4: browsers use a connection for all hosts that its certificate is for.
#[test]
fn other_certificates_host_is_misdirected() {
    let named = |names: &[&str]| -> Arc<[HostPattern]> {
        names.iter().map(|name| HostPattern::parse(name).unwrap()).collect()
    };
    let presented = named(&["a.shop", "*.b.shop"]);
    let names = CertificateHosts { presented, all: named(&["a.shop", "*.b.shop", "c.shop"]) };
    let client = Downstream { names: Some(names), ..Downstream::default() };
    for (host, expected) in
        [("a.shop", None), ("x.b.shop", None), ("c.shop", Some(421)), ("d.shop", None)]
    {
        let refused = client.check_host(host).err().map(|failure| failure.status.as_u16());
        assert_eq!(refused, expected, "{host}");
    }
}
