//! A shared cache in front of the edge never gives one caller's response to another.

use std::net::SocketAddr;
use std::path::Path;

use ::http::{HeaderMap, HeaderName, HeaderValue};
use anyhow::ensure;
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::proxy::{Kind, NGINX_IN_FOREGROUND, Proxy, file};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

type Header = (&'static str, &'static str);

const PUBLIC: Header = ("cache-control", "public, max-age=600");
const FUTURE: &str = "Fri, 01 Jan 2100 00:00:00 GMT";
const PAST: &str = "Sat, 01 Jan 2000 00:00:00 GMT";

/// Each route's id, which is also its path, and its further keys.
const ROUTES: [(&str, &str); 13] = [
    ("plain", ""),
    ("body", "response_body: {set: {/user: '{identity.user}'}}"),
    ("query", "request_query: {set: {user: '{claims.sub}'}}"),
    ("header", "response_headers: {set: {x-ip: '{client_ip}'}}"),
    ("edit", "request_headers: {set: {x-ip: '{client_ip}'}}"),
    ("error", "response_status: {200: 404}, error_format: {body: {ip: '{client_ip}'}}"),
    ("aged", "response_headers: {set: {cache-control: max-age=600}}"),
    ("shared", "response_headers: {set: {cache-control: 'public, max-age=600'}}"),
    ("cors", "cors: {origins: ['https://shop.example']}"),
    ("added", "response_headers: {add: {vary: accept}}"),
    ("vary", "response_headers: {set: {vary: x-user-id}}"),
    (
        "forced",
        "response_body: {set: {/u: '{identity.user}'}}, \
         response_headers: {set: {cache-control: 'public, max-age=600', x-accel-expires: '600'}}",
    ),
    ("kept", "response_body: {set: {/user: '{identity.user}'}}, cache_headers: keep"),
];

struct Fixture {
    upstream: Upstream,
    issuer: Issuer,
    sections: String,
    node: Tollgate,
}

impl Fixture {
    async fn start() -> anyhow::Result<Self> {
        let (upstream, issuer) = (Upstream::start().await?, Issuer::new("k")?);
        upstream.set_body("{}");
        let routes = ROUTES.map(|(id, keys)| {
            format!(
                "  - {{id: {id}, match: {{path: /{id}}}, auth: people, \
                 upstream: {{service: there}}, {keys}}}\n"
            )
        });
        let sections = format!(
            "providers:
  people: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], claims: {{user: [name]}}, keys: {{inline: '{}'}}}}}}
requirements: {{optional: {{any: [people], allow_missing: true}}}}
routes:
{}  - {{id: open, match: {{path: /open/*}}, auth: none, direct_response: {{}}}}
  - {{id: optional, match: {{path: /optional}}, auth: optional, upstream: {{service: there}}}}
  - {{id: lan, match: {{path: /lan, client_ips: [127.0.0.0/8]}}, auth: none, upstream: {{service: there}}}}
  - {{id: policy, match: {{path: /policy}}, auth: none, allow: '\"x-team\" in request.headers', upstream: {{service: there}}}}
  - {{id: team, match: {{path: /team, headers: {{x-team: '*'}}}}, auth: none, upstream: {{service: there}}}}
  - id: page
    match: {{path: /page}}
    auth: people
    response_headers: {{set: {{cache-control: 's-maxage=600'}}}}
    compose: {{requests: [{{name: me, service: there, path: '/users/{{identity.user}}'}}]}}
upstreams:
  there: {{endpoints: ['{}']}}
",
            issuer.keys()?,
            routes.concat(),
            upstream.address()
        );
        let node = Tollgate::builder().edge("").sections(&sections).start().await?;
        Ok(Self { upstream, issuer, sections, node })
    }

    fn respond_with(&self, headers: &[Header]) {
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        self.upstream.set_headers(headers.collect::<HeaderMap>());
    }

    fn bearer(&self, user: &str) -> anyhow::Result<String> {
        Ok(format!("Bearer {}", self.issuer.token(user, &json!({"name": user}))?))
    }
}

async fn caching_nginx(program: &Path, edge: SocketAddr) -> anyhow::Result<Proxy> {
    let started = Proxy::start(program, |dir, address| {
        let text = format!(
            "{NGINX_IN_FOREGROUND} pid nginx.pid; error_log stderr;
events {{}}
http {{
access_log off;
client_body_temp_path t1; proxy_temp_path t2; fastcgi_temp_path t3; uwsgi_temp_path t4; scgi_temp_path t5;
proxy_cache_path cache keys_zone=shared:1m;
server {{
listen {address};
location / {{ proxy_pass http://{edge}; proxy_cache shared; add_header x-cache $upstream_cache_status always; }}
}}
}}"
        );
        let config = file(dir, "nginx.conf", &text)?;
        Ok(vec!["-p".into(), dir.path().display().to_string(), "-c".into(), config])
    });
    started.await
}

#[tokio::test]
#[ignore = "`cargo xtask interop` runs it"]
async fn nginx_shares_only_shared_responses() -> anyhow::Result<()> {
    let name = "edge::shared_caches::nginx_shares_only_shared_responses";
    let Some(program) = Kind::Nginx.or_skip(name) else { return Ok(()) };
    let fixture = Fixture::start().await?;
    let dir = config_dir_with(fixture.node.decide_addr(), &fixture.sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let accel = ("x-accel-expires", "600");
    let cases: [(_, &[Header], _); 25] = [
        ("plain", &[PUBLIC], true),
        ("plain", &[PUBLIC, ("vary", "Accept-Encoding")], true),
        ("kept", &[PUBLIC], true),
        ("shared", &[], true),
        ("aged", &[], false),
        ("cors", &[PUBLIC, ("vary", "x-team")], false),
        ("added", &[PUBLIC, ("vary", "x-team")], false),
        ("policy", &[("cache-control", "max-age=600")], false),
        ("plain", &[("cache-control", "max-age=600")], false),
        ("plain", &[accel], false),
        ("plain", &[("expires", FUTURE)], false),
        ("plain", &[PUBLIC, ("vary", "Accept, X-User-Id")], false),
        ("plain", &[PUBLIC, ("vary", "accept"), ("vary", "x-client-tier")], false),
        ("plain", &[PUBLIC, ("vary", "X-Real-IP")], false),
        ("edit", &[PUBLIC, ("vary", "x-ip")], false),
        ("vary", &[PUBLIC], false),
        ("body", &[PUBLIC], false),
        ("body", &[accel, ("expires", FUTURE), PUBLIC], false),
        ("query", &[PUBLIC], false),
        ("header", &[PUBLIC], false),
        ("error", &[PUBLIC], false),
        ("forced", &[], false),
        ("page", &[], false),
        ("lan", &[("cache-control", "max-age=600")], false),
        ("team", &[PUBLIC], false),
    ];
    for edge in [fixture.node.edge_addr()?, standalone.address] {
        let nginx = caching_nginx(&program, edge).await?;
        for (at, (route, headers, is_shared)) in cases.into_iter().enumerate() {
            fixture.respond_with(headers);
            for (user, is_hit) in [("alice", false), ("bob", is_shared)] {
                let request = [("authorization", &*fixture.bearer(user)?), ("x-team", user)];
                let response = nginx.get(&format!("/{route}?case={at}"), &request).await?;
                let context = format!("{route} {headers:?} {user}: {response:?}");
                ensure!(response.status == if route == "error" { 404 } else { 200 }, "{context}");
                ensure!((response.header("x-cache") == Some("HIT")) == is_hit, "{context}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn personal_response_shares_no_validator() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let validators = [("etag", "\"v1\""), ("last-modified", PAST)];
    let targeted = ["cdn-cache-control", "akamai-cache-control", "surrogate-control"];
    let targeted = targeted.map(|name| (name, "max-age=600"));
    fixture.respond_with(&[&[PUBLIC][..], &validators, &targeted].concat());
    let bearer = fixture.bearer("alice")?;
    let request =
        [("authorization", &*bearer), ("if-none-match", "\"v1\""), ("if-modified-since", PAST)];
    for (path, is_personal, has_validators) in
        [("/body", true, false), ("/query", true, true), ("/plain", false, true)]
    {
        let response = http::get(fixture.node.edge_addr()?, path, &request).await?;
        let control = if is_personal { "private, max-age=600" } else { PUBLIC.1 };
        ensure!(response.header("cache-control") == Some(control), "{response:?}");
        let has = |(name, _): &Header| response.header(name).is_some();
        ensure!(validators.iter().all(|it| has(it) == has_validators), "{response:?}");
        ensure!(targeted.iter().all(|it| has(it) != is_personal), "{response:?}");
        let sent = fixture.upstream.take_last()?.headers;
        for name in ["if-none-match", "if-modified-since"] {
            ensure!(sent.contains_key(name) != is_personal, "{path}: {sent:?}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn token_without_user_is_private() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    let dir = config_dir_with(fixture.node.decide_addr(), &fixture.sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let bearer = format!("Bearer {}", fixture.issuer.token("alice", &json!({}))?);
    for edge in [fixture.node.edge_addr()?, standalone.address] {
        let response = http::get(edge, "/plain", &[("authorization", &bearer)]).await?;
        ensure!(response.status == 200, "{response:?}");
        ensure!(response.header("cache-control") == Some("private"), "{response:?}");
    }
    Ok(())
}

/// The nginx of these tests reads all lines, unlike Debian 12's.
#[tokio::test]
async fn added_vary_joins_the_upstreams() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    fixture.respond_with(&[PUBLIC, ("vary", "accept-language")]);
    let request = [("authorization", &*fixture.bearer("alice")?), ("x-team", "a")];
    for (path, added) in [("/cors", "origin"), ("/added", "accept"), ("/team", "x-team")] {
        let response = http::get(fixture.node.edge_addr()?, path, &request).await?;
        let expected = format!("accept-language, {added}");
        ensure!(response.header("vary") == Some(&*expected), "{response:?}");
    }
    Ok(())
}

/// A cache would give it to authenticated callers too.
#[tokio::test]
async fn anonymous_response_on_optional_route_is_private() -> anyhow::Result<()> {
    let fixture = Fixture::start().await?;
    fixture.respond_with(&[("cache-control", "max-age=600")]);
    let response = http::get(fixture.node.edge_addr()?, "/optional", &[]).await?;
    ensure!(response.header("cache-control") == Some("private, max-age=600"), "{response:?}");
    Ok(())
}
