//! The cookies that an `http` provider's service sets when it allows a request.

use std::net::SocketAddr;
use std::time::Duration;

use ::http::header::{CACHE_CONTROL, SET_COOKIE};
use ::http::{HeaderMap, Method};
use anyhow::ensure;
use serde_json::json;
use tollgate_tests::envoy::{Envoy, binary_or_skip};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::http::{self, HttpResponse};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::session_service::SessionService;
use crate::edge::standalone::{StandaloneEdge, config_dir_with};
use crate::holds::ext_proc::Recipe;

struct Fixture {
    _service: SessionService,
    upstream: Upstream,
    node: Tollgate,
    sections: String,
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let service = SessionService::start().await?;
        let upstream = Upstream::start().await?;
        upstream.set_headers(HeaderMap::from_iter([
            (SET_COOKIE, "theme=dark".parse()?),
            (CACHE_CONTROL, "public, max-age=60".parse()?),
        ]));
        let sections = format!(
            r#"providers:
  sessions: {{http: {{url: 'http://{}/', from: [{{cookie: sid}}], claims: {{user: 'header:x-user'}}, cache: 1h}}}}
authorization: {{path_suffixes: false, log: all}}
routes:
  - {{id: body, match: {{path: /body}}, auth: sessions, allow: "request.body['/n'] == 1", upstream: shop}}
  - {{id: closed, match: {{path: /closed}}, auth: sessions, allow: "'admin' in identity.roles", upstream: shop}}
  - {{id: plain, match: {{path: /plain}}, auth: sessions, upstream: shop}}
upstreams:
  shop: {{endpoints: ['{}']}}
"#,
            service.address,
            upstream.address()
        );
        let node = Tollgate::builder().edge("").http("forward_auth: {proxies: [127.0.0.1]}");
        let node = node.sections(&sections).start().await?;
        Ok(Self { _service: service, upstream, node, sections })
    }
}

fn cookies(response: &HttpResponse) -> Vec<&str> {
    response.headers.get_all(SET_COOKIE).iter().filter_map(|line| line.to_str().ok()).collect()
}

/// Checks that a new session gets its cookies once, also if its request is screened or denied.
async fn check_renewals(name: &str, proxy: SocketAddr, is_edge: bool) -> anyhow::Result<()> {
    for (route, status) in [("plain", 200), ("body", 200), ("closed", 403)] {
        let session = format!("aging-{name}-{route}");
        let cookie = format!("sid={session}");
        let headers = [("cookie", &*cookie), ("content-type", "application/json")];
        let path = format!("/{route}");
        let send = || http::send(proxy, Method::POST, &path, &headers, r#"{"n": 1}"#.into());
        let of_upstream = if status == 200 { vec!["theme=dark"] } else { Vec::new() };
        let renewed = format!("sid=new-{session}");
        let of_service = vec![&*renewed, "part=2; Path=/"];
        let expected = if is_edge {
            [of_service, of_upstream.clone()].concat()
        } else {
            [of_upstream.clone(), of_service].concat()
        };
        let first = send().await?;
        assert_eq!((first.status.as_u16(), cookies(&first)), (status, expected), "{session}");
        let control = first.header("cache-control").unwrap_or_default();
        let is_shared =
            control.contains("public") || !control.contains("private") && control != "no-store";
        ensure!(status != 200 || !is_shared, "{session}: {first:?}");
        assert_eq!(cookies(&send().await?), of_upstream, "{session}");
    }
    Ok(())
}

#[tokio::test]
async fn edges_pass_a_renewed_session_on_once() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    let dir = config_dir_with(it.node.decide_addr(), &it.sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    check_renewals("own", it.node.edge_addr()?, true).await?;
    check_renewals("standalone", standalone.address, true).await
}

#[tokio::test]
async fn envoy_passes_a_renewed_session_on_once() -> anyhow::Result<()> {
    let name = "auth::service_cookies::envoy_passes_a_renewed_session_on_once";
    let Some(binary) = binary_or_skip(name)? else { return Ok(()) };
    let it = Fixture::start().await?;
    let node = it.node.decide_addr();
    let upstream = it.upstream.address();
    let with_request_body = Some(json!({"max_request_bytes": 1024, "pack_as_bytes": true}));
    let filter = ExtAuthz { with_request_body, ..ExtAuthz::default() };
    let bootstrap = Bootstrap::new(node, upstream, "none").with_timeout(Duration::from_secs(20));
    let envoy = Envoy::start(&binary, &bootstrap.ext_authz(filter)).await?;
    check_renewals("authz", envoy.address(), false).await?;
    let recipe = Recipe::new(&[node], upstream)?.0.to_string();
    let envoy = Envoy::start_text(&binary, &recipe, &[]).await?;
    check_renewals("proc", envoy.address(), false).await
}

#[tokio::test]
async fn forward_auth_gets_cookies_in_the_form_that_its_proxy_copies() -> anyhow::Result<()> {
    let it = Fixture::start().await?;
    // The last two are the numbers of `Set-Cookie` lines, and of numbered headers.
    let cases = [
        ("forward", "/plain", "", 2, 0),
        ("forward", "/plain", "4", 0, 2),
        ("forward", "/closed", "4", 2, 0),
        ("nginx", "/plain", "", 0, 0),
        ("nginx", "/plain", "1", 0, 0),
        ("nginx", "/plain", "2", 0, 2),
        ("nginx", "/closed", "2", 0, 2),
    ];
    for (case, (kind, path, copied, lines, numbered)) in cases.into_iter().enumerate() {
        let cookie = format!("sid=aging-{case}");
        let headers = [
            ("cookie", &*cookie),
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", path),
            ("x-tollgate-cookies", copied),
        ];
        let response = http::get(it.node.http_addr(), &format!("/auth/{kind}"), &headers).await?;
        let renewed = format!("sid=new-aging-{case}");
        let expected = [&*renewed, "part=2; Path=/"];
        assert_eq!(cookies(&response), expected[..lines], "{case}");
        let found = [1, 2].map(|number| response.header(&format!("x-tollgate-cookie-{number}")));
        assert_eq!(Vec::from_iter(found.into_iter().flatten()), expected[..numbered], "{case}");
    }
    Ok(())
}
