//! What reaches an upstream behind each proxy, configured as docs/authorization.md says: nobody but Tollgate
//! tells who a client is, and credentials go no further than configured.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use http::request::Parts;
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::proxy::{self, Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::authorized::only;
use crate::ext_authz::exchanged;
use crate::recipes::{self, Arrange, Places};

/// Names that some upstream takes for those of Tollgate's own headers.
const FORGED: [&str; 12] = [
    "x-user-id",
    "X-User-ID",
    "x_user_id",
    "X_USER_ID",
    "X-User_Id",
    "x.user.id",
    "x-user-email",
    "X_User_Role",
    "x-client-id",
    "X-Client_Tier",
    "x-auth-anything",
    "X_Auth_Anything",
];

/// A node with an upstream that it knows, too.
struct World {
    node: Tollgate,
    upstream: Upstream,
    /// What ann shows.
    token: String,
    /// What acme shows.
    key: String,
}

/// A proxy before that upstream.
#[derive(Clone, Copy)]
struct Front {
    address: SocketAddr,
    /// What a client is told that says who it is.
    forged: u16,
    /// What a client is told that shows a credential in the query.
    in_query: u16,
    /// Whether it leaves credentials where a provider says `forward: true`.
    forwards: bool,
}

impl World {
    async fn start(reserved_headers: &str) -> anyhow::Result<Self> {
        let (issuer, upstream) = (Issuer::new("k1")?, Upstream::start().await?);
        let address = upstream.address();
        let places = "[{header: authorization, scheme: Bearer}, {cookie: session}, {query: key}]";
        let jwt = format!(
            "issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{file: keys.json}}, from: {places}"
        );
        let sections = format!(
            "providers:
  corp: {{jwt: {{{jwt}}}}}
  kept: {{jwt: {{{jwt}, forward: true}}}}
  keys: {{api_key: {{}}}}
  tokens: {{api_key: {{from: [{{header: x-auth-token}}]}}}}
  kept_tokens: {{api_key: {{from: [{{header: x-auth-token}}], forward: true}}}}
requirements:
  either: {{any: [corp, keys]}}
upstreams:
  api: {{endpoints: [\"{address}\"]}}
routes:
  - {{id: open, match: {{path: /open/*}}, require: none, upstream: {{service: api}}}}
  - {{id: inner, match: {{hosts: [inner.test], path: /open/*}}, require: either, upstream: {{service: api}}}}
  - {{id: orders, match: {{path: /orders/*}}, require: either, upstream: {{service: api}}}}
  - {{id: kept, match: {{path: /kept/*}}, require: kept, upstream: {{service: api}}}}
  - {{id: tokens, match: {{path: /tokens/*}}, require: tokens, upstream: {{service: api}}}}
  - {{id: kept_tokens, match: {{path: /kept_tokens/*}}, require: kept_tokens, upstream: {{service: api}}}}"
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let http = format!("forward_auth: {{proxies: [127.0.0.1]{reserved_headers}}}");
        let node = node.sections(&sections).http(&http).edge("").start().await?;
        let made = node.run_json(&["keys", "create", "--client", "acme"])?;
        let key = made["key"].as_str().context("no key")?.to_owned();
        Ok(Self { node, upstream, token: issuer.token("ann", &json!({}))?, key })
    }

    /// What a client is told, and the request as it arrived, if it did.
    async fn ask(
        &self,
        front: Front,
        target: &str,
        lines: &[(&str, &str)],
    ) -> anyhow::Result<(u16, Option<Parts>)> {
        let lines: String =
            lines.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let host = front.address;
        self.send(front, &format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n{lines}")).await
    }

    /// The same for a head as it stands here.
    async fn send(&self, front: Front, head: &str) -> anyhow::Result<(u16, Option<Parts>)> {
        let request = format!("{head}Connection: close\r\n\r\n");
        let answer = exchanged(front.address, request.as_bytes()).await?;
        let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.with_context(|| format!("{request}{answer}"))?;
        let arrived = self.upstream.take_newest().ok();
        ensure!(arrived.is_some() == (status == 200), "{request}{answer}{arrived:?}");
        Ok((status, arrived))
    }

    /// The same for a request that has to arrive.
    async fn passed(
        &self,
        front: Front,
        target: &str,
        lines: &[(&str, &str)],
    ) -> anyhow::Result<Parts> {
        let (status, arrived) = self.ask(front, target, lines).await?;
        arrived.with_context(|| format!("{target} {lines:?}: {status}"))
    }

    /// Whoever says nothing of itself gets in, or says what is true.
    async fn honest_clients_get_in(&self, front: Front) -> anyhow::Result<()> {
        let bearer = format!("Bearer {}", self.token);
        self.passed(front, "/open/x", &[]).await?;
        let own = [("Cookie", "a=1; b=2"), ("Authorization", "Basic eDp5"), ("X-Any", "1")];
        let head = self.passed(front, "/open/x", &own).await?;
        ensure!(only(&head, "cookie")? == Some("a=1; b=2"), "{head:?}");
        ensure!(only(&head, "x-any")? == Some("1"), "{head:?}");
        ensure!(!front.forwards || only(&head, "authorization")? == Some("Basic eDp5"), "{head:?}");
        for said in [&[][..], &[("X-User-Id", "ann")]] {
            let lines = [&[("Authorization", &*bearer)][..], said].concat();
            let head = self.passed(front, "/orders/1", &lines).await?;
            ensure!(only(&head, "x-user-id")? == Some("ann"), "{head:?}");
        }
        Ok(())
    }

    /// Whoever says that it is somebody else is refused, or nobody hears of it.
    async fn nobody_says_who_they_are(&self, front: Front) -> anyhow::Result<()> {
        let bearer = format!("Bearer {}", self.token);
        for name in FORGED {
            for (target, user) in [("/open/x", None), ("/orders/1", Some("ann"))] {
                let lines = [(name, "root"), ("Authorization", &*bearer)];
                let lines = &lines[..1 + usize::from(user.is_some())];
                let (status, arrived) = self.ask(front, target, lines).await?;
                ensure!(name != "x-user-id" || status == front.forged, "{target}: {status}");
                let Some(head) = arrived else {
                    ensure!((400..500).contains(&status), "{name}: {status}");
                    continue;
                };
                ensure!(!format!("{:?}", head.headers).contains("root"), "{name}: {head:?}");
                let told = only(&head, "x-user-id")?.filter(|told| !told.is_empty());
                ensure!(told == user, "{name}: {head:?}");
            }
        }
        Ok(())
    }

    /// A proxy may remove the headers that `Connection` names, but none of Tollgate's.
    async fn nobody_hides_who_they_are(&self, front: Front) -> anyhow::Result<()> {
        let key = ("X-Api-Key", &*self.key);
        self.passed(front, "/orders/1", &[key, ("Connection", "TE")]).await?;
        for named in ["X-Client-Id", "TE, x-client-id"] {
            let lines = [key, ("Connection", named)];
            let (status, arrived) = self.ask(front, "/orders/1", &lines).await?;
            match arrived {
                Some(head) => ensure!(only(&head, "x-client-id")? == Some("acme"), "{head:?}"),
                None => ensure!(status == 400, "{named}: {status}"),
            }
        }
        Ok(())
    }

    /// The host by which a proxy forwards a request is judged, whatever other host the request names.
    async fn nobody_is_judged_by_another_host(&self, front: Front) -> anyhow::Result<()> {
        let inner = "GET http://inner.test/open/x HTTP/1.1\r\nHost: inner.test\r\n";
        let (status, _) = self.send(front, &format!("{inner}X-Api-Key: {}\r\n", self.key)).await?;
        ensure!(status == 200, "{status}");
        for head in [
            inner,
            "GET http://inner.test/open/x HTTP/1.1\r\nHost: outer.test\r\n",
            "GET /open/x HTTP/1.1\r\nHost: inner.test\r\nX-Forwarded-Host: outer.test\r\n",
        ] {
            let (status, _) = self.send(front, head).await?;
            ensure!((400..500).contains(&status), "{head}{status}");
        }
        Ok(())
    }

    async fn credentials_go_no_further(&self, front: Front) -> anyhow::Result<()> {
        let Self { token, key, .. } = self;
        let (bearer, query) = (format!("Bearer {token}"), format!("?a=1&key={token}"));
        let (alone, among) = (format!("session={token}"), format!("a=1; session={token}; b=2"));
        for (query, line, secret, cookies) in [
            ("", ("Authorization", &bearer), token, None),
            ("", ("X-Api-Key", key), key, None),
            ("", ("Cookie", &alone), token, None),
            ("", ("Cookie", &among), token, Some("a=1; b=2")),
            (&*query, ("Accept", &"*/*".to_owned()), token, None),
        ] {
            let line = [(line.0, &**line.1)];
            let shown = |head: &Parts| format!("{} {:?}", head.uri, head.headers).contains(secret);
            let (status, arrived) = self.ask(front, &format!("/orders/1{query}"), &line).await?;
            ensure!(status == if query.is_empty() { 200 } else { front.in_query }, "{status}");
            if let Some(head) = arrived {
                ensure!(!shown(&head), "{head:?}");
                let left = only(&head, "cookie")?.filter(|left| !left.is_empty());
                ensure!(left == cookies, "{head:?}");
            }
            if front.forwards && secret == token {
                let head = self.passed(front, &format!("/kept/1{query}"), &line).await?;
                ensure!(shown(&head), "{head:?}");
            }
        }
        Ok(())
    }

    /// Its name begins as reserved ones do.
    async fn a_key_may_stand_in_x_auth_token(&self, front: Front) -> anyhow::Result<()> {
        let key = [("X-Auth-Token", &*self.key)];
        for (target, client, is_kept) in [
            ("/tokens/1", Some("acme"), false),
            ("/kept_tokens/1", Some("acme"), true),
            ("/open/x", None, true),
        ] {
            let head = self.passed(front, target, &key).await?;
            let said =
                |name| only(&head, name).map(|value| value.filter(|value| !value.is_empty()));
            ensure!(said("x-client-id")? == client, "{target}: {head:?}");
            let is_there = said("x-auth-token")?.is_some();
            ensure!(is_there == (is_kept && front.forwards), "{target}: {head:?}");
        }
        Ok(())
    }

    async fn tollgate_alone_says_who_it_is(&self, front: Front) -> anyhow::Result<()> {
        self.honest_clients_get_in(front).await?;
        self.nobody_says_who_they_are(front).await?;
        self.nobody_hides_who_they_are(front).await?;
        self.nobody_is_judged_by_another_host(front).await
    }

    async fn everything_holds(&self, front: Front) -> anyhow::Result<()> {
        self.tollgate_alone_says_who_it_is(front).await?;
        self.a_key_may_stand_in_x_auth_token(front).await?;
        self.credentials_go_no_further(front).await
    }

    /// Starts a proxy that asks over HTTP.
    async fn behind(&self, program: &Path, arrange: Arrange) -> anyhow::Result<Proxy> {
        let (tollgate, upstream) = (self.node.http_addr(), self.upstream.address());
        let proxy = Proxy::start(program, |folder, proxy| {
            arrange(folder, Places { proxy, tollgate, upstream })
        });
        let proxy = proxy.await?;
        // It was asked whether it is ready.
        self.upstream.take_newest()?;
        Ok(proxy)
    }
}

/// An Envoy of each version that there is, asking as the document says.
async fn envoys(name: &str, is_http: bool) -> anyhow::Result<()> {
    for binary in envoy::every_or_skip(name)? {
        let world = World::start("").await?;
        let (node, upstream) = (&world.node, world.upstream.address());
        let bootstrap = recipes::envoy(node.decide_addr(), node.http_addr(), upstream, is_http)?;
        let envoy = Envoy::start_text(&binary, &bootstrap, &[]).await?;
        let in_query = if is_http { 400 } else { 200 };
        let front = Front { address: envoy.address(), forged: 200, in_query, forwards: true };
        world.everything_holds(front).await?;
    }
    Ok(())
}

#[tokio::test]
async fn envoy_over_grpc_keeps_upstreams_safe() -> anyhow::Result<()> {
    envoys("identity_headers::envoy_over_grpc_keeps_upstreams_safe", false).await
}

#[tokio::test]
async fn envoy_over_http_keeps_upstreams_safe() -> anyhow::Result<()> {
    envoys("identity_headers::envoy_over_http_keeps_upstreams_safe", true).await
}

#[tokio::test]
async fn the_edge_keeps_upstreams_safe() -> anyhow::Result<()> {
    let world = World::start("").await?;
    let address = world.node.edge_addr()?;
    let front = Front { address, forged: 200, in_query: 200, forwards: true };
    world.everything_holds(front).await
}

/// Its recipe takes credentials away itself, whatever their provider says.
#[tokio::test]
async fn nginx_keeps_upstreams_safe() -> anyhow::Result<()> {
    let name = "identity_headers::nginx_keeps_upstreams_safe";
    let Some(program) = Kind::Nginx.or_skip(name) else { return Ok(()) };
    let world = World::start("").await?;
    let proxy = world.behind(&program, recipes::nginx).await?;
    let address = proxy.address();
    let front = Front { address, forged: 400, in_query: 400, forwards: false };
    world.everything_holds(front).await?;
    // A client of HTTP/1.0 need not name a host: nginx takes the server's name.
    let (status, _) = world.send(front, "GET /open/x HTTP/1.0\r\n").await?;
    ensure!(status == 200, "{status}");
    Ok(())
}

#[tokio::test]
async fn traefik_keeps_upstreams_safe() -> anyhow::Result<()> {
    let name = "identity_headers::traefik_keeps_upstreams_safe";
    let Some(program) = Kind::Traefik.or_skip(name) else { return Ok(()) };
    let world = World::start("").await?;
    let proxy = world.behind(&program, recipes::traefik).await?;
    let address = proxy.address();
    world.everything_holds(Front { address, forged: 400, in_query: 400, forwards: true }).await
}

/// The older one leaves what an answer lacks, so that the document asks for a newer one; nobody forges headers
/// there either.
#[tokio::test]
async fn caddy_keeps_upstreams_safe() -> anyhow::Result<()> {
    let name = "identity_headers::caddy_keeps_upstreams_safe";
    let (newest, older) = (Kind::Caddy.or_skip(name), proxy::older_caddy_or_skip(name));
    for (program, is_newest) in [(newest, true), (older, false)] {
        let Some(program) = program else { continue };
        let world = World::start("").await?;
        let proxy = world.behind(&program, recipes::caddy).await?;
        let address = proxy.address();
        let front = Front { address, forged: 400, in_query: 400, forwards: true };
        world.tollgate_alone_says_who_it_is(front).await?;
        if is_newest {
            world.a_key_may_stand_in_x_auth_token(front).await?;
            world.credentials_go_no_further(front).await?;
        }
    }
    Ok(())
}

/// The log and the metrics say why; a setting trusts the proxy.
#[tokio::test]
async fn a_refused_header_is_named() -> anyhow::Result<()> {
    for (setting, status) in [("", 400), (", reserved_headers: allow", 200)] {
        let world = World::start(setting).await?;
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", "/open/x"),
            ("x_user_id", "root"),
        ];
        for path in ["/auth/forward", "/auth/nginx"] {
            let answer = tollgate_tests::http::get(world.node.http_addr(), path, &headers).await?;
            let told = answer
                .header("x-tollgate-status")
                .map_or(answer.status.as_u16(), |told| told.parse().unwrap_or_default());
            ensure!(told == status, "{path}: {answer:?}");
            ensure!(status == 200 || answer.text().contains(": x_user_id\""), "{answer:?}");
        }
        if status == 200 {
            continue;
        }
        let decisions = world.node.wait_events("decision", 2).await?;
        let is_named =
            |line: &Value| line["reason"] == "reserved_header" && line["header"] == "x_user_id";
        ensure!(decisions.iter().all(is_named), "{decisions:?}");
        let metrics = world.node.admin_get("/metrics").await?;
        let counted =
            r#"tollgate_authorizations_total{api="forward_auth",result="reserved_header"} 2"#;
        ensure!(metrics.text().contains(counted), "{}", metrics.text());
    }
    Ok(())
}
