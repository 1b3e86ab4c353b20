//! The sites of nginx, Traefik, Caddy and HAProxy.

use std::fs;

use anyhow::ensure;
use tempfile::TempDir;
use tollgate_tests::proxy::{Kind, Proxy, file};

use super::{BALANCER, CDN, ORIGIN, Site};
use crate::auth::proxy_configs::{self, ProxyAddresses, doc_example};

/// The text with each `from` replaced by its `to`.
fn edited(text: &str, changes: &[(&str, &str)]) -> anyhow::Result<String> {
    let mut text = text.to_owned();
    for (from, to) in changes {
        ensure!(text.contains(from), "no `{from}` in {text}");
        text = text.replacen(from, to, 1);
    }
    Ok(text)
}

fn edit(dir: &TempDir, name: &str, changes: &[(&str, &str)]) -> anyhow::Result<()> {
    let text = fs::read_to_string(dir.path().join(name))?;
    file(dir, name, &edited(&text, changes)?)?;
    Ok(())
}

fn nginx(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let arguments = proxy_configs::nginx(dir, at)?;
    let own_header = "proxy_set_header X-Site shop;";
    let cors = format!("add_header Access-Control-Allow-Origin {ORIGIN} always;");
    let server = format!(
        "proxy_cache_path cache keys_zone=site:1m;
server {{
set_real_ip_from {BALANCER}; real_ip_header X-Forwarded-For;
proxy_cache site; proxy_cache_valid any 10m; proxy_ignore_headers Cache-Control;
proxy_intercept_errors on; error_page 401 403 500 502 = /sorry;
location = /sorry {{ return 200 sorry; }}
{own_header} {cors}"
    );
    let renewed = doc_example("$renewed_1", &[])?;
    let location = format!("auth_request /_tollgate; client_max_body_size 50m; {renewed} {cors}");
    let changes = [
        ("server {", &*server),
        ("auth_request /_tollgate;", &location),
        (
            "internal;",
            "internal; proxy_set_header X-Tollgate-Cookies 2; proxy_buffer_size 20k; proxy_buffers 4 20k;",
        ),
        ("# Repeat your other proxy_set_header", &format!("{own_header} #")),
        ("# Repeat your add_header", &format!("{cors} #")),
    ];
    edit(dir, "nginx.conf", &changes)?;
    Ok(arguments)
}

fn traefik(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let arguments = proxy_configs::traefik(dir, at)?;
    let trusting = format!("web: {{forwardedHeaders: {{trustedIPs: [{BALANCER}/32]}}, ");
    edit(dir, "traefik.yaml", &[("web: {", &trusting)])?;
    let middlewares = format!(
        "  middlewares:
    site:
      headers: {{accessControlAllowOriginList: ['{ORIGIN}'], customRequestHeaders: {{X-Site: shop}}}}
    bodies: {{buffering: {{maxRequestBodyBytes: 50000000}}}}
"
    );
    let changes = [
        ("[tollgate]", "[site, tollgate, bodies]"),
        ("  middlewares:\n", &middlewares),
        (
            "trustForwardHeader: true",
            "trustForwardHeader: true\n        addAuthCookiesToResponse: [session, session_1]",
        ),
    ];
    edit(dir, "dynamic.yaml", &changes)?;
    Ok(arguments)
}

fn caddy(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let arguments = proxy_configs::caddy(dir, at)?;
    let renewed = doc_example("@first not vars", &[])?;
    let directives = format!(
        "{renewed}
header Access-Control-Allow-Origin {ORIGIN}
request_header X-Site shop
request_body {{
max_size 50MB
}}
encode gzip
handle_errors {{
respond sorry 200
}}
reverse_proxy"
    );
    let changes = [
        ("127.0.0.0/8", &*BALANCER.to_string()),
        ("reverse_proxy", &directives),
        ("header_up", "header_up X-Tollgate-Cookies 2\nheader_up"),
    ];
    edit(dir, "Caddyfile", &changes)?;
    Ok(arguments)
}

fn haproxy(dir: &TempDir, at: ProxyAddresses) -> anyhow::Result<Vec<String>> {
    let arguments = proxy_configs::haproxy(dir, at)?;
    let page = file(dir, "sorry.http", "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nsorry")?;
    let defaults = format!(
        "cache site
    total-max-size 4
defaults
    option forwardfor
    retry-on all-retryable-errors
    errorfile 503 {page}"
    );
    let before = format!(
        "http-request set-src req.hdr_ip(x-forwarded-for,-1) if {{ src {BALANCER} }}
    http-request lua.tollgate"
    );
    let after = format!(
        "http-request set-header X-Site shop
    http-request cache-use site
    http-response cache-store site
    http-response lua.tollgate_cookies
    http-after-response set-header Access-Control-Allow-Origin {ORIGIN}
    server api"
    );
    let changes = [
        ("defaults", &*defaults),
        ("http-request lua.tollgate", &before),
        ("server api", &after),
        (" check", ""),
    ];
    edit(dir, "haproxy.cfg", &changes)?;
    Ok(arguments)
}

async fn expect_proxy_works(
    name: &str,
    kind: Kind,
    configure: proxy_configs::ConfigureFn,
) -> anyhow::Result<()> {
    let Some(program) = kind.or_skip(name) else { return Ok(()) };
    let trusted = if kind == Kind::HaProxy { format!("{BALANCER}, {CDN}") } else { CDN.to_owned() };
    let mut site = Site::start(&trusted).await?;
    let tollgate = site.node.http_addr();
    let upstream = site.upstream.address();
    let proxy = Proxy::start(&program, |dir, proxy| {
        configure(dir, ProxyAddresses { proxy, tollgate, upstream })
    });
    let proxy = proxy.await?;
    let visit = site.at(proxy.address());
    visit.expect_client_behind_balancer().await?;
    visit.expect_client_behind_cdn().await?;
    visit.expect_stranger_cannot_forge().await?;
    visit.expect_address_cannot_be_dropped().await?;
    visit.expect_site_works().await?;

    // The site's error page has the status 200, which must not count as Tollgate's.
    site.node.kill()?;
    let before = site.upstream.received();
    site.at(proxy.address()).get("/orders/unchecked", &[]).await?;
    assert_eq!(site.upstream.received(), before);
    Ok(())
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn nginx_works_within_a_site() -> anyhow::Result<()> {
    expect_proxy_works(
        "auth::surroundings::forward_auth::nginx_works_within_a_site",
        Kind::Nginx,
        nginx,
    )
    .await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn traefik_works_within_a_site() -> anyhow::Result<()> {
    let name = "auth::surroundings::forward_auth::traefik_works_within_a_site";
    expect_proxy_works(name, Kind::Traefik, traefik).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn caddy_works_within_a_site() -> anyhow::Result<()> {
    expect_proxy_works(
        "auth::surroundings::forward_auth::caddy_works_within_a_site",
        Kind::Caddy,
        caddy,
    )
    .await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn haproxy_works_within_a_site() -> anyhow::Result<()> {
    let name = "auth::surroundings::forward_auth::haproxy_works_within_a_site";
    expect_proxy_works(name, Kind::HaProxy, haproxy).await
}
