//! Opaque tokens of `oidc-provider`, and an MCP client that finds that issuer.

use std::net::SocketAddr;
use std::process::Command;

use ::http::Method;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::issuer::Issuer;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::python;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::blocks::Door;
use super::fixture::single_header;
use super::oidc_provider::{NOWHERE, OidcProvider, SECRET, TIMEOUT, program};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const API: &str = "https://api.example";

struct Fixture {
    issuer: OidcProvider,
    upstream: Upstream,
    node: Tollgate,
    sections: String,
}

impl Fixture {
    async fn or_skip(test: &str, keys: &str) -> anyhow::Result<Option<Self>> {
        let name = format!("auth::introspection::{test}");
        let Some(issuer) = OidcProvider::or_skip(&name, NOWHERE).await? else { return Ok(None) };
        let upstream = Upstream::start().await?;
        let keys = format!("claims: {{client_prefix: ''}}, {keys}");
        let sections = format!(
            "providers:
  idp: {{{}}}
  keys: {{api_key: {{from: [{{header: authorization, scheme: Bearer}}]}}}}
requirements: {{either: {{any: [idp, keys]}}}}
limits: {{few: {{by: [user], limit: 2, window: 365d}}}}
authorization: {{path_suffixes: false}}
routes:
  - {{id: few, match: {{path: /few}}, auth: idp, limits: [few], upstream: api}}
  - {{id: write, match: {{path: /write}}, auth: idp, scopes: [write], upstream: api}}
  - {{id: api, auth: either, upstream: api}}
upstreams:
  api: {{endpoints: ['{}']}}\n",
            issuer.introspection(&keys.replace("API", &format!("'{API}'"))),
            upstream.address()
        );
        let node = Tollgate::builder().file("idp.secret", SECRET).edge("").open_files(8192);
        let node =
            node.http("forward_auth: {proxies: [127.0.0.1]}").sections(&sections).start().await?;
        Ok(Some(Self { issuer, upstream, node, sections }))
    }

    async fn get(&self, path: &str, token: &str) -> anyhow::Result<HttpResponse> {
        get(self.node.edge_addr()?, path, token).await
    }
}

async fn get(edge: SocketAddr, path: &str, token: &str) -> anyhow::Result<HttpResponse> {
    http::get(edge, path, &[("authorization", &format!("Bearer {token}"))]).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn only_access_tokens_pass() -> anyhow::Result<()> {
    // The audience of an ID token is `app`.
    for keys in ["audiences: [API, app]", "audiences: [API], clients: [app]"] {
        let Some(it) = Fixture::or_skip("only_access_tokens_pass", keys).await? else { break };
        let [access, refresh, id] = it.issuer.user_tokens(API).await?;
        assert_eq!(it.get("/", &access).await?.status, 200, "{keys}");
        let head = it.upstream.take_last()?;
        let identity =
            ["x-user-id", "x-client-id", "authorization"].map(|it| single_header(&head, it).ok());
        assert_eq!(identity, [Some(Some("ann")), Some(Some("app")), Some(None)]);
        assert_eq!(it.get("/write", &access).await?.status, 403);
        // It resembles another route, which must find the same caller.
        for door in [Door::Edge(it.node.edge_addr()?), Door::ForwardAuth(it.node.http_addr())] {
            let bearer = format!("Bearer {access}");
            assert_eq!(door.status("/Few", ("authorization", &bearer)).await?, 200, "{door:?}");
        }
        assert_eq!(it.get("/", &it.issuer.client_token(API).await?).await?.status, 200);
        for token in [&refresh, &id, "random"] {
            let response = it.get("/", token).await?;
            let challenge = response.header("www-authenticate").unwrap_or_default();
            ensure!(response.status == 401 && challenge.contains("invalid_token"), "{response:?}");
        }
        let other = it.issuer.client_token("https://other.example").await?;
        assert_eq!(it.get("/", &other).await?.status, 401);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn revoked_token_fails_after_the_cache_time() -> anyhow::Result<()> {
    let test = "revoked_token_fails_after_the_cache_time";
    let Some(it) = Fixture::or_skip(test, "audiences: [API], cache: 1h").await? else {
        return Ok(());
    };
    let token = it.issuer.client_token(API).await?;
    assert_eq!(it.get("/", &token).await?.status, 200);
    it.issuer.post("/token/revocation", format!("token={token}")).await?;
    assert_eq!((it.get("/", &token).await?.status.as_u16(), it.issuer.calls().await?), (200, 1));
    let config = std::fs::read_to_string(it.node.config_file())?;
    it.node.replace_config(&config.replace("cache: 1h", "cache: 1s"))?;
    let expect_refusal = async |token: &str| {
        wait::until("a refusal", TIMEOUT, async || match it.get("/", token).await {
            Ok(response) if response.status == 401 => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await
    };
    expect_refusal(&token).await?;
    let token = it.issuer.client_token(API).await?;
    assert_eq!(it.get("/", &token).await?.status, 200);
    it.issuer.post("/token/revocation", format!("token={token}")).await?;
    expect_refusal(&token).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn concurrent_requests_make_one_call() -> anyhow::Result<()> {
    let (test, keys) =
        ("concurrent_requests_make_one_call", "audiences: [API], timeout: 30s, cache: 1h");
    let Some(mut it) = Fixture::or_skip(test, keys).await? else { return Ok(()) };
    let (token, edge) = (it.issuer.client_token(API).await?, it.node.edge_addr()?);
    // No request finds a result in the cache.
    it.issuer.process.signal(Signal::Stop)?;
    let mut requests = JoinSet::new();
    for _ in 0..1_000 {
        let (stream, bearer) = (TcpStream::connect(edge).await?, format!("Bearer {token}"));
        requests.spawn(async move {
            let headers = [("authorization", &*bearer)];
            http::send_over(stream, edge, Method::GET, "/", &headers, "".into()).await
        });
    }
    let all_open = r#"tollgate_connections{listener="edge"} 1000"#;
    http::wait_metric(it.node.admin_addr(), all_open, TIMEOUT).await?;
    it.issuer.process.signal(Signal::Continue)?;
    for response in requests.join_all().await {
        assert_eq!(response?.status, 200);
    }
    assert_eq!(it.issuer.calls().await?, 1);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn failing_issuer_gives_503() -> anyhow::Result<()> {
    let keys = "audiences: [API], timeout: 2s, cache: 1h";
    let Some(mut it) = Fixture::or_skip("failing_issuer_gives_503", keys).await? else {
        return Ok(());
    };
    let (known, new) = (it.issuer.client_token(API).await?, it.issuer.client_token(API).await?);
    assert_eq!(it.get("/", &known).await?.status, 200);
    it.issuer.process.signal(Signal::Stop)?;
    assert_eq!(it.get("/", &new).await?.status, 503);
    assert_eq!(it.get("/", &known).await?.status, 200);
    it.issuer.process.signal(Signal::Continue)?;
    std::fs::write(it.node.dir().join("idp.secret"), "wrong")?;
    it.node.restart().await?;
    assert_eq!(it.get("/", &known).await?.status, 503);
    it.issuer.process.kill()?;
    assert_eq!(it.get("/", &new).await?.status, 503);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn issuer_gets_no_flood_or_foreign_token() -> anyhow::Result<()> {
    let (test, keys) = (
        "issuer_gets_no_flood_or_foreign_token",
        "audiences: [API], cache: 1h, invalid_token_rate: 1/m",
    );
    let Some(it) = Fixture::or_skip(test, keys).await? else { return Ok(()) };
    let key = it.node.run_json(&["keys", "create", "--client", "acme"])?;
    assert_eq!(it.get("/", key["key"].as_str().context("no key")?).await?.status, 200);
    assert_eq!(it.get("/few", key["key"].as_str().context("no key")?).await?.status, 401);
    assert_eq!(it.get("/", &Issuer::new("k1")?.token("ann", &json!({}))?).await?.status, 401);
    assert_eq!(it.issuer.calls().await?, 0);
    let token = it.issuer.client_token(API).await?;
    assert_eq!(it.get("/", &token).await?.status, 200);
    for guess in 0..100 {
        let status = it.get("/few", &format!("random-{guess}")).await?.status;
        ensure!(status == 401 || status == 503 && guess > 0, "guess {guess}: {status}");
    }
    assert_eq!(it.get("/", &token).await?.status, 200);
    ensure!(it.issuer.calls().await? < 5);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn standalone_edge_needs_no_secret() -> anyhow::Result<()> {
    let test = "standalone_edge_needs_no_secret";
    let Some(it) = Fixture::or_skip(test, "audiences: [API]").await? else { return Ok(()) };
    let dir = config_dir_with(it.node.decide_addr(), &it.sections)?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let [token, ..] = it.issuer.user_tokens(API).await?;
    let header = format!("authorization: Bearer {token}");
    let explained = it.node.run_json(&["explain", "--url", "http://api/few", "-H", &header])?;
    ensure!(explained.to_string().contains(r#""user":"ann""#), "{explained}");
    for status in [200, 200, 429] {
        assert_eq!(get(edge.address, "/few", &token).await?.status, status);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn mcp_client_finds_the_issuer() -> anyhow::Result<()> {
    let name = "auth::introspection::mcp_client_finds_the_issuer";
    let Some(python) = python::or_skip(name, "mcp") else { return Ok(()) };
    let Some(issuer) = OidcProvider::or_skip(name, NOWHERE).await? else { return Ok(()) };
    let start = |file, arguments: &[&str]| {
        Process::start(file, Command::new(&python).arg("-u").arg(program(file)).args(arguments))
    };
    let (mut server, port) = (start("mcp_server.py", &[])?, HeldPort::any()?);
    let (tools, edge) = (server.wait_port(TIMEOUT).await?, port.address()?);
    let resource = format!("http://{edge}/mcp");
    let sections = format!(
        "providers: {{idp: {{{}}}}}
upstreams: {{tools: {{endpoints: ['{tools}']}}}}
routes:
  - {{id: mcp, match: {{path: /mcp}}, auth: idp, scopes: [read], resource: '{resource}', upstream: tools}}",
        issuer.introspection(&format!("audiences: ['{resource}']"))
    );
    let node = Tollgate::builder().file("idp.secret", SECRET).sections(&sections);
    let _node =
        node.edge(&format!("additional_addresses: [{{address: '{edge}'}}]")).start().await?;
    let metadata = "/.well-known/oauth-protected-resource/mcp";
    let challenge = format!(r#"resource_metadata="http://{edge}{metadata}""#);
    let refused = http::get(edge, "/mcp", &[("host", "evil.example")]).await?;
    ensure!(
        refused.header("www-authenticate").is_some_and(|it| it.contains(&challenge)),
        "{refused:?}"
    );
    let document: Value = serde_json::from_slice(&http::get(edge, metadata, &[]).await?.body)?;
    assert_eq!(document["authorization_servers"], json!([issuer.url()]));
    let mut client = start("mcp_client.py", &[&resource])?;
    ensure!(client.wait_exit(TIMEOUT).await?.success(), "{}", client.log_tail());
    assert_eq!(client.stdout().all(), ["{'result': 'ann'}"]);
    Ok(())
}
