//! nginx, Traefik, Caddy and HAProxy each protect an upstream through Tollgate's forward auth.
//!
//! `identity_headers.rs` has what they let through of a client's headers.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::issuer::Issuer;
use tollgate_tests::proxy::{Kind, Proxy};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::auth::fixture::{node_with, single_header};
use crate::auth::proxy_configs::{ConfigureFn, ProxyAddresses, caddy, haproxy, nginx, traefik};

const PAGE: &str = "  - id: page
    match: {path: /page/:id}
    auth: corp
    error_format: {content_type: text/html, body: '<p>{status} {:id} {client_ip}'}
";

async fn expect_error_page(proxy: &Proxy, kind: Kind) -> anyhow::Result<()> {
    let response = proxy.get("/page/%3Cb%3E", &[]).await?;
    assert_eq!((response.status.as_u16(), &*response.text()), (401, "<p>401 &lt;b&gt; 127.0.0.1"));
    for (name, value) in [
        ("content-type", "text/html; charset=utf-8"),
        ("x-content-type-options", "nosniff"),
        ("cache-control", "no-store"),
        ("www-authenticate", "Bearer"),
    ] {
        ensure!(response.headers.get_all(name).iter().eq([value]), "{name}: {response:?}");
    }
    let long = proxy.get(&format!("/page/{}", "a".repeat(4_000)), &[]).await?;
    assert_eq!((long.status.as_u16(), long.text().starts_with("<p>")), (401, kind != Kind::Nginx));
    Ok(())
}

#[tokio::test]
async fn setup_mistakes_name_the_header() -> anyhow::Result<()> {
    let node = Tollgate::builder().http("forward_auth: {proxies: [127.0.0.1]}");
    let node =
        node.sections("routes: [{id: a, auth: none, allow_from: [192.0.2.1]}]").start().await?;
    let valid = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/"),
        ("x-forwarded-for", "192.0.2.1"),
    ];
    for (name, _) in valid {
        // Any text can be a method.
        for lines in (0..3).filter(|lines| (name, *lines) != ("x-forwarded-method", 1)) {
            let mut headers = vec![(name, "http://a/"); lines];
            headers.extend(valid.iter().filter(|(other, _)| *other != name));
            let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
            ensure!(response.text().contains(name), "{headers:?}: {response:?}");
        }
    }
    Ok(())
}

/// Protects an upstream and sends requests as each kind of client.
async fn expect_protected(name: &str, kind: Kind, arrange: ConfigureFn) -> anyhow::Result<()> {
    let Some(program) = kind.or_skip(name) else { return Ok(()) };
    let issuer = Issuer::new("k1")?;
    let started =
        node_with(&issuer, PAGE, "")?.http("forward_auth: {proxies: [127.0.0.1]}").start();
    let node: Tollgate = started.await?;
    let upstream = Upstream::start().await?;
    let (tollgate, behind) = (node.http_addr(), upstream.address());
    let proxy = Proxy::start(&program, |dir, proxy| {
        arrange(dir, ProxyAddresses { proxy, tollgate, upstream: behind })
    });
    let proxy = proxy.await?;
    let ann = format!("Bearer {}", issuer.token("ann", &json!({"roles": ["admin"]}))?);
    let bob = format!("Bearer {}", issuer.token("bob", &json!({}))?);
    for (path, credential, user, role) in [
        ("/orders/7?x=1", &*ann, Some("ann"), Some("admin")),
        ("/admin/x", &ann, Some("ann"), Some("admin")),
        ("/orders/7", &bob, Some("bob"), None),
        ("/open/x", "", None, None),
    ] {
        let headers = [("authorization", credential)];
        let headers = if credential.is_empty() { &[][..] } else { &headers };
        let response = proxy.get(path, headers).await?;
        ensure!(response.status == 200, "{kind:?} {path}: {response:?}");
        let head = upstream.take_last()?;
        let header =
            |name| single_header(&head, name).map(|value| value.filter(|value| !value.is_empty()));
        assert_eq!((header("x-user-id")?, header("x-user-role")?), (user, role), "{kind:?} {path}");
        assert_eq!(head.uri, path);
    }
    let before = upstream.received();
    for (path, credential, status) in [
        ("/orders/7", "", 401),
        ("/orders/7", "Bearer x", 401),
        ("/admin/x", &*bob, 403),
        ("/closed", &*ann, 403),
    ] {
        let headers = [("authorization", credential)];
        let headers = if credential.is_empty() { &[][..] } else { &headers };
        let response = proxy.get(path, headers).await?;
        ensure!(response.status == status, "{kind:?} {path}: not {status} but {response:?}");
    }
    for count in 85..105 {
        let response = proxy.get("/orders/7", &vec![("x-many", "1"); count]).await?;
        ensure!(response.status.as_u16() >= 400, "{kind:?} {count} headers: {response:?}");
    }
    // Path traversal: some proxies normalize it first, and none lets it pass.
    for path in ["/open/../closed", "/open/%2e%2e/closed", "/open/..%2fclosed", "//closed"] {
        let response = proxy.get(path, &[("authorization", &ann)]).await?;
        ensure!(response.status.is_client_error(), "{kind:?} {path}: {response:?}");
    }
    assert_eq!(upstream.received(), before, "{kind:?}");
    expect_error_page(&proxy, kind).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn nginx_protects_an_upstream() -> anyhow::Result<()> {
    expect_protected("auth::forward_auth::nginx_protects_an_upstream", Kind::Nginx, nginx).await
}

/// nginx accepts only 401 and 403, yet still reports a spent limit.
#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn nginx_sends_retry_after() -> anyhow::Result<()> {
    expect_limited("auth::forward_auth::nginx_sends_retry_after", Kind::Nginx, nginx).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn haproxy_sends_retry_after() -> anyhow::Result<()> {
    expect_limited("auth::forward_auth::haproxy_sends_retry_after", Kind::HaProxy, haproxy).await
}

/// Spends a limit, and then stops the node.
async fn expect_limited(name: &str, kind: Kind, arrange: ConfigureFn) -> anyhow::Result<()> {
    let Some(program) = kind.or_skip(name) else { return Ok(()) };
    let sections = "
limits: {few: {by: [ip], limit: 2, window: 365d}}
routes:
  - {id: few, match: {path: /few}, auth: none, limits: [few]}
  - {id: open, match: {path: /open/*}, auth: none}
";
    let node = Tollgate::builder().http("forward_auth: {proxies: [127.0.0.1]}").sections(sections);
    let mut node = node.start().await?;
    let upstream = Upstream::start().await?;
    let (tollgate, behind) = (node.http_addr(), upstream.address());
    let proxy = Proxy::start(&program, |dir, proxy| {
        arrange(dir, ProxyAddresses { proxy, tollgate, upstream: behind })
    });
    let proxy = proxy.await?;
    for status in [200, 200, 429] {
        let response = proxy.get("/few", &[]).await?;
        ensure!(response.status == status, "not {status} but {response:?}");
        ensure!(response.headers.contains_key("retry-after") == (status == 429), "{response:?}");
        ensure!(response.headers.contains_key("x-should-retry") == (status == 429), "{response:?}");
    }
    let response = proxy.get("/nowhere", &[]).await?;
    assert_eq!(response.status, if kind == Kind::Nginx { 403 } else { 404 });
    ensure!(!response.headers.contains_key("retry-after"), "{response:?}");
    node.kill()?;
    let response = proxy.get("/open/x", &[]).await?;
    ensure!(response.status.is_server_error(), "{response:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn traefik_protects_an_upstream() -> anyhow::Result<()> {
    expect_protected("auth::forward_auth::traefik_protects_an_upstream", Kind::Traefik, traefik)
        .await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn caddy_protects_an_upstream() -> anyhow::Result<()> {
    expect_protected("auth::forward_auth::caddy_protects_an_upstream", Kind::Caddy, caddy).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn haproxy_protects_an_upstream() -> anyhow::Result<()> {
    let name = "auth::forward_auth::haproxy_protects_an_upstream";
    expect_protected(name, Kind::HaProxy, haproxy).await
}
