//! Tests that errors in composed routes and body edits have a position and a helpful message.

use std::path::Path;

use crate::Config;

/// The errors of a route with these keys.
fn errors(keys: &str) -> Vec<String> {
    let text = format!(
        "upstreams: {{a: {{endpoints: ['127.0.0.1:1']}}}}
routes: [{{id: r, match: {{path: '/:id'}}, require: none, {keys}}}]"
    );
    match Config::parse("t.yaml", &text, Path::new("")) {
        Ok(_) => Vec::new(),
        Err(report) => {
            let issues = report.issues().iter();
            issues.map(|issue| format!("{}: {}", issue.path, issue.message)).collect()
        }
    }
}

#[test]
fn leg_error_has_its_path() {
    let leg = |keys: &str| {
        format!(
            "compose: {{legs: [{{name: a, service: a, path: '/:id'}}, {{name: b, service: a, {keys}}}]}}"
        )
    };
    assert_eq!(errors(&leg("path: '/{legs.a.x.*}?of={identity.user}&p={query.p}'")), [""; 0]);
    for (keys, path, expected) in [
        ("path: x", "path", "expected a path as"),
        ("path: '/../x'", "path", "expected a path as"),
        ("path: '/{legs.b.x}'", "path", "`{legs.b.x}` is none of"),
        ("path: '/:name'", "path", "`{:name}` is none of"),
        ("path: '/{identity.name}'", "path", "identity.name"),
        ("path: /, at: x", "at", "expected a JSON pointer"),
        ("path: /, at: '/*'", "at", "is one place"),
        ("path: '/{legs.c.x}'", "path", "`{legs.a.KEY}`"),
        ("path: /, method: get", "method", "expected a method as `POST`"),
        ("path: /, response_status: {2: 204}", "response_status.2", "expected a status as"),
        ("path: /, response_body: {remove: [id]}", "response_body.remove[0]", "JSON pointer"),
        ("path: /, timeout: 11m", "timeout", "expected 0s to 10m"),
    ] {
        let found = errors(&leg(keys));
        let path = format!("routes[0].compose.legs[1].{path}: ");
        let [issue] = &*found else { panic!("{keys}: {found:?}") };
        assert!(issue.starts_with(&path) && issue.contains(expected), "{keys}: {issue}");
    }
    let twice = "compose: {legs: [{name: a, service: a, path: /}, {name: a, service: a, path: /}]}";
    assert_eq!(errors(twice), ["routes[0].compose.legs[1].name: another leg has this name"]);
    let reserved = "compose: {legs: [{name: errors, service: a, path: /}]}";
    assert!(errors(reserved)[0].starts_with("routes[0].compose.legs[0].name: is where"));
    let many = vec!["{name: a, service: a, path: /}"; 17].join(",");
    assert!(errors(&format!("compose: {{legs: [{many}]}}"))[0].contains("16"));
}

#[test]
fn edit_error_has_its_path() {
    let upstream = "upstream: {service: a}";
    for (keys, path, expected) in [
        (
            format!("{upstream}, request_body: {{set: {{/a: ['{{x}}']}}}}"),
            "request_body.set[\"/a\"]",
            "`{x}` is none of",
        ),
        (
            format!("{upstream}, response_body: {{rename: {{/a: /b}}}}"),
            "response_body.rename[\"/a\"]",
            "the new name alone",
        ),
        (
            format!("{upstream}, response_body: {{unwrap: a}}"),
            "response_body.unwrap",
            "JSON pointer",
        ),
        (
            format!("{upstream}, request_query: {{set: {{a: '{{'}}}}"),
            "request_query.set.a",
            "`{` has no `}`",
        ),
        (format!("{upstream}, response_status: {{404: 99}}"), "response_status.404", "99"),
        (
            format!("{upstream}, error_format: {{body: '{{identity.user}}'}}"),
            "error_format.body",
            "is none of",
        ),
        ("answer: {}, response_body: {}".to_owned(), "response_body", "goes with `upstream`"),
        ("answer: {}, upstream: {service: a}".to_owned(), "", "not several"),
    ] {
        let found = errors(&keys);
        let [issue] = &*found else { panic!("{keys}: {found:?}") };
        let path = if path.is_empty() { String::new() } else { format!(".{path}") };
        assert!(issue.starts_with(&format!("routes[0]{path}: ")), "{keys}: {issue}");
        assert!(issue.contains(expected), "{keys}: {issue}");
    }
}
