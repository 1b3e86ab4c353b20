//! Tests of the warnings about settings without effect.

use std::path::Path;

use crate::Config;
use crate::validate::testing::{assert_issues, errors_in};

const PROVIDER: &str = "providers: {p: {jwt: {issuer: 'https://idp.example/{tenantid}', tenants: [acme], audiences: [a]}}}\n";

fn warned(text: &str) -> Vec<String> {
    let config = Config::parse("t.yaml", &format!("{PROVIDER}{text}"), Path::new("")).unwrap();
    config.warnings.into_iter().map(|warning| warning.path).collect()
}

#[test]
fn revocation_needs_a_known_issuer() {
    let text = "authorization: {revoked: [\
        {issuer: 'https://idp.example/acme', user: u, issued_before: 1790000000}, \
        {issuer: 'https://idp.example/bolt', user: u, issued_before: 1790000000000}]}";
    assert_eq!(warned(text), ["authorization.revoked[1].issued_before"]);
    let misspelled = format!("{PROVIDER}{}", text.replace("bolt", "bolt/"));
    assert_issues(&errors_in(&misspelled), &["authorization.revoked[1].issuer"]);
}

#[test]
fn forwarding_keys_of_nodes_get_warnings() {
    let text = "listeners: {edge: {address: '127.0.0.1:8000', decision_service: n}}
upstreams: {n: {endpoints: ['127.0.0.1:1'], protocol: http2, retries: 0, max_connection_age: off}}";
    let mut paths = warned(text);
    paths.retain(|path| path.starts_with("upstreams"));
    assert_eq!(paths, ["upstreams.n.retries"]);
}

#[test]
fn response_headers_without_an_edge_get_a_warning() {
    let text = "route_defaults: {response_headers: {set: {a: b}}}\nroutes: [{id: a, auth: p}]";
    assert!(matches!(&warned(text)[..], [path] if path.ends_with(".response_headers")));
}

#[test]
fn unknown_tier_gets_a_warning() {
    let optional = "requirements: {r: {any: [p], allow_missing: true, anonymous_tier: free}}";
    assert_eq!(warned(optional), [""; 0]);
    assert_eq!(warned(&format!("{optional}\ntiers: {{free: {{}}}}")), [""; 0]);
    let expected = ["requirements.r.anonymous_tier"];
    assert_eq!(warned(&format!("{optional}\ntiers: {{Free: {{}}}}")), expected);
}

#[test]
fn unservable_route_gets_a_warning() {
    let (forward, only_edge) = (
        "upstream: {service: s}",
        "listeners: {grpc: {address: 'off'}, http: {address: 'off'}, edge: {address: '[::]:80'}}",
    );
    for (keys, expected) in [
        (String::new(), "routes[0]"),
        (format!("match: {{methods: [TRACE]}}, {forward}"), "routes[0].match.methods"),
        (format!("match: {{methods: [TRACE, GET], path: '~a?/b'}}, {forward}"), ""),
        (format!("match: {{path: '~^api/.*'}}, {forward}"), "routes[0].match.path"),
        (
            "direct_response: {}, cors: {origins: ['https://a:65536']}".into(),
            "routes[0].cors.origins[0]",
        ),
        ("direct_response: {}, request_headers: {set: {a: b}}".into(), "routes[0].request_headers"),
        (
            format!("request_headers: {{set: {{X-User-Id: b, x-auth-key: c}}}}, {forward}"),
            "routes[0].request_headers.set.X-User-Id",
        ),
    ] {
        let text = format!(
            "{only_edge}\nupstreams: {{s: {{endpoints: ['s:1']}}}}\n\
             routes: [{{id: a, auth: none, {keys}}}]"
        );
        assert_eq!(warned(&text).join(" "), expected, "{keys}");
    }
}

#[test]
fn unreachable_endpoint_gets_a_warning() {
    let text = "listeners: {edge: {address: '0.0.0.0:80'}}\n\
        upstreams: {s: {endpoints: [':81', '127.0.0.1:80', '10.0.0.1:80', '127.0.0.1:81']}}";
    assert_eq!(warned(text), ["upstreams.s.endpoints[0]", "upstreams.s.endpoints[1]"]);
}

#[test]
fn empty_audience_gets_a_warning() {
    let config = Config::parse("t.yaml", &PROVIDER.replace("[a]", "['']"), Path::new(""));
    assert_eq!(config.unwrap().warnings[0].path, "providers.p.jwt.audiences[0]");
}

#[test]
fn public_route_needing_identity_warns() {
    let text = "upstreams: {s: {endpoints: ['s:1']}}\n\
        routes: [{id: a, auth: none, scopes: [read], allow: \"'a' in identity.roles\", \
        compose: {requests: [{name: me, service: s, path: '/users/{identity.user}'}]}}]";
    assert_eq!(
        warned(text),
        ["routes[0].scopes", "routes[0].allow", "routes[0].compose.requests[0].path"]
    );
    assert_eq!(warned(&text.replace("none", "p")), [""; 0]);
}

#[test]
fn unusable_endpoint_gets_a_warning() {
    for endpoint in ["127.0.0.1:80", "http://LOCALHOST", ":81"] {
        let text = format!(
            "listeners: {{edge: {{address: ':80'}}}}\nupstreams: {{s: {{endpoints: ['{endpoint}']}}}}"
        );
        assert_eq!(warned(&text), ["upstreams.s.endpoints[0]"], "{endpoint}");
    }
    assert_eq!(warned("agent: {nodes: [':81'], tls: {}}"), ["agent.nodes[0]"]);
}

#[test]
fn private_jwks_address_gets_a_warning() {
    for (keys, count) in [
        ("url: 'https://127.0.0.1/k'", 1),
        ("url: 'https://localhost/k'", 1),
        ("url: 'https://[fd00::1]/k', private_networks: true", 0),
        ("url: 'https://idp.example/k'", 0),
    ] {
        let text =
            format!("providers: {{p: {{jwt: {{issuer: i, audiences: a, keys: {{{keys}}}}}}}}}");
        let config = Config::parse("t.yaml", &text, Path::new("")).unwrap();
        assert_eq!(config.warnings.len(), count, "{keys}");
    }
}

#[test]
fn header_that_a_host_name_reserves_gets_a_warning() {
    for (own, other, is_warned) in [
        ("shop:8080", "shop.prod.svc:8080", true),
        ("shop:8080", "10.0.0.1:8080", true),
        ("10.0.0.1:8080", "shop:8080", true),
        ("http://shop", "https://shop.example", true),
        ("shop:8080", "Shop:8080", false),
        ("shop:8080", "news:8081", false),
        ("10.0.0.1:8080", "10.0.0.2:8080", false),
    ] {
        let text = format!(
            "listeners: {{edge: {{address: '127.0.0.1:0'}}}}
upstreams: {{a: {{endpoints: ['{own}']}}, b: {{endpoints: ['{other}']}}}}
routes:
  - {{id: a, match: {{path: /a}}, auth: p, upstream: a, identity_headers: {{x-org: claims.org}}}}
  - {{id: b, match: {{path: /b}}, auth: none, upstream: b}}
"
        );
        let expected = Vec::from_iter(is_warned.then_some("routes[0].identity_headers.x-org"));
        assert_eq!(warned(&text), expected, "{own} {other}");
        assert_eq!(warned(&(text + "authorization: {reserved_headers: [x-org]}")), [""; 0]);
    }
}
