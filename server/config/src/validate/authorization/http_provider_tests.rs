//! Tests which settings of an `http` provider are reported.

use std::path::Path;

use crate::authorization::ProviderSettings;
use crate::validate::testing::parse_in;

/// The paths of the errors, or else of the warnings.
fn reported(text: &str) -> Vec<String> {
    let issues = parse_in(text, Path::new("")).map_or_else(|errors| errors, |it| it.warnings);
    issues.into_iter().map(|issue| issue.path).collect()
}

#[test]
fn unsafe_settings_are_reported() {
    for (keys, expected) in [
        ("send: [method, path, query, 'header:Accept', 'cookie:sid.sig']", None),
        ("protocol: opa, send: [identity, 'header:user-agent']", None),
        ("send: [body]", Some("send[0]")),
        ("send: [path, path]", Some("send")),
        ("send: [query]", Some("send")),
        ("send: [identity]", Some("send")),
        ("send: ['header:X-Api-Key']", Some("send")),
        ("send: ['header:content-length']", Some("send")),
        ("send: ['header:x-forwarded-uri']", Some("send")),
        ("protocol: opa, send: ['header:cookie']", Some("send")),
        ("from: [{header: cookie}]", Some("from")),
        ("from: [], forward: true", Some("forward")),
        ("invalid_token_rate: 0/s", Some("invalid_token_rate")),
    ] {
        let text = format!(
            "providers: {{k: {{api_key: {{}}}}, p: {{http: {{url: 'http://a/', {keys}}}}}}}"
        );
        let expected = expected.map(|key| format!("providers.p.http.{key}"));
        assert_eq!(reported(&text), expected.as_slice(), "{keys}");
    }
    for url in ["accounts/whoami", "ftp://a/", "http://ann:pw@a/", "http://opa/v1/data/a"] {
        let text = format!("providers: {{p: {{http: {{url: '{url}'}}}}}}");
        assert_eq!(reported(&text), ["providers.p.http.url"], "{url}");
    }
}

#[test]
fn one_credential_goes_to_one_service() {
    let text = "providers: {a: {http: {url: 'http://a/'}}, b: {http: {url: 'http://b/'}}}
requirements: {either: {any: [a, b]}}";
    assert_eq!(reported(text), ["requirements.either"]);
}

#[test]
fn requirement_scopes_need_a_credential() {
    let text = "providers: {k: {api_key: {}}, p: {http: {url: 'http://a/', from: []}}}
requirements: {own: {all: [k], scopes: [a]}, judged: {all: [own, p], scopes: [b]}}";
    assert_eq!(reported(text), ["requirements.judged.scopes"]);
}

#[test]
fn own_user_claim_leaves_no_default_client() {
    for (claims, count) in [("{}", 2), ("{user: id}", 0), ("{user: id, client: org}", 1)] {
        let text = format!("providers: {{p: {{http: {{url: 'http://a/', claims: {claims}}}}}}}");
        let config = parse_in(&text, Path::new("")).unwrap();
        let ProviderSettings::Http { calls, .. } = &config.authorization.providers[0].kind else {
            panic!("{claims}");
        };
        assert_eq!(calls.settings.claims.mapping.client.len(), count, "{claims}");
    }
}

#[test]
fn claimed_limits_must_be_per_caller() {
    for (limit, is_valid) in [("own", true), ("shared", false), ("unknown", false)] {
        let text = format!(
            "limits: {{own: {{by: [user], rate: 1/s}}, shared: {{by: [ip], rate: 1/s}}}}
providers: {{p: {{http: {{url: 'http://a/', claims: {{limits: {{{limit}: [quota]}}}}}}}}}}"
        );
        let path = format!("providers.p.http.claims.limits.{limit}");
        assert_eq!(reported(&text).contains(&path), !is_valid, "{limit}");
        assert_eq!(parse_in(&text, Path::new("")).is_ok(), is_valid, "{limit}");
    }
}
