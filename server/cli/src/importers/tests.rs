//! Tests of importing Envoy's configuration files.

use std::fs;

use super::*;

const ENVOY: &str = "
static_resources:
  listeners:
  - filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          http_filters:
          - name: envoy.filters.http.jwt_authn
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication
              providers:
                Corp IdP:
                  issuer: https://idp.example.com
                  audiences: [api]
                  remoteJwks: {httpUri: {uri: 'https://idp.example.com/keys', cluster: idp, timeout: 1s}, cacheDuration: 300s}
                  claim_to_headers: [{header_name: X-Org, claim_name: org}]
                  payload_in_metadata: payload
                partner:
                  issuer: https://partner.example.com
                  from_headers: [{name: X-Partner, value_prefix: 'Token '}]
                  forward: true
              rules:
              - match: {prefix: /healthz}
              - match: {prefix: /api/, headers: [{name: ':method', string_match: {exact: GET}}]}
                requires: {requires_any: {requirements: [{provider_name: Corp IdP}, {provider_name: partner}, {allow_missing: {}}]}}
              - match: {safe_regex: {regex: '.*'}}
                requires: {provider_name: partner}
";

fn imported(text: &str) -> Result<ImportedConfig, Report> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("envoy.yaml");
    fs::write(&file, text).unwrap();
    jwt_authn(&file)
}

#[test]
fn bootstrap_becomes_a_valid_configuration() {
    let imported = imported(ENVOY).unwrap();
    let config = Config::parse("t.yaml", &imported.yaml, Path::new("")).unwrap();
    let authorization = &config.authorization;
    let names: Vec<_> = authorization.providers.iter().map(|one| &*one.name).collect();
    assert_eq!(names, ["corp-idp", "partner"]);
    let routes: Vec<_> = authorization
        .routes
        .iter()
        .map(|(matches, rule)| format!("{} {} {:?}", rule.id, matches.path, matches.methods))
        .collect();
    assert_eq!(
        routes,
        ["rule-1 /healthz/* []", "rule-2 /api/* [\"GET\"]", "everything-else /* []"]
    );
    let notes = imported.notes.join("\n");
    for words in ["payload_in_metadata", "`rule-3`", "`routes`", "`partner`: `audiences`"] {
        assert!(notes.contains(words), "{words}: {notes}");
    }
    assert!(!notes.contains("<output>"), "{notes}");
}

#[test]
fn empty_requirements_import_as_optional() {
    let rules = ENVOY.find("              rules:").unwrap();
    let text = format!(
        "{}              requirement_map:
                open: {{}}
                either: {{requires_any: {{requirements: [{{provider_name: partner}}, {{}}]}}}}
                both: {{requires_all: {{requirements: [{{provider_name: partner}}, {{}}]}}}}
                still: {{requires_all: {{requirements: [{{provider_name: partner}}, {{allow_missing: {{}}}}]}}}}
              rules:
              - {{match: {{path: /open}}, requirement_name: open}}
              - {{match: {{path: /either}}, requirement_name: either}}
              - {{match: {{path: /both}}, requirement_name: both}}
",
        &ENVOY[..rules]
    );
    let yaml = imported(&text).unwrap().yaml;
    Config::parse("t.yaml", &yaml, Path::new("")).unwrap();
    assert_eq!(yaml.matches("allow_missing").count(), 1, "only `either`: {yaml}");
    assert_eq!(yaml.matches("auth: none").count(), 2, "`open` and the rest: {yaml}");
}

#[test]
fn crossing_rules_keep_their_order() {
    let text = "
providers: {p: {issuer: 'https://idp.example.com', audiences: [api], remote_jwks: {http_uri: {uri: 'https://idp.example.com/keys'}}}}
rules:
- {match: {prefix: /, headers: [{name: ':method', exact_match: DELETE}]}, requires: {provider_name: p}}
- {match: {prefix: /posts/}}
";
    let config = Config::parse("t.yaml", &imported(text).unwrap().yaml, Path::new("")).unwrap();
    let priorities = config.authorization.routes.iter().map(|(matches, _)| matches.priority);
    assert_eq!(Vec::from_iter(priorities), [2, 1, 0]);
}

#[test]
fn every_skipped_setting_is_named() {
    let text = "
filters:
- providers:
    p:
      issuer: https://idp.example.com
      clockSkewSeconds: 900
      jwt_cache_config: {}
      claim_to_headers: [{header_name: a, claim_name: a}, {header_name: a, claim_name: b}]
      remote_jwks: {http_uri: {uri: 'https://a/'}, cache_duration: {seconds: 5}, async_fetch: {}}
  bypass_cors_preflight: true
  requirement_map:
    lax: {requires_any: {requirements: [{allow_missing: {}}]}}
    Twin: {provider_name: p}
    twin: {}
  rules:
  - match: {path: /a, case_sensitive: false, query_parameters: [{name: q}]}
    requires: {allow_missing_or_failed: {}}
  - match: {path: /b, headers: [{name: ':method', exact_match: OPTIONS, invert_match: true}]}
    requires: {provider_name: p}
- {providers: {}, rules: []}
routes: [{typed_per_filter_config: {envoy.filters.http.jwt_authn: {requirement_name: x}}}]
";
    let ImportedConfig { yaml, notes } = imported(text).unwrap();
    assert!(!yaml.contains("OPTIONS"), "an inverted match became its opposite: {yaml}");
    let names = "clock_skew_seconds jwt_cache_config claims.b cache_duration async_fetch :method \
                 bypass_cors_preflight case_sensitive query_parameters allow_missing_or_failed \
                 typed_per_filter_config `lax` `twin`";
    assert_eq!(notes.iter().filter(|note| note.contains("`jwt_authn`")).count(), 3, "{notes:#?}");
    for name in names.split(' ') {
        assert!(notes.iter().any(|note| note.contains(name)), "{name}: {notes:#?}");
    }
}

#[test]
fn missing_filter_is_reported() {
    let report = imported("static_resources: {listeners: []}").unwrap_err();
    assert!(report.to_string().contains("`jwt_authn`"), "{report}");
}
