//! Tests that `check` finds providers that can verify nothing, or that would leak their credential.

use std::path::Path;

use super::testing::{assert_issues, errors_in, parse_in};

/// The public key of RFC 8037 §A.2.
const ED25519: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

fn with_provider(provider: &str) -> String {
    format!("providers: {{p: {provider}}}\nroutes: [{{id: r, auth: p}}]\n")
}

fn with_jwt(settings: &str) -> String {
    with_provider(&format!("{{jwt: {{issuer: i, audiences: [a], {settings}}}}}"))
}

#[track_caller]
fn assert_warnings(text: &str, dir: &Path, section: &str, expected: &[&str]) {
    let mut warnings = parse_in(text, dir).unwrap().warnings.to_vec();
    warnings.retain(|issue| issue.path.starts_with(section));
    assert_issues(&warnings, expected);
}

#[test]
fn keys_must_fit_an_algorithm() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("secret"), "k3Vq8mZ1".repeat(5)).unwrap();
    std::fs::write(dir.path().join("keys"), format!("\u{feff}{ED25519}")).unwrap();
    let secret =
        |list| with_jwt(&format!("algorithms: [{list}], keys: {{secret: '${{file:secret}}'}}"));
    let errors = parse_in(&secret("HS512"), dir.path()).unwrap_err();
    assert_issues(&errors, &["providers.p.jwt.algorithms: HS512, HS256, 64 bytes"]);
    let expected = ["providers.p.jwt.algorithms[1]: HS384, 48 bytes"];
    assert_warnings(&secret("HS256, HS384"), dir.path(), "providers", &expected);
    assert_warnings(&secret("HS256"), dir.path(), "providers", &[]);

    let inline = with_jwt(&format!("algorithms: [RS256], keys: {{inline: '{ED25519}'}}"));
    assert_issues(&errors_in(&inline), &["providers.p.jwt.algorithms: RS256, EdDSA"]);
    let file = |list| with_jwt(&format!("algorithms: [{list}], keys: {{file: keys}}"));
    let expected = ["providers.p.jwt.keys.file: ES256, EdDSA"];
    assert_warnings(&file("ES256"), dir.path(), "providers", &expected);
    assert_warnings(&file("ES256, EdDSA"), dir.path(), "providers", &[]);
}

#[test]
fn certificate_provider_needs_a_listener_that_sees_certificates() {
    const EDGE: &str = "{edge: {address: '127.0.0.1:1'}}";
    let unseen = "providers.p.certificate: client_ca";
    let cases: [(_, _, &[&str]); 5] = [
        (EDGE, "", &[unseen]),
        ("{grpc: {address: 'off'}}", "", &[unseen]),
        ("{}", "", &[]),
        (EDGE, "from: xfcc, proxies: [lb.test]", &["providers.p.certificate.proxies: client_ca"]),
        (EDGE, "from: xfcc, proxies: [lb.test, 10.0.0.0/8]", &[]),
    ];
    for (listeners, more, expected) in cases {
        let provider = with_provider(&format!("{{certificate: {{trust: [a.test], {more}}}}}"));
        let text = format!("{provider}listeners: {listeners}");
        assert_warnings(&text, Path::new(""), "providers", expected);
    }
}

#[test]
fn credential_must_be_in_a_removable_header() {
    for (kind, more) in [("api_key", ""), ("http", "url: 'http://accounts/'")] {
        for header in ["X-Envoy-Key", "x-envoykey", "trailer"] {
            let text = |forward: bool| {
                let from = format!("from: [{{header: {header}}}]");
                with_provider(&format!("{{{kind}: {{{from}, forward: {forward}, {more}}}}}"))
            };
            let expected = format!("providers.p.{kind}.from[0].header: {header}");
            assert_issues(&errors_in(&text(false)), &[expected]);
            assert_eq!(errors_in(&text(true)), []);
        }
    }
    let behind_proxy = with_provider("{api_key: {from: [{header: x-forwarded-access-token}]}}");
    assert_eq!(errors_in(&behind_proxy), []);
}

#[test]
fn edits_that_ext_proc_skips_are_reported() {
    let text = "authorization: {reserved_headers: [x-org, x-envoy-org]}
upstreams: {u: {endpoints: ['127.0.0.1:1']}}
routes: [{id: r, auth: none, upstream: u, request_headers: {remove: [x-envoy-a]}}]";
    let dir = Path::new("");
    assert_warnings(text, dir, "auth", &["authorization.reserved_headers[1]: allow_envoy"]);
    let expected = ["routes[0].request_headers.remove[0]: allow_envoy"];
    assert_warnings(text, dir, "routes[0].request_headers", &expected);
}
