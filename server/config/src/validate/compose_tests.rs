//! Tests that errors in composed routes and body edits have a position and a helpful message.

use crate::Issue;
use crate::validate::testing::{assert_issues, errors_in};

/// The errors of a route with these keys.
fn errors(keys: &str) -> Vec<Issue> {
    let text = format!(
        "upstreams: {{a: {{endpoints: ['127.0.0.1:1']}}}}
routes: [{{id: r, match: {{path: '/:id'}}, auth: none, {keys}}}]"
    );
    errors_in(&text)
}

#[test]
fn leg_error_has_its_path() {
    let leg = |keys: &str| {
        format!(
            "compose: {{requests: [{{name: a, service: a, path: '/:id'}}, {{name: b, service: a, \
             {keys}}}]}}"
        )
    };
    assert_eq!(errors(&leg("path: '/{requests.a.x.*}?of={identity.user}&p={query.p}'")), []);
    for (keys, path, expected) in [
        ("path: x", "path", "{query.page}"),
        ("path: '/../x'", "path", "{query.page}"),
        ("path: '/{requests.b.x}'", "path", "`{requests.b.x}`"),
        ("path: '/:name'", "path", "`{:name}`"),
        ("path: '/{identity.name}'", "path", "identity.name"),
        ("path: /, target: x", "target", "`x`"),
        ("path: /, target: '/*'", "target", "`/*`"),
        ("path: '/{requests.c.x}'", "path", "a.KEY"),
        ("path: /, method: get", "method", "`get`"),
        ("path: /, response_status: {2: 204}", "response_status.2", "`2`"),
        ("path: /, response_body: {remove: [id]}", "response_body.remove[0]", "`id`"),
        ("path: /, timeout: 11m", "timeout", "10m, 11m"),
    ] {
        let expected = format!("routes[0].compose.requests[1].{path}: {expected}");
        assert_issues(&errors(&leg(keys)), &[expected]);
    }
    let twice =
        "compose: {requests: [{name: a, service: a, path: /}, {name: a, service: a, path: /}]}";
    assert_issues(&errors(twice), &["routes[0].compose.requests[1].name: `a`"]);
    let reserved = "compose: {requests: [{name: errors, service: a, path: /}]}";
    assert_issues(&errors(reserved), &["routes[0].compose.requests[0].name: `compose.errors`"]);
    let many = vec!["{name: a, service: a, path: /}"; 17].join(",");
    let found = errors(&format!("compose: {{requests: [{many}]}}"));
    assert_issues(&found, &["routes[0].compose.requests: 16, 17"]);
}

#[test]
fn edit_error_has_its_path() {
    let upstream = "upstream: {service: a}";
    for (keys, path, expected) in [
        (
            format!("{upstream}, request_body: {{set: {{/a: ['{{x}}']}}}}"),
            "request_body.set[\"/a\"]",
            "`{x}`",
        ),
        (
            format!("{upstream}, response_body: {{rename: {{/a: /b}}}}"),
            "response_body.rename[\"/a\"]",
            "`/b`",
        ),
        (format!("{upstream}, response_body: {{unwrap: a}}"), "response_body.unwrap", "`a`"),
        (format!("{upstream}, request_query: {{set: {{a: '{{'}}}}"), "request_query.set.a", "`{{`"),
        (format!("{upstream}, response_status: {{404: 99}}"), "response_status.404", "99"),
        (
            format!("{upstream}, error_format: {{body: '{{identity.user}}'}}"),
            "error_format.body",
            "`{identity.user}`",
        ),
        (
            "upstream: {service: a, path: '/a?id=:id', reverse_rewrite: true}".to_owned(),
            "upstream.reverse_rewrite",
            "`/a?id=:id`",
        ),
        ("direct_response: {}, response_body: {}".to_owned(), "response_body", "`upstream`"),
        (
            "direct_response: {}, upstream: {service: a}".to_owned(),
            "",
            "`upstream`, `direct_response`",
        ),
    ] {
        let path = if path.is_empty() { String::new() } else { format!(".{path}") };
        assert_issues(&errors(&keys), &[format!("routes[0]{path}: {expected}")]);
    }
}
