//! Tests of which changes affect the route hash.

use std::collections::BTreeSet;
use std::path::Path;

use super::*;
use crate::Config;

/// A file with one route of these keys, and what it names.
fn file(route: &str) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}, others: {{api_key: {{}}}}}}
limits:
  plan: {{by: [client], limit: 5, window: 1m}}
  all: {{by: [], limit: 9, window: 1m}}
upstreams: {{shop: {{endpoints: [\"10.0.0.1:80\"]}}, next: {{endpoints: [\"10.0.0.2:80\"]}}}}
routes:
  - {route}
"
    )
}

fn hash_in(file: &str) -> Arc<str> {
    let config = Config::parse("t.yaml", file, Path::new("")).unwrap_or_else(|report| {
        panic!("{report}\n{file}");
    });
    let (_, route) = config.authorization.table.routes.iter().next().unwrap();
    Arc::clone(&route.hash)
}

fn hash(route: &str) -> Arc<str> {
    hash_in(&file(route))
}

const ROUTE: &str = "{id: r, match: {path: /a/:b, methods: [GET, PUT], hosts: [a.b, '*.c']}, \
    auth: keys, scopes: [x, y], allow: 'true', limits: [plan, all], upstream: {service: shop}}";

/// Edges and nodes of other versions compare this value. If it changes, the format has changed and
/// needs the next number. Reproduce it with `sha256sum` on the text that the module docs describe.
#[test]
fn hash_is_stable_across_versions() {
    assert_eq!(&*hash(ROUTE), "1-36f698dbd4a530307fb82bf77d6a94cc");
}

#[test]
fn equivalent_routes_hash_the_same() {
    let block = "id: r
    # A comment.
    upstream:
      service: \"shop\"
      path: ''
      host: \"\"
      max_body_size: 10240KiB
      timeout: 0s
    limits: [all, plan]
    allow: \"true\"
    scopes: [y, x, x]
    auth: 'keys'
    match:
      hosts: ['*.c', a.b]
      methods: [PUT, GET]
      path: /a/:b
      headers: {}
      query: {}
      cookies: {}";
    assert_eq!(hash(ROUTE), hash(block));
    assert_eq!(hash("{id: r, auth: none}"), hash("{id: r, match: {path: '/*'}, auth: none}"));
}

#[test]
fn hash_ignores_references_and_unrelated_keys() {
    let before = file(ROUTE);
    for (from, to) in [
        ("10.0.0.1:80", "10.0.0.9:80"),
        ("limit: 5", "limit: 50"),
        ("keys: {api_key: {}}", "keys: {api_key: {forward: true}}"),
        ("{id: r,", "{id: other,"),
        ("{id: r,", "{id: r, on_unavailable: allow, cors: {origins: ['*']},"),
        ("{id: r,", "{id: r, request_headers: {set: {a: b}}, shadow_allow: 'false',"),
        ("routes:", "listeners: {edge: {address: '127.0.0.1:1'}}\nroutes:"),
    ] {
        let after = before.replacen(from, to, 1);
        assert_ne!(before, after, "{from}");
        assert_eq!(hash_in(&before), hash_in(&after), "{to}");
    }
}

/// Each key with another value than in any other line. A key that is new there needs a line here.
#[test]
fn every_relevant_key_changes_the_hash() {
    let match_cases = [
        ("hosts", "[a.b]"),
        ("path", "/a"),
        ("methods", "[GET]"),
        ("headers", "{x-a: '1'}"),
        ("query", "{x-a: '1'}"),
        ("cookies", "{x-a: '1'}"),
        ("client_ips", "[10.0.0.0/8]"),
    ];
    let upstream_cases = [
        ("service", "next"),
        ("path", "/b"),
        ("method", "PUT"),
        ("host", "b.c"),
        ("max_body_size", "1"),
        ("timeout", "1ms"),
    ];
    let keys = |value: Value| value.as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>();
    let forward: RawForward = serde_json::from_value(json!({"service": ""})).unwrap();
    let listed = |keys: &[(&str, &str)]| {
        keys.iter().map(|(key, _)| (*key).to_owned()).collect::<BTreeSet<_>>()
    };
    assert_eq!(keys(serde_json::to_value(RawMatch::default()).unwrap()), listed(&match_cases));
    let mut covered = listed(&upstream_cases);
    // These do not affect authorization, except for the services of a split.
    covered.extend(UNHASHED.into_iter().chain(["split"]).map(str::to_owned));
    assert_eq!(keys(serde_json::to_value(forward).unwrap()), covered);

    let upstream = upstream_cases.iter().map(|(key, value)| match *key {
        "service" => format!("auth: none, upstream: {{service: {value}}}"),
        _ => format!("auth: none, upstream: {{service: shop, {key}: {value}}}"),
    });
    let other_cases = [
        "auth: none",
        "auth: deny",
        "auth: keys",
        "auth: others",
        "auth: keys, scopes: [x]",
        "auth: keys, scopes: [x, y]",
        "auth: keys, allow: 'true'",
        "auth: keys, allow: 'false'",
        "auth: keys, limits: [plan]",
        "auth: keys, limits: [all]",
        "auth: keys, limits: [{name: all, cost: 2}]",
        "auth: keys, limits: [{name: all, when: 'false'}]",
        "auth: keys, allow_from: [10.0.0.0/8]",
        "auth: keys, match: {path: [/a, /b]}",
        "auth: none, upstream: {service: shop}",
    ];
    let routes =
        match_cases.iter().map(|(key, value)| format!("auth: none, match: {{{key}: {value}}}"));
    let routes: Vec<_> = routes.chain(upstream).chain(other_cases.map(str::to_owned)).collect();
    let hashes: BTreeSet<_> =
        routes.iter().map(|keys| hash(&format!("{{id: r, {keys}}}"))).collect();
    assert_eq!(hashes.len(), routes.len(), "{routes:#?}");
}
