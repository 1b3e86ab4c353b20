//! Tests of importing Envoy's files. `auth::jwt_import` of the suites compares verdicts with Envoy.

use std::fs;

use super::*;

pub(super) const KEYS: &str = "remote_jwks: {http_uri: {uri: 'https://idp.example/keys'}}";

/// A filter with the providers `p` and `q`, and these further fields.
pub(super) fn filter(fields: &str) -> String {
    format!(
        "{{providers: {{p: {{issuer: p, audiences: [api], {KEYS}}}, \
         q: {{issuer: q, audiences: [api], from_headers: [{{name: x-q}}], {KEYS}}}}}, {fields}}}"
    )
}

/// A filter that requires the provider `p` with these settings for all requests.
pub(super) fn provider(settings: &str) -> String {
    format!(
        "{{providers: {{p: {{issuer: p, audiences: [api], {settings}}}}}, \
         rules: [{{match: {{prefix: /}}, requires: {{provider_name: p}}}}]}}"
    )
}

pub(super) fn manager(filter: &str, more: &str) -> String {
    format!(
        "{{http_filters: [{{name: envoy.filters.http.jwt_authn, typed_config: {filter}}}], {more}}}"
    )
}

fn try_import(text: &str, routes: Option<&str>, number: usize) -> Result<Imported, Report> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("envoy.yaml");
    let routes_file = dir.path().join("routes.yaml");
    fs::write(&file, text).unwrap();
    fs::write(&routes_file, routes.unwrap_or_default()).unwrap();
    import(&file, routes.and(Some(routes_file.as_path())), NonZeroUsize::new(number))
}

/// The output, which must be valid.
fn parsed(imported: &Imported) -> Value {
    Config::parse("t.yaml", &imported.yaml, Path::new("")).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, &imported.yaml).unwrap();
    read_tree(file.path()).unwrap()
}

/// The output and the gaps.
pub(super) fn convert_text(text: &str) -> (Value, String) {
    let imported = try_import(text, None, 0).unwrap();
    (parsed(&imported), imported.gaps.join("\n"))
}

/// The path and `auth` of each route.
pub(super) fn routes_of(output: &Value) -> Vec<String> {
    let mut routes = Vec::new();
    for route in output["routes"].as_array().unwrap() {
        let [path, auth] = [&route["match"]["path"], &route["auth"]].map(|it| it.as_str().unwrap());
        routes.push(format!("{path} {auth}"));
    }
    routes
}

#[test]
fn paths_match_no_more_than_in_envoy() {
    let (output, gaps) = convert_text(&filter(
        "rules: [
          {match: {path: /health}},
          {match: {prefix: /docs}},
          {match: {prefix: /static/}},
          {match: {path: /q}, requires: {provider_name: q}},
          {match: {path: /Ping, case_sensitive: 'false'}},
          {match: {path_separated_prefix: /open}},
          {match: {safeRegex: {regex: '/v[0-9]+/status'}}},
          {match: {path_match_policy: {typed_config: {path_template: '/u/{id}/{rest=img/**}'}}}},
          {match: {prefix: /}, requires: {provider_name: p}}]",
    ));
    assert_eq!(gaps, "");
    let expected = [
        "~/health none",
        "~/docs.* none",
        "~/static/.* none",
        "~/q q",
        "~(?i)/Ping none",
        "/open/* none",
        "~/v[0-9]+/status none",
        "~/u/[^/]+/img/.* none",
        "/* p",
    ];
    assert_eq!(routes_of(&output), expected);
}

#[test]
fn first_rule_wins_and_hidden_rules_are_dropped() {
    let (output, gaps) = convert_text(&filter(
        "rules: [
          {match: {path: /a}, requires: {provider_name: p}},
          {match: {prefix: /b}},
          {match: {path: /b/c}, requires: {provider_name: p}}]",
    ));
    assert_eq!(gaps, "");
    assert_eq!(routes_of(&output), ["/a p", "~/b.* none", "/* none"]);
    assert_eq!(output["routes"][0]["priority"], 2);
    let text = filter("rules: [{match: {path: a}, requires: {provider_name: p}}]");
    let notes = try_import(&text, None, 0).unwrap().notes.join("\n");
    assert!(notes.contains("dropped `rule-1`"), "{notes}");
}

#[test]
fn rule_for_other_letter_cases_is_kept() {
    let (output, gaps) = convert_text(&filter(
        "rules: [
          {match: {path_separated_prefix: /a}},
          {match: {safe_regex: {regex: '/[Aa]/b|/a'}}, requires: {provider_name: p}}]",
    ));
    assert_eq!(gaps, "");
    assert_eq!(routes_of(&output), ["~/a(/.*)? none", "~/[Aa]/b|/a p", "/* none"]);
}

#[test]
fn inverted_condition_becomes_an_exception() {
    let (output, gaps) = convert_text(&filter(
        "rules: {match: {prefix: /, headers: {name: ':method', exact_match: OPTIONS, \
         invert_match: true}}, requires: {provider_name: p}}",
    ));
    assert_eq!(gaps, "");
    assert_eq!(routes_of(&output), ["/* none", "/* p"]);
    assert_eq!(output["routes"][0]["match"]["methods"], json!(["OPTIONS"]));
}

#[test]
fn unconverted_rule_is_denied_and_named() {
    let requires = "requires: {provider_name: p}";
    for (conditions, rest, cause) in [
        (r"safe_regex: {regex: '\Q/a\E'}", requires, r"\Q/a"),
        ("safe_regex: {regex: '/[a&&b]'}", requires, "a&&b"),
        ("regex: /a", requires, "`regex`"),
        ("path: /a, headers: [{name: x-n, range_match: {end: 5}}]", requires, "`x-n`"),
        ("path: /a, headers: [{name: x-envoy-internal}]", requires, "`x-envoy-internal`"),
        ("path: /a, query_parameters: [{name: n, present_match: false}]", requires, "`n`"),
        ("path: /a, query_parameters: [{name: n, string_match: {exact: a%20b}}]", requires, "`n`"),
        ("path: /a", "require: {provider_name: p}", "`require`"),
        ("path: /a", "requires: {provider: p}", "`provider`"),
        ("path: /a", "requires: p", "no valid form"),
        ("path: /a", "requires: {provider_name: none}", "no provider `none`"),
        ("path: /a", "requires: {requires_all: {requirements: []}}", "`requires_all`"),
        ("path: /a", "requirement_name: gone", "`gone`"),
    ] {
        let rules = format!("rules: [{{match: {{{conditions}}}, {rest}}}]");
        let (output, gaps) = convert_text(&filter(&rules));
        assert_eq!(output["routes"][0]["auth"], "deny", "{rules}");
        assert!(gaps.contains("`rule-1`") && gaps.contains(cause), "{rules}: {gaps}");
    }
}

#[test]
fn unconverted_provider_and_filter_state_are_denied() {
    for (text, cause) in [
        (provider(&format!("{KEYS}, audience: other")), "`audience`"),
        (provider("local_jwks: {environment_variable: KEYS}"), "`local_jwks`"),
        (provider(&format!("{KEYS}, from_headers: [{{name: a, value_prefix: t=}}]")), "`t=`"),
        (filter("filter_state_rules: {name: op}"), "`filter_state_rules`"),
    ] {
        let (output, gaps) = convert_text(&text);
        assert_eq!(routes_of(&output), ["/* deny"], "{text}");
        assert!(gaps.contains(cause), "{text}: {gaps}");
    }
}

#[test]
fn guard_of_unknown_reach_denies_everything() {
    let rbac = format!(
        "http_filters: [{{name: jwt, typed_config: {}}}, {{name: envoy.filters.http.rbac}}]",
        filter("rules: []")
    );
    for (text, cause) in [
        (rbac, "`envoy.filters.http.rbac`"),
        (filter("rules: [], rule: [{match: {prefix: /}}]"), "`rule`"),
        (filter("requirement_map: {orders: {provider_name: p}}"), "--routes"),
    ] {
        let (output, gaps) = convert_text(&text);
        assert_eq!(output["route_defaults"], json!({"allow": "false"}), "{text}");
        assert!(gaps.contains(cause), "{text}: {gaps}");
    }
}

#[test]
fn routes_of_another_file_replace_the_rules() {
    let filter = filter(
        "requirement_map: {partners: {provider_name: q}}, \
         rules: [{match: {prefix: /}, requires: {provider_name: p}}]",
    );
    let text = manager(&filter, "rds: {route_config_name: shop}");
    let routes = "
resources:
- name: shop
  virtual_hosts:
  - domains: ['*']
    routes:
    - match: {path_separated_prefix: /a}
      typed_per_filter_config: {envoy.filters.http.jwt_authn: {requirement_name: partners}}
    - match: {path_separated_prefix: /b}
      typed_per_filter_config: {envoy.filters.http.jwt_authn: {disabled: true}}
    - match: {path_separated_prefix: /c}
";
    let imported = try_import(&text, Some(routes), 0).unwrap();
    assert_eq!(imported.gaps, [""; 0]);
    assert_eq!(routes_of(&parsed(&imported)), ["/a/* q", "/b/* none", "/c/* p", "/* deny"]);
    let report = try_import(&text, Some("{name: other, virtual_hosts: []}"), 0).unwrap_err();
    assert!(report.to_string().contains("`shop`"), "{report}");
}

#[test]
fn open_host_must_not_open_the_other_hosts() {
    let routes = "route_config: {virtual_hosts: [
        {name: docs, domains: [docs.example], routes: [{match: {prefix: /}}],
         typed_per_filter_config: {envoy.filters.http.jwt_authn: {disabled: true}}},
        {name: rest, domains: ['*'], routes: [{match: {prefix: /}}]}]}";
    let (output, gaps) = convert_text(&manager(&provider(KEYS), routes));
    assert_eq!(routes_of(&output), ["/* deny", "/* p"]);
    assert!(gaps.contains("`strip_any_host_port`"), "{gaps}");

    let strips = format!("strip_any_host_port: true, strip_trailing_host_dot: true, {routes}");
    let (output, gaps) = convert_text(&manager(&provider(KEYS), &strips));
    assert_eq!(routes_of(&output), ["/* none", "/* p"]);
    assert_eq!(gaps, "");
}

#[test]
fn route_that_a_claim_selects_is_denied() {
    let filter =
        provider(&format!("{KEYS}, claim_to_headers: {{header_name: x-r, claim_name: r}}"));
    let routes = "route_config: {virtual_hosts: [{domains: ['*'], routes: [
        {name: admin, match: {prefix: /admin, headers: [{name: x-r, exact_match: admin}]}},
        {match: {prefix: /admin}, direct_response: {status: 403}},
        {match: {prefix: /}}]}]}";
    let (output, gaps) = convert_text(&manager(&filter, routes));
    assert_eq!(routes_of(&output), ["~/admin.* deny", "/* p"]);
    assert!(gaps.contains("`x-r`"), "{gaps}");
}

#[test]
fn inline_secret_may_span_lines() {
    let keys = r#"{"keys": [{"kty": "oct", "k": "MDEyMzQ1Njc4OWFiY2Rl
        ZjAxMjM0NTY3ODlhYmNkZWY"}]}"#;
    let text = provider(&format!("local_jwks: {{inline_string: {}}}", json!(keys)));
    let (output, gaps) = convert_text(&text);
    assert_eq!(gaps, "");
    assert_eq!(output["providers"]["p"]["jwt"]["algorithms"], json!(["HS256", "HS384", "HS512"]));
}

#[test]
fn filters_that_differ_need_a_choice() {
    let listener = |name: &str, filter: &str| {
        format!("{{name: {name}, filter_chains: [{}]}}", manager(filter, ""))
    };
    let guarded = listener("inner", &provider(KEYS));
    assert!(try_import(&format!("[{guarded}, {guarded}]"), None, 0).is_ok());
    let text = format!("[{}, {guarded}]", listener("outer", &filter("rules: []")));
    let report = try_import(&text, None, 0).unwrap_err().to_string();
    assert!(report.contains("`--filter 2` (listener `inner`)"), "{report}");
    assert_eq!(routes_of(&parsed(&try_import(&text, None, 2).unwrap())), ["/* p"]);
    assert!(try_import(&text, None, 3).is_err());
}

#[test]
fn overwritten_headers_are_reserved_and_keep_their_provider() {
    let text = format!(
        "
providers:
  p:
    {KEYS}
    issuer: p
    forward_payload_header: X-Payload
    claim_to_headers: [{{header_name: X-Sub, claim_name: sub}}, {{header_name: x-org, claim_name: org}}]
  q: {{issuer: q, {KEYS}, claim_to_headers: {{header_name: x-sub, claim_name: sub}}}}
rules:
- {{match: {{path: /p}}, requires: {{provider_name: p}}}}
- match: {{path: /both}}
  requires: {{requires_any: {{requirements: [{{provider_name: p}}, {{provider_name: q}}]}}}}
"
    );
    let (output, gaps) = convert_text(&text);
    assert_eq!(gaps, "");
    assert_eq!(output["authorization"]["headers"], json!({"x-sub": "claims.sub"}));
    let reserved = json!(["x-auth-*", "x-org", "x-payload"]);
    assert_eq!(output["authorization"]["reserved_headers"], reserved);
    assert_eq!(output["routes"][0]["identity_headers"], json!({"x-org": "claims.org"}));
    assert_eq!(output["routes"][1].get("identity_headers"), None);
}

#[test]
fn head_gets_the_claims_of_get_or_is_denied() {
    let get = "match: {path: /a, headers: {name: ':method', exact_match: GET}}";
    let with_rules = |more: &str| {
        let rules = format!("rules: [{{{get}, requires: {{provider_name: p}}}}, {more}]");
        let claims = "issuer: p, claim_to_headers: {header_name: x-s, claim_name: sub},";
        convert_text(&filter(&rules).replace("issuer: p,", claims))
    };
    let (output, gaps) = with_rules("");
    assert_eq!(output["routes"][0]["match"]["methods"], json!(["GET", "HEAD"]));
    assert_eq!(gaps, "");
    let (output, gaps) = with_rules("{match: {prefix: /}, requires: {provider_name: q}}");
    assert_eq!(routes_of(&output), ["~/a p", "~/a deny", "/* q"]);
    assert!(gaps.contains("`rule-1.head`"), "{gaps}");
}

#[test]
fn provider_keeps_its_checks() {
    let (output, gaps) = convert_text(&provider(&format!(
        "{KEYS}, subjects: {{exact: ann}}, max_lifetime: {{seconds: 90}}, clock_skew_seconds: 0, \
         allowed_algorithms: [PS256, EDDSA]"
    )));
    assert_eq!(gaps, "");
    let allow = "claims.sub == \"ann\" && int(claims.exp) <= int(request.time) + 90";
    assert_eq!(output["routes"][0]["allow"], allow);
    assert_eq!(output["providers"]["p"]["jwt"]["algorithms"], json!(["PS256", "EdDSA"]));
    assert_eq!(output["providers"]["p"]["jwt"]["leeway"], "60s");
}

#[test]
fn names_stay_apart_and_never_mean_none() {
    let (output, _) = convert_text(&format!(
        "{{providers: {{None: {{issuer: a, {KEYS}}}, none: {{issuer: b, {KEYS}}}}}, \
         rules: [{{match: {{prefix: /}}, requires: {{provider_name: none}}}}]}}"
    ));
    assert_eq!(routes_of(&output), ["/* none-3"]);
    assert_eq!(output["providers"]["none-3"]["jwt"]["issuer"], "b");
}

#[test]
fn invalid_output_is_a_gap() {
    let text = provider(KEYS).replace("issuer: p,", "");
    let gaps = try_import(&text, None, 0).unwrap().gaps.join("\n");
    assert!(gaps.contains("`providers.p.jwt.issuer`"), "{gaps}");
}

#[test]
fn missing_filter_is_reported() {
    let report = try_import("static_resources: {listeners: []}", None, 0).unwrap_err();
    assert!(report.to_string().contains("`jwt_authn`"), "{report}");
}
