//! The recipes of docs/guides/other-proxies.md, in front of listeners with `anonymous: false`.

use std::fs;
use std::net::SocketAddr;

use anyhow::ensure;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http;
use tollgate_tests::issuer::Issuer;
use tollgate_tests::proxy::{Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::auth::fixture::{no_claims, node, single_header};
use crate::auth::proxy_configs::{self, ConfigureFn, ProxyAddresses};
use crate::listeners::closed::{Token, create_token};

const PLACEHOLDER: &str = "PROXY_TOKEN";

struct Site {
    node: Tollgate,
    upstream: Upstream,
    user: String,
}

impl Site {
    async fn start() -> anyhow::Result<Self> {
        let issuer = Issuer::new("k1")?;
        let node = node(&issuer)?.decide("anonymous: false");
        let node = node.http("anonymous: false, forward_auth: {proxies: [127.0.0.1]}");
        let user = format!("Bearer {}", issuer.token("ann", &no_claims())?);
        Ok(Self { node: node.start().await?, upstream: Upstream::start().await?, user })
    }

    /// The proxy works until its token is revoked, and shows the token to nobody.
    async fn expect_closed(&self, proxy: SocketAddr, token: &Token) -> anyhow::Result<()> {
        let headers = [("authorization", &*self.user), ("x-tollgate-token", "the client's")];
        let response = http::get(proxy, "/orders/7", &headers).await?;
        ensure!(response.status == 200, "{response:?}");
        let head = self.upstream.take_last()?;
        ensure!(single_header(&head, "x-user-id")? == Some("ann"));
        let denied = http::get(proxy, "/orders/7", &[]).await?;
        ensure!(denied.status == 401, "{denied:?}");
        ensure!(!format!("{head:?}{response:?}{denied:?}").contains(&token.text), "{head:?}");
        token.revoke(&self.node)?;
        let response = http::get(proxy, "/open/x", &[]).await?;
        ensure!(response.status == 503, "{response:?}");
        Ok(())
    }
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn forward_auth_sends_its_token() -> anyhow::Result<()> {
    let site = Site::start().await?;
    let recipes: [(Kind, ConfigureFn); 4] = [
        (Kind::Nginx, proxy_configs::nginx),
        (Kind::Traefik, proxy_configs::traefik),
        (Kind::Caddy, proxy_configs::caddy),
        (Kind::HaProxy, proxy_configs::haproxy),
    ];
    for (kind, configure) in recipes {
        let name = "auth::proxy_tokens::forward_auth_sends_its_token";
        let Some(program) = kind.or_skip(name) else { continue };
        let token = create_token(&site.node, "caller")?;
        let proxy = Proxy::start(&program, |dir, proxy| {
            let (tollgate, upstream) = (site.node.http_addr(), site.upstream.address());
            let arguments = configure(dir, ProxyAddresses { proxy, tollgate, upstream })?;
            for entry in fs::read_dir(dir)? {
                let file = entry?.path();
                fs::write(&file, fs::read_to_string(&file)?.replace(PLACEHOLDER, &token.text))?;
            }
            Ok(arguments)
        });
        let proxy = proxy.await?;
        let result = site.expect_closed(proxy.address(), &token).await;
        result.map_err(|error| error.context(format!("{kind:?}")))?;
    }
    Ok(())
}

#[tokio::test]
async fn refused_envoy_never_fails_open() -> anyhow::Result<()> {
    let site = Site::start().await?;
    let Some(binary) = envoy::binary_or_skip("auth::proxy_tokens::refused_envoy_never_fails_open")?
    else {
        return Ok(());
    };
    for is_http in [false, true] {
        let token = create_token(&site.node, "caller")?;
        let (grpc, http) = (site.node.decide_addr(), site.node.http_addr());
        let text = proxy_configs::envoy(grpc, http, site.upstream.address(), is_http)?
            .replace(PLACEHOLDER, &token.text)
            .replace("failure_mode_allow: false", "failure_mode_allow: true");
        let envoy = Envoy::start_text(&binary, &text, &[]).await?;
        site.expect_closed(envoy.address(), &token).await?;
    }
    Ok(())
}
