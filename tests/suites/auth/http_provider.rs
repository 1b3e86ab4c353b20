//! The `http` provider, with the recipes of docs/concepts/identity.md.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::process::Process;
use tollgate_tests::proxy::{Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::tool;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::fixture::single_header;
use super::proxy_configs::{self, ConfigureFn, ProxyAddresses};
use super::session_service::SessionService;
use super::stream_fixture::StreamUpstream;
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const DOCUMENT: &str = include_str!("../../../docs/concepts/identity.md");
const TIMEOUT: Duration = Duration::from_secs(20);

const SESSIONS: &str = "providers:
  keys: {api_key: {from: [{header: authorization, scheme: Bearer}]}}
  sessions: {http: {url: 'http://accounts/whoami', from: [{cookie: sid}, {header: authorization, scheme: Bearer}],
    claims: {user: [id, 'header:x-user']}, cache: 1h, KEYS}}
requirements:
  either: {any: [keys, sessions]}
  optional: {any: [sessions], allow_missing: true}
authorization: {path_suffixes: false}
routes:
  - {id: optional, match: {path: /optional}, auth: optional, upstream: shop}
  - {id: admin, match: {path: /admin}, auth: either, upstream: shop}
  - {id: files, match: {path: /files/*}, auth: either, upstream: shop, allow_path_forms: [encoded_slash]}
  - {id: open, match: {path: /open/*}, auth: none, upstream: shop}
  - {id: app, auth: either, upstream: shop}
";

struct Fixture {
    service: SessionService,
    upstream: Upstream,
    node: Tollgate,
}

impl Fixture {
    async fn start(sections: &str) -> anyhow::Result<Self> {
        let (service, upstream) = (SessionService::start().await?, Upstream::start().await?);
        let sections = with_addresses(sections, service.address, upstream.address());
        let node = Tollgate::builder().edge("").http("forward_auth: {proxies: [127.0.0.1]}");
        Ok(Self { service, upstream, node: node.sections(&sections).start().await? })
    }

    async fn get(&self, path: &str, session: &str) -> anyhow::Result<HttpResponse> {
        let cookie = format!("theme=dark; sid={session}");
        http::get(self.node.edge_addr()?, path, &[("cookie", &cookie)]).await
    }

    fn key(&self, more: &[&str]) -> anyhow::Result<String> {
        let created = self.node.run_json(&[&["keys", "create", "--client", "acme"], more].concat());
        Ok(created?["key"].as_str().context("no key")?.to_owned())
    }
}

fn with_addresses(sections: &str, service: SocketAddr, upstream: SocketAddr) -> String {
    let own = format!("//{service}");
    let sections = sections.replace("//accounts", &own).replace("//opa:8181", &own);
    format!("{sections}upstreams:\n  shop: {{endpoints: ['{upstream}']}}\n")
}

/// The block of the manual that has this text. Its route gets an upstream.
fn example(part: &str) -> anyhow::Result<String> {
    let block = DOCUMENT.split("```").skip(1).step_by(2).find(|block| block.contains(part));
    let lines = Vec::from_iter(block.context("no example")?.lines().skip(1));
    ensure!(lines.len() <= 6, "{lines:?}");
    Ok((lines.join("\n") + "\n").replace("}]\n", ", upstream: shop}]\n"))
}

#[tokio::test]
async fn session_recipe_limits_each_user() -> anyhow::Result<()> {
    let it = Fixture::start(&example("//accounts")?.replace("100/min", "2/d")).await?;
    for status in [200, 200, 429] {
        assert_eq!(it.get("/", "ann").await?.status, status);
    }
    let head = it.upstream.take_last()?;
    let seen = ["x-user-id", "x-client-tier", "cookie"].map(|it| single_header(&head, it).ok());
    assert_eq!(seen, ["ann", "pro", "theme=dark"].map(|it| Some(Some(it))));
    let [call] = &*it.service.take_calls() else { anyhow::bail!("not one call") };
    ensure!(call.starts_with("GET /whoami ") && call.contains("cookie: sid=ann\r"), "{call}");
    ensure!(!call.contains("theme") && !call.contains("x-forwarded"), "{call}");
    let revoke = ["revocations", "create", "--issuer", "none", "--user", "eve"];
    ensure!(it.node.run_json(&revoke).is_err(), "a session has no issuer");
    it.node.run_json(&["blocks", "create", "--user", "eve", "--reason", "test"])?;
    assert_eq!(it.get("/", "changing").await?.status, 403);
    Ok(())
}

#[tokio::test]
async fn failures_of_the_service_give_503() -> anyhow::Result<()> {
    let it = Fixture::start(&SESSIONS.replace("KEYS", "timeout: 1s")).await?;
    for session in ["broken", "page", "huge", "garbled", "slow"] {
        assert_eq!(it.get("/", session).await?.status, 503, "{session}");
    }
    let Fixture { service, upstream, node } = it;
    drop(service);
    let edge = node.edge_addr()?;
    assert_eq!(http::get(edge, "/", &[("cookie", "sid=s3cr3t")]).await?.status, 503);
    let response = http::get(edge, "/", &[]).await?;
    assert_eq!(response.header("www-authenticate"), Some("Bearer"), "{response:?}");
    assert_eq!(upstream.received(), 0);
    let events = node.wait_events("introspection_failed", 1).await?;
    ensure!(!format!("{events:?}").contains("s3cr3t"));
    Ok(())
}

#[tokio::test]
async fn service_gets_no_other_credential() -> anyhow::Result<()> {
    let it = Fixture::start(&SESSIONS.replace("KEYS", "forward: true")).await?;
    let (edge, key) = (it.node.edge_addr()?, format!("Bearer {}", it.key(&[])?));
    assert_eq!(http::get(edge, "/", &[("authorization", &key)]).await?.status, 200);
    assert_eq!(http::get(edge, "/optional", &[("authorization", &key)]).await?.status, 401);
    assert_eq!(http::get(edge, "/optional", &[]).await?.status, 200);
    assert_eq!(it.service.take_calls(), [""; 0]);
    assert_eq!(it.get("/optional", "stale").await?.status, 401);
    // The service's method is not the client's, and a header that it omits is not the client's.
    let headers = [("authorization", "Bearer bob"), ("x-user-email", "root@example.com")];
    let response = http::send(edge, Method::HEAD, "/", &headers, "".into()).await?;
    assert_eq!(
        (response.status.as_u16(), response.header("set-cookie")),
        (200, Some("sid=renewed"))
    );
    assert_eq!(response.header("cache-control"), Some("private, no-store"));
    let head = it.upstream.take_last()?;
    let seen =
        ["x-user-id", "x-user-email", "authorization"].map(|it| single_header(&head, it).ok());
    assert_eq!(seen, [Some("bob"), None, Some("Bearer bob")].map(Some));
    Ok(())
}

#[tokio::test]
async fn each_reading_of_a_path_is_judged() -> anyhow::Result<()> {
    let it = Fixture::start(&SESSIONS.replace("KEYS", "send: [path]")).await?;
    for (path, status) in [
        ("/orders", 200),
        ("/admin", 403),
        ("/%61dmin", 403),
        ("/Admin", 403),
        ("/files/a%2Fb", 200),
        ("/files/a%2Fadmin", 403),
    ] {
        for session in ["ann", "changing"] {
            assert_eq!(it.get(path, session).await?.status, status, "{path} of {session}");
        }
    }
    it.service.take_calls();
    assert_eq!(it.get("/orders?page=2", "ann").await?.status, 200);
    assert_eq!(it.service.take_calls(), [""; 0]);
    Ok(())
}

#[tokio::test]
async fn logout_ends_open_streams() -> anyhow::Result<()> {
    let (service, streams) = (SessionService::start().await?, StreamUpstream::start().await?);
    let sections = SESSIONS.replace("cache: 1h, KEYS", "cache: 1s");
    let sections = with_addresses(&sections, service.address, streams.address);
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let mut open = Vec::new();
    for (name, edge) in [("own", node.edge_addr()?), ("standalone", edge.address)] {
        for user in ["ann", "bob"] {
            let (path, line) =
                (format!("/{name}/socket/{user}"), format!("cookie: sid={user}\r\n"));
            open.push(streams.open(Ipv4Addr::LOCALHOST, edge, &path, &line).await?);
        }
    }
    service.log_out();
    streams.wait_open(&["/own/socket/bob", "/standalone/socket/bob"]).await
}

async fn try_opa_recipe(recipe: &str) -> anyhow::Result<Fixture> {
    let it = Fixture::start(recipe).await?;
    let edge = it.node.edge_addr()?;
    let (reader, admin) = (it.key(&[])?, it.key(&["--role", "admin"])?);
    for (method, path, key, more, status) in [
        (Method::GET, "/orders/1", &*reader, "", 200),
        (Method::GET, "/orders/1", &reader, "DELETE", 403),
        (Method::GET, "/users", &reader, "", 403),
        (Method::DELETE, "/orders/1", &admin, "", 200),
        (Method::DELETE, "/orders/1", &reader, "", 403),
        (Method::GET, "/orders/1", "", "", 401),
        (Method::GET, "/orders/1", "wrong", "", 401),
    ] {
        let headers = [("x-api-key", key), ("x-http-method-override", more)];
        let response = http::send(edge, method.clone(), path, &headers, "".into()).await?;
        ensure!(response.status == status, "{method} {path} {more}: {response:?}");
    }
    assert_eq!(single_header(&it.upstream.take_last()?, "x-client-id")?, Some("acme"));
    ensure!(it.service.take_calls().iter().all(|call| !call.contains(&reader)));
    Ok(it)
}

#[tokio::test]
async fn opa_recipe_judges_verified_callers() -> anyhow::Result<()> {
    let recipe = example("//opa:8181")?;
    try_opa_recipe(&recipe).await?;
    try_opa_recipe(&recipe.replace("[keys, opa]", "[opa, keys]")).await.map(drop)
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn opa_recipe_works_with_opa() -> anyhow::Result<()> {
    let name = "auth::http_provider::opa_recipe_works_with_opa";
    let Some(program) = tool::or_skip(name, "TOLLGATE_OPA") else { return Ok(()) };
    let (dir, port) = (tempfile::tempdir()?, HeldPort::any()?);
    let (policy, address) = (dir.path().join("api.rego"), port.address()?);
    std::fs::write(&policy, example("package api")?)?;
    let mut command = Command::new(program);
    command.args(["run", "--server", "--skip-version-check", "--addr", &address.to_string()]);
    let _opa = Process::start("opa", command.arg(policy))?;
    wait::until("OPA", TIMEOUT, async || match http::get(address, "/health", &[]).await {
        Ok(response) if response.status == 200 => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    let recipe = example("//opa:8181")?.replace("opa:8181", &address.to_string());
    try_opa_recipe(&recipe).await.map(drop)
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn refusals_pass_through_proxies() -> anyhow::Result<()> {
    let name = "auth::http_provider::refusals_pass_through_proxies";
    let it = Fixture::start(&SESSIONS.replace("KEYS", "timeout: 5s")).await?;
    let (tollgate, upstream) = (it.node.http_addr(), it.upstream.address());
    let proxies: [(Kind, ConfigureFn); 4] = [
        (Kind::Nginx, proxy_configs::nginx),
        (Kind::Traefik, proxy_configs::traefik),
        (Kind::Caddy, proxy_configs::caddy),
        (Kind::HaProxy, proxy_configs::haproxy),
    ];
    for (kind, configure) in proxies {
        let Some(program) = kind.or_skip(name) else { continue };
        let addresses = |proxy| ProxyAddresses { proxy, tollgate, upstream };
        let proxy = Proxy::start(&program, |dir, proxy| configure(dir, addresses(proxy))).await?;
        let response = proxy.get("/orders", &[]).await?;
        let header = |name| response.header(name).unwrap_or_default();
        ensure!(response.status == 302, "{kind:?}: {response:?}");
        ensure!(header("location").ends_with("/login"), "{kind:?}: {response:?}");
        ensure!(!header("location").contains(&tollgate.to_string()), "{kind:?}: {response:?}");
        ensure!(header("set-cookie").starts_with("state="), "{kind:?}: {response:?}");
        ensure!(!header("set-cookie").contains(','), "{kind:?}: {response:?}");
        ensure!(header("cache-control") == "no-store", "{kind:?}: {response:?}");
        ensure!(response.headers.get_all("content-type").iter().count() == 1, "{response:?}");
        for (session, status, body) in [
            ("ann", 200, "upstream"),
            ("stale", 401, "log in again"),
            ("banned", 403, "<p>banned</p>"),
            ("wordy", 403, ""),
            ("broken", 503, "unavailable"),
        ] {
            let response = proxy.get("/orders", &[("cookie", &format!("sid={session}"))]).await?;
            let is_expected = response.status == status && response.text().contains(body);
            ensure!(is_expected, "{kind:?}, {session}: {response:?}");
        }
    }
    Ok(())
}
