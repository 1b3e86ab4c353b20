//! Validation errors for circuit breakers, splits, fallbacks and rollouts.

use crate::*;

const UPSTREAMS: &str = "a: {endpoints: ['10.0.0.1:80']}, b: {endpoints: ['10.0.0.2:80']}";

fn errors_for(upstream: &str, route: &str, more: &str) -> Vec<String> {
    let text = format!(
        "upstreams: {{{UPSTREAMS}, c: {{endpoints: ['10.0.0.3:80'], {upstream}}}}}
routes: [{{id: r, require: none, upstream: {{{route}}}}}]
{more}"
    );
    let read = Config::parse("t.yaml", &text, Path::new(""));
    let line = |issue: &Issue| format!("{}: {}", issue.path, issue.message);
    read.map_err(|report| report.issues().iter().map(line).collect()).map(drop).unwrap_err()
}

#[test]
fn invalid_breaker_is_reported() {
    for (breaker, message) in [
        ("failures: 0, error_percent: 0", ": never opens: set `failures` or `error_percent`"),
        (
            "open: 1m, open_max: 30s",
            ".open: is longer than `open_max`, which is 30s, and 5m if not set",
        ),
        ("open: 10m", ".open: is longer than `open_max`, which is 300s, and 5m if not set"),
        ("error_percent: 101", ".error_percent: expected 0 to 100, found 101"),
    ] {
        let breaker = format!("breaker: {{{breaker}}}");
        assert_eq!(
            errors_for(&breaker, "service: a", ""),
            [format!("upstreams.c.breaker{message}")]
        );
        let route_errors = errors_for("", &format!("service: a, {breaker}"), "");
        assert_eq!(route_errors, [format!("routes[0].upstream.breaker{message}")]);
    }
}

#[test]
fn invalid_route_services_are_reported() {
    for (route, message) in [
        ("sticky: user", ": expected `service`, or several in `split`"),
        (
            "service: a, split: [{service: b, weight: 1}]",
            ".service: has either `service` or `split`, not both",
        ),
        (
            "split: [{service: a, weight: 0}]",
            ".split: all weights are 0: no service would get a request",
        ),
        (
            "split: [{service: a, weight: 1}, {service: a, weight: 1}]",
            ".split[1].service: this service is listed twice",
        ),
        ("service: a, fallback: {}", ".fallback: expected either `service` or `answer`"),
        (
            "service: a, fallback: {service: a}",
            ".fallback.service: is the service that the route has already: it would fail the same way",
        ),
        (
            "service: a, sticky: 'cookie:a b'",
            ".sticky: expected `user`, `client`, `header:NAME`, `cookie:NAME`, `address` or `none`, found \"cookie:a b\"",
        ),
    ] {
        let errors = errors_for("", route, "");
        assert!(errors.contains(&format!("routes[0].upstream{message}")), "{route}: {errors:?}");
    }
}

#[test]
fn invalid_rollout_is_reported() {
    for (rollout, message) in [
        (
            "routes: [r], from: a, to: a",
            ".to: is the service that answers now: nothing would change",
        ),
        (
            "routes: [], from: a, to: b",
            ".routes: expected one at least: nothing else is sent to the new version",
        ),
        ("routes: [r], from: a, to: b, deadline: 31d", ".deadline: expected 1s to 30d, found 31d"),
        ("routes: [r, r], from: a, to: b", ".routes[1]: is listed twice"),
        ("routes: [x], from: a, to: b", ".routes[0]: there is no route `x`"),
        (
            "routes: [r], from: b, to: a",
            ".routes[0]: does not have `upstream: {service: b}`, nor a leg with this service",
        ),
        ("routes: [r], from: a, to: b, steps: [5, 50]", ".steps: expected 100 as the last step"),
        (
            "routes: [r], from: a, to: b, steps: [50, 5, 100]",
            ".steps[1]: expected 0 to 100 with two decimals at most, and more than the step before, found 5",
        ),
    ] {
        let errors = errors_for("", "service: a", &format!("rollouts: {{n: {{{rollout}}}}}"));
        assert!(errors.contains(&format!("rollouts.n{message}")), "{rollout}: {errors:?}");
    }
    // Where the new version fails, the old one answers.
    let falls_back = "service: a, fallback: {service: a}";
    let errors = errors_for("", falls_back, "rollouts: {n: {routes: [r], from: a, to: a}}");
    assert_eq!(errors.len(), 1, "{errors:?}");
    let option = errors_for("", "service: a", "rollouts: {--help: {routes: [r], from: a, to: b}}");
    assert_eq!(option, ["rollouts.--help: begins with `-`, which commands take for an option"]);
    let two = "rollouts: {n: {routes: [r], from: a, to: b}, o: {routes: [r], from: a, to: c}}";
    assert_eq!(
        errors_for("", "service: a", two),
        ["rollouts.o.routes[0]: takes part in another rollout"]
    );
}
