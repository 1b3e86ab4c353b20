//! Tests of the files that leave open who a caller is.

use crate::validate::testing::{assert_issues, errors_in};

fn jwt(host: &str, more: &str) -> String {
    format!("{{jwt: {{issuer: 'https://{host}', audiences: [api], {more}}}}}")
}

/// The providers `a` and `b`, and these routes.
fn file(a: &str, b: &str, routes: &str) -> String {
    format!(
        "providers: {{a: {a}, b: {b}}}
requirements: {{either: {{any: [a, b]}}, both: {{all: [a, b]}}}}
authorization: {{form_methods: false}}
limits:
  users: {{by: [user], rate: 1/s}}
  clients: {{by: [client], rate: 1/s}}
  apart: {{by: [provider, client], rate: 1/s}}
routes: [{routes}]"
    )
}

const KEYS: &str = "{api_key: {}}";
const FORWARDED: &str = "{id: r, auth: either}";
const USER: &str = "providers.b.jwt: user_prefix";
const CLIENT: &str = "providers.b.jwt: client_prefix";

#[test]
fn names_of_two_origins_need_prefixes() {
    let [a, b] = ["a", "b"].map(|host| jwt(host, ""));
    let apart = "{id: r, match: {path: /r/*}, auth: a}, {id: s, match: {path: /s/*}, auth: b}";
    let sessions = "{http: {url: 'http://z/', from: [{cookie: s}], claims: {user: [id]}}}";
    let suffix = "{certificate: {trust: ['*.a.example'], user: suffix}}";
    let rows: [(&str, &str, &str, &[&str]); 10] = [
        (&a, &b, FORWARDED, &[USER, CLIENT]),
        (&a, &b, apart, &[USER, CLIENT]),
        (&a, &jwt("a", "claims: {user: [name]}"), FORWARDED, &["providers.a.jwt: user_prefix"]),
        (sessions, &b, FORWARDED, &[USER]),
        (suffix, &b, FORWARDED, &[USER]),
        (&a, &a, FORWARDED, &[]),
        (&a, &jwt("b", "claims: {user_prefix: 'b:', client_prefix: ''}"), FORWARDED, &[]),
        (&a, &b, "{id: r, auth: either, direct_response: {body: ok}}", &[]),
        (suffix, &b, "{id: r, auth: both}", &[]),
        (&a, "{http: {url: 'http://opa/', protocol: opa}}", "{id: r, auth: both}", &[]),
    ];
    for (a, b, routes, expected) in rows {
        assert_issues(&errors_in(&file(a, b, routes)), expected);
    }
}

#[test]
fn claims_of_two_issuers_share_no_counter() {
    let apart = "claims: {user_prefix: 'b:', client_prefix: 'b:'}";
    let shared = "claims: {user_prefix: 'b:', client_prefix: ''}";
    let rows: [(&str, &str, &[&str]); 4] = [
        (apart, "'claim:org'", &["limits.users.by: provider, client_prefix"]),
        (apart, "'claim:org', provider", &[]),
        (apart, "'claim:org', 'claim:iss'", &[]),
        (shared, "'claim:org'", &[]),
    ];
    for (claims, by, expected) in rows {
        let text = file(&jwt("a", ""), &jwt("b", claims), "{id: r, auth: either, limits: [users]}");
        assert_issues(&errors_in(&text.replace("by: [user]", &format!("by: [{by}]"))), expected);
    }
}

#[test]
fn keys_meet_no_namesakes() {
    let rows: [(&str, &[&str]); 5] = [
        ("auth: either", &[CLIENT]),
        ("auth: either, limits: [clients], direct_response: {body: ok}", &[CLIENT]),
        ("auth: either, limits: [users], direct_response: {body: ok}", &[]),
        ("auth: either, limits: [apart], direct_response: {body: ok}", &[]),
        ("auth: both, limits: [clients]", &[]),
    ];
    for (route, expected) in rows {
        let text = file(KEYS, &jwt("b", ""), &format!("{{id: r, {route}}}"));
        assert_issues(&errors_in(&text), expected);
    }
}

#[test]
fn issuer_of_strangers_needs_tenants() {
    let tenants = "providers.b.jwt.tenants";
    let prefix = "providers.b.jwt.claims.user_prefix";
    let rows: [(&str, &str, &[&str]); 9] = [
        ("b/{tenantid}", "", &[tenants, USER]),
        ("b/{tenantid}", "tenants: [x]", &[]),
        ("b/{tenantid}", "tenants: [x, y]", &[USER]),
        ("b/{tenantid}", "tenants: ['*']", &["providers.b.jwt.tenants[0]"]),
        ("b/{tenantid}", "tenants: [], claims: {user_prefix: '{tenantid}:', client: []}", &[]),
        ("b/{tenantid}", "tenants: [x], claims: {user_prefix: '{tenantid}-'}", &[prefix]),
        ("b", "claims: {user_prefix: '{tenantid}:'}", &[prefix]),
        ("b", "tenant_claim: org_id", &[tenants]),
        ("token.actions.githubusercontent.com", "", &[tenants]),
    ];
    let route = "{id: r, auth: b, limits: [users], direct_response: {body: ok}}";
    for (issuer, more, expected) in rows {
        assert_issues(&errors_in(&file(KEYS, &jwt(issuer, more), route)), expected);
    }
}

#[test]
fn introspection_must_tell_refresh_tokens_apart() {
    let rows: [(&str, &[&str]); 4] = [
        ("", &["providers.b.introspection.clients: audiences, required_claims"]),
        ("audiences: [api]", &[]),
        ("required_claims: []", &[]),
        ("prefixes: [at_]", &[]),
    ];
    for (more, expected) in rows {
        let client = "client: {id: a, secret: '${env:PATH}'}";
        let b =
            format!("{{introspection: {{issuer: 'https://b', {client}, clients: [c], {more}}}}}");
        assert_issues(&errors_in(&file(KEYS, &b, "{id: r, auth: b}")), expected);
    }
}

#[test]
fn limit_reads_no_forged_identity_header() {
    let text = |more| {
        format!(
            "limits: {{l: {{by: ['header:x-user-id'], rate: 1/s}}}}
routes: [{{id: r, auth: none, limits: [l], {more}}}]"
        )
    };
    assert_issues(&errors_in(&text("")), &["routes[0].limits[0]"]);
    assert!(errors_in(&text("identity_headers: {x-user-id: ''}")).is_empty());
}
