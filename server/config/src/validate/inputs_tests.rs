//! Tests of references to files. The process suites cover variables, which need an environment.

use std::fs;

use tollgate_core::route::ValueMatch;
use tollgate_edge::Route;

use super::*;
use crate::Config;
use crate::authorization::ProviderSettings;
use crate::validate::testing::{assert_issues, errors_in};

const UNSET: &str = "${env:TOLLGATE_TEST_UNSET}";

fn parse(text: &str, value: &[u8]) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("value"), value).unwrap();
    Config::parse("t.yaml", text, dir.path()).map_err(|report| report.to_string())
}

fn with_header(value: &str) -> String {
    format!(
        "upstreams: {{s: {{endpoints: ['s:1']}}}}\n\
         routes: [{{id: a, auth: none, upstream: {{service: s}}, \
         request_headers: {{set: {{x-key: '{value}'}}}}}}]"
    )
}

fn route(config: &Config) -> &Route {
    config.authorization.table.routes.iter().next().unwrap().1
}

fn missing(config: &Config, component: Component) -> String {
    config.require(&[component]).err().map(|report| report.to_string()).unwrap_or_default()
}

#[test]
fn value_is_inserted_as_plain_text() {
    let utf16: Vec<u8> = "\u{feff}k3y\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (content, expected) in [
        (&b"k3y\n"[..], "Bearer k3y"),
        (b"\xef\xbb\xbf k3y \r\n\r\n", "Bearer k3y"),
        (&utf16, "Bearer k3y"),
        (b"{host}{{$1${env:PATH}", "Bearer {host}{{$1${env:PATH}"),
    ] {
        let config = parse(&with_header("Bearer ${file:value}"), content).unwrap();
        let expected = HeaderTemplate::from(HeaderValue::from_static(expected));
        assert_eq!(route(&config).request_headers.set[0].1, expected);
        assert_eq!(config.warnings, []);
    }
}

#[test]
fn header_value_appears_in_no_output() {
    for (value, content) in [
        ("${file:value}", "hunter2"),
        ("{route} ${file:value}", "hunter2"),
        ("{unknown ${file:value}}", "hunter2"),
        ("${file:value}", "hunter2\nhunter2"),
        ("${env:NAME:-hunter2}", ""),
    ] {
        let output = format!("{:?}", parse(&with_header(value), content.as_bytes()));
        assert!(!output.contains("hunter2"), "{output}");
    }
}

#[test]
fn route_hash_ignores_referenced_values() {
    let hash = |value, content: &[u8]| {
        route(&parse(&with_header(value), content).unwrap()).hash.to_string()
    };
    assert_eq!(hash("${file:value}", b"one"), hash("${file:value}", b"two"));
    assert_eq!(hash("${file:value}", b"one"), hash(UNSET, b""));
}

#[test]
fn unusable_value_stops_only_the_edge() {
    for (value, content, expected) in [
        (UNSET, &b""[..], "`TOLLGATE_TEST_UNSET`"),
        ("${file:none}", b"", "/none"),
        ("${file:value}", b" \n", "/value"),
        ("${file:value}", b"a\r\nx-admin: 1", "/value"),
        ("${file:value}", &[b'a'; VALUE_BYTES_MAX + 1], "16 KiB"),
    ] {
        let config = parse(&with_header(value), content).unwrap();
        let report = missing(&config, Component::Edge);
        assert!(report.contains("set.x-key: ") && report.contains(expected), "{report}");
        // No process starts with an empty file.
        let others = config.require(&[Component::Authorizer, Component::Agent]);
        assert_eq!(others.is_ok(), content != b" \n", "{value}");
    }
}

#[test]
fn endpoints_are_expanded_and_validated() {
    let text = format!(
        "upstreams: {{a: {{endpoints: ['${{file:value}}:80']}}}}\nagent: {{nodes: ['{UNSET}']}}"
    );
    let config = parse(&text, b"shop\n").unwrap();
    assert_eq!(&*config.authorization.table.services[0].endpoints[0], "shop:80");
    assert_eq!(missing(&config, Component::Edge), "");
    assert!(missing(&config, Component::Agent).contains("agent.nodes[0]"));
    assert!(parse(&text, b"a shop").unwrap_err().contains("a shop:80"));
}

#[test]
fn issuer_and_audiences_are_expanded() {
    let text = |reference: &str| {
        format!(
            "providers: {{p: {{jwt: {{issuer: 'https://{reference}/', audiences: ['{reference}']}}}}}}\n\
             routes: [{{id: a, auth: p}}]"
        )
    };
    let config = parse(&text("${file:value}"), b"idp.example\n").unwrap();
    let ProviderSettings::Token { settings, .. } = &config.authorization.providers[0].kind else {
        panic!("{:?}", config.authorization.providers)
    };
    assert_eq!(settings.issuer.as_str(), "https://idp.example/");
    assert_eq!(&*settings.audiences[0], "idp.example");
    assert_eq!(config.referenced_files.len(), 1);

    // A standalone edge keeps the route without the issuer.
    let config = parse(&text(UNSET), b"").unwrap();
    assert_eq!((&*route(&config).id, &*missing(&config, Component::Edge)), ("a", ""));
    assert!(missing(&config, Component::Authorizer).contains("providers.p.jwt.issuer"));
}

#[test]
fn unset_reference_in_a_resource_is_named() {
    let text = format!("routes: [{{id: a, auth: none, resource: 'https://{UNSET}/mcp'}}]");
    let error = parse(&text, b"").unwrap_err();
    assert!(error.contains(&format!("`https://{UNSET}/mcp` has no value")), "{error}");
}

#[test]
fn formerly_literal_reference_only_warns() {
    let text = format!(
        "providers: {{p: {{jwt: {{issuer: 'https://a.example', audiences: ['{UNSET}'], \
         keys: {{url: 'https://a.example/{UNSET}'}}}}}}}}\n\
         authorization: {{revoked: [{{issuer: '{UNSET}', id: a}}]}}"
    );
    let config = parse(&text, b"").unwrap();
    assert_eq!(missing(&config, Component::Authorizer), "");
    assert_eq!(config.warnings.len(), 3, "{:?}", config.warnings);
    assert!(
        config.warnings.iter().all(|warning| warning.message.contains("`TOLLGATE_TEST_UNSET`"))
    );
}

#[test]
fn unresolved_revocation_covers_all_issuers() {
    let text = format!("authorization: {{revoked: [{{issuer: '{UNSET}', id: a}}]}}");
    let revoked = &parse(&text, b"").unwrap().authorization.revoked;
    let issuer = tollgate_auth::Issuer::UNNAMED.into();
    assert_eq!(*revoked, [tollgate_auth::jwt::Revocation::Token { issuer, id: "a".into() }]);
}

#[test]
fn block_scalar_loses_its_trailing_newlines() {
    let text = "\
upstreams:
  s:
    endpoints: ['s:1']
    health_check:
      headers:
        x-key: |
          probe
routes:
  - id: a
    auth: none
    upstream: {service: s}
    match:
      headers:
        x-mode: |
          beta
    identity_headers:
      x-who: |
        identity.user
    request_headers:
      set:
        x-key: >+
          one
          two

";
    let config = parse(text, b"").unwrap();
    let expected = HeaderTemplate::from(HeaderValue::from_static("one two"));
    assert_eq!(route(&config).request_headers.set[0].1, expected);
    let check = config.authorization.table.services[0].check.as_ref().unwrap();
    assert_eq!(check.headers["x-key"], "probe");
    let condition = &config.authorization.routes[0].0.headers[0];
    assert_eq!(Some(&condition.value), ValueMatch::parse("beta").as_ref());
    // A line break inside the value stays an error.
    assert_issues(&errors_in(&text.replace(">+", "|")), &["routes[0].request_headers.set.x-key"]);
}
