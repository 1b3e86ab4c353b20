//! Tests of short forms and the advice for unknown keys.

use std::path::Path;

use super::*;
use crate::report::Issue;
use crate::{Config, document};

fn normalized(text: &str) -> serde_json::Value {
    let mut document = document::parse("a.yaml", text).unwrap();
    normalize(&mut document);
    document.root.to_json()
}

fn only_error(text: &str) -> Issue {
    let report = Config::parse("a.yaml", text, Path::new("")).unwrap_err();
    assert_eq!(report.issues().len(), 1, "{report}");
    report.issues()[0].clone()
}

#[test]
fn names_that_users_chose_stay() {
    let text =
        "upstreams: {feature_level_max: {}}\nroutes: [{match: {headers: {address: ':1', x-a: b}}}]";
    assert_eq!(normalized(text), document::parse("a.yaml", text).unwrap().root.to_json());
}

#[test]
fn feature_level_max_is_accepted() {
    assert_eq!(
        normalized("cluster: {feature_level_max: 21}"),
        serde_json::json!({"cluster": {"max_feature_level": 21}})
    );
    let issue = only_error("node: {data_dir: d}\ncluster:\n  feature_level_max: many");
    assert_eq!((issue.line, &*issue.path), (3, "cluster.max_feature_level"));
}

#[test]
fn both_names_together_are_rejected() {
    let text = "node: {data_dir: d}\ncluster:\n  max_feature_level: 21\n  feature_level_max: 21";
    let issue = only_error(text);
    assert_eq!((issue.line, issue.column, &*issue.path), (4, 3, "cluster.feature_level_max"));
    assert!(issue.help.unwrap().contains("`max_feature_level`"));
}

#[test]
fn earlier_key_is_an_error() {
    for (text, path, key) in [
        ("node: {}\nledger: {keys_max: 5000}", "ledger", "`counter_store`"),
        ("node:\n  drain_notice: 2s", "node.drain_notice", "`shutdown_delay`"),
        ("listeners:\n  decide: {address: off}", "listeners.decide", "`grpc`"),
        ("routes:\n- {id: a, require: none}", "routes[0].require", "`auth`"),
        (
            "routes:\n- {id: a, auth: none, match: {sources: [10.0.0.0/8]}}",
            "routes[0].match.sources",
            "`client_ips`",
        ),
    ] {
        let issue = only_error(text);
        assert_eq!((issue.line, &*issue.path), (2, path));
        assert!(issue.help.as_ref().is_some_and(|help| help.contains(key)), "{issue}");
    }
}

#[test]
fn earlier_value_is_an_error() {
    let issue = only_error("limits:\n  a: {rate: 1/s, initial_state: spent}");
    assert_eq!((issue.line, &*issue.path), (2, "limits.a.initial_state"));
    assert!(issue.message.contains("`exhausted`"), "{issue}");
}

#[test]
fn anchors_and_aliases_cause_no_warning() {
    let text = "x-note: $HOME\nx-node: &node {shutdown_delay: 7s}\nnode: {<<: *node}";
    let config = Config::parse("a.yaml", text, Path::new("")).unwrap();
    assert_eq!((config.node.drain_notice.as_secs(), config.warnings), (7, vec![]));
}

#[test]
fn address_needs_no_ip() {
    let text = "listeners: {grpc: {address: ':8000', anonymous: false}, \
                admin: {address: 'localhost:9'}}";
    let listeners = Config::parse("a.yaml", text, Path::new("")).unwrap().listeners;
    assert_eq!(listeners.decide, "[::]:8000".parse().ok());
    assert_eq!(listeners.admin.to_string(), "127.0.0.1:9");
    assert_eq!(only_error("agent: {address: ':8081'}").path, "agent.address");
}

#[test]
fn unknown_key_leads_to_ours() {
    for (text, ours) in [
        ("upstreams: {a: {servers: ['a:1']}}", "`upstreams.NAME.endpoints`"),
        ("upstreams: {a: {endpoints: 'a:1', lb_policy: x}}", "`upstreams.NAME.load_balancing`"),
        ("upstreams: {a: {endpoints: 'a:1', healthCheck: {}}}", "`health_check`?"),
        ("upstreams: {a: {endpoints: 'a:1', timout: 1s}}", "`timeout`?"),
        ("routes: [{id: a, auth: none, stripPrefix: /a}]", "`routes[].upstream.path`"),
        ("routes: [{id: a, auth: none, retries: 1}]", "`upstreams.NAME.retries`"),
        ("routes: [{id: a, auth: none, match: {host: a}}]", "`hosts`?"),
        ("routes: [{name: a, auth: none}]", "`routes[].id`"),
        ("routes: [{id: a}]", "`none`"),
        ("client_max_body_size: 1m", "`routes[].upstream.max_body_size`"),
        ("tiers: {pro: {plan: 5/month}}", "`5/30d`"),
        ("tiers: {pro: {plan: 5/1day}}", "`5/24h`"),
        ("upstreams: {a: {endpoints: 'a:1', circuit_breaker: {max_open: 1h}}}", "`max_open_time`?"),
        (".common: {}", "`x-`"),
        ("listeners: {edge: {frobnicate: 1}}", "docs/guides/migrate-from-gateways.md"),
    ] {
        let issue = only_error(text);
        assert!(issue.help.as_ref().is_some_and(|help| help.contains(ours)), "{issue}");
    }
}

#[test]
fn advice_depends_on_the_section() {
    let route = |keys| format!("routes: [{{id: a, auth: none, {keys}}}]");
    let upstream = |keys| format!("upstreams: {{a: {{endpoints: 'a:1', {keys}}}}}");
    let jwt =
        |keys| format!("providers: {{p: {{jwt: {{issuer: 'https://a', audiences: c, {keys}}}}}}}");
    for (text, ours, wrong) in [
        (route("upstream: {name: a}"), "`service`", "routes[].id"),
        (route("max_body_size: 1MB"), "upstream: {service", "request_body"),
        (route("headers: {add: {a: b}}"), "request_headers", "quotes"),
        (route("limits: {a: {rate: 1/s}}"), "`limits`", "quotes"),
        (route("direct_response: {contentType: a}"), "response_headers.set", "error_format"),
        (upstream("type: roundrobin"), "load_balancing", "health_check"),
        (upstream("timeout: 1h"), "timeout: off", "0s"),
        (upstream("timeout: {read: 5}"), "connect_timeout", "quotes"),
        (jwt("from: [{header: a, prefix: b}]"), "`scheme`", "match.path"),
        (route("match: {scheme: http}"), "redirect_to_https", "redirect.scheme"),
        (
            "providers: {p: {jwt: {issuer: i, audiences: c, secret: s}}}".into(),
            "keys.secret",
            "cluster",
        ),
        (jwt("refresh_interval: 5m"), "jwt.keys.refresh_interval", "upstreams"),
        ("limits: {a: {limit: 1, window: monthly}}".into(), "`month`", "quotes"),
    ] {
        let help = only_error(&text).help.unwrap_or_default();
        assert!(help.contains(ours) && !help.contains(wrong), "{text}: {help}");
    }
}

#[test]
fn anchor_reports_its_error_once() {
    let text = "x-a: &a {rate: 1/s, brust: 3}\nlimits: {a: *a, b: *a, c: {<<: *a}}";
    assert_eq!(only_error(text).line, 1);
}

#[test]
fn unknown_key_hides_no_error() {
    let text = "upstreams: {a: {endpoints: 'a:1', read_timeout: 1s, timeout: 1h}}";
    let report = Config::parse("a.yaml", text, Path::new("")).unwrap_err();
    let paths: Vec<_> = report.issues().iter().map(|issue| &*issue.path).collect();
    assert_eq!(paths, ["upstreams.a.read_timeout", "upstreams.a.timeout"]);
}
