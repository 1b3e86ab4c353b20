//! Compressed responses, and those that stay as they are.

use std::io::Read as _;

use ::http::{HeaderMap, HeaderName, HeaderValue};
use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::auth::ext_authz::raw_exchange;

const JSON: (&str, &str) = ("content-type", "application/json; charset=utf-8");

pub(super) fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
    let pair = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
    pairs.iter().map(pair).collect()
}

async fn node(upstream: std::net::SocketAddr) -> anyhow::Result<Tollgate> {
    let sections = format!(
        "route_defaults: {{auth: none, compression: {{}}}}
upstreams: {{api: {{endpoints: ['{upstream}']}}}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: off, match: {{path: /off}}, compression: null, upstream: api}}
  - {{id: edited, match: {{path: /edited}}, response_body: {{wrap: /all}}, upstream: api}}
  - {{id: composed, match: {{path: /composed}}, compose: {{requests: [{{name: all, service: api, path: /}}]}}}}
  - {{id: api, upstream: api}}"
    );
    Tollgate::builder().edge("").sections(&sections).start().await
}

fn decoded(response: &HttpResponse) -> anyhow::Result<String> {
    let (body, mut text) = (&*response.body, String::new());
    match response.header("content-encoding") {
        Some("gzip") => flate2::read::GzDecoder::new(body).read_to_string(&mut text)?,
        Some("zstd") => zstd::Decoder::new(body)?.read_to_string(&mut text)?,
        _ => return Ok(response.text().into_owned()),
    };
    Ok(text)
}

fn numbers(count: u32) -> String {
    format!("{:?}", (0..count).collect::<Vec<_>>()).replace(' ', "")
}

#[tokio::test]
async fn each_client_gets_its_encoding() -> anyhow::Result<()> {
    let (upstream, body) = (Upstream::start().await?, numbers(100_000));
    upstream.set_headers(headers(&[JSON, ("vary", "Origin")]));
    upstream.set_body(body.clone());
    let node = node(upstream.address()).await?;
    for (path, accepted, encoding) in [
        ("/", "gzip, deflate, br, zstd", Some("zstd")),
        ("/", "GZIP;q=0.9, zstd;q=0.1", Some("gzip")),
        ("/", "gzip;q=0, br", None),
        ("/", "", None),
        ("/off", "gzip", None),
        ("/edited", "gzip", Some("gzip")),
        ("/composed", "zstd", Some("zstd")),
    ] {
        let response = http::get(node.edge_addr()?, path, &[("accept-encoding", accepted)]).await?;
        assert_eq!(response.header("content-encoding"), encoding, "{path} {accepted}");
        let expected =
            if path.ends_with("ed") { format!(r#"{{"all":{body}}}"#) } else { body.clone() };
        ensure!(decoded(&response)? == expected, "{path} {accepted}");
        let vary = response.header("vary").unwrap_or_default().to_lowercase();
        ensure!(
            vary.contains("origin") && vary.contains("accept-encoding") == (path != "/off"),
            "{vary}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn other_responses_stay_unchanged() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let node = node(upstream.address()).await?;
    for (sent, count) in [
        (&[JSON][..], 10),
        (&[("content-type", "image/png")], 1_000),
        (&[("content-type", "text/event-stream")], 1_000),
        (&[JSON, ("cache-control", "max-age=1, no-transform")], 1_000),
        (&[JSON, ("content-encoding", "br")], 1_000),
        (&[], 1_000),
    ] {
        upstream.set_headers(headers(sent));
        upstream.set_body(numbers(count));
        let response =
            http::get(node.edge_addr()?, "/", &[("accept-encoding", "gzip, br")]).await?;
        ensure!(response.text() == numbers(count), "{sent:?}: {:?}", response.headers);
    }
    Ok(())
}

#[tokio::test]
async fn upstream_gets_its_own_tag_back() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    upstream.set_headers(headers(&[JSON, ("etag", "\"v1\""), ("accept-ranges", "bytes")]));
    upstream.set_body(numbers(1_000));
    let (node, gzip) = (node(upstream.address()).await?, ("accept-encoding", "gzip"));
    let response = http::get(node.edge_addr()?, "/", &[gzip]).await?;
    let tag = response.header("etag").unwrap_or_default();
    assert_eq!((tag, response.header("accept-ranges")), ("W/\"v1--gzip\"", None));
    for name in ["if-none-match", "if-match"] {
        http::get(node.edge_addr()?, "/", &[gzip, (name, tag)]).await?;
        assert_eq!(upstream.take_last()?.headers[name], "\"v1\"");
    }
    Ok(())
}

#[tokio::test]
async fn http_1_0_keeps_the_length() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    upstream.set_headers(headers(&[JSON]));
    upstream.set_body(numbers(1_000));
    let (node, request) =
        (node(upstream.address()).await?, b"GET / HTTP/1.0\r\naccept-encoding: gzip\r\n\r\n");
    let response = raw_exchange(node.edge_addr()?, request).await?;
    ensure!(response.contains("content-length") && response.ends_with("999]"), "{response}");
    Ok(())
}

/// The client reads a line while the upstream still holds the response open.
#[tokio::test]
async fn a_stream_is_not_held_back() -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let node = node(listener.local_addr()?).await?;
    let mut client = TcpStream::connect(node.edge_addr()?).await?;
    // HTTP/1.0 has no chunks to decode.
    client.write_all(b"GET / HTTP/1.0\r\naccept-encoding: gzip\r\n\r\n").await?;
    let (mut upstream, _peer) = listener.accept().await?;
    upstream.read_u8().await?;
    let head =
        "HTTP/1.1 200 OK\r\ncontent-type: application/x-ndjson\r\ntransfer-encoding: chunked";
    upstream.write_all(format!("{head}\r\n\r\n4\r\n[1]\n\r\n").as_bytes()).await?;
    let mut received = Vec::new();
    loop {
        ensure!(client.read_buf(&mut received).await? > 0, "{received:?}");
        let Some(end) = memchr::memmem::find(&received, b"\r\n\r\n") else { continue };
        let mut line = [0; 4];
        if flate2::read::GzDecoder::new(&received[end + 4..]).read_exact(&mut line).is_ok() {
            assert_eq!(&line, b"[1]\n");
            return Ok(());
        }
    }
}
