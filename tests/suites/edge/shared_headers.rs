//! One route's identity header is reserved on every route that can reach its upstream.

use anyhow::ensure;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::standalone::{StandaloneEdge, config_dir_with};

/// Each route's name and keys, and the `x-org` that its upstream gets.
const ROUTES: [(&str, &str, &[&str]); 13] = [
    ("apart", "upstream: other", &["forged"]),
    ("same", "upstream: shop", &[]),
    ("alias", "upstream: alias", &[]),
    ("named", "upstream: {service: other, fallback: {service: named}}", &[]),
    ("variable", "upstream: variable", &[]),
    ("split", "upstream: {split: [{service: other, weight: 1}, {service: shop, weight: 0}]}", &[]),
    ("rollout", "upstream: other", &[]),
    ("fallback", "upstream: {service: other, fallback: {service: shop}}", &[]),
    ("mirror", "upstream: {service: other, mirror: {service: down}}", &[]),
    ("leg", "compose: {requests: [{name: a, service: shop, path: /}]}", &[]),
    ("set", "upstream: shop, request_headers: {set: {X-Org: public}}", &["public"]),
    ("add", "upstream: shop, request_headers: {add: {x-org: public}}", &["public"]),
    ("rename", "upstream: shop, request_headers: {rename: {x-own: x-org}}", &[]),
];

#[tokio::test]
async fn name_is_reserved_for_its_upstream() -> anyhow::Result<()> {
    let upstreams = [Upstream::start().await?, Upstream::start().await?];
    upstreams.iter().for_each(|upstream| upstream.set_body("{}"));
    let [shop, other] = upstreams.each_ref().map(Upstream::address);
    let down = HeldPort::any()?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, shop.to_string())?;
    let routes = ROUTES.map(|(id, keys, _)| {
        format!("  - {{id: {id}, match: {{path: /{id}}}, auth: none, {keys}}}")
    });
    let sections = format!(
        "providers: {{keys: {{api_key: {{}}}}}}
rollouts: {{next: {{routes: [rollout], from: other, to: shop}}}}
routes:
  - id: orders
    match: {{path: /orders}}
    auth: keys
    upstream: {{service: shop, mirror: {{service: down}}}}
    identity_headers: {{X_Org: identity.client}}
  - {{id: team, match: {{path: /team}}, auth: keys, identity_headers: {{x-team: identity.client}}}}
  - {{id: proxied, match: {{path: /proxied}}, auth: none}}
{routes}
upstreams:
  shop: {{endpoints: ['{shop}']}}
  other: {{endpoints: ['{other}']}}
  down: {{endpoints: ['{down}']}}
  alias: {{endpoints: ['http://LocalHost:{port}/']}}
  named: {{endpoints: ['shop.localhost:{port}']}}
  variable: {{endpoints: ['${{file:{file}}}']}}
",
        routes = routes.join("\n"),
        down = down.address()?,
        file = file.path().display(),
        port = shop.port(),
    );
    let proxies = "forward_auth: {proxies: [127.0.0.1]}";
    let node = Tollgate::builder().http(proxies).edge("").sections(&sections).start().await?;
    let dir = config_dir_with(node.decide_addr(), &sections)?;
    let standalone = StandaloneEdge::start(&dir, &[]).await?;
    let forged = ["X-Org", "x.org", "x-own", "x-team"].map(|name| (name, "forged"));
    for edge in [node.edge_addr()?, standalone.address] {
        for (id, _, expected) in ROUTES {
            let response = http::get(edge, &format!("/{id}"), &forged).await?;
            ensure!(response.status == 200, "{id}: {response:?}");
            let sent = upstreams[0].take_last().or_else(|_| upstreams[1].take_last())?.headers;
            ensure!(sent.get_all("x-org").iter().eq(expected), "{id}: {sent:?}");
            ensure!(sent.contains_key("x.org") == (id == "apart"), "{id}: {sent:?}");
            ensure!(!sent.contains_key("x-team"), "{id}: {sent:?}");
        }
    }
    for (name, status) in [("x-own", 200), ("x-org", 400), ("X_Team", 400)] {
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", "/proxied"),
            (name, "forged"),
        ];
        let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
        ensure!(response.status == status, "{name}: {response:?}");
    }
    Ok(())
}
