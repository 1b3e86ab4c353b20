//! Tests that the notations of other gateways get an issue that names Tollgate's form.

use std::path::Path;

use crate::validate::testing::{assert_issues, errors_in, parse_in};

fn with_route(keys: &str) -> String {
    format!("upstreams: {{s: {{endpoints: ['s:1']}}}}\nroutes: [{{id: r, auth: none, {keys}}}]")
}

#[test]
fn foreign_path_gets_a_valid_pattern() {
    let errors = |path| errors_in(&with_route(&format!("match: {{path: '{path}'}}")));
    for (foreign, own) in [
        ("Path(`/users/{id}`)", "/users/:id"),
        ("^/api/(.*)$", "/api/*"),
        ("/api(/|$)(.*)", "/api/*"),
        ("/api*", "/api/*"),
        ("/api/**", "/api/*"),
        ("^~ /static/", "/static/*"),
        ("= /health", "/health"),
        ("PathPrefix(`/api`)", "/api/*"),
        ("orders", "/orders"),
        ("^/v[0-9]+/a$", "~^/v[0-9]+/a$"),
    ] {
        assert_issues(&errors(foreign), &[format!("routes[0].match.path: `{foreign}`, `{own}`")]);
        assert_eq!(errors(own), []);
    }
}

#[test]
fn foreign_route_value_names_the_key() {
    for (keys, expected) in [
        ("match: {path: '/a?b=c'}", "match.path: `match.query`"),
        ("match: {path: '/a*'}", "match.path: `/a/*`, `~/a.*`"),
        ("match: {path: '~* /a'}", "match.path: (?i)"),
        ("match: {hosts: ['*']}", "match.hosts[0]: `hosts`"),
        ("match: {methods: [post]}", "match.methods[0]: `POST`"),
        ("redirect: {host: $host}", "redirect.host: `$host`, `host`"),
        ("redirect: {path: 'https://a.example/'}", "redirect.path: `scheme`"),
        ("request_headers: {set: {Host: $host}}", "request_headers.set.Host: `upstream.host`"),
        ("request_headers: {set: {a: '{claims.a}'}}", "request_headers.set.a: `identity_headers`"),
        ("allow: 10.0.0.0/8", "allow: `allow_from`"),
        ("upstream: {service: s, timeout: 1h}", "upstream.timeout: 1h, `timeout: off`"),
        ("identity_headers: {X-A: b}", "identity_headers.X-A: `request_headers.set`"),
    ] {
        assert_issues(&errors_in(&with_route(keys)), &[format!("routes[0].{expected}")]);
    }
    for (auth, own) in [
        ("false", "`auth: none`"),
        ("key-auth", "api_key"),
        ("jwt", "issuer"),
        ("[a, b]", "requirements"),
    ] {
        let text = format!("routes: [{{id: r, auth: {auth}}}]");
        assert_issues(&errors_in(&text), &[format!("routes[0].auth: {own}")]);
    }
}

#[test]
fn foreign_limit_key_names_the_attribute() {
    for (foreign, own) in [("$binary_remote_addr", "ip"), ("consumer", "client"), ("usr", "user")] {
        let route = with_route("limits: [a]");
        let found = errors_in(&format!("limits: {{a: {{by: [{foreign}], rate: 1/s}}}}\n{route}"));
        assert_issues(&found, &[format!("limits.a.by[0]: `{foreign}`, `{own}`")]);
        assert!(!found[0].to_line().contains("`method`"), "{found:?}");
    }
}

#[test]
fn accepted_foreign_value_gets_a_warning() {
    for (keys, expected) in [
        ("", "routes[0]: `direct_response`"),
        ("redirect: {host: 'https://a.example'}", "routes[0].redirect.host: `scheme`"),
        ("direct_response: {}, match: {hosts: [_]}", "routes[0].match.hosts[0]: `_`"),
        (r"direct_response: {}, match: {path: '~\.php$'}", "routes[0].match.path: `.*`"),
        ("direct_response: {}, match: {path: '~ ^/a'}", "routes[0].match.path: `~`"),
        ("direct_response: {}, match: {path: '~^/(a|b)'}", "routes[0].match.path: `.*`, `$`"),
        ("direct_response: {}, match: {path: '/(a|b)/*'}", "routes[0].match.path: `~`"),
        (
            "upstream: s, request_headers: {set: {a: $(uuid)}}",
            "routes[0].request_headers.set.a: `$(uuid)`",
        ),
    ] {
        let text = format!("listeners: {{edge: {{address: '[::]:80'}}}}\n{}", with_route(keys));
        assert_issues(&parse_in(&text, Path::new("")).unwrap().warnings, &[expected]);
    }
}

#[test]
fn known_names_are_listed_and_bounded() {
    let limits: String = (10..99).map(|at| format!("  l{at}: {{rate: 1/s}}\n")).collect();
    let found = errors_in(&format!("limits:\n{limits}{}", with_route("limits: [other]")));
    assert_issues(&found, &["routes[0].limits[0]: `other`, `l10`, 77"]);
    assert!(!found[0].to_line().contains("l98"), "{found:?}");
}

#[test]
fn invalid_limit_is_still_suggested() {
    let found = errors_in(&format!("limits: {{plan: {{}}}}\n{}", with_route("limits: [pln]")));
    assert_issues(&found, &["limits.plan: `plan`", "routes[0].limits[0]: `pln`, `plan`"]);
}

#[test]
fn misspelled_provider_never_suggests_none() {
    let help = |auth| errors_in(&format!("routes: [{{id: r, auth: {auth}}}]")).remove(0).help;
    assert!(help("nope").unwrap().contains("`providers`"));
    assert!(!help("None").unwrap().contains("`providers`"));
}
