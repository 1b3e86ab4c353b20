//! Tests path and query rewrites.

use super::*;

fn apply(pattern: &str, target: &str, requested: &str) -> Option<String> {
    let pattern = PathPattern::parse(pattern).unwrap();
    let path = normalize(requested, PathOptions::ALL).unwrap();
    assert!(pattern.matches(path.matched()), "{requested}");
    Rewrite::parse(target, &pattern).unwrap().apply(&pattern, &path, path.query)
}

#[test]
fn captures_fill_path_and_query() {
    for (pattern, target, requested, rewritten) in [
        (
            "/api/v2/users/:id/orders",
            "/orders?user_id=:id",
            "/api/v2/users/7/orders",
            "/orders?user_id=7",
        ),
        ("/users/:id", "/u/:id/x", "/users/a%20b", "/u/a%20b/x"),
        ("/users/:id", "/u?id=:id", "/users/a%20b&c", "/u?id=a%20b%26c"),
        ("/users/:id", "/u?id=:id", "/users/a+b", "/u?id=a%2Bb"),
        ("/users/:id", "/u/:id?id=:id", "/users/a%2Bb%2f", "/u/a%2Bb%2F?id=a%2Bb%2F"),
        ("~/(?<one>[^/]+)/(?<two>.*)", "/:two/:one", "/a%2Bb/%3D+%20c", "/%3D+%20c/a%2Bb"),
        ("/a/*", "/b/*", "/a/%2B//%252F", "/b/%2B//%252F"),
        ("/a", "/b?x=1", "/a?y=2&z", "/b?x=1&y=2&z"),
        ("/a", "/b?x=1+%2B", "/a", "/b?x=1%20%2B"),
    ] {
        assert_eq!(apply(pattern, target, requested).as_deref(), Some(rewritten), "{requested}");
    }
}

/// A client cannot impersonate another by repeating the parameter.
#[test]
fn client_cannot_override_route_parameter() {
    for query in ["user_id=8", "user%5Fid=8", "a=1&user_id=8", "user_id"] {
        let requested = format!("/users/7?{query}");
        let rewritten = apply("/users/:id", "/o?user_id=:id", &requested).unwrap();
        assert_eq!(rewritten.matches("user").count(), 1, "{rewritten}");
    }
    // Some upstreams have `+` for a space, and some for itself.
    for target in ["/o?user+id=:id", "/o?user%2Bid=:id"] {
        let rewritten = apply("/users/:id", target, "/users/7?user+id=8").unwrap();
        assert_eq!(rewritten.matches("user").count(), 1, "{rewritten}");
    }
}

#[test]
fn credential_is_stripped_in_any_spelling() {
    for spelled in ["api_key", "api%5Fkey", "%61pi_key"] {
        let query = format!("a=%5F&{spelled}=secret");
        let stripped = [spelled.to_owned()];
        assert_eq!(strip_parameters(&query, &stripped).as_deref(), Some("a=%5F"), "{spelled}");
        assert_eq!(strip_parameters("api_key=secret", &stripped), None, "{spelled}");
    }
}

/// Gateway API, HTTPRoute: ReplacePrefixMatch.
#[test]
fn prefix_replacement_uses_whole_segments() {
    for (target, requested, rewritten) in [
        ("/xyz/*", "/foo/bar", "/xyz/bar"),
        ("/xyz/*", "/foo/", "/xyz/"),
        ("/xyz/*", "/foo", "/xyz"),
        ("/*", "/foo/bar", "/bar"),
        ("/*", "/foo/", "/"),
        ("/*", "/foo", "/"),
    ] {
        assert_eq!(apply("/foo/*", target, requested).as_deref(), Some(rewritten), "{requested}");
    }
}

#[test]
fn stripped_prefix_is_reported() {
    for (pattern, target, requested, prefix) in [
        ("/api/*", "/*", "/api/a%2Bb", Some("/api")),
        ("/api/*", "/*", "/api", Some("/api")),
        ("/%61pi/v1/*", "/v1/*", "/api/v1/a", Some("/api")),
        ("/t/:tenant/*", "/*", "/t/a%2Bb/x", Some("/t/a%2Bb")),
        ("/api/health", "/health", "/api/health", Some("/api")),
        ("/api/*", "/api/*", "/api/x", None),
        ("/foo/*", "/xyz/*", "/foo/x", None),
        ("/*", "/*", "/x", None),
        ("/users/:id/orders", "/orders?user_id=:id", "/users/7/orders", None),
        ("~/api/(?<rest>.*)", "/:rest", "/api/x", None),
    ] {
        let target = Rewrite::parse(target, &PathPattern::parse(pattern).unwrap()).unwrap();
        assert_eq!(target.prefix(requested), prefix, "{pattern} {requested}");
    }
}

#[test]
fn invalid_target_fails_to_parse() {
    let pattern = PathPattern::parse("/users/:id").unwrap();
    let error = |text| Rewrite::parse(text, &pattern).unwrap_err();
    assert_eq!(error("orders"), RewriteError::Path);
    assert_eq!(error("/a/../b"), RewriteError::Path);
    assert_eq!(error("/a//b"), RewriteError::Path);
    assert_eq!(error("/:name"), RewriteError::Unknown("name".to_owned()));
    assert_eq!(error("/a?x=:name"), RewriteError::Unknown("name".to_owned()));
    assert_eq!(error("/*"), RewriteError::Rest);
}
