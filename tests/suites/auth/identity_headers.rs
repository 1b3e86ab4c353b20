//! What reaches an upstream behind each proxy, configured as docs/guides/other-proxies.md says:
//! only Tollgate sets identity headers, and credentials go no further than configured.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use http::request::Parts;
use serde_json::{Value, json};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http::get;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::proxy::{self, Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::auth::ext_authz::raw_exchange;
use crate::auth::fixture::single_header;
use crate::auth::proxy_configs::{self, ConfigureFn, ProxyAddresses};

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
struct Fixture {
    node: Tollgate,
    upstream: Upstream,
    /// Ann's JWT.
    token: String,
    /// Acme's API key.
    key: String,
}

/// A proxy before that upstream.
#[derive(Clone, Copy)]
struct FrontProxy {
    address: SocketAddr,
    /// The status for a forged identity header.
    forged: u16,
    /// The status for a credential in the query.
    in_query: u16,
    /// Whether the proxy leaves credentials where a provider says `forward: true`.
    forwards: bool,
}

impl Fixture {
    async fn start(reserved_headers: &str) -> anyhow::Result<Self> {
        let (issuer, upstream) = (Issuer::new("k1")?, Upstream::start().await?);
        let address = upstream.address();
        let sources = "[{header: authorization, scheme: Bearer}, {cookie: session}, {query: key}]";
        let jwt = format!(
            "issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{file: keys.json}}, from: {sources}"
        );
        let sections = format!(
            "providers:
  corp: {{jwt: {{{jwt}, claims: {{client_prefix: ''}}}}}}
  kept: {{jwt: {{{jwt}, claims: {{client_prefix: ''}}, forward: true}}}}
  keys: {{api_key: {{}}}}
  tokens: {{api_key: {{from: [{{header: x-auth-token}}]}}}}
  kept_tokens: {{api_key: {{from: [{{header: x-auth-token}}], forward: true}}}}
requirements:
  either: {{any: [corp, keys]}}
upstreams:
  api: {{endpoints: [\"{address}\"]}}
routes:
  - {{id: open, match: {{path: /open/*}}, auth: none, upstream: {{service: api}}}}
  - {{id: inner, match: {{hosts: [inner.test], path: /open/*}}, auth: either, upstream: {{service: api}}}}
  - {{id: orders, match: {{path: /orders/*}}, auth: either, upstream: {{service: api}}}}
  - {{id: kept, match: {{path: /kept/*}}, auth: kept, upstream: {{service: api}}}}
  - {{id: tokens, match: {{path: /tokens/*}}, auth: tokens, upstream: {{service: api}}}}
  - {{id: kept_tokens, match: {{path: /kept_tokens/*}}, auth: kept_tokens, upstream: {{service: api}}}}"
        );
        let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
        let http = format!("forward_auth: {{proxies: [127.0.0.1]{reserved_headers}}}");
        let node = node.sections(&sections).http(&http).edge("").start().await?;
        let created = node.run_json(&["keys", "create", "--client", "acme"])?;
        let key = created["key"].as_str().context("no key")?.to_owned();
        Ok(Self { node, upstream, token: issuer.token("ann", &json!({}))?, key })
    }

    /// The client's status, and the request that the upstream got, if any.
    async fn get(
        &self,
        front: FrontProxy,
        target: &str,
        lines: &[(&str, &str)],
    ) -> anyhow::Result<(u16, Option<Parts>)> {
        let lines: String =
            lines.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let host = front.address;
        self.send(front, &format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n{lines}")).await
    }

    /// Sends a raw head. Returns the status, and the request that reached the upstream, if any.
    async fn send(&self, front: FrontProxy, head: &str) -> anyhow::Result<(u16, Option<Parts>)> {
        let request = format!("{head}Connection: close\r\n\r\n");
        let response = raw_exchange(front.address, request.as_bytes()).await?;
        let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.with_context(|| format!("{request}{response}"))?;
        let received = self.upstream.take_last().ok();
        ensure!(received.is_some() == (status == 200), "{request}{response}{received:?}");
        Ok((status, received))
    }

    /// Sends a request that must reach the upstream.
    async fn expect_forwarded(
        &self,
        front: FrontProxy,
        target: &str,
        lines: &[(&str, &str)],
    ) -> anyhow::Result<Parts> {
        let (status, received) = self.get(front, target, lines).await?;
        received.with_context(|| format!("{target} {lines:?}: {status}"))
    }

    /// Clients with absent or truthful identity headers pass.
    async fn check_honest_clients(&self, front: FrontProxy) -> anyhow::Result<()> {
        let bearer = format!("Bearer {}", self.token);
        self.expect_forwarded(front, "/open/x", &[]).await?;
        let own = [("Cookie", "a=1; b=2"), ("Authorization", "Basic eDp5"), ("X-Any", "1")];
        let head = self.expect_forwarded(front, "/open/x", &own).await?;
        ensure!(single_header(&head, "cookie")? == Some("a=1; b=2"), "{head:?}");
        ensure!(single_header(&head, "x-any")? == Some("1"), "{head:?}");
        ensure!(
            !front.forwards || single_header(&head, "authorization")? == Some("Basic eDp5"),
            "{head:?}"
        );
        for claimed in [&[][..], &[("X-User-Id", "ann")]] {
            let lines = [&[("Authorization", &*bearer)][..], claimed].concat();
            let head = self.expect_forwarded(front, "/orders/1", &lines).await?;
            ensure!(single_header(&head, "x-user-id")? == Some("ann"), "{head:?}");
        }
        Ok(())
    }

    /// A forged identity header is refused or stripped.
    async fn check_forged_headers(&self, front: FrontProxy) -> anyhow::Result<()> {
        let bearer = format!("Bearer {}", self.token);
        for name in FORGED {
            for (target, user) in [("/open/x", None), ("/orders/1", Some("ann"))] {
                let lines = [(name, "root"), ("Authorization", &*bearer)];
                let lines = &lines[..1 + usize::from(user.is_some())];
                let (status, received) = self.get(front, target, lines).await?;
                ensure!(name != "x-user-id" || status == front.forged, "{target}: {status}");
                let Some(head) = received else {
                    ensure!((400..500).contains(&status), "{name}: {status}");
                    continue;
                };
                ensure!(!format!("{:?}", head.headers).contains("root"), "{name}: {head:?}");
                let reported =
                    single_header(&head, "x-user-id")?.filter(|reported| !reported.is_empty());
                ensure!(reported == user, "{name}: {head:?}");
            }
        }
        Ok(())
    }

    /// A proxy may remove the headers that `Connection` names, but none of Tollgate's.
    async fn check_connection_header(&self, front: FrontProxy) -> anyhow::Result<()> {
        let key = ("X-Api-Key", &*self.key);
        self.expect_forwarded(front, "/orders/1", &[key, ("Connection", "TE")]).await?;
        for named in ["X-Client-Id", "TE, x-client-id"] {
            let lines = [key, ("Connection", named)];
            let (status, received) = self.get(front, "/orders/1", &lines).await?;
            match received {
                Some(head) => {
                    ensure!(single_header(&head, "x-client-id")? == Some("acme"), "{head:?}");
                }
                None => ensure!(status == 400, "{named}: {status}"),
            }
        }
        Ok(())
    }

    /// The host by which a proxy forwards a request is the one authorized, whatever other host the
    /// request names.
    async fn check_host_spoofing(&self, front: FrontProxy) -> anyhow::Result<()> {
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

    async fn check_credentials_stripped(&self, front: FrontProxy) -> anyhow::Result<()> {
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
            let has_secret =
                |head: &Parts| format!("{} {:?}", head.uri, head.headers).contains(secret);
            let (status, received) = self.get(front, &format!("/orders/1{query}"), &line).await?;
            ensure!(status == if query.is_empty() { 200 } else { front.in_query }, "{status}");
            if let Some(head) = received {
                ensure!(!has_secret(&head), "{head:?}");
                let left = single_header(&head, "cookie")?.filter(|left| !left.is_empty());
                ensure!(left == cookies, "{head:?}");
            }
            if front.forwards && secret == token {
                let head = self.expect_forwarded(front, &format!("/kept/1{query}"), &line).await?;
                ensure!(has_secret(&head), "{head:?}");
            }
        }
        Ok(())
    }

    /// This header's name has a reserved prefix.
    async fn check_x_auth_token(&self, front: FrontProxy) -> anyhow::Result<()> {
        let key = [("X-Auth-Token", &*self.key)];
        for (target, client, is_forwarded) in [
            ("/tokens/1", Some("acme"), false),
            ("/kept_tokens/1", Some("acme"), true),
            ("/open/x", None, false),
        ] {
            let head = self.expect_forwarded(front, target, &key).await?;
            let header = |name| {
                single_header(&head, name).map(|value| value.filter(|value| !value.is_empty()))
            };
            ensure!(header("x-client-id")? == client, "{target}: {head:?}");
            let is_there = header("x-auth-token")?.is_some();
            ensure!(is_there == (is_forwarded && front.forwards), "{target}: {head:?}");
        }
        Ok(())
    }

    async fn check_identity(&self, front: FrontProxy) -> anyhow::Result<()> {
        self.check_honest_clients(front).await?;
        self.check_forged_headers(front).await?;
        self.check_connection_header(front).await?;
        self.check_host_spoofing(front).await
    }

    async fn check_all(&self, front: FrontProxy) -> anyhow::Result<()> {
        self.check_identity(front).await?;
        self.check_x_auth_token(front).await?;
        self.check_credentials_stripped(front).await
    }

    /// Starts a forward-auth proxy.
    async fn start_proxy(&self, program: &Path, arrange: ConfigureFn) -> anyhow::Result<Proxy> {
        let (tollgate, upstream) = (self.node.http_addr(), self.upstream.address());
        let proxy = Proxy::start(program, |dir, proxy| {
            arrange(dir, ProxyAddresses { proxy, tollgate, upstream })
        });
        let proxy = proxy.await?;
        // Discard the readiness probe.
        self.upstream.take_last()?;
        Ok(proxy)
    }
}

/// Checks Envoy, configured as documented.
async fn check_envoy(name: &str, is_http: bool) -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = Fixture::start("").await?;
    let (node, upstream) = (&fixture.node, fixture.upstream.address());
    let bootstrap = proxy_configs::envoy(node.decide_addr(), node.http_addr(), upstream, is_http)?;
    let envoy = Envoy::start_text(&binary, &bootstrap, &[]).await?;
    let in_query = if is_http { 400 } else { 200 };
    let front = FrontProxy { address: envoy.address(), forged: 200, in_query, forwards: true };
    fixture.check_all(front).await
}

#[tokio::test]
async fn envoy_over_grpc_keeps_upstreams_safe() -> anyhow::Result<()> {
    check_envoy("auth::identity_headers::envoy_over_grpc_keeps_upstreams_safe", false).await
}

#[tokio::test]
async fn envoy_over_http_keeps_upstreams_safe() -> anyhow::Result<()> {
    check_envoy("auth::identity_headers::envoy_over_http_keeps_upstreams_safe", true).await
}

#[tokio::test]
async fn the_edge_keeps_upstreams_safe() -> anyhow::Result<()> {
    let fixture = Fixture::start("").await?;
    let address = fixture.node.edge_addr()?;
    fixture.check_all(FrontProxy { address, forged: 200, in_query: 200, forwards: true }).await
}

/// The nginx recipe removes credentials itself, whatever their provider says.
#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn nginx_keeps_upstreams_safe() -> anyhow::Result<()> {
    let name = "auth::identity_headers::nginx_keeps_upstreams_safe";
    let Some(program) = Kind::Nginx.or_skip(name) else { return Ok(()) };
    let fixture = Fixture::start("").await?;
    let proxy = fixture.start_proxy(&program, proxy_configs::nginx).await?;
    let front =
        FrontProxy { address: proxy.address(), forged: 400, in_query: 400, forwards: false };
    fixture.check_all(front).await?;
    // A client of HTTP/1.0 need not name a host: nginx takes the server's name.
    let (status, _) = fixture.send(front, "GET /open/x HTTP/1.0\r\n").await?;
    ensure!(status == 200, "{status}");
    Ok(())
}

async fn check_proxy(name: &str, kind: Kind, arrange: ConfigureFn) -> anyhow::Result<()> {
    let name = format!("auth::identity_headers::{name}");
    let Some(program) = kind.or_skip(&name) else { return Ok(()) };
    let fixture = Fixture::start("").await?;
    let proxy = fixture.start_proxy(&program, arrange).await?;
    let address = proxy.address();
    fixture.check_all(FrontProxy { address, forged: 400, in_query: 400, forwards: true }).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn traefik_keeps_upstreams_safe() -> anyhow::Result<()> {
    check_proxy("traefik_keeps_upstreams_safe", Kind::Traefik, proxy_configs::traefik).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn haproxy_keeps_upstreams_safe() -> anyhow::Result<()> {
    check_proxy("haproxy_keeps_upstreams_safe", Kind::HaProxy, proxy_configs::haproxy).await
}

/// The older Caddy keeps headers that the response lacks, so the docs require a newer one; forging
/// fails there too.
#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn caddy_keeps_upstreams_safe() -> anyhow::Result<()> {
    let name = "auth::identity_headers::caddy_keeps_upstreams_safe";
    let (newest, older) = (Kind::Caddy.or_skip(name), proxy::older_caddy_or_skip(name));
    for (program, is_newest) in [(newest, true), (older, false)] {
        let Some(program) = program else { continue };
        let fixture = Fixture::start("").await?;
        let proxy = fixture.start_proxy(&program, proxy_configs::caddy).await?;
        let address = proxy.address();
        let front = FrontProxy { address, forged: 400, in_query: 400, forwards: true };
        fixture.check_identity(front).await?;
        if is_newest {
            fixture.check_x_auth_token(front).await?;
            fixture.check_credentials_stripped(front).await?;
        }
    }
    Ok(())
}

/// The log and the metrics say why; a setting trusts the proxy.
#[tokio::test]
async fn a_refused_header_is_named() -> anyhow::Result<()> {
    for (setting, status) in [("", 400), (", reserved_headers: allow", 200)] {
        let fixture = Fixture::start(setting).await?;
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", "/open/x"),
            ("x_user_id", "root"),
        ];
        for path in ["/auth/forward", "/auth/nginx"] {
            let response = get(fixture.node.http_addr(), path, &headers).await?;
            let reported = response
                .header("x-tollgate-status")
                .map_or(response.status.as_u16(), |reported| reported.parse().unwrap_or_default());
            ensure!(reported == status, "{path}: {response:?}");
            ensure!(status == 200 || response.text().contains("x_user_id"), "{response:?}");
        }
        if status == 200 {
            continue;
        }
        let decisions = fixture.node.wait_events("decision", 2).await?;
        let is_named =
            |line: &Value| line["reason"] == "reserved_header" && line["header"] == "x_user_id";
        ensure!(decisions.iter().all(is_named), "{decisions:?}");
        let metrics = fixture.node.admin_get("/metrics").await?;
        let counted =
            r#"tollgate_authorizations_total{api="forward_auth",result="reserved_header"} 2"#;
        ensure!(metrics.text().contains(counted), "{}", metrics.text());
    }
    Ok(())
}
