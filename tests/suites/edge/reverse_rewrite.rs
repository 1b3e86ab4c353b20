//! Redirects and cookies follow a route's rewrite, and never lead to another host.

use ::http::{HeaderMap, HeaderName};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

const SECTIONS: &str = "authorization: {allow_path_forms: [semicolon]}
upstreams: {api: {endpoints: ['127.0.0.1:PORT'], host: api.corp.internal}}
route_defaults: {auth: none}
routes:
  - {id: app, match: {path: [/app/*, /t/:id/*]}, upstream: &up {service: api, path: /*, reverse_rewrite: true}}
  - {id: users, match: {path: /users/:id}, upstream: {<<: *up, path: /v2/people/:id}}
  - {id: pair, match: {path: /pair/:a/:b}, upstream: {<<: *up, path: /p/:a}}
  - {id: regex, match: {path: '~/re/(?<rest>.*)'}, upstream: {<<: *up, path: /v2/:rest}}
  - {id: host, match: {path: /host}, upstream: {service: api, reverse_rewrite: true}}
  - {id: plain, match: {path: /plain/*}, upstream: {service: api, path: /*}}
  - {id: root, match: {path: /*}, upstream: {<<: *up, path: /v2/*}}
";

/// Each case has the client's path, the upstream's value, and the client's value if that differs.
async fn expect(name: &'static str, cases: &[(&str, &str, &str)]) -> anyhow::Result<()> {
    let api = Upstream::start().await?;
    let with_port = |text: &str| text.replace("PORT", &api.address().port().to_string());
    let node = Tollgate::builder().edge("").sections(&with_port(SECTIONS)).start().await?;
    for &(path, sent, expected) in cases {
        let line = (HeaderName::from_static(name), with_port(sent).into_bytes().try_into()?);
        api.set_headers(HeaderMap::from_iter([line.clone(), line]));
        let response = http::get(node.edge_addr()?, path, &[("host", "shop.test")]).await?;
        let found: Vec<_> = response.headers.get_all(name).iter().collect();
        assert_eq!(found, [if expected.is_empty() { sent } else { expected }; 2], "{path} {sent}");
        assert_eq!(api.take_last()?.headers.contains_key("x-forwarded-prefix"), path == "/plain");
    }
    Ok(())
}

#[tokio::test]
async fn urls_get_the_public_path() -> anyhow::Result<()> {
    let cases = [
        ("/app/a", "/login?next=http://a/b#c", "/app/login?next=http://a/b#c"),
        ("/app/a/", "/app/ä", "/app/app/ä"),
        ("/app", "./graph", "/app/graph"),
        ("/app/a/b", "../../c", "/app/c"),
        ("/app", "HTTP://API.corp.internal:80?a", "/app/?a"),
        ("/app", "//127.0.0.1:PORT/a", "/app/a"),
        ("/app", "http://shop.test:PORT/a/", "/app/a/"),
        ("/app", "https://shop.test/a", "https://shop.test/app/a"),
        ("/t/7/a", "/b", "/t/7/b"),
        ("/users/7/", "/v2/people/8", "/users/8"),
        ("/pair/1/1", "/p/1?a", "/pair/1/1?a"),
        ("/pair/1/1", "/p/2", ""),
        ("/re/a/b/", "/v2/c", "/re/c"),
        ("/re/", "/v2/c", "/re/c"),
        ("/host", "https://api.corp.internal/a", "/a"),
        ("/a", "/v2", "/"),
        ("/a", "/v22", ""),
        ("/app", "?page=2", ""),
        ("/plain", "/login", ""),
    ];
    expect("location", &cases).await?;
    expect("content-location", &cases[..1]).await
}

#[tokio::test]
async fn no_url_changes_its_site() -> anyhow::Result<()> {
    let urls = [
        "/v2//other.test",
        "/v2/\\other.test",
        "/v2/\t/other.test",
        ".//other.test",
        "//other.test/v2/a",
        "http://api.corp.internal/v2//other.test",
        "http://api.corp.internal.other.test/v2/a",
        "http://api.corp.internal:80@other.test/v2/a",
        "http://127.0.0.1:1/v2/a",
        "app:/v2/a",
    ];
    expect("location", &urls.map(|url| ("/a", url, ""))).await
}

#[tokio::test]
async fn refresh_keeps_its_form() -> anyhow::Result<()> {
    let cases = [
        ("/app", "5", ""),
        ("/app", "0;url=/a", "0;url=/app/a"),
        ("/app", "0 ; URL = '/a'", "0 ; URL = '/app/a'"),
        ("/app", "0, /a", "0, /app/a"),
    ];
    expect("refresh", &cases).await
}

#[tokio::test]
async fn cookies_get_the_public_scope() -> anyhow::Result<()> {
    let cases = [
        ("/app", "path=/; Path=/; Secure", "path=/; Path=/app; Secure"),
        ("/app", "a=1;path = /b/;Domain=.Corp.internal", "a=1;path =/app/b/"),
        ("/app", "a=1; Domain=shop.test; Path=", ""),
        ("/app", "a=1; Domain=orp.internal", ""),
        ("/app", "__Host-a=1; Path=/; Secure", ""),
        ("/users/7", "a=1; Path=/v2", "a=1; Path=/users"),
        ("/users/7", "a=1; Path=/", ""),
        ("/a", "a=1; Path=/v2/", "a=1; Path=/"),
        ("/t/7;Domain=test/a", "a=1; Path=/", "a=1; Path=/t/7%3BDomain=test"),
    ];
    expect("set-cookie", &cases).await
}
