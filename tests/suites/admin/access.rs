//! Admin access on a real process: persistent tokens, certificate roles, audit events.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::{Method, StatusCode};
use serde_json::Value;
use tollgate_tests::certificates::{IssuedCert, SanType, TestCa};
use tollgate_tests::fault_injector::{Disk, FaultInjector, Faults};
use tollgate_tests::http::{self as client, HttpResponse};
use tollgate_tests::printed::has_values;
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::wait::{self, Probe};

const NODE: &str = "node.test";

const TOKENS: &str = "tokens_file: tokens.json";

/// The timeout for changes that normally apply within two seconds.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a command and parses its JSON output.
fn command(node: &Tollgate, arguments: &[&str]) -> anyhow::Result<Value> {
    let output = node.command_line()?.args(arguments).args(["-o", "json"]).output()?;
    let (stdout, stderr) = (output.stdout, String::from_utf8_lossy(&output.stderr).into_owned());
    let is_quiet = stderr.lines().all(|line| line.starts_with("warning: admin tokens"));
    ensure!(output.status.success() && is_quiet, "{arguments:?}: {stderr}");
    serde_json::from_slice(&stdout).context("no JSON")
}

/// A new token of a role, and its ID.
fn create_token(node: &Tollgate, role: &str) -> anyhow::Result<(String, String)> {
    let created = command(node, &["admin", "token", "create", "--name", "t", "--role", role])?;
    let text = |value: &Value| value.as_str().map(str::to_owned).context("no text");
    Ok((text(&created["token"])?, text(&created["made"]["id"])?))
}

async fn whoami(node: &Tollgate, token: &str) -> anyhow::Result<HttpResponse> {
    let bearer = format!("Bearer {token}");
    client::get(node.admin_addr(), "/v1/whoami", &[("authorization", &bearer)]).await
}

async fn is_accepted(node: &Tollgate, token: &str) -> anyhow::Result<bool> {
    let response = whoami(node, token).await?;
    match response.status {
        StatusCode::OK => Ok(true),
        StatusCode::UNAUTHORIZED => Ok(false),
        _ => anyhow::bail!("{response:?}"),
    }
}

#[tokio::test]
async fn tokens_persist_in_private_file() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().admin(TOKENS).start().await?;
    let (valid, _) = create_token(&node, "operator")?;
    let (revoked, id) = create_token(&node, "viewer")?;
    let file = node.dir().join("tokens.json");
    let mode = fs::metadata(&file)?.permissions().mode() & 0o7777;
    ensure!(mode == 0o600, "mode {mode:o}");
    node.restart().await?;
    ensure!(is_accepted(&node, &valid).await? && is_accepted(&node, &revoked).await?);
    command(&node, &["admin", "token", "revoke", &id, "--yes"])?;
    ensure!(!is_accepted(&node, &revoked).await?);
    // A crash in the middle of the next write leaves half a file beside the whole one.
    node.kill()?;
    let whole = fs::read(&file)?;
    fs::write(node.dir().join("tokens.json.new"), &whole[..whole.len() / 2])?;
    node.start_again().await?;
    ensure!(is_accepted(&node, &valid).await? && !is_accepted(&node, &revoked).await?);
    let (next, _) = create_token(&node, "viewer")?;
    node.restart().await?;
    ensure!(is_accepted(&node, &valid).await? && is_accepted(&node, &next).await?);
    // No secret is stored or logged.
    let written = format!("{}{:?}", fs::read_to_string(&file)?, node.log());
    for token in [&valid, &revoked, &next] {
        let secret = token.rsplit('_').next().context("no secret")?;
        ensure!(!written.contains(&secret[..43]), "a secret in {written}");
    }
    Ok(())
}

#[tokio::test]
async fn data_dir_keeps_every_confirmed_token() -> anyhow::Result<()> {
    let name = "admin::access::data_dir_keeps_every_confirmed_token";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let mut builder = Tollgate::builder().node("data_dir: data");
    for (variable, path) in faults.variables("node")? {
        builder = builder.env(variable, &path.display().to_string());
    }
    let mut node = builder.start().await?;
    let (valid, _) = create_token(&node, "viewer")?;
    let (revoked, id) = create_token(&node, "viewer")?;
    command(&node, &["admin", "token", "revoke", &id, "--yes"])?;
    node.kill()?;
    node.start_again().await?;
    ensure!(is_accepted(&node, &valid).await? && !is_accepted(&node, &revoked).await?);

    faults.set("node", Faults { disk: Disk::Full, ..Faults::default() })?;
    ensure!(create_token(&node, "viewer").is_err(), "a token was confirmed, but not stored");
    ensure!(is_accepted(&node, &valid).await?);
    Ok(())
}

#[tokio::test]
async fn unpersisted_tokens_warn_and_vanish() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().node("data_dir: off").start().await?;
    for format in ["table", "name", "json", "yaml"] {
        let mut create = node.command_line()?;
        create.args(["admin", "token", "create", "--name", "t", "--role", "viewer", "-o", format]);
        let stderr = String::from_utf8(create.output()?.stderr)?;
        ensure!(
            has_values(&stderr, &["warning:", "listeners.admin.tokens_file"]),
            "{format}: {stderr}"
        );
    }
    let (token, _) = create_token(&node, "viewer")?;
    ensure!(is_accepted(&node, &token).await?);
    node.restart().await?;
    ensure!(!is_accepted(&node, &token).await?);
    let none = command(&node, &["admin", "token", "list"])?;
    ensure!(none["tokens"] == serde_json::json!([]), "{none}");
    Ok(())
}

#[tokio::test]
async fn corrupt_tokens_file_prevents_startup() -> anyhow::Result<()> {
    for text in ["", "{\"version\": 1, \"tok", "{\"version\": 9, \"tokens\": []}"] {
        let node = Tollgate::builder().admin(TOKENS).file("tokens.json", text).start().await;
        let error = format!("{:#}", node.err().context("it started")?);
        ensure!(error.contains("listeners.admin.tokens_file"), "{error}");
        ensure!(error.contains("tokens.json") && error.contains("ls -l "), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn expired_token_is_rejected() -> anyhow::Result<()> {
    let node = Tollgate::builder().start().await?;
    let arguments =
        ["admin", "token", "create", "--name", "t", "--role", "caller", "--expires", "1s"];
    let created = command(&node, &arguments)?;
    let token = created["token"].as_str().context("no token")?;
    wait::until("the token's end", TIMEOUT, async || match whoami(&node, token).await {
        // A decision API caller authenticates here but has no permissions.
        Ok(response) if response.status == StatusCode::FORBIDDEN => {
            Probe::NotYet("it holds".into())
        }
        Ok(response) if response.status == StatusCode::UNAUTHORIZED => Probe::Ready(()),
        other => Probe::Never(format!("{other:?}")),
    })
    .await?;
    ensure!(whoami(&node, token).await?.text().contains("expired"));
    let listed = command(&node, &["admin", "token", "list"])?;
    ensure!(listed["tokens"][0]["is_expired"] == true, "{listed}");
    Ok(())
}

#[tokio::test]
async fn only_real_writes_are_audited() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().start().await?;
    let (_, id) = create_token(&node, "viewer")?;
    for how in ["--dry-run", "--yes"] {
        command(&node, &["admin", "token", "revoke", &id, how])?;
    }
    let create = ["admin", "token", "create", "--name", "u", "--role", "admin", "--dry-run"];
    let dry = command(&node, &create)?;
    ensure!(dry["dry_run"] == true && dry["token"].is_null(), "{dry}");
    let metrics = node.admin_get("/metrics").await?;
    for action in ["token_created", "token_revoked"] {
        let line = format!("tollgate_audit_events_total{{action=\"{action}\"}} 1");
        ensure!(metrics.text().lines().any(|found| found == line), "no {line}");
    }
    node.stop().await?;
    let log = node.log();
    let events: Vec<_> = log.iter().filter(|event| event["event"] == "audit").collect();
    let [created, revoked] = events[..] else { anyhow::bail!("{events:?}") };
    for (event, action) in [(created, "token_created"), (revoked, "token_revoked")] {
        ensure!(event["action"] == action && event["resource"] == *id, "{event}");
        ensure!(event["who"].as_str().is_some_and(|who| who.starts_with("socket:")), "{event}");
    }
    ensure!(created["before"] == "-" && revoked["after"] == "-", "{created} {revoked}");
    ensure!(created["after"] == revoked["before"], "{created} {revoked}");
    ensure!(
        created["after"].as_str().is_some_and(|text| text.starts_with("role=viewer")),
        "{created}"
    );
    Ok(())
}

#[tokio::test]
async fn token_failures_are_counted_and_throttled() -> anyhow::Result<()> {
    const CALLS: usize = 300;
    let mut node = Tollgate::builder().start().await?;
    let (right, _) = create_token(&node, "viewer")?;
    let other = Tollgate::builder().start().await?;
    let (wrong, _) = create_token(&other, "admin")?;
    for number in 0..CALLS {
        let presented = if number % 2 == 0 { &wrong } else { "tollgate_nonsense" };
        ensure!(!is_accepted(&node, presented).await?);
        ensure!(number % 50 > 0 || is_accepted(&node, &right).await?);
    }
    let metrics = node.admin_get("/metrics").await?;
    let line = format!("tollgate_auth_failures_total{{listener=\"admin\"}} {CALLS}");
    ensure!(metrics.text().lines().any(|found| found == line), "no {line}");
    node.stop().await?;
    let log = node.log();
    let failed: Vec<_> = log.iter().filter(|event| event["event"] == "auth_failed").collect();
    ensure!(failed.len() == 9, "{failed:?} for {CALLS} calls: each power of two has a line");
    let has_source =
        |event: &&Value| event["source"].as_str().is_some_and(|it| it.contains("127.0.0.1:"));
    ensure!(failed.iter().all(has_source), "{failed:?}");
    Ok(())
}

/// A node whose admin listener maps client certificates to roles.
fn with_roles(ca: &TestCa) -> anyhow::Result<Builder> {
    let issued = ca.issue(NODE)?;
    let keys = "tls: {cert: a.crt, key: a.key, client_ca: ca.pem}, roles: \
                [{san: view.test, role: viewer}, {san: '*.ops.test', role: operator}]";
    let node = Tollgate::builder().file("a.crt", &issued.cert).file("a.key", &issued.key);
    Ok(node.file("ca.pem", &ca.pem()).admin(keys))
}

/// One call over TLS on a connection of its own.
async fn call(
    ca: &TestCa,
    node: &Tollgate,
    presented: Option<&IssuedCert>,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> anyhow::Result<HttpResponse> {
    let address = node.admin_addr();
    let stream = ca.connect_as(address, NODE, presented, &[b"http/1.1"]).await?;
    let chosen = stream.get_ref().1.alpn_protocol() == Some(b"http/1.1");
    ensure!(chosen, "HTTP/1.1 was not chosen");
    let method: Method = method.parse()?;
    client::send_over(stream, address, method, path, headers, Default::default()).await
}

#[tokio::test]
async fn certificate_grants_only_its_role() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = with_roles(&ca)?.start().await?;
    let issue = |name: &str| ca.issue(name);
    let [viewer, operator, stranger] =
        [issue("view.test")?, issue("a.ops.test")?, issue("other.test")?];
    let counter = format!("/v1/counters/{}", "0".repeat(32));
    for (presented, read, reset, revoke) in [
        (None, 401, 401, 401),
        (Some(&stranger), 401, 401, 401),
        (Some(&viewer), 200, 403, 403),
        // Only those allowed to reset it learn that the counter does not exist.
        (Some(&operator), 200, 404, 403),
    ] {
        for (method, path, expected) in [
            ("GET", "/v1/whoami", read),
            ("DELETE", &*counter, reset),
            ("DELETE", "/v1/tokens/0123456789", revoke),
            ("GET", "/livez", 200),
        ] {
            let response = call(&ca, &node, presented, method, path, &[]).await?;
            ensure!(response.status == expected, "{method} {path}: {response:?}");
        }
    }
    let response = call(&ca, &node, Some(&operator), "GET", "/v1/whoami", &[]).await?;
    ensure!(response.text().contains("certificate:a.ops.test"), "{}", response.text());
    // A token takes precedence over the certificate, even if invalid.
    let (token, _) = create_token(&node, "viewer")?;
    let bearer = format!("Bearer {token}");
    for (header, expected) in [(&*bearer, 403), ("Bearer wrong", 401)] {
        let header = [("authorization", header)];
        let response = call(&ca, &node, Some(&operator), "DELETE", &counter, &header).await?;
        ensure!(response.status == expected, "{response:?}");
    }
    // A certificate from another CA fails the handshake.
    let foreign = TestCa::new()?.issue("view.test")?;
    let refused = call(&ca, &node, Some(&foreign), "GET", "/livez", &[]).await;
    ensure!(refused.is_err(), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn role_requires_matching_unexpired_san() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = with_roles(&ca)?.start().await?;
    let dns = |name: &str| anyhow::Ok(SanType::DnsName(name.try_into()?));
    for (names, common, expected) in [
        (vec![dns("VIEW.test")?], "*", 200),
        (vec![dns("other.test")?, dns("a.ops.test")?], "*", 200),
        (vec![], "view.test", 401),
        (vec![dns("other.test")?], "view.test", 401),
        (vec![dns("*.ops.test")?], "*", 401),
        (vec![dns("*.test")?], "*", 401),
        (vec![dns("a.b.ops.test")?], "*", 401),
        (vec![dns("view.test.other")?], "*", 401),
        (vec![SanType::Rfc822Name("view.test".try_into()?)], "*", 401),
        (vec![SanType::URI("view.test".try_into()?)], "*", 401),
        (vec![SanType::IpAddress([127, 0, 0, 1].into())], "view.test", 401),
    ] {
        let presented = ca.issue_as(&names, common, false)?;
        let response = call(&ca, &node, Some(&presented), "GET", "/v1/whoami", &[]).await?;
        ensure!(response.status == expected, "{names:?}, {common}: {response:?}");
    }
    let expired = ca.issue_as(&[dns("view.test")?], "*", true)?;
    let refused = call(&ca, &node, Some(&expired), "GET", "/livez", &[]).await;
    ensure!(refused.is_err(), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn admin_listener_negotiates_http2() -> anyhow::Result<()> {
    let ca = TestCa::new()?;
    let node = with_roles(&ca)?.start().await?;
    let address = node.admin_addr();
    for (offered, chosen) in [
        (&[&b"h2"[..], b"http/1.1"][..], Some(&b"h2"[..])),
        (&[b"http/1.1"], Some(b"http/1.1")),
        (&[], None),
    ] {
        let stream = ca.connect_as(address, NODE, None, offered).await?;
        ensure!(stream.get_ref().1.alpn_protocol() == chosen, "{offered:?}");
    }
    // In the clear nobody is answered.
    ensure!(node.admin_get("/livez").await.is_err());
    let status = command(&node, &["status"])?;
    let listeners = status["listeners"].as_array().context("no listeners")?;
    let admin = listeners.iter().find(|one| one["name"] == "admin").context("no admin")?;
    ensure!(admin["tls"]["is_expired"] == false, "{admin}");
    Ok(())
}
