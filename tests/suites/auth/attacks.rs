//! Attacks on authorization: malformed requests, unauthenticated callers and credential leaks.

use std::collections::BTreeSet;
use std::process::Output;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use prost::Message as _;
use serde_json::json;
use tollgate_proto::authorization::{
    AttributeContext, CheckRequest, CheckResponse, HttpAttributes, HttpResponse, attribute_context,
};
use tollgate_proto::message;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::process::Process;
use tollgate_tests::raw_grpc::{RawGrpc, RawResponse, framed};
use tollgate_tests::tollgate::Tollgate;

use crate::auth::fixture::{no_claims, node};

pub(crate) const CHECK: &str = "/envoy.service.auth.v3.Authorization/Check";

/// Fields of a call's head that the node takes.
const FIELDS_MAX: usize = 100;

/// A request with one header, as Envoy sends it.
pub(crate) fn check_request(target: &str, name: &str, value: &str) -> Vec<u8> {
    let http = message!(HttpAttributes {
        method: "GET".to_owned(),
        host: "api.shop".to_owned(),
        path: target.to_owned(),
        headers: [(name.to_owned(), value.to_owned())].into()
    });
    let request = message!(attribute_context::Request { time: None, http: Some(http) });
    let attributes = message!(AttributeContext { request: Some(request) });
    message!(CheckRequest { attributes: Some(attributes) }).encode_to_vec()
}

/// The status that Envoy returns to the client, or `None` if allowed. The call itself must not
/// fail.
pub(crate) fn denied_status(what: &str, response: &RawResponse) -> anyhow::Result<Option<i32>> {
    ensure!(response.code == tonic::Code::Ok, "{what}: {response:?}");
    let message = response.body.get(5..).with_context(|| format!("{what}: no message"))?;
    let message = CheckResponse::decode(message)?;
    let code = message.status.as_ref().with_context(|| format!("{what}: {message:?}"))?.code;
    match message.http_response {
        Some(HttpResponse::OkResponse(_)) if code == 0 => Ok(None),
        Some(HttpResponse::DeniedResponse(denied)) if code != 0 => {
            Ok(Some(denied.status.context("no status")?.code))
        }
        other => anyhow::bail!("{what}: {code} and {other:?}"),
    }
}

/// A gRPC error would allow the request under Envoy's `failure_mode_allow`.
#[tokio::test]
async fn malformed_check_request_is_denied() -> anyhow::Result<()> {
    let node = node(&Issuer::new("k1")?)?.start().await?;
    let open = check_request("/open/x", "accept", "*/*");
    let whole = framed(&open);
    let text = open.windows(3).position(|part| part == b"*/*").context("no value")?;
    let mut no_text = open.clone();
    no_text[text] = 0xff;
    let compressed = [&[1][..], &whole[1..]].concat();
    let endless = [0, 0xff, 0xff, 0xff, 0xff, 0x0a];
    for (what, bytes) in [
        ("nothing in it", framed(&[])),
        ("no message", Bytes::new()),
        ("no request", framed(&[0x0a, 0])),
        ("no protobuf", framed(&[0xff; 64])),
        ("a text that is none", framed(&no_text)),
        ("cut off", whole.slice(..whole.len() - 3)),
        ("half a prefix", whole.slice(..3)),
        ("compressed", compressed.into()),
        ("too long", framed(&vec![0; 300 * 1024])),
        ("without end", endless.to_vec().into()),
    ] {
        let mut raw = RawGrpc::connect(node.decide_addr()).await?;
        let response = raw.call_unframed(CHECK, bytes).await.context(what)?;
        let status = denied_status(what, &response)?;
        let expected = if matches!(what, "too long" | "without end") { 413 } else { 400 };
        ensure!(status == Some(expected), "{what}: {status:?}");
        // The same connection goes on.
        ensure!(denied_status(what, &raw.call(CHECK, &open).await?)?.is_none(), "after {what}");
    }
    let names: Vec<_> = (0..FIELDS_MAX).map(|number| format!("x-{number}")).collect();
    let many: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    let mut raw = RawGrpc::connect(node.decide_addr()).await?;
    let mut call = raw.open_with(CHECK, &many)?;
    call.send(whole).await?;
    ensure!(denied_status("many fields", &call.finish().await?)? == Some(503));
    let metrics = node.admin_get("/metrics").await?;
    let counted = r#"tollgate_authorizations_total{api="ext_authz",result="invalid_request"} 10"#;
    ensure!(metrics.text().contains(counted), "{}", metrics.text());
    Ok(())
}

/// Without the certificate check, any caller could learn what each token may do.
#[tokio::test]
async fn required_client_certificate_is_enforced() -> anyhow::Result<()> {
    let (ca, untrusted) = (TestCa::new()?, TestCa::new()?);
    let own = ca.issue("node.test")?;
    let node = node(&Issuer::new("k1")?)?
        .file("a.crt", &own.cert)
        .file("a.key", &own.key)
        .file("ca.pem", &ca.pem())
        .decide("tls: {cert: a.crt, key: a.key, client_ca: ca.pem, client_auth: require}");
    let node = node.start().await?;
    let (address, open) = (node.decide_addr(), check_request("/open/x", "accept", "*/*"));
    let clear = async { RawGrpc::connect(address).await?.call(CHECK, &open).await };
    ensure!(clear.await.is_err(), "answered in the clear");
    for (client, is_trusted) in [
        (None, false),
        (Some(untrusted.issue("envoy.test")?), false),
        (Some(ca.issue("envoy.test")?), true),
    ] {
        let result = async {
            let handshake = ca.connect_as(address, "node.test", client.as_ref(), &[b"h2"]);
            RawGrpc::from_stream(handshake.await?, address).await?.call(CHECK, &open).await
        };
        let result = result.await;
        ensure!(result.is_ok() == is_trusted, "{is_trusted}: {result:?}");
    }
    Ok(())
}

/// A client's credential in one of its locations.
struct Credential {
    header: (&'static str, String),
    query: String,
    /// Strings that must appear in no output.
    secrets: Vec<String>,
}

impl Credential {
    /// A token in each place. Its header is no secret, and begins like that of every other one.
    fn everywhere(token: &str) -> [Self; 4] {
        let secrets = || token.split('.').skip(1).map(str::to_owned).collect();
        let in_header =
            |name, value| Self { header: (name, value), query: String::new(), secrets: secrets() };
        [
            in_header("authorization", format!("Bearer {token}")),
            in_header("cookie", format!("a=1; sid={token}")),
            in_header("x-api-key", token.to_owned()),
            Self {
                header: ("accept", "*/*".to_owned()),
                query: format!("?key={token}"),
                secrets: secrets(),
            },
        ]
    }
}

/// P5, at trace log level.
#[tokio::test]
async fn client_credentials_never_leak() -> anyhow::Result<()> {
    let (issuer, stranger) = (Issuer::new("k1")?, Issuer::new("k1")?);
    let sections = format!(
        "providers:
  corp:
    jwt:
      issuer: \"{ISSUER}\"
      audiences: [{AUDIENCE}]
      keys: {{file: keys.json}}
      from:
        - {{header: authorization, scheme: Bearer}}
        - {{header: x-api-key}}
        - {{cookie: sid}}
        - {{query: key}}
routes: [{{id: all, auth: corp, allow: \"claims.absent == 1 || has(identity.user)\"}}]
authorization: {{log: all}}"
    );
    let node = Tollgate::builder()
        .file("keys.json", &issuer.keys()?.to_string())
        .sections(&sections)
        .telemetry("log_level: trace")
        .http("forward_auth: {proxies: [127.0.0.1]}");
    let mut node = node.start().await?;
    let forged = "ann\n{\"event\":\"forged\"}";
    let mut presented: Vec<_> = [
        issuer.token(forged, &no_claims())?,
        issuer.token("late", &json!({"exp": 1_700_000_000, "iat": 1_699_999_000}))?,
        stranger.token("eve", &no_claims())?,
    ]
    .iter()
    .flat_map(|token| Credential::everywhere(token))
    .collect();
    for (name, value) in
        [("authorization", "Basic YW5uOmh1bnRlcjI="), ("x-api-key", "key-Zm9vYmFyYmF6")]
    {
        let secrets = value.split([' ', '-']).skip(1).map(str::to_owned).collect();
        presented.push(Credential {
            header: (name, value.to_owned()),
            query: String::new(),
            secrets,
        });
    }
    let (mut written, mut log) = (Vec::new(), BTreeSet::new());
    collect_log(&mut log, node.process())?;
    let mut raw = RawGrpc::connect(node.decide_addr()).await?;
    for one in &presented {
        written.extend(collect_responses(&node, &mut raw, one).await?);
        collect_log(&mut log, node.process())?;
    }
    written.push(node.admin_get("/metrics").await?.text().into_owned());
    node.stop().await?;
    collect_log(&mut log, node.process())?;
    ensure!(log.iter().any(|line| line.contains("DEBUG")), "no line of the most detailed level");
    let events = |event: &str| {
        let event = format!("\"event\":\"{event}\"");
        log.iter().filter(|line| line.contains(&event)).count()
    };
    ensure!(events("decision") == 2 * presented.len(), "{} decisions", events("decision"));
    ensure!(events("forged") == 0, "a client has written a line");
    written.extend(log);
    for secret in presented.iter().flat_map(|one| &one.secrets) {
        let found = written.iter().find(|text| text.contains(secret));
        ensure!(found.is_none(), "{secret} is in {found:?}");
    }
    Ok(())
}

/// Adds the lines that a process has written since; it keeps the newest ones only.
fn collect_log(log: &mut BTreeSet<String>, process: &Process) -> anyhow::Result<()> {
    let lines = process.stderr().all();
    let is_joined = log.is_empty() || lines.iter().any(|line| log.contains(line));
    ensure!(is_joined, "more lines than are kept: some were never looked at");
    log.extend(lines);
    Ok(())
}

/// Every API's response for this credential.
async fn collect_responses(
    node: &Tollgate,
    raw: &mut RawGrpc,
    presented: &Credential,
) -> anyhow::Result<Vec<String>> {
    let (name, value) = &presented.header;
    let target = format!("/orders{}", presented.query);
    let response = raw.call(CHECK, &check_request(&target, name, value)).await?;
    denied_status(name, &response)?;
    let mut written = vec![String::from_utf8_lossy(&response.body).into_owned()];
    let headers = [
        (*name, value.as_str()),
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "api.shop"),
        ("x-forwarded-uri", &target),
    ];
    let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
    written.push(format!("{:?} {}", response.headers, response.text()));
    let header = format!("{name}: {value}");
    for url in [format!("https://api.shop{target}"), format!("api.shop{target}")] {
        for format in ["table", "json"] {
            let mut explain = node.command_line()?;
            explain.args(["explain", "--url", &url, "--header", &header, "-o", format]);
            let Output { stdout, stderr, .. } = explain.output()?;
            ensure!(!stdout.is_empty() || !stderr.is_empty());
            written
                .extend([stdout, stderr].map(|printed| String::from_utf8_lossy(&printed).into()));
        }
    }
    Ok(written)
}
