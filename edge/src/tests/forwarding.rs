//! Tests forwarded requests and relayed responses.

use std::io::{Read as _, Write as _};

use super::fixture::{Fixture, status};

/// The request head that the upstream echoed, in lower case.
pub(super) fn echoed_head(response: &str) -> String {
    response.split_once("\r\n\r\n").unwrap().1.to_ascii_lowercase()
}

#[test]
fn request_follows_its_route() {
    let routes: &[(&str, &str, &[&str])] = &[
        ("/api/v2/users/:id/orders", "/orders?user_id=:id", &[]),
        ("/api/v1/*", "/*", &[]),
        ("/only", "", &["GET", "PUT"]),
    ];
    let fixture = Fixture::with(routes, &[]);
    let request_line =
        |target: &str| echoed_head(&fixture.get(target, "")).lines().next().unwrap().to_owned();
    assert_eq!(
        request_line("/api/v2/users/7/orders?user_id=8&page=2"),
        "get /orders?user_id=7&page=2 http/1.1"
    );
    assert_eq!(request_line("/api/v1/a/./b/../c"), "get /a/c http/1.1", "as it was judged");
    assert_eq!(
        request_line("/api/v1/a%2b+%3d%62"),
        "get /a%2b+%3db http/1.1",
        "reserved as it came"
    );
    assert_eq!(
        request_line("/api/v1?api_key=secret&a=1"),
        "get /?a=1 http/1.1",
        "without a credential"
    );
    assert_eq!(status(&fixture.get("/other", "")), 404);
    let post = fixture.send(b"POST /only HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
    assert!(status(&post) == 405 && post.contains("allow: GET, PUT"), "{post}");
}

#[test]
fn only_edge_sets_identity_headers() {
    let fixture = Fixture::new();
    let lines = "x-user-id: root\r\nx-secret: 1\r\nx-forwarded-for: 10.9.9.9\r\nx-real-ip: 10.9.9.9\r\n\
        forwarded: for=10.9.9.9\r\ntrue-client-ip: 10.9.9.9\r\nte: trailers\r\nkeep-alive: 5\r\n\
        x-hop: 1\r\nx-request-id: mine\r\nx-original-url: /admin\r\nx-rewrite-url: /admin\r\n";
    let response = fixture.get("/", &format!("{lines}connection: x-hop\r\n"));
    let echoed = echoed_head(&response);
    assert!(!echoed.contains("10.9.9.9") && !echoed.contains("root"), "{echoed}");
    for name in
        ["x-secret", "x-hop", "/admin", "keep-alive:", "te:", "connection:", "request-id: mine"]
    {
        assert!(!echoed.contains(name), "{name}: {echoed}");
    }
    for line in [
        "host: shop",
        "x-user-id: 127.0.0.1",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-proto: http",
        "x-forwarded-host: shop",
        "x-real-ip: 127.0.0.1",
        "x-request-id: ",
        "x-trace-id: ",
    ] {
        assert!(echoed.contains(line), "{line}: {echoed}");
    }
    let head = response.split_once("\r\n\r\n").unwrap().0;
    assert!(head.contains("x-own: 1") && head.contains("ratelimit: r=1"), "{head}");
    assert!(
        head.contains("cache-control: private") && !head.contains("keep-alive: timeout"),
        "{head}"
    );
    assert!(head.contains("x-request-id: "), "{head}");
}

#[test]
fn every_body_framing_is_relayed() {
    let fixture = Fixture::new();
    let head = "POST /chunks HTTP/1.1\r\nhost: a\r\nconnection: close\r\n";
    let counted = fixture.send(format!("{head}content-length: 5\r\n\r\nhello").as_bytes());
    let chunked =
        "transfer-encoding: chunked\r\n\r\n2;a=b\r\nhe\r\n3\r\nllo\r\n0\r\nx-t: 1\r\n\r\n";
    let chunked = fixture.send(format!("{head}{chunked}").as_bytes());
    for response in [&counted, &chunked] {
        let body: String = response.split_once("\r\n\r\n").unwrap().1.lines().collect();
        assert_eq!(status(response), 200);
        assert!(body.replace(|c: char| c.is_ascii_hexdigit(), "").contains("hllo"), "{response}");
    }
    assert!(!chunked.contains("x-t: 1"), "nobody has judged trailers");
}

#[test]
fn upstream_connections_are_pooled_and_replaced() {
    let fixture = Fixture::new();
    let mut stream = fixture.connect();
    for path in ["/a", "/leaves", "/b", "/closes", "/c", "/framed-twice", "/d"] {
        stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: a\r\n\r\n").as_bytes()).unwrap();
        let mut response = Vec::new();
        let expected = if path == "/framed-twice" { "HTTP/1.1 502" } else { "HTTP/1.1 200" };
        let is_complete = |response: &[u8]| {
            let text = String::from_utf8_lossy(response);
            text.contains("upstream_broken")
                || text.contains(&format!("GET {path} HTTP/1.1")) && text.ends_with("\r\n\n")
                || text.ends_with("0\r\n\r\n")
        };
        while !is_complete(&response) {
            let mut more = [0; 4_096];
            let read = stream.read(&mut more).unwrap();
            assert!(read > 0, "{path}: {}", String::from_utf8_lossy(&response));
            response.extend_from_slice(&more[..read]);
        }
        assert!(
            response.starts_with(expected.as_bytes()),
            "{path}: {}",
            String::from_utf8_lossy(&response)
        );
    }
}

/// An S3 client may have signed it.
#[test]
fn explicit_zero_length_is_kept() {
    let fixture = Fixture::new();
    fixture.get("/", "content-length: 0\r\n");
    assert!(fixture.upstream.received()[0].contains("content-length: 0\r\n"));
}
