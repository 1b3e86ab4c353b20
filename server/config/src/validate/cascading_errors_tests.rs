//! One mistake gives one error at its own position: follow-on errors are suppressed, unrelated ones
//! are not.

use crate::validate::testing::{assert_issues, errors_in};
use crate::*;

/// A valid file with every usual kind of cross-reference.
const VALID: &str = "\
listeners:
  http: {address: '127.0.0.1:1'}
  edge:
    address: '127.0.0.1:2'
    trusted_proxies: [10.0.0.1]
    client_address_from: forwarded
    additional_addresses: [{address: '127.0.0.1:3', proxy_protocol: true}]
limits:
  plan: {by: [client], rate: 100/m}
  login: {by: [ip], limit: 5, window: 1m}
tiers:
  gold: {plan: 1000/m}
providers:
  corp: {jwt: {issuer: 'https://idp.example', audiences: [api], claims: {user_prefix: '', client_prefix: ''}}}
  keys: {api_key: {from: [{header: x-key}]}}
  mesh: {certificate: {trust: ['spiffe://a/'], from: xfcc, proxies: [10.0.0.1]}}
requirements:
  either: {any: [corp, keys]}
  both: {all: [either, mesh]}
upstreams:
  shop: {endpoints: ['127.0.0.1:4'], load_balancing: hash, hash_by: x-user}
  nodes: {endpoints: ['127.0.0.1:5'], protocol: http2, health_check: {type: grpc}}
routes:
  - {id: login, match: {path: /login}, auth: none, limits: [login], upstream: {service: shop}}
  - id: orders
    match: {path: '/orders/:id'}
    auth: either
    limits: [plan]
    tiers: {gold: {plan: 50/m}}
    upstream: {service: shop, path: '/v2/:id'}
  - {id: rpc, match: {path: '/rpc/*'}, auth: both, upstream: {service: nodes}}
  - {id: old, match: {path: /old}, auth: corp, redirect: {path: /new}}
  - {id: rest, auth: deny}
";

/// The paths of the errors, in file order.
fn error_paths(text: &str) -> Vec<String> {
    match Config::parse("t.yaml", text, Path::new("")) {
        Ok(_) => Vec::new(),
        Err(report) => report.issues().iter().map(|issue| issue.path.clone()).collect(),
    }
}

#[test]
fn follow_on_errors_are_suppressed() {
    assert_eq!(error_paths(VALID), [""; 0]);
    for (valid, mistake, path) in [
        ("issuer: 'https://idp.example', ", "", "providers.corp.jwt.issuer"),
        ("issuer: 'https://idp.example'", "issuer: ''", "providers.corp.jwt.issuer"),
        ("issuer:", "isuer:", "providers.corp.jwt.isuer"),
        ("jwt: {", "jwtt: {", "providers.corp.jwtt"),
        ("audiences: [api]", "audiences: {a: b}", "providers.corp.jwt.audiences"),
        ("audiences: [api]", "audiences: [[]]", "providers.corp.jwt.audiences[0]"),
        ("{header: x-key}", "{haeder: x-key}", "providers.keys.api_key.from[0].haeder"),
        ("trust: ['spiffe://a/'], ", "", "providers.mesh.certificate.trust"),
        ("from: xfcc", "from: xfc", "providers.mesh.certificate.from"),
        ("{any: [corp, keys]}", "{ayn: [corp, keys]}", "requirements.either.ayn"),
        ("{any: [corp, keys]}", "{}", "requirements.either"),
        ("requirements:", "requirement:", "requirement"),
        ("upstreams:", "upstream:", "upstream"),
        ("endpoints: ['127.0.0.1:4']", "endpoints: {a: b}", "upstreams.shop.endpoints"),
        ("load_balancing: hash", "load_balancing: hsah", "upstreams.shop.load_balancing"),
        ("protocol: http2", "protocol: h2", "upstreams.nodes.protocol"),
        ("limits:\n", "limit:\n", "limit"),
        ("rate: 100/m", "rate: often", "limits.plan.rate"),
        ("rate: 100/m", "rat: 100/m", "limits.plan.rat"),
        ("window: 1m", "windw: 1m", "limits.login.windw"),
        ("gold: {plan: 50/m}", "gold: {plan: 50/s}", "routes[1].tiers.gold.plan"),
        (
            "trusted_proxies: [10.0.0.1]",
            "trusted_proxies: {a: b}",
            "listeners.edge.trusted_proxies",
        ),
        ("'127.0.0.1:2'", "[2]", "listeners.edge.address"),
        ("id: orders", "idd: orders", "routes[1].idd"),
        ("match: {path: '/orders/:id'}", "macth: {path: '/orders/:id'}", "routes[1].macth"),
        ("{path: '/rpc/*'}", "{path: [rpc]}", "routes[2].match.path[0]"),
        ("{path: /old}", "{path: '/*', hosts: ['a:1']}", "routes[3].match.hosts[0]"),
        ("limits: [plan]", "limits: [[]]", "routes[1].limits[0]"),
        ("redirect: {path: /new}", "redirect: {paht: /new}", "routes[3].redirect.paht"),
    ] {
        assert!(VALID.contains(valid), "{valid}");
        assert_eq!(error_paths(&VALID.replacen(valid, mistake, 1)), [path], "{mistake}");
    }
}

#[test]
fn invalid_member_keeps_cluster_size() {
    let text = "\
cluster:
  node: a
  data_dir: data
  durability: disk
  secret: [5]
  members:
    a: {address: '127.0.0.1:1'}
    b: {address: '127.0.0.1:2'}
    c: {address: '127.0.0.1:3'}
";
    let secret = "cluster.secret";
    assert_eq!(error_paths(text), [secret]);
    for (valid, mistake, path) in [
        ("data_dir: data", "data_dri: data", "cluster.data_dri"),
        ("a: {address: '127.0.0.1:1'}", "a: 127.0.0.1:1", "cluster.members.a"),
        ("{address: '127.0.0.1:3'}", "{adress: '127.0.0.1:3'}", "cluster.members.c.adress"),
        ("members:", "member:", "cluster.member"),
    ] {
        let found = error_paths(&text.replacen(valid, mistake, 1));
        let mut expected = [secret, path];
        if path.contains("data") {
            expected.reverse();
        }
        assert_eq!(found, expected, "{mistake}");
    }
}

#[test]
fn invalid_element_keeps_other_indices() {
    let text = "\
routes:
  - {id: a, match: {path: /a}, auth: none}
  - nothing
  - {id: c, match: {path: /c}, auth: nobody}
  - {id: d, match: {path: /c}, auth: none, cors: {origins: [[], here]}}
  - {id: e, match: {path: /c}, auth: none}
";
    assert_issues(
        &errors_in(text),
        &[
            "3:5: routes[1]: nothing",
            "4:38: routes[2].auth: `nobody`",
            "5:61: routes[3].cors.origins[0]",
            "5:65: routes[3].cors.origins[1]: `here`",
            "6:5: routes[4]: routes[3], `d`",
        ],
    );
}

#[test]
fn independent_errors_are_all_reported() {
    let text = VALID
        .replacen("issuer: 'https://idp.example', ", "algorithms: [none], ", 1)
        .replacen("rate: 100/m", "rate: often, by: [client, client]", 1)
        .replacen("by: [client], ", "", 1)
        .replacen("'127.0.0.1:4'", "shop", 1)
        .replacen("id: orders", "allow: 'identity.user =='", 1)
        .replacen("{id: rpc, ", "{id: rpc, shadow_allow: '==', direct_response: {status: 1}, ", 1);
    let expected = [
        "limits.plan.rate",
        "limits.plan.by[1]",
        "providers.corp.jwt.issuer",
        "providers.corp.jwt.algorithms[0]",
        "upstreams.shop.endpoints[0]",
        "routes[1].id",
        "routes[1].allow",
        "routes[2]",
        "routes[2].shadow_allow",
    ];
    assert_eq!(error_paths(&text), expected);
}

#[test]
fn shared_setting_error_is_reported_once() {
    let text = "\
limits: {plan: {by: [client], rate: 100/m}}
tiers: {gold: {plan: 1/s}}
authorization: {headers: {x-a: nothing}}
routes:
  - {id: a, match: {path: /a}, auth: none, limits: [plan]}
  - {id: b, match: {path: /b}, auth: none, limits: [plan]}
";
    assert_eq!(error_paths(text), ["tiers.gold.plan", "authorization.headers.x-a"]);
}
