//! The edge proxy of a real node: real clients before it, a real upstream behind it.
//!
//! Framing, forwarding and refusals are tested in `tollgate-edge`. These tests cover the node's
//! configuration, and reloads and shutdown without failed requests.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::printed::has_values;
use tollgate_tests::process::Signal;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

/// Wait timeout, sized for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Clients that send continuously during a change.
const CLIENTS: usize = 4;

/// Responses that the clients must get between two changes.
const RESPONSES: usize = 50;

/// A year: a window that rolls over in the middle of a run admits twice.
fn sections(issuer: &Issuer, upstream: SocketAddr) -> anyhow::Result<String> {
    let keys = issuer.keys()?;
    Ok(format!(
        "providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], claims: {{client_prefix: ''}}, keys: {{inline: '{keys}'}}}}}}
  keys: {{api_key: {{}}}}
requirements:
  either: {{any: [corp, keys]}}
limits:
  plan: {{by: [client], limit: 3, window: 365d}}
tiers:
  pro: {{plan: 5/365d}}
upstreams:
  orders: {{endpoints: [\"{upstream}\"]}}
routes:
  - id: orders
    match: {{path: \"/api/v2/users/:id/orders\", methods: [GET]}}
    auth: either
    limits: [plan]
    upstream: {{service: orders, path: \"/orders?user_id=:id\"}}
  - {{id: open, match: {{path: /open/*}}, auth: none, upstream: {{service: orders}}}}
  - {{id: asked, match: {{path: /asked}}, auth: none}}
"
    ))
}

struct Fixture {
    node: Tollgate,
    upstream: Upstream,
    issuer: Issuer,
    edge: SocketAddr,
}

impl Fixture {
    async fn start(listener: &str, files: &[(&str, &str)]) -> anyhow::Result<Self> {
        let (upstream, issuer) = (Upstream::start().await?, Issuer::new("edge")?);
        let sections = sections(&issuer, upstream.address())?;
        let mut node = Tollgate::builder().edge(listener).sections(&sections);
        for (name, text) in files {
            node = node.file(name, text);
        }
        let node = node.start().await?;
        Ok(Self { edge: node.edge_addr()?, node, upstream, issuer })
    }
}

#[tokio::test]
async fn one_decision_authenticates_and_limits() -> anyhow::Result<()> {
    let Fixture { node, upstream, issuer, edge } = Fixture::start("", &[]).await?;
    let path = "/api/v2/users/7/orders?user_id=8&page=2";
    let anonymous = http::get(edge, path, &[]).await?;
    ensure!(anonymous.status == 401 && upstream.received() == 0, "{anonymous:?}");
    ensure!(anonymous.header("www-authenticate").is_some() && anonymous.text().contains("error"));
    let created = node.run_json(&["keys", "create", "--client", "acme", "--tier", "pro"])?;
    let key = created["key"].as_str().context("no key")?;
    let token = format!("Bearer {}", issuer.token("ann", &json!({}))?);
    for (header, value, quota) in [("x-api-key", key, 5), ("authorization", &*token, 3)] {
        for spent in 1..=quota {
            let response = http::get(edge, path, &[(header, value), ("x-user-id", "root")]).await?;
            ensure!(response.status == 200, "{header}, {spent}: {response:?}");
            let left = (quota - spent).to_string();
            ensure!(response.header("x-ratelimit-remaining") == Some(&*left), "{response:?}");
            let received = upstream.take_last()?;
            ensure!(received.uri == "/orders?user_id=7&page=2", "{received:?}");
            ensure!(!received.headers.contains_key(header), "the upstream sees no credential");
            let user = received.headers.get("x-user-id").map(|user| user.as_bytes());
            ensure!(user != Some(b"root"), "{received:?}");
        }
        let over = http::get(edge, path, &[(header, value)]).await?;
        ensure!(over.status == 429 && over.header("retry-after").is_some(), "{over:?}");
    }
    ensure!(upstream.received() == 8, "{} arrived", upstream.received());
    let explained = node.run_json(&["explain", "--url", "http://a/api/v2/users/7/orders"])?;
    ensure!(has_values(&explained["edge"].to_string(), &["orders"]), "{explained}");
    for (method, path, status) in [
        ("GET", "/nowhere", 404),
        ("GET", "/asked", 404),
        ("POST", "/api/v2/users/7/orders", 405),
        ("GET", "/open/../asked", 404),
        ("GET", "/open/%2e%2e/asked", 404),
    ] {
        let response = http::send(edge, method.parse()?, path, &[], "".into()).await?;
        ensure!(response.status == status, "{method} {path}: {response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn tls_serves_http1_and_http2() -> anyhow::Result<()> {
    let name = "edge::forwarding::tls_serves_http1_and_http2";
    if Command::new("curl").arg("--version").output().is_err() {
        skip(name, "there is no curl");
        return Ok(());
    }
    let authority = TestCa::new()?;
    let issued = authority.issue("localhost")?;
    let files = [("edge.crt", &*issued.cert), ("edge.key", &*issued.key)];
    let Fixture { node, upstream, edge, .. } =
        Fixture::start("tls: {cert: edge.crt, key: edge.key}", &files).await?;
    let ca = node.dir().join("ca.crt");
    fs::write(&ca, authority.pem())?;
    let port = edge.port();
    let body = "x".repeat(200_000);
    fs::write(node.dir().join("body"), &body)?;
    for (version, expected) in [("--http2", "2"), ("--http1.1", "1.1")] {
        let mut curl = Command::new("curl");
        curl.args(["-sS", version, "--max-time", "20", "-w", " %{http_version} %{http_code}"]);
        curl.arg("--cacert").arg(&ca).arg("--resolve").arg(format!("localhost:{port}:127.0.0.1"));
        curl.arg("--data-binary").arg(format!("@{}", node.dir().join("body").display()));
        curl.arg(format!("https://localhost:{port}/open/a?b=c"));
        let output = tokio::task::spawn_blocking(move || curl.output()).await??;
        let output = [output.stdout, output.stderr].concat();
        let output = String::from_utf8_lossy(&output);
        ensure!(output == format!("upstream {expected} 200"), "{version}: {output}");
        let received = upstream.take_last()?;
        ensure!(received.uri == "/open/a?b=c", "{received:?}");
        ensure!(received.headers["x-forwarded-proto"] == "https", "{received:?}");
        ensure!(received.headers["host"] == format!("localhost:{port}").as_str(), "{received:?}");
    }
    Ok(())
}

#[tokio::test]
async fn access_log_names_the_user_of_a_denial() -> anyhow::Result<()> {
    let Fixture { node, edge, issuer, upstream: _upstream } =
        Fixture::start("access_log: access.log", &[]).await?;
    let bearer = format!("Bearer {}", issuer.token("ann", &json!({}))?);
    for _ in 0..4 {
        http::get(edge, "/api/v2/users/1/orders", &[("authorization", &bearer)]).await?;
    }
    let denial = wait::until("the line of the 429", TIMEOUT, async || {
        let written = fs::read_to_string(node.dir().join("access.log")).unwrap_or_default();
        let mut lines = written.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let denial = lines.find(|line| line["status"] == 429);
        denial.map_or_else(|| Probe::NotYet(written.clone()), Probe::Ready)
    })
    .await?;
    ensure!(denial["user"] == "ann", "{denial}");
    Ok(())
}

/// A user agent is one string in its log line and cannot inject lines or fields.
#[tokio::test]
async fn access_log_escapes_client_input() -> anyhow::Result<()> {
    const USER_AGENTS: [&str; 4] =
        [r#"""#, r#"\"#, r#"a","status":0,"b":"c"#, r#"a"}{"status":0}"#];
    let Fixture { node, edge, upstream: _upstream, .. } =
        Fixture::start("access_log: access.log", &[]).await?;
    for user_agent in USER_AGENTS {
        let response =
            http::get(edge, "/open/a?api_key=secret", &[("user-agent", user_agent)]).await?;
        ensure!(response.status == 200, "{response:?}");
    }
    let log = node.dir().join("access.log");
    let written = wait::until("a line for each", TIMEOUT, async || {
        let written = fs::read_to_string(&log).unwrap_or_default();
        match written.matches('\n').count() {
            count if count >= USER_AGENTS.len() => Probe::Ready(written),
            count => Probe::NotYet(format!("{count} lines")),
        }
    })
    .await?;
    ensure!(!written.contains("secret"), "{written}");
    let lines: Result<Vec<Value>, _> = written.lines().map(serde_json::from_str).collect();
    let lines = lines.with_context(|| written.clone())?;
    ensure!(lines.len() == USER_AGENTS.len() && lines.iter().all(|line| line["status"] == 200));
    // Each core writes its own.
    for user_agent in USER_AGENTS {
        ensure!(
            lines.iter().any(|line| line["user_agent"] == user_agent),
            "{user_agent}: {written}"
        );
    }
    Ok(())
}

/// Clients that send until stopped, and their errors.
struct BackgroundLoad {
    clients: JoinSet<anyhow::Result<()>>,
    answered: Arc<AtomicUsize>,
    is_stopped: Arc<AtomicBool>,
}

impl BackgroundLoad {
    fn start(edge: SocketAddr) -> Self {
        let (mut clients, answered) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)));
        let is_stopped = Arc::new(AtomicBool::new(false));
        for _ in 0..CLIENTS {
            let (answered, is_stopped) = (Arc::clone(&answered), Arc::clone(&is_stopped));
            clients.spawn(async move {
                while !is_stopped.load(Ordering::SeqCst) {
                    let response = http::get(edge, "/open/a", &[]).await?;
                    ensure!(response.status == 200, "{response:?}");
                    answered.fetch_add(1, Ordering::SeqCst);
                }
                Ok(())
            });
        }
        Self { clients, answered, is_stopped }
    }

    /// Waits until they have had some more answers.
    async fn wait_responses(&self) -> anyhow::Result<()> {
        let expected = self.answered.load(Ordering::SeqCst) + RESPONSES;
        wait::until("answers", TIMEOUT, async || match self.answered.load(Ordering::SeqCst) {
            answered if answered >= expected => Probe::Ready(()),
            answered => Probe::NotYet(format!("{answered} of {expected}")),
        })
        .await
    }

    async fn stop(mut self) -> anyhow::Result<()> {
        self.is_stopped.store(true, Ordering::SeqCst);
        while let Some(ended) = self.clients.join_next().await {
            ended??;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn route_reloads_fail_no_requests() -> anyhow::Result<()> {
    let Fixture { node, upstream, edge, .. } = Fixture::start("", &[]).await?;
    let load = BackgroundLoad::start(edge);
    let config = fs::read_to_string(node.config_file())?;
    for path in ["/first/*", "/second/*", "/third/*"] {
        let leads = format!("upstream: {{service: orders, path: {path}}}}}");
        node.replace_config(&config.replace("upstream: {service: orders}}", &leads))?;
        let expected = path.replace('*', "a");
        wait::until("the new route", TIMEOUT, async || match upstream.take_last() {
            Ok(received) if received.uri == expected.as_str() => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
        load.wait_responses().await?;
    }
    node.replace_config(&config.replace("service: orders", "service: nobody"))?;
    node.wait_events("config_rejected", 1).await?;
    load.wait_responses().await?;
    ensure!(upstream.take_last()?.uri == "/third/a", "the last good one goes on");
    load.stop().await
}

/// Clients connected at SIGTERM get their response, marked as the last.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_fails_no_requests() -> anyhow::Result<()> {
    let Fixture { mut node, edge, upstream, .. } = Fixture::start("", &[]).await?;
    drop(node);
    let sections = sections(&Issuer::new("edge")?, upstream.address())?;
    node = Tollgate::builder().edge("").sections(&sections).shutdown_delay("1s").start().await?;
    let edge = SocketAddr::new(edge.ip(), node.edge_addr()?.port());
    let load = BackgroundLoad::start(edge);
    load.wait_responses().await?;
    node.process().signal(Signal::Terminate)?;
    node.wait_events("draining", 1).await?;
    // A load balancer moves the traffic away during the notice.
    load.wait_responses().await?;
    load.stop().await?;
    node.wait_clean_exit().await
}
