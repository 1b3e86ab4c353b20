//! Tests of how routes use limits, and of what they inherit.

use std::path::Path;

use crate::Config;
use crate::validate::testing::{assert_issues, errors_in, parse_in};

/// A file with the limit `a` and a route that uses it as `entry`.
fn file(limit: &str, entry: &str) -> String {
    format!(
        "limits: {{a: {{rate: 5/m, {limit}}}, ip: {{by: [ip], rate: 9/m}}}}
routes: [{{id: r, match: {{path: /:id}}, auth: none, limits: [{entry}, ip], direct_response: {{}}}}]"
    )
}

fn valid(text: &str) -> Config {
    parse_in(text, Path::new("")).unwrap()
}

#[test]
fn slots_wait_within_one_call() {
    let file = |wait| file(&format!("wait: {wait}"), "a").replace("rate: 5/m", "concurrent: 1");
    valid(&file("30s"));
    for wait in ["31s", "2m"] {
        assert_issues(&errors_in(&file(wait)), &["limits.a.wait"]);
    }
}

#[test]
fn invalid_settings_are_errors() {
    for (limit, entry, expected) in [
        ("by: ['heder:x']", "a", "limits.a.by[0]: header:x"),
        ("by: ['header:a b']", "a", "limits.a.by[0]"),
        ("by: ['body:name']", "a", "limits.a.by[0]"),
        ("by: ['form:/name']", "a", "limits.a.by[0]: form:email"),
        ("when: request.body.model == 1", "a", "limits.a.when: /model"),
        ("by: ['cel:request.headers']", "a", "limits.a.by[0]"),
        ("by: [x]", "{name: a, values: {x: 'path:other'}}", "routes[0].limits[0].values.x: other"),
        ("by: [ip]", "{name: a, values: {x: ip}}", "routes[0].limits[0].values.x"),
        ("when: '1 + 1'", "a", "limits.a.when"),
        ("when: \"cidr('10/8').containsIP(request.source_ip)\"", "a", "limits.a.when"),
        ("exempt: [office]", "a", "limits.a.exempt[0]: office"),
        ("status: 418", "a", "limits.a.status: 418"),
        ("content_type: text/html", "a", "limits.a.content_type: body"),
        ("penalty: {}", "a", "limits.a.penalty.max: min"),
        ("penalty: {min: 0s}", "a", "limits.a.penalty.min: 365d"),
        ("penalty: {min: 1500ms}", "a", "limits.a.penalty.min: whole"),
        ("penalty: {min: 1h, max: 1m}", "a", "limits.a.penalty.max: penalty.min"),
        ("penalty: {min: 1h}, initial_state: exhausted", "a", "limits.a.penalty.min: exhausted"),
        ("penalty: {min: 1h}, mode: auto", "a", "limits.a.mode: penalty.min"),
        ("penalty: {min: 1h}, wait: 1m", "a", "limits.a.wait: penalty.min"),
        ("wait: 2m", "a", "limits.a.wait"),
        ("wait: 1s, algorithm: fixed_window", "a", "limits.a.wait"),
        ("wait: 1s, mode: leased", "a", "limits.a.wait"),
        ("", "{name: a, cost: -1}", "routes[0].limits[0].cost"),
        ("", "{name: a, cost: 1.5}", "routes[0].limits[0].cost"),
        ("", "{name: a, cost: '1.5'}", "routes[0].limits[0].cost"),
        ("", "{name: a, cost: request.path}", "routes[0].limits[0].cost"),
        ("concurrent: 8", "a", "limits.a.rate: concurrent"),
        ("overdraft: true, mode: leased", "a", "limits.a.overdraft"),
        ("mode: leased", "{name: a, cost: response.status}", "routes[0].limits[0]: mode"),
        ("", "{name: a, when: response.status == 200}", "routes[0].limits[0].when: cost"),
        ("", "{name: a, cost: usage.total}", "routes[0].limits[0].cost: anthropic"),
        ("", "{name: a, usage: openai}", "routes[0].limits[0].usage: openai_chat"),
        ("", "{name: a, usage: gemini, cost: 2}", "routes[0].limits[0].usage"),
        ("", "{name: a, usage: gemini, reserve: 2}", "routes[0].limits: upstream"),
        (
            "",
            "{name: a, usage: gemini, cost: usage.input * 0.1}",
            "routes[0].limits[0].cost: double",
        ),
        ("", "{name: a, usage: 'header:n', cost: usage.output}", "routes[0].limits[0].cost"),
        ("", "{name: a, cost: response.status}", "routes[0].limits[0].cost: `reserve: 100`"),
        ("", "{name: a, reserve: 2}", "routes[0].limits[0].reserve"),
        ("", "{name: a, cost: response.status, reserve: 0}", "routes[0].limits[0].reserve"),
    ] {
        assert_issues(&errors_in(&file(limit, entry)), &[expected]);
    }
}

#[test]
fn evadable_and_ineffective_settings_are_warnings() {
    let by_header = "\"'x' in request.headers\"";
    for (text, expected) in [
        (file(&format!("when: {by_header}"), "a"), "limits.a.when"),
        (file("", &format!("{{name: a, when: {by_header}}}")), "routes[0].limits[0].when"),
        (file("", "{name: a, cost: size(request.query)}"), "routes[0].limits[0].cost"),
        (file("", "a").replace("auth:", "hold_for: 1m, auth:"), "routes[0].hold_for"),
        (
            file("", "{name: a, cost: 'response.status < 400 ? 2 : 0', reserve: 1}"),
            "routes[0].limits[0].cost",
        ),
        (file("", "{name: a, cost: 6}"), "routes[0].limits[0].cost: 5"),
        (file("by: ['header:x-real-ip']", "a"), "routes[0].limits[0]: x-real-ip"),
        (
            file("", "{name: a, cost: response.status, reserve: 5}"),
            "routes[0].limits[0].reserve: 5",
        ),
        (file("", "a").replace("rate: 5/m", "concurrent: 200000"), "routes[0].limits[0]: 100000"),
        (
            file("by: [x]", "{name: a, values: {x: 'query:x'}}").replace(
                "{}}]",
                "{}}, {id: s, auth: none, limits: [{name: a, values: {x: ip}}], direct_response: {}}]",
            ),
            "routes[1].limits[0]: x",
        ),
        (file("by: [key]", "a"), "routes[0].limits[0]: key"),
        (file("by: ['claim:org']", "a"), "routes[0].limits[0]: claim:org"),
        (file("by: ['path:id']", "a").replace("/:id", "[/:id, /]"), "routes[0].limits[0]: path:id"),
        (file("burst: 5, wait: 1m", "a") + "\ntiers: {pro: {a: 9/m}}", "tiers.pro.a: 9"),
        (file("status: 503", "a").replace("[a, ip]", "[ip]"), "limits.a.status"),
        (
            file("body: late", "a").replace("auth:", "error_format: {body: x}, auth:"),
            "routes[0].limits[0]: error_format",
        ),
    ] {
        let warnings = valid(&format!("listeners: {{edge: {{address: ':1'}}}}\n{text}")).warnings;
        let own = warnings.iter().filter(|warning| !warning.path.starts_with("listeners"));
        assert_issues(&own.cloned().collect::<Vec<_>>(), &[expected]);
    }
}

#[test]
fn limit_that_would_count_twice_is_refused() {
    let text = file("", "a") + "\nauthorization: {limits: [a]}";
    assert_issues(&errors_in(&text), &["routes[0].limits[0]: twice"]);
}

#[test]
fn key_that_clients_choose_needs_a_bounding_limit() {
    let text = file("by: ['query:q']", "a");
    assert_eq!(valid(&text).unbounded_limits(), []);
    assert_eq!(valid(&text.replace(", ip]", "]")).unbounded_limits().len(), 1);
}

#[test]
fn routes_inherit_defaults() {
    let config = valid(
        "limits: {a: {rate: 5/m}, b: {rate: 5/m}}
route_defaults: {auth: deny, limits: [a], allow: 'true', allow_from: [10.0.0.0/8]}
routes:
  - {id: plain, match: {path: [/a, /b/*]}}
  - {id: more, match: {path: /c}, auth: none, limits: [b], allow: 'false', allow_from: [0.0.0.0/0, '::/0']}
  - {id: own, match: {path: /d}, limits: [b, {name: a, cost: 2}]}
  - {id: empty, match: {path: /e}, limits: null}
  - {id: alone, match: {path: /f}, auth: none, inherit: false}",
    );
    let summary = config.authorization.routes.iter().map(|(_, rule)| {
        let limits: String = rule.limits.iter().map(|limit| &*limit.name).collect();
        format!("{} {limits} {} {}", rule.id, rule.allow.len(), rule.allow_from.len())
    });
    let plain = "plain a 1 1";
    let expected = [plain, plain, "more ab 2 2", "own ba 1 1", "empty a 1 1", "alone  0 0"];
    assert_eq!(summary.collect::<Vec<_>>(), expected);
}

#[test]
fn error_in_a_default_is_reported_once() {
    let text = "route_defaults: {auth: none, limits: [gone]}
routes: [{id: a, match: {path: /a}}, {id: b, match: {path: /b}}]";
    assert_issues(&errors_in(text), &["1:39: route_defaults.limits[0]: gone"]);
}

#[test]
fn each_path_of_a_list_is_checked() {
    let routes = |paths| format!("routes: [{{id: a, match: {{path: {paths}}}, auth: none}}]");
    assert_issues(&errors_in(&routes("[]")), &["routes[0].match.path"]);
    assert_issues(&errors_in(&routes("[/a, b]")), &["routes[0].match.path[1]"]);
}

#[test]
fn held_limit_warns_only_with_forward_auth() {
    let text = "limits: {a: {concurrent: 1}}\nroutes: [{id: r, auth: none, limits: [a]}]";
    let warns = |text: &str| valid(text).warnings.iter().any(|it| it.path == "routes[0].limits[0]");
    assert!(!warns(text));
    assert!(warns(&format!("{text}\nlisteners: {{http: {{forward_auth: {{proxies: ['::1']}}}}}}")));
}

#[test]
fn body_is_unknown_before_authentication() {
    for limit in
        [r#"when: "'/a' in request.body""#, "by: ['form:a']", r#"by: ["cel:request.body['/a']"]"#]
    {
        let text = file(limit, "ip").replace("ip, ip", "ip") + "\nauthorization: {limits: [a]}";
        assert_issues(&errors_in(&text), &["authorization.limits[0]"]);
    }
}

#[test]
fn body_behind_forward_auth_warns() {
    let text = r#"routes: [{id: r, auth: none, allow: "'/a' in request.body"}]"#;
    let warns = |text: &str| valid(text).warnings.iter().any(|it| it.path == "routes[0]");
    assert!(!warns(text));
    assert!(warns(&format!(
        "{text}\nlisteners: {{http: {{forward_auth: {{proxies: [127.0.0.1]}}}}}}"
    )));
}

#[test]
fn limit_named_renamed_from_keeps_its_tier_quota() {
    for quota in ["9", "9/m", "{rate: 9/m}", "unlimited"] {
        let [ordinary, keyword] = ["plan", "renamed_from"].map(|name| {
            let limits = file("by: [client]", name).replace("{a:", &format!("{{{name}:"));
            let config = valid(&format!("{limits}\ntiers: {{pro: {{{name}: {quota}}}}}"));
            format!("{:?}", config.authorization.routes[0].1.limits[0].tiers)
        });
        assert!(ordinary.contains("pro"), "{ordinary}");
        assert_eq!(keyword, ordinary);
    }
}
