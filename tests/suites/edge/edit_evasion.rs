//! A client cannot evade a route's request edits, whichever real server parses the request.
//!
//! Each server in `edit_evasion/` reports what it reads. Every request also goes to it directly, to
//! prove that the server would have been misled without the edge.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ::http::Method;
use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::process::Process;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{python, tool};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

const JSON: &str = "application/json";

/// `+ACI-` is a quotation mark in UTF-7.
const UTF7: &str = r#"{"a":"+ACI-,+ACI-is_admin+ACI-:true,+ACI-b+ACI-:+ACI-"}"#;

const ADMIN: &str = r#"{"is_admin":true}"#;

struct Attempt {
    name: &'static str,
    content_types: Vec<&'static str>,
    query: String,
    body: Vec<u8>,
    /// The status through the edge.
    status: u16,
}

fn attempts() -> Vec<Attempt> {
    let typed = |name, content_types: &[&'static str], body: &[u8], status| Attempt {
        name,
        content_types: content_types.to_vec(),
        query: String::new(),
        body: body.to_vec(),
        status,
    };
    let body = |name, text: &str, status| typed(name, &[JSON], text.as_bytes(), status);
    let query = |name, query: &str| Attempt { query: query.to_owned(), ..body(name, "{}", 200) };
    let utf16: Vec<_> = ADMIN.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (utf7, form) = (UTF7.as_bytes(), br#"{"a":"&is_admin=1&"}"#);
    vec![
        typed("utf-7", &["application/json; charset=utf-7"], utf7, 200),
        typed("quoted", &["application/json;CHARSET=\"UTF-7\""], utf7, 200),
        typed("two charsets", &["application/json; charset=utf-8; charset=utf-7"], utf7, 200),
        typed("charset*", &["application/json; charset*=utf-8''utf-7"], utf7, 200),
        typed("two types", &[JSON, "application/json; charset=utf-7"], utf7, 200),
        typed("second type", &[JSON, "application/x-www-form-urlencoded"], form, 200),
        typed("form", &["application/x-www-form-urlencoded"], form, 415),
        typed("no type", &[], ADMIN.as_bytes(), 200),
        typed("utf-16", &["application/json; charset=utf-16le"], &utf16, 400),
        body("bom", "\u{feff}{\"is_admin\":true}", 200),
        body("case", r#"{"id":"7","ID":"8","Is_Admin":true}"#, 200),
        body("long s", r#"{"iſ_admin":true}"#, 200),
        body("kelvin", r#"{"PROFILE":{"\u212aind":true}}"#, 200),
        body("duplicate", r#"{"profile":{"kind":true},"profile":{},"is_admin":false}"#, 200),
        body("escape", r#"{"is_admin":false,"\u0069s_admin":true}"#, 200),
        body("trailer", r#"{"is_admin":true} x"#, 400),
        body("array", r#"[{"is_admin":true}]"#, 400),
        body("string", r#""{\"is_admin\":true}""#, 400),
        body("prototype", r#"{"__proto__":{"is_admin":true}}"#, 400),
        query("brackets", "debug[]=1&[owner]=eve"),
        query("semicolon", "a=1;debug=1;owner=eve"),
        query("flood", &"a&".repeat(1_100)),
    ]
}

async fn start_edge(upstream: SocketAddr, keys: &str) -> anyhow::Result<Tollgate> {
    let sections = format!(
        "upstreams: {{there: {{endpoints: ['{upstream}']}}}}
routes:
  - id: items
    match: {{path: '/items/:id'}}
    auth: none
    upstream: {{service: there}}
    request_headers: {{remove: [x-debug]}}
    request_query: {{remove: [debug], rename: {{tag: label}}, set: {{owner: ann}}{keys}}}
    request_body: {{remove: [/is_admin, /profile/kind], set: {{/id: '{{:id}}'}}{keys}}}
  - {{id: own, match: {{path: '/own/:id'}}, auth: none, upstream: {{service: there, path: '/?user_id=:id'}}}}
"
    );
    Tollgate::builder().edge("").sections(&sections).start().await
}

async fn send(address: SocketAddr, attempt: &Attempt) -> anyhow::Result<HttpResponse> {
    let headers: Vec<_> = attempt.content_types.iter().map(|it| ("content-type", *it)).collect();
    let path = format!("/items/7?{}", attempt.query);
    http::send(address, Method::PUT, &path, &headers, attempt.body.clone().into()).await
}

/// Sends every attempt to the server that `command` starts. Those in `misleading` make it read
/// `is_admin` if they arrive directly.
async fn check_server(command: &mut Command, misleading: &[&str]) -> anyhow::Result<()> {
    let mut server = Process::start("upstream", command)?;
    let upstream = server.wait_port(TIMEOUT).await?;
    let node = start_edge(upstream, "").await?;
    let read = |response: &HttpResponse| -> Value {
        serde_json::from_slice(&response.body).unwrap_or_default()
    };
    for attempt in attempts() {
        let name = attempt.name;
        if misleading.contains(&name) {
            let direct = send(upstream, &attempt).await?;
            ensure!(read(&direct)["is_admin"] == true, "{name} is harmless: {direct:?}");
        }
        let response = send(node.edge_addr()?, &attempt).await?;
        ensure!(response.status == attempt.status, "{name}: {response:?}");
        let expected = json!({"is_admin": false, "id": "7", "owner": "ann"});
        ensure!(attempt.status != 200 || read(&response) == expected, "{name}: {response:?}");
    }
    Ok(())
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("suites/edge/edit_evasion").join(file)
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn express_reads_the_edited_request() -> anyhow::Result<()> {
    let name = "edge::edit_evasion::express_reads_the_edited_request";
    let Some(modules) = tool::or_skip(name, "TOLLGATE_NODE_MODULES") else { return Ok(()) };
    let mut node = Command::new("node");
    node.arg(source("express.cjs")).env("NODE_PATH", modules);
    let misleading =
        ["utf-7", "quoted", "form", "utf-16", "array", "string", "prototype", "brackets"];
    check_server(&mut node, &misleading).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn go_reads_the_edited_request() -> anyhow::Result<()> {
    let name = "edge::edit_evasion::go_reads_the_edited_request";
    let Some(go) = tool::or_skip(name, "TOLLGATE_GO") else { return Ok(()) };
    let dir = tempfile::tempdir()?;
    let program = dir.path().join("server");
    let mut build = Command::new(go);
    build.args(["build", "-o"]).arg(&program).arg(source("server.go")).env("CGO_ENABLED", "0");
    let built = build.output()?;
    ensure!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let misleading = ["no type", "case", "long s", "kelvin", "duplicate", "escape", "trailer"];
    check_server(&mut Command::new(program), &misleading).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn python_reads_the_edited_request() -> anyhow::Result<()> {
    let name = "edge::edit_evasion::python_reads_the_edited_request";
    let Some(python) = python::or_skip(name, "werkzeug") else { return Ok(()) };
    let mut command = Command::new(python);
    command.arg("-B").arg(source("server.py"));
    let misleading = ["utf-7", "two charsets", "charset*", "utf-16", "bom", "array", "semicolon"];
    check_server(&mut command, &misleading).await
}

#[tokio::test]
async fn other_spellings_follow_exact_names() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    for (keys, query, body) in [
        ("", "label%5B%5D=a&x=1;y&owner=ann", r#"{"id":"7"}"#),
        (", exact_names: true", "Debug=1&tag[]=a&x=1;y&owner=ann", r#"{"ID":8,"id":"7"}"#),
    ] {
        let node = start_edge(upstream.address(), keys).await?;
        let (edge, path) = (node.edge_addr()?, "/items/7?Debug=1&tag[]=a&x=1;y");
        let headers = [("x.debug", "1"), ("x.other", "1")];
        http::send(edge, Method::PUT, path, &headers, r#"{"ID":8}"#.into()).await?;
        let (head, received) = upstream.take_last_with_body()?;
        ensure!(head.uri.query() == Some(query) && received == body, "{head:?} {received:?}");
        ensure!(head.headers["content-type"] == JSON, "{head:?}");
        ensure!(!head.headers.contains_key("x.debug") && head.headers.contains_key("x.other"));
        http::get(edge, "/own/7?User.Id[]=8&a=1;user_id=9", &[]).await?;
        let head = upstream.take_last()?;
        ensure!(head.uri == "/?user_id=7&a=1%3Buser_id=9", "{head:?}");
    }
    Ok(())
}
