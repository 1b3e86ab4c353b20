//! A client cannot omit what `request_body.set` adds by sending no body.

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

const ROUTES: &str = "
limits: {by-name: {by: [ip, 'body:/name'], rate: 100/s, on_missing: skip}}
routes:
  - {id: a, match: {path: /set}, auth: none, upstream: s, request_body: {set: {/a: 1}}}
  - {id: b, match: {path: /pass}, auth: none, upstream: s, request_body: {set: {/a: 1}, on_non_json: pass}}
  - {id: c, match: {path: /remove}, auth: none, upstream: s, request_body: {remove: [/a]}}
  - {id: d, match: {path: /post}, auth: none, upstream: {service: s, method: POST}, request_body: {set: {/a: 1}}}
  - {id: e, match: {path: /read}, auth: none, upstream: s, limits: [by-name], request_body: {set: {/a: 1}}}
";

const SET: Option<&str> = Some(r#"{"a":1}"#);
const NONE: &[u8] = b"\r\n";
const CHUNKED: &[u8] = b"transfer-encoding: chunked\r\n\r\n0\r\n\r\n";
const FORM: &[u8] = b"content-type: application/x-www-form-urlencoded\r\ncontent-length: 0\r\n\r\n";
const DEFLATED: &[u8] =
    b"content-encoding: deflate\r\ncontent-length: 8\r\n\r\n\x78\x9c\x03\0\0\0\0\x01";

#[tokio::test]
async fn empty_body_is_edited_or_refused() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = format!("upstreams: {{s: {{endpoints: ['{}']}}}}{ROUTES}", upstream.address());
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    for (line, rest, expected) in [
        ("POST /set", NONE, SET),
        ("PUT /set", FORM, SET),
        ("PATCH /set", CHUNKED, SET),
        ("QUERY /set", DEFLATED, SET),
        ("POST /set", b"content-encoding: br\r\n\r\n", SET),
        ("POST /set", b"content-length: 1\r\n\r\n ", None),
        ("POST /set", b"content-length: 2\r\n\r\n[]", None),
        ("POST /pass", NONE, SET),
        ("POST /pass", DEFLATED, SET),
        ("POST /read", NONE, SET),
        ("POST /read", CHUNKED, SET),
        ("GET /post", NONE, SET),
        ("GET /post", b"connection: upgrade\r\nupgrade: websocket\r\n\r\n", SET),
        ("POST /pass", FORM, Some("")),
        ("POST /remove", NONE, Some("")),
        ("GET /set", NONE, Some("")),
        ("HEAD /set", NONE, Some("")),
        ("OPTIONS /set", NONE, Some("")),
        ("DELETE /set", CHUNKED, Some("")),
    ] {
        let request = [line.as_bytes(), b" HTTP/1.1\r\nhost: a\r\n", rest].concat();
        let mut stream = TcpStream::connect(node.edge_addr()?).await?;
        stream.write_all(&request).await?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await?;
        let case = format!("{}: {}", request.escape_ascii(), status.escape_ascii());
        ensure!(status.ends_with(if expected.is_some() { b"200" } else { b"400" }), "{case}");
        let Some(expected) = expected else { continue };
        let (head, body) = upstream.take_last_with_body()?;
        ensure!(body == expected, "{case}: {body:?}");
        ensure!(body.is_empty() || head.headers["content-type"] == "application/json", "{case}");
        ensure!(!head.headers.contains_key("content-encoding"), "{case}");
    }
    Ok(())
}
