//! The recipes of docs/guides/limit-recipes.md and docs/guides/support.md, at the edge and behind
//! Envoy and nginx.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http::{HttpResponse, connect_from, send_over};
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::proxy::{Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::proxy_configs::{self, ProxyAddresses};

const DOCUMENT: &str = concat!(
    include_str!("../../../docs/guides/limit-recipes.md"),
    include_str!("../../../docs/guides/support.md")
);

/// Lets the proxies' start-up probes pass.
const FIRST_ROUTES: &str = "routes: [{id: api, auth: none, upstream: shop}]\n";

/// The proxies are at 127.0.0.1.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// A node that tries one recipe after another.
struct Fixture {
    node: Tollgate,
    upstream: Upstream,
    issuer: Issuer,
    /// The configuration without a recipe.
    base: String,
    /// Where clients send requests.
    front: SocketAddr,
    /// Whether requests of the proxy there wait in the node.
    queues: bool,
}

/// A request of a client.
#[derive(Clone, Copy, Debug)]
struct Call<'a> {
    from: Ipv4Addr,
    path: &'a str,
    headers: &'a [(&'a str, &'a str)],
    body: &'a str,
}

const CALL: Call<'static> = Call { from: CLIENT, path: "/orders", headers: &[], body: "" };

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let (issuer, upstream) = (Issuer::new("k1")?, Upstream::start().await?);
        let sections = format!(
            "upstreams: {{shop: {{endpoints: ['{}']}}}}
providers:
  keys: {{api_key: {{}}}}
  corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{file: keys.json}},
    claims: {{client_prefix: ''}}}}}}
{FIRST_ROUTES}",
            upstream.address()
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let node = node.sections(&sections).http("forward_auth: {proxies: [127.0.0.1]}").edge("");
        let node = node.start().await?;
        let base = fs::read_to_string(node.config_file())?.replace(FIRST_ROUTES, "");
        let front = node.edge_addr()?;
        Ok(Self { node, upstream, issuer, base, front, queues: false })
    }

    fn is_edge(&self) -> bool {
        self.node.edge_addr().is_ok_and(|edge| edge == self.front)
    }

    /// Loads the recipe under this heading, with days for minutes so that nothing refills.
    async fn load(&self, heading: &str, changes: &[(&str, &str)]) -> anyhow::Result<()> {
        let (_, section) = DOCUMENT.split_once(&format!("## {heading}\n")).context("no heading")?;
        let (_, block) = section.split_once("# in tollgate.yaml\n").context("no recipe")?;
        let mut recipe = block.split("```").next().unwrap_or_default().replace("/min", "/d");
        ensure!(recipe.lines().count() <= 4, "{recipe}");
        for (from, to) in changes {
            ensure!(recipe.contains(from), "no `{from}` in {recipe}");
            recipe = recipe.replace(from, to);
        }
        // A tier cannot be removed while a key has it.
        let list = self.node.run_json(&["keys", "list", "--status", "active"])?;
        for key in list["keys"].as_array().context("no keys")? {
            if key["tier"].is_string() {
                let id = key["id"].as_str().context("no ID")?;
                self.node.run_json(&["keys", "revoke", id, "--yes"])?;
            }
        }
        let loads = self.node.wait_events("config_loaded", 1).await?.len();
        self.node.replace_config(&format!("{}\n{recipe}", self.base))?;
        self.node.wait_events("config_loaded", loads + 1).await.map(drop)
    }

    async fn send(&self, call: Call<'_>) -> anyhow::Result<HttpResponse> {
        let method = if call.body.is_empty() { Method::GET } else { Method::POST };
        let (stream, body) = (connect_from(call.from, self.front).await?, call.body.to_owned());
        send_over(stream, self.front, method, call.path, call.headers, body.into()).await
    }

    /// Expects that `count` such requests reach the upstream.
    async fn pass(&self, call: Call<'_>, count: u64) -> anyhow::Result<()> {
        let before = self.upstream.received();
        for sent in 0..count {
            let response = self.send(call).await?;
            ensure!(response.status == 200, "{call:?}, after {sent}: {response:?}");
        }
        ensure!(self.upstream.received() == before + count, "{call:?}");
        Ok(())
    }

    async fn deny(&self, call: Call<'_>, status: u16) -> anyhow::Result<HttpResponse> {
        let (before, response) = (self.upstream.received(), self.send(call).await?);
        ensure!(response.status == status, "{call:?}: {response:?}");
        ensure!(self.upstream.received() == before, "{call:?} has reached the upstream");
        Ok(response)
    }

    /// Expects that exactly `count` such requests pass.
    async fn exhaust(&self, call: Call<'_>, count: u64) -> anyhow::Result<HttpResponse> {
        self.pass(call, count).await?;
        self.deny(call, 429).await
    }

    fn key(&self, client: &str, more: &[&str]) -> anyhow::Result<String> {
        let created = self.node.run_json(&[&["keys", "create", "--client", client], more].concat());
        Ok(created?["key"].as_str().context("no key")?.to_owned())
    }

    async fn try_all(&self) -> anyhow::Result<()> {
        self.values().await.context("values")?;
        self.identities().await.context("identities")?;
        self.logins().await.context("logins")?;
        self.responses().await.context("responses")?;
        self.networks().await.context("networks")?;
        self.plans().await.context("plans")?;
        self.queue().await.context("queue")
    }

    async fn values(&self) -> anyhow::Result<()> {
        self.load("Per header", &[]).await?;
        self.exhaust(Call { headers: &[("x-tenant", "acme")], ..CALL }, 10).await?;
        self.deny(Call { headers: &[("x-tenant", "%41CME")], ..CALL }, 429).await?;
        let both = [("x-tenant", "new"), ("x-tenant", "acme")];
        self.deny(Call { headers: &both, ..CALL }, 400).await?;
        self.pass(Call { headers: &[("x-tenant", "bolt")], ..CALL }, 1).await?;
        self.pass(CALL, 11).await?;

        self.load("Per path segment", &[]).await?;
        self.exhaust(Call { path: "/projects/7/a", ..CALL }, 10).await?;
        self.deny(Call { path: "/projects/007/b", ..CALL }, 429).await?;
        self.pass(Call { path: "/projects/8/a", ..CALL }, 1).await?;

        self.load("An export that costs ten", &[]).await?;
        self.exhaust(Call { path: "/export", ..CALL }, 2).await?;
        self.exhaust(CALL, 5).await.map(drop)
    }

    async fn identities(&self) -> anyhow::Result<()> {
        self.load("Per organisation and per user", &[]).await?;
        for (user, org, count) in [("ann", 1, 10), ("bob", 1, 5), ("cid", 2, 10)] {
            let token = format!("Bearer {}", self.issuer.token(user, &json!({"org_id": org}))?);
            self.exhaust(Call { headers: &[("authorization", &token)], ..CALL }, count).await?;
        }
        self.load("Per key inside a client's budget", &[]).await?;
        for (client, count) in [("acme", 10), ("acme", 5), ("bolt", 10)] {
            let key = self.key(client, &[])?;
            self.exhaust(Call { headers: &[("x-api-key", &key)], ..CALL }, count).await?;
        }
        Ok(())
    }

    async fn logins(&self) -> anyhow::Result<()> {
        let heading = "Five logins per account and address";
        self.load(heading, &[]).await?;
        let headers = &[("content-type", "application/json")];
        let mut ann = Call { path: "/login", headers, body: r#"{"username": "ann"}"#, ..CALL };
        let mut bob = Call { body: r#"{"username": "bob"}"#, ..ann };
        if !self.is_edge() {
            self.deny(ann, 503).await?;
            self.load(heading, &[("body:/username", "query:username")]).await?;
            (ann.path, bob.path) = ("/login?username=ann", "/login?username=bob");
        }
        self.exhaust(ann, 5).await?;
        self.pass(Call { from: OTHER, ..ann }, 1).await?;
        self.pass(bob, 1).await?;
        ensure!(self.upstream.take_last_with_body()?.1 == bob.body);
        Ok(())
    }

    async fn responses(&self) -> anyhow::Result<()> {
        self.load("A hidden limit", &[]).await?;
        let (allowed, denied) = (self.send(CALL).await?, self.exhaust(CALL, 9).await?);
        for response in [&allowed, &denied] {
            let mut names = response.headers.keys();
            ensure!(!names.any(|name| name.as_str().contains("ratelimit")), "{response:?}");
        }
        ensure!(denied.header("retry-after").is_some(), "{denied:?}");

        self.load("Protect the backend with 503", &[]).await?;
        self.pass(CALL, 10).await?;
        let busy = self.deny(Call { from: OTHER, path: "/a.html", ..CALL }, 503).await?;
        let body: Value = serde_json::from_slice(&busy.body)?;
        ensure!(body["message"] == "the shop is busy", "{busy:?}");
        ensure!(busy.header("content-type") == Some("application/json"), "{busy:?}");
        ensure!(busy.header("retry-after").is_some(), "{busy:?}");
        Ok(())
    }

    async fn networks(&self) -> anyhow::Result<()> {
        self.load("Exempt a network", &[("192.0.2.0/24", "127.0.0.3")]).await?;
        let office = Call { from: OTHER, ..CALL };
        self.exhaust(CALL, 10).await?;
        self.pass(office, 11).await?;

        let block = ["blocks", "create", "--ip", "127.0.0.3", "--for", "1h", "--reason", "test"];
        self.node.run_json(&block)?;
        self.deny(office, 403).await?;
        self.node.run_json(&["blocks", "delete", "--ip", "127.0.0.3"])?;
        self.pass(office, 1).await
    }

    async fn plans(&self) -> anyhow::Result<()> {
        self.load("An unlimited plan", &[]).await?;
        let (free, paid) = (self.key("free", &[])?, self.key("big", &["--tier", "enterprise"])?);
        self.exhaust(Call { headers: &[("x-api-key", &free)], ..CALL }, 10).await?;
        self.pass(Call { headers: &[("x-api-key", &paid)], ..CALL }, 12).await?;
        let usage = self.node.run_json(&["usage", "--client", "big"])?;
        ensure!(usage["limits"][0]["hits"] == 12, "{usage}");

        self.load("A plan with its own burst", &[]).await?;
        let pro = self.key("pro", &["--tier", "pro"])?;
        self.exhaust(Call { headers: &[("x-api-key", &free)], ..CALL }, 2).await?;
        self.exhaust(Call { headers: &[("x-api-key", &pro)], ..CALL }, 20).await.map(drop)
    }

    async fn queue(&self) -> anyhow::Result<()> {
        let heading = "Queue requests to a partner";
        if self.is_edge() || self.queues {
            self.load(heading, &[]).await?;
            return self.pass(CALL, 4).await;
        }
        // Slower, so that no hit comes due between two requests.
        self.load(heading, &[("10/s", "1/min"), ("2s", "1m")]).await?;
        self.exhaust(CALL, 1).await.map(drop)
    }
}

#[tokio::test]
async fn recipes_work_at_the_edge() -> anyhow::Result<()> {
    Fixture::start().await?.try_all().await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn recipes_work_behind_nginx() -> anyhow::Result<()> {
    let name = "auth::recipes::recipes_work_behind_nginx";
    let Some(program) = Kind::Nginx.or_skip(name) else { return Ok(()) };
    let fixture = Fixture::start().await?;
    let (tollgate, upstream) = (fixture.node.http_addr(), fixture.upstream.address());
    let proxy = Proxy::start(&program, |dir, proxy| {
        proxy_configs::nginx(dir, ProxyAddresses { proxy, tollgate, upstream })
    });
    let proxy = proxy.await?;
    Fixture { front: proxy.address(), ..fixture }.try_all().await
}

#[tokio::test]
async fn recipes_work_behind_envoy() -> anyhow::Result<()> {
    let name = "auth::recipes::recipes_work_behind_envoy";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    for is_http in [false, true] {
        let fixture = Fixture::start().await?;
        let (node, upstream) = (&fixture.node, fixture.upstream.address());
        let text = proxy_configs::envoy(node.decide_addr(), node.http_addr(), upstream, is_http)?;
        let envoy = Envoy::start_text(&binary, &text, &[]).await?;
        let fixture = Fixture { front: envoy.address(), queues: !is_http, ..fixture };
        fixture.try_all().await.with_context(|| format!("over HTTP: {is_http}"))?;
    }
    Ok(())
}
