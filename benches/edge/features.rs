//! `bench edge --features`: the HTTP paths that the usual requests do not take.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

use super::case::{HOST, Scenario};
use super::origin::{BODY, TYPICAL_PATH};
use crate::load::node::{DECIDE, NodeSpec};

/// What a browser sends through a load balancer.
const BROWSER: &str = "Origin: https://shop.example\r\nReferer: https://shop.example/cart\r\n\
    Cookie: session=4f7a9c2e1b8d4036a5e7; theme=dark\r\nAccept-Language: en-US,en;q=0.9\r\n\
    Sec-Fetch-Mode: cors\r\nConnection: keep-alive\r\nX-Forwarded-For: 203.0.113.7\r\n\
    X-Forwarded-Proto: https\r\n\
    traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00\r\n";

/// For the edge and for the HTTP listener: a node, and its requests.
pub(super) fn all(http1: SocketAddr, http2: SocketAddr) -> [(NodeSpec, Vec<Scenario>); 2] {
    let sections = format!(
        "upstreams:
  origin: {{endpoints: ['{http1}']}}
  grpc: {{endpoints: ['{http2}'], protocol: http2}}
limits:
  all: {{by: [ip], rate: 1000000000/s}}
routes:
  - id: web
    match: {{path: '/web/:id'}}
    auth: none
    limits: [all]
    cors: {{origins: ['https://shop.example']}}
    request_headers: {{remove: [referer], set: {{x-order: '{{:id}}'}}}}
    response_headers: {{remove: [server]}}
    upstream: {{service: origin, path: {TYPICAL_PATH}, circuit_breaker: {{error_percent: 50}}}}
  - {{id: zip, match: {{path: /zip}}, auth: none, compression: {{}}, upstream: {{service: origin, path: {TYPICAL_PATH}}}}}
  - {{id: upload, match: {{path: /upload}}, auth: none, upstream: {{service: origin}}}}
  - id: json
    match: {{path: /edit}}
    auth: none
    request_body: {{set: {{/source: edge}}}}
    response_body: {{wrap: /data}}
    upstream: {{service: origin, path: {TYPICAL_PATH}}}
  - {{id: grpc, match: {{path: /grpc/*}}, auth: none, upstream: {{service: grpc}}}}
"
    );
    let edge = format!(
        "{DECIDE}, edge: {{address: '127.0.0.1:0', trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for}}"
    );
    let mut node = NodeSpec::new(NonZeroUsize::MIN, &edge, &sections);
    node.config = node.config.replace("http: {", "http: {forward_auth: {proxies: [127.0.0.1]}, ");
    let node = |listener| NodeSpec { listener, ..node.clone() };
    let get =
        |name, path, more| Scenario { body_bytes_min: 0, ..Scenario::allowed(name, path, more) };
    let of_edge = vec![
        get("browser: CORS, edits, breaker", "/web/7?page=2", BROWSER),
        get("gzip", "/zip", ""),
        post("upload", "/upload", &BODY),
        post("JSON edits", "/edit", &BODY),
        get("HTTP/2 upstream", "/grpc/x", ""),
    ];
    let original = "x-forwarded-method: GET\r\nx-forwarded-uri: /web/7\r\n\
        x-forwarded-host: shop.example\r\nx-forwarded-for: 203.0.113.7\r\n";
    let descriptor = br#"{"domain": "tollgate", "descriptors": [{"entries":
        [{"key": "limit", "value": "all"}, {"key": "ip", "value": "203.0.113.7"}]}]}"#;
    let of_http =
        vec![get("forward auth", "/auth/forward", original), post("/json", "/json", descriptor)];
    [(node("edge"), of_edge), (node("http"), of_http)]
}

fn post(name: &'static str, path: &str, body: &[u8]) -> Scenario {
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: {HOST}\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    Scenario { name, request: [head.as_bytes(), body].concat(), status: 200, body_bytes_min: 0 }
}
