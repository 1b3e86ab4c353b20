//! What the digest sees, and what it does not.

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
    let config = Config::parse("t.yaml", file, Path::new("")).unwrap_or_else(|wrong| {
        panic!("{wrong}\n{file}");
    });
    let (_, route) = config.authorization.table.routes.iter().next().unwrap();
    Arc::clone(&route.hash)
}

fn hash(route: &str) -> Arc<str> {
    hash_in(&file(route))
}

const ROUTE: &str = "{id: r, match: {path: /a/:b, methods: [GET, PUT], hosts: [a.b, '*.c']}, \
    require: keys, scopes: [x, y], allow: 'true', limits: [plan, all], upstream: {service: shop}}";

/// Edges and nodes of other versions compare it: whoever has to change this value has changed the form, which then
/// takes the next number. `sha256sum` gives it for the text in the module's own words.
#[test]
fn the_digest_is_the_same_in_every_version() {
    assert_eq!(&*hash(ROUTE), "1-36f698dbd4a530307fb82bf77d6a94cc");
}

#[test]
fn what_means_the_same_has_the_same_digest() {
    let block = "id: r
    # A comment.
    upstream:
      service: \"shop\"
      path: ''
      host: \"\"
      body_bytes_max: 10240KiB
      answer_timeout: 0s
    limits: [all, plan]
    allow: \"true\"
    scopes: [y, x, x]
    require: 'keys'
    match:
      hosts: ['*.c', a.b]
      methods: [PUT, GET]
      path: /a/:b
      headers: {}
      query: {}
      cookies: {}
      sources: []";
    assert_eq!(hash(ROUTE), hash(block));
    assert_eq!(hash("{id: r, require: none}"), hash("{id: r, match: {path: '/*'}, require: none}"));
}

#[test]
fn what_a_route_names_and_does_beside_is_not_in_it() {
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
fn every_key_that_counts_is_seen() {
    let of_match = [
        ("hosts", "[a.b]"),
        ("path", "/a"),
        ("methods", "[GET]"),
        ("headers", "{x-a: '1'}"),
        ("query", "{x-a: '1'}"),
        ("cookies", "{x-a: '1'}"),
        ("sources", "[10.0.0.0/8]"),
    ];
    let of_upstream = [
        ("service", "next"),
        ("path", "/b"),
        ("method", "PUT"),
        ("host", "b.c"),
        ("body_bytes_max", "1"),
        ("answer_timeout", "1ms"),
    ];
    let keys = |value: Value| value.as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>();
    let forward: RawForward = serde_json::from_value(json!({"service": ""})).unwrap();
    let listed = |keys: &[(&str, &str)]| {
        keys.iter().map(|(key, _)| (*key).to_owned()).collect::<BTreeSet<_>>()
    };
    assert_eq!(keys(serde_json::to_value(RawMatch::default()).unwrap()), listed(&of_match));
    let mut known = listed(&of_upstream);
    // Nobody is judged by these, but for the services of a split.
    known.extend(["split", "sticky", "breaker", "fallback"].map(str::to_owned));
    assert_eq!(keys(serde_json::to_value(forward).unwrap()), known);

    let upstream = of_upstream.iter().map(|(key, value)| match *key {
        "service" => format!("require: none, upstream: {{service: {value}}}"),
        _ => format!("require: none, upstream: {{service: shop, {key}: {value}}}"),
    });
    let beside = [
        "require: none",
        "require: deny",
        "require: keys",
        "require: others",
        "require: keys, scopes: [x]",
        "require: keys, scopes: [x, y]",
        "require: keys, allow: 'true'",
        "require: keys, allow: 'false'",
        "require: keys, limits: [plan]",
        "require: keys, limits: [all]",
        "require: none, upstream: {service: shop}",
    ];
    let routes =
        of_match.iter().map(|(key, value)| format!("require: none, match: {{{key}: {value}}}"));
    let routes: Vec<_> = routes.chain(upstream).chain(beside.map(str::to_owned)).collect();
    let hashes: BTreeSet<_> =
        routes.iter().map(|keys| hash(&format!("{{id: r, {keys}}}"))).collect();
    assert_eq!(hashes.len(), routes.len(), "{routes:#?}");
}
