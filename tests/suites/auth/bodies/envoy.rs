//! Each setting of Envoy's `with_request_body`, and its absence.

use std::net::SocketAddr;

use anyhow::ensure;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tollgate_tests::http::post;
use tollgate_tests::upstream::Upstream;

use super::{FORM, Gateways, JSON, TIMEOUT};

const ROUTES: &str = r#"limits: {login: {by: ["form:email"], rate: 100/d}}
routes:
  - {id: chat, match: {path: /chat}, auth: none, upstream: shop, allow: "!('/x' in request.body) || request.body['/x'] != 'no'"}
  - {id: login, match: {path: /login}, auth: none, upstream: shop, limits: [login]}
  - {id: open, match: {path: /open}, auth: none, upstream: shop}"#;

const FORGED: (&str, &str) = ("x-envoy-auth-partial-body", "false");

/// The status of a request with one chunk, which ends only if `rest` says so.
async fn chunked(
    front: SocketAddr,
    path: &str,
    content_type: &str,
    chunk: &str,
    rest: &str,
) -> anyhow::Result<u16> {
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: a\r\ncontent-type: {content_type}\r\n{}: false\r\n\
         transfer-encoding: chunked\r\n\r\n{:x}\r\n{chunk}\r\n{rest}",
        FORGED.0,
        chunk.len()
    );
    let (mut stream, mut line) = (TcpStream::connect(front).await?, [0; 12]);
    stream.write_all(request.as_bytes()).await?;
    timeout(TIMEOUT, stream.read_exact(&mut line)).await??;
    Ok(str::from_utf8(&line[9..])?.parse()?)
}

#[tokio::test]
async fn missing_body_names_the_setting() -> anyhow::Result<()> {
    let (name, upstream) =
        ("auth::bodies::envoy::missing_body_names_the_setting", Upstream::start().await?);
    let started = Gateways::with_settings(name, upstream.address(), ROUTES, None).await?;
    let Some(all) = started else { return Ok(()) };
    let front = all.envoy.address();
    let response = post(front, "/chat", &[JSON, FORGED], "{}").await?;
    ensure!(
        response.status == 503 && response.text().contains("with_request_body"),
        "{response:?}"
    );
    assert_eq!(chunked(front, "/chat", JSON.1, "{}", "0\r\n\r\n").await?, 503);
    // Envoy's check for a chunked `GET` is the same.
    assert_eq!(all.envoy.get("/chat", &[]).await?.status, 503);
    assert_eq!(upstream.received(), 0);
    assert_eq!(post(front, "/open", &[JSON], "{}").await?.status, 200);
    Ok(())
}

#[tokio::test]
async fn partial_body_is_refused() -> anyhow::Result<()> {
    let (name, upstream) =
        ("auth::bodies::envoy::partial_body_is_refused", Upstream::start().await?);
    let settings = json!({"max_request_bytes": 16, "allow_partial_message": true});
    let started = Gateways::with_settings(name, upstream.address(), ROUTES, Some(settings)).await?;
    let Some(all) = started else { return Ok(()) };
    let (front, long) = (all.envoy.address(), format!("{:16}{{\"x\":\"no\"}}", "{}"));
    assert_eq!(post(front, "/chat", &[JSON, FORGED], long.clone()).await?.status, 413);
    assert_eq!(chunked(front, "/chat", JSON.1, &long, "0\r\n\r\n").await?, 413);
    // Envoy calls a body whole if a chunk ends exactly at its bound.
    assert_eq!(chunked(front, "/login", FORM.1, "email=a&pad=1234", "").await?, 400);
    // Without `pack_as_bytes`, this arrives as `no!`.
    assert_eq!(post(front, "/chat", &[JSON], &b"{\"x\":\"no\xff\"}"[..]).await?.status, 503);
    assert_eq!(upstream.received(), 0);
    assert_eq!(post(front, "/chat", &[JSON], r#"{"x":"Ø"}"#).await?.status, 200);
    assert_eq!(chunked(front, "/chat", JSON.1, "{}", "0\r\n\r\n").await?, 200);
    assert_eq!(post(front, "/open", &[JSON], long).await?.status, 200);
    Ok(())
}

#[tokio::test]
async fn large_bodies_are_judged_whole() -> anyhow::Result<()> {
    let (name, upstream) =
        ("auth::bodies::envoy::large_bodies_are_judged_whole", Upstream::start().await?);
    let sections = format!("bounds: {{max_message_size: 3500KiB}}\n{ROUTES}");
    let started = Gateways::start(name, upstream.address(), &sections).await?;
    let Some(all) = started else { return Ok(()) };
    let body = |bytes, last| format!(r#"{{"prompt":"{}","x":"{last}"}}"#, "a".repeat(bytes));
    let utf7 = ("content-type", "application/json; charset=utf-7");
    for front in all.fronts()? {
        assert_eq!(post(front, "/chat", &[JSON], body(3_000_000, "no")).await?.status, 403);
        assert_eq!(post(front, "/chat", &[utf7], body(3_000_000, "+AG4-o")).await?.status, 200);
        assert_eq!(upstream.take_last()?.headers[JSON.0], "application/json; charset=utf-8");
    }
    let response = post(all.envoy.address(), "/chat", &[JSON], body(4_000_000, "")).await?;
    ensure!(response.status == 413 && response.text().contains("max_message_size"), "{response:?}");
    Ok(())
}
