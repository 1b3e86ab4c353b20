//! Tests of what Envoy does to a request before and after the filter.

use serde_json::json;

use super::tests::{KEYS, convert_text, filter, manager, provider, routes_of};

const MUTATION: &str = "name: m, typed_config: {'@type': x/envoy.header_mutation.v3.HeaderMutation";
const BY_HEADER: &str = "headers: [{name: x-a}]";

/// A manager whose filter exempts the requests that meet `condition`.
fn exemption(condition: &str, before: &str, after: &str, more: &str) -> String {
    let filter = filter(&format!(
        "rules: [{{match: {{prefix: /, {condition}}}}}, \
         {{match: {{prefix: /}}, requires: {{provider_name: p}}}}]"
    ));
    format!("{{http_filters: [{before} {{name: j, typed_config: {filter}}}, {after}], {more}}}")
}

fn mutation(mutations: &str) -> String {
    format!("{{{MUTATION}, mutations: {mutations}}}}},")
}

#[test]
fn exemption_by_a_header_that_envoy_changes_is_denied() {
    let early = format!("early_header_mutation_extensions: [{}]", mutation("[{remove: x-a}]"));
    let on_route = "route_config: {virtual_hosts: [{typed_per_filter_config: \
                    {m: {mutations: {request_mutations: [{remove: x-a}]}}}}]}";
    for (before, more) in [
        ("", "route_config: {virtual_hosts: [], internal_only_headers: [X-A]}"),
        ("", &early),
        (&mutation("{request_mutations: [{remove: X-A}]}"), ""),
        (&mutation("{request_mutations: [{append: {header: {key: x-a, value: b}}}]}"), ""),
        (&mutation("{request_mutations: [{remove_on_match: {key_matcher: {prefix: x}}}]}"), ""),
        (&mutation("{}"), on_route),
        ("{name: envoy.filters.http.lua},", ""),
    ] {
        let text = exemption(BY_HEADER, before, "", more);
        let (output, gaps) = convert_text(&text);
        assert_eq!(routes_of(&output), ["/* deny"], "{text}");
        assert!(gaps.contains("`x-a`, which"), "{text}: {gaps}");
    }
}

#[test]
fn exemption_by_a_parameter_that_envoy_changes_is_denied() {
    let before = mutation("{query_parameter_mutations: [{remove: a}]}");
    let (output, gaps) = convert_text(&exemption("query_parameters: [{name: a}]", &before, "", ""));
    assert_eq!(routes_of(&output), ["/* deny"]);
    assert!(gaps.contains("parameter `a`"), "{gaps}");
}

#[test]
fn exemption_by_an_untouched_header_is_kept() {
    let lua = "{name: envoy.filters.http.lua},";
    let others = mutation("{request_mutations: {remove: x-b}, response_mutations: {remove: x-a}}");
    for text in [
        exemption(BY_HEADER, "{name: envoy.filters.http.cors},", lua, ""),
        exemption(BY_HEADER, &others, "", ""),
        exemption("headers: [{name: ':method', exact_match: OPTIONS}]", lua, "", ""),
    ] {
        let (output, gaps) = convert_text(&text);
        assert_eq!(routes_of(&output), ["/* none", "/* p"], "{text}");
        assert_eq!(gaps, "", "{text}");
    }
}

#[test]
fn exemption_that_two_header_lines_could_meet_is_denied() {
    for matcher in ["string_match: {exact: '1,2'}", "contains_match: '1,2'"] {
        let condition = format!("headers: [{{name: x-a, {matcher}}}]");
        let (output, gaps) = convert_text(&exemption(&condition, "", "", ""));
        assert_eq!(routes_of(&output), ["/* deny"], "{matcher}");
        assert!(gaps.contains("`x-a`"), "{gaps}");
    }
}

#[test]
fn copies_of_a_claims_header_are_reserved() {
    let filter =
        provider(&format!("{KEYS}, claim_to_headers: {{header_name: x-sub, claim_name: sub}}"));
    let routes = r#"route_config: {virtual_hosts: [{request_headers_to_add: [
        {header: {key: x-second, value: '%CEL(request.headers["x-first"])%'}},
        {header: {key: X-First, value: 'user %REQ(x-none?X-Sub):9%'}},
        {header: {key: x-text, value: x-sub}},
        {header: {key: x-other, value: '%REQ(x-subject)%'}}]}]}"#;
    let (output, gaps) = convert_text(&manager(&filter, routes));
    assert_eq!(gaps, "");
    let reserved = json!(["x-auth-*", "x-first", "x-second"]);
    assert_eq!(output["authorization"]["reserved_headers"], reserved);
}

#[test]
fn route_that_answers_with_an_error_is_denied() {
    let routes = "route_config: {virtual_hosts: [{domains: ['*'], routes: [
        {match: {prefix: /internal}, direct_response: {status: 403}},
        {match: {prefix: /}}]}]}";
    let (output, gaps) = convert_text(&manager(&provider(KEYS), routes));
    assert_eq!(routes_of(&output), ["~/internal.* deny", "/* p"]);
    assert_eq!(gaps, "");
}
