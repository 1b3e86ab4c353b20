//! Each proxy's recipe within a site that already has a load balancer in front, a cache, CORS, its
//! own headers and error pages, and a larger bound for bodies.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Method};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http::{HttpResponse, connect_from, send_over};
use tollgate_tests::proxy::{Kind, Proxy, file};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::fixture::single_header;
use super::proxy_configs::{self, ProxyAddresses, doc_example};
use crate::holds::ext_proc::Recipe;
use crate::yaml;

/// The load balancer, which appends its client to `X-Forwarded-For` and passes on all else.
const BALANCER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// A client that reaches the proxy directly.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The network of a CDN in front of the load balancer.
const CDN: &str = "198.51.100.0/24";

const ORIGIN: &str = "https://app.test";

/// The cookies with which the session service renews a session. A date has a comma.
const RENEWED: [&str; 2] = ["session=new; Expires=Fri, 01 Jan 2100 00:00:00 GMT", "session_1=more"];

const ROUTES: &str = "
providers:
  keys: {api_key: {}}
  sessions: {http: {url: 'http://SERVICE/whoami', from: [{cookie: session}], claims: {user: id}}}
routes:
  - {id: account, match: {path: /account/*}, auth: sessions}
  - {id: open, match: {path: /open/*}, auth: none}
  - {id: reading, match: {path: /files/*, methods: [GET]}, auth: none}
  - {id: other-host, match: {hosts: [open.test], path: /hosted/*}, auth: none}
  - {id: orders, match: {path: /orders/*}, auth: keys}
  - id: address
    match: {path: /address/*}
    auth: deny
    error_format: {content_type: text/plain, body: '{client_ip}'}
  - {id: rest, auth: deny}
";

struct Site {
    node: Tollgate,
    upstream: Upstream,
    _session_service: Upstream,
    key: String,
}

/// A site with the address of its proxy.
struct Visit<'a> {
    site: &'a Site,
    front: SocketAddr,
}

impl Site {
    async fn start(trusted_proxies: &str) -> anyhow::Result<Self> {
        let service = Upstream::start().await?;
        service.set_body(r#"{"id": "ann"}"#);
        let cookies = RENEWED.map(|cookie| (SET_COOKIE, HeaderValue::from_static(cookie)));
        let mut headers = HeaderMap::from_iter(cookies);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        service.set_headers(headers);
        let routes = ROUTES.replace("SERVICE", &service.address().to_string());
        let sections = format!(
            "authorization: {{path_suffixes: false, trusted_proxies: [{trusted_proxies}]}}{routes}"
        );
        let node = Tollgate::builder().http("forward_auth: {proxies: [127.0.0.1]}");
        let node = node.sections(&sections).start().await?;
        let created = node.run_json(&["keys", "create", "--client", "acme"])?;
        let key = created["key"].as_str().context("no key")?.to_owned();
        let upstream = Upstream::start().await?;
        let storable = HeaderValue::from_static("public, max-age=600");
        upstream.set_headers(HeaderMap::from_iter([(CACHE_CONTROL, storable)]));
        Ok(Self { node, upstream, _session_service: service, key })
    }

    fn at(&self, front: SocketAddr) -> Visit<'_> {
        Visit { site: self, front }
    }
}

impl Visit<'_> {
    async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> anyhow::Result<HttpResponse> {
        let stream = connect_from(BALANCER, self.front).await?;
        send_over(stream, self.front, method, path, headers, body).await
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> anyhow::Result<HttpResponse> {
        self.send(Method::GET, path, headers, Bytes::new()).await
    }

    /// The address that Tollgate judges if `peer` sends these lines of `X-Forwarded-For`.
    async fn judged(&self, peer: Ipv4Addr, lines: &[&str]) -> anyhow::Result<String> {
        let mut headers: Vec<_> = lines.iter().map(|line| ("x-forwarded-for", *line)).collect();
        for name in ["x-real-ip", "x-envoy-external-address", "tollgate-client-address"] {
            headers.push((name, "10.0.0.2"));
        }
        let stream = connect_from(peer, self.front).await?;
        let response =
            send_over(stream, self.front, Method::GET, "/address/x", &headers, Bytes::new())
                .await?;
        ensure!(response.status == 403, "{lines:?}: {response:?}");
        Ok(response.text().into_owned())
    }

    async fn expect_client_behind_balancer(&self) -> anyhow::Result<()> {
        assert_eq!(self.judged(BALANCER, &[]).await?, "127.0.0.2");
        assert_eq!(self.judged(BALANCER, &["203.0.113.1"]).await?, "203.0.113.1");
        assert_eq!(self.judged(BALANCER, &["2001:db8::1"]).await?, "2001:db8::1");
        for forged in ["10.0.0.1", "10.0.0.1, 127.0.0.2", "nonsense"] {
            let line = format!("{forged}, 203.0.113.1");
            assert_eq!(self.judged(BALANCER, &[&line]).await?, "203.0.113.1");
            assert_eq!(self.judged(BALANCER, &[forged, "203.0.113.1"]).await?, "203.0.113.1");
        }
        Ok(())
    }

    async fn expect_client_behind_cdn(&self) -> anyhow::Result<()> {
        let line = "10.0.0.1, 203.0.113.1, 198.51.100.7";
        assert_eq!(self.judged(BALANCER, &[line]).await?, "203.0.113.1");
        Ok(())
    }

    async fn expect_stranger_cannot_forge(&self) -> anyhow::Result<()> {
        for line in
            ["10.0.0.1", "10.0.0.1, 127.0.0.2", "10.0.0.1, 127.0.0.3", "10.0.0.1, 198.51.100.7"]
        {
            assert_eq!(self.judged(STRANGER, &[line]).await?, "127.0.0.3", "{line}");
        }
        Ok(())
    }

    /// A load balancer passes on the headers in which a proxy describes a request to Tollgate.
    async fn expect_description_cannot_be_forged(&self) -> anyhow::Result<()> {
        for (method, path, header) in [
            (Method::GET, "/closed", ("x-forwarded-uri", "/open/x")),
            (Method::DELETE, "/files/x", ("x-forwarded-method", "GET")),
            (Method::GET, "/hosted/x", ("x-forwarded-host", "open.test")),
        ] {
            let response = self.send(method, path, &[header], Bytes::new()).await?;
            ensure!(response.status == 403, "{header:?}: {response:?}");
        }
        Ok(())
    }

    async fn expect_cache_after_check(&self) -> anyhow::Result<()> {
        for _ in 0..2 {
            let response = self.get("/orders/7", &[("x-api-key", &self.site.key)]).await?;
            ensure!(response.status == 200, "{response:?}");
        }
        let response = self.get("/orders/7", &[]).await?;
        ensure!(response.status == 401, "{response:?}");
        Ok(())
    }

    async fn expect_sites_headers(&self) -> anyhow::Result<()> {
        for (path, status) in [("/open/headers", 200), ("/orders/8", 401), ("/closed", 403)] {
            let response = self.get(path, &[("origin", ORIGIN), ("x-site", "forged")]).await?;
            ensure!(response.status == status, "{response:?}");
            ensure!(response.header("access-control-allow-origin") == Some(ORIGIN), "{response:?}");
        }
        let head = self.site.upstream.take_last()?;
        assert_eq!(single_header(&head, "x-site")?, Some("shop"));
        Ok(())
    }

    async fn expect_large_upload(&self) -> anyhow::Result<()> {
        let body = Bytes::from(vec![b'a'; 2_000_000]);
        let headers = [("x-api-key", &*self.site.key)];
        let response = self.send(Method::POST, "/orders/upload", &headers, body.clone()).await?;
        ensure!(response.status == 200, "{response:?}");
        ensure!(self.site.upstream.take_last_with_body()?.1 == body, "the body has changed");
        Ok(())
    }

    /// hyper neither sends nor receives these targets, so a 401 shows that Tollgate has read one.
    async fn expect_odd_queries(&self) -> anyhow::Result<()> {
        for query in [r#"q="a""#, "q=<b>", "q={a|b}^`", "q=a?b=/../c;d", "q=%zz%", ""] {
            let mut stream = BufReader::new(connect_from(BALANCER, self.front).await?);
            let head = format!("GET /orders/9?{query} HTTP/1.1\r\nhost: front.test\r\n\r\n");
            stream.write_all(head.as_bytes()).await?;
            let mut status = String::new();
            stream.read_line(&mut status).await?;
            ensure!(status.starts_with("HTTP/1.1 401"), "{query}: {status}");
        }
        Ok(())
    }

    async fn expect_upstreams_own_error(&self) -> anyhow::Result<()> {
        self.site.upstream.fail(100, 401);
        let response = self.get("/open/failing", &[]).await?;
        self.site.upstream.fail(0, 500);
        ensure!(response.status == 401, "{response:?}");
        Ok(())
    }

    async fn expect_renewed_session(&self) -> anyhow::Result<()> {
        let response = self.get("/account/x", &[("cookie", "session=old")]).await?;
        ensure!(response.status == 200, "{response:?}");
        ensure!(response.headers.get_all(SET_COOKIE).iter().eq(RENEWED), "{response:?}");
        let response = self.get("/open/no-session", &[]).await?;
        ensure!(!response.headers.contains_key(SET_COOKIE), "{response:?}");
        Ok(())
    }

    async fn expect_site_works(&self) -> anyhow::Result<()> {
        self.expect_description_cannot_be_forged().await.context("descriptions")?;
        self.expect_cache_after_check().await.context("cache")?;
        self.expect_sites_headers().await.context("headers")?;
        self.expect_renewed_session().await.context("cookies")?;
        self.expect_large_upload().await.context("upload")?;
        self.expect_odd_queries().await.context("queries")?;
        self.expect_upstreams_own_error().await.context("the upstream's error")
    }
}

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
    let mut site = Site::start(CDN).await?;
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
    expect_proxy_works("auth::surroundings::nginx_works_within_a_site", Kind::Nginx, nginx).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn traefik_works_within_a_site() -> anyhow::Result<()> {
    let name = "auth::surroundings::traefik_works_within_a_site";
    expect_proxy_works(name, Kind::Traefik, traefik).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn caddy_works_within_a_site() -> anyhow::Result<()> {
    expect_proxy_works("auth::surroundings::caddy_works_within_a_site", Kind::Caddy, caddy).await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn haproxy_works_within_a_site() -> anyhow::Result<()> {
    let name = "auth::surroundings::haproxy_works_within_a_site";
    expect_proxy_works(name, Kind::HaProxy, haproxy).await
}

/// The ways in which Envoy asks Tollgate.
#[derive(Clone, Copy, Debug)]
enum Filter {
    Grpc,
    Http,
    Processor,
}

/// Envoy's configuration with the recipe of a filter, a site's CORS, headers and cache, and these
/// settings in place of `use_remote_address: true`.
fn envoy_site(site: &Site, filter: Filter, settings: &Value) -> anyhow::Result<String> {
    let grpc = site.node.decide_addr();
    let upstream = site.upstream.address();
    let mut config = match filter {
        Filter::Processor => Recipe::new(&[grpc], upstream)?.0,
        Filter::Grpc | Filter::Http => {
            let is_http = matches!(filter, Filter::Http);
            yaml::document(&proxy_configs::envoy(grpc, site.node.http_addr(), upstream, is_http)?)?
        }
    };
    let listener = &mut config["static_resources"]["listeners"][0];
    let manager = &mut listener["filter_chains"][0]["filters"][0]["typed_config"];
    for (name, value) in settings.as_object().context("no settings")? {
        manager[name] = value.clone();
    }
    let type_url = |name: &str| format!("type.googleapis.com/envoy.extensions.{name}");
    let host = &mut manager["route_config"]["virtual_hosts"][0];
    host["typed_per_filter_config"]["cors"] = json!({
        "@type": type_url("filters.http.cors.v3.CorsPolicy"),
        "allow_origin_string_match": [{"exact": ORIGIN}],
    });
    let filters = manager["http_filters"].as_array_mut().context("no filters")?;
    let store = type_url("http.cache.simple_http_cache.v3.SimpleHttpCacheConfig");
    let cache = json!({
        "@type": type_url("filters.http.cache.v3.CacheConfig"),
        "typed_config": {"@type": store},
    });
    filters.insert(filters.len() - 1, json!({"name": "cache", "typed_config": cache}));
    let own_header = json!({
        "header": {"key": "x-site", "value": "shop"},
        "append_action": "OVERWRITE_IF_EXISTS_OR_ADD",
    });
    let mutation = json!({
        "@type": type_url("filters.http.header_mutation.v3.HeaderMutation"),
        "mutations": {"request_mutations": [{"append": own_header}]},
    });
    filters.insert(0, json!({"name": "site", "typed_config": mutation}));
    let cors = json!({"@type": type_url("filters.http.cors.v3.Cors")});
    filters.insert(0, json!({"name": "cors", "typed_config": cors}));
    Ok(config.to_string())
}

#[tokio::test]
async fn envoy_works_within_a_site() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("auth::surroundings::envoy_works_within_a_site")?
    else {
        return Ok(());
    };
    let site = Site::start("").await?;
    for filter in [Filter::Grpc, Filter::Http, Filter::Processor] {
        let config = envoy_site(&site, filter, &json!({"xff_num_trusted_hops": 1}))?;
        let envoy = Envoy::start_text(&binary, &config, &[]).await?;
        let visit = site.at(envoy.address());
        visit.expect_client_behind_balancer().await?;
        visit.expect_site_works().await.with_context(|| format!("{filter:?}"))?;
    }
    Ok(())
}

/// Envoy trusts no hop here, as it reports none to ext_authz under Envoy Gateway.
#[tokio::test]
async fn trusted_proxies_apply_behind_envoy() -> anyhow::Result<()> {
    let name = "auth::surroundings::trusted_proxies_apply_behind_envoy";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let site = Site::start(&format!("{BALANCER}, {CDN}")).await?;
    for (filter, settings) in [
        (Filter::Grpc, json!({})),
        (Filter::Http, json!({})),
        (Filter::Processor, json!({})),
        // Envoy's default, with which it believes any client's `X-Forwarded-For`.
        (Filter::Grpc, json!({"use_remote_address": false})),
    ] {
        let envoy = Envoy::start_text(&binary, &envoy_site(&site, filter, &settings)?, &[]).await?;
        let visit = site.at(envoy.address());
        visit.expect_client_behind_balancer().await?;
        visit.expect_client_behind_cdn().await?;
        visit.expect_stranger_cannot_forge().await?;
    }
    Ok(())
}

/// Envoy ends a silent stream after `stream_idle_timeout`, whatever the route's `timeout` is.
#[tokio::test]
async fn silent_answer_outlasts_idle_timeout() -> anyhow::Result<()> {
    let name = "auth::surroundings::silent_answer_outlasts_idle_timeout";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let site = Site::start("").await?;
    let config = envoy_site(&site, Filter::Processor, &json!({"stream_idle_timeout": "1s"}))?;
    let envoy = Envoy::start_text(&binary, &config, &[]).await?;
    let visit = site.at(envoy.address());
    site.upstream.hold(true);
    let release = async {
        let probe = async || match site.upstream.in_flight() {
            0 => Probe::NotYet("no request".to_owned()),
            _ => Probe::Ready(()),
        };
        wait::until("the forwarded request", Duration::from_secs(30), probe).await?;
        // A later request that stalls in its head gets the timeout that this one must outlast.
        let mut stalled = BufReader::new(connect_from(BALANCER, envoy.address()).await?);
        stalled.write_all(b"GET /open/stalled HTTP/1.1\r\n").await?;
        stalled.read_line(&mut String::new()).await?;
        site.upstream.hold(false);
        anyhow::Ok(())
    };
    let (response, ()) = tokio::try_join!(visit.get("/open/slow", &[]), release)?;
    ensure!(response.status == 200, "{response:?}");
    Ok(())
}
