//! Policies that read members of the body, and cookies.

use tollgate_core::time::Wall;

use super::*;
use crate::{Headers, Identity, PolicyContext, PolicyResult};

/// `entry` is that of every member.
fn outcome(source: &str, entry: Option<&str>, cookie: &str) -> &'static str {
    let policy = Policy::compile(source).unwrap();
    let request = &AuthRequest {
        headers: Headers::by_line(vec![("cookie", cookie.as_bytes())]),
        context: policy.body_keys().filter_map(|key| Some((key, entry?))).collect(),
        ..AuthRequest::default()
    };
    let (identity, now) = (&Identity::default(), Wall::default());
    let context = PolicyContext { request, host: "", path: "/", identity, route: "", now };
    match policy.evaluate(&context) {
        PolicyResult::Allow => "allow",
        PolicyResult::Deny => "deny",
        PolicyResult::Error(reason) => reason.name(),
    }
}

#[test]
fn members_have_their_json_types() {
    for (source, entry, expected) in [
        ("request.body['/a'] == 'x'", r#"["x"]"#, "allow"),
        ("request.body['/a'] <= 100", "[101]", "deny"),
        ("request.body['/a'] <= 1", r#"[["0.5"]]"#, "allow"),
        ("request.body['/a'] == 2.0", "[2]", "allow"),
        ("request.body['/a'] != true", "[null]", "allow"),
        ("request.body['/a'] != true", r#"["true"]"#, "invalid_value"),
        ("!(request.body['/a'] in ['1', '2'])", "[1]", "invalid_value"),
        ("request.body['/a'] != 'x'", "[{}]", "invalid_value"),
        ("request.body['/a'] != 'x'", "[]", reasons::POLICY_MISSING.name()),
        ("'/a' in request.body", "[{}]", "allow"),
        ("'/a' in request.body", "[]", "deny"),
        ("request.body['/a/*'].all(it, it != 'x')", "[]", "allow"),
        ("request.body['/a/*/b'].all(it, it == 'x')", r#"["x",[]]"#, "deny"),
        ("!('x' in request.body['/a/*'])", r#"["y","x"]"#, "deny"),
    ] {
        assert_eq!(outcome(source, Some(entry), ""), expected, "{source} {entry}");
    }
}

#[test]
fn unreadable_body_passes_no_policy() {
    for source in ["!('/a' in request.body)", "true || request.body['/a'] == 1"] {
        assert_eq!(outcome(source, None, ""), "value_unavailable");
        assert_eq!(outcome(source, Some(r#""ambiguous""#), ""), "ambiguous_value");
        assert_eq!(outcome(source, Some(r#""too_large""#), ""), "body_too_large");
        assert_eq!(outcome(source, Some(r#""a later fault""#), ""), "invalid_value");
    }
}

#[test]
fn only_unambiguous_cookies_are_read() {
    let source = "!('beta' in request.cookies) || request.cookies['beta'] != 'on'";
    for (cookie, expected) in [
        ("a=1,2", "allow"),
        ("beta=a%3Ab", "allow"),
        ("a=1; beta=\"on\"; beta=on", "deny"),
        ("beta=off; beta=on", "ambiguous_value"),
        ("Beta=on", "ambiguous_value"),
        ("a=1,beta=on", "ambiguous_value"),
        ("a=1 beta=on", "ambiguous_value"),
        ("beta=%6Fn", "ambiguous_value"),
        (r#"beta="\157n""#, "ambiguous_value"),
        ("a=\"; beta=off; b=\"", "ambiguous_value"),
    ] {
        assert_eq!(outcome(source, None, cookie), expected, "{cookie}");
    }
}

#[test]
fn names_must_be_literal() {
    for source in [
        "request.body[request.path] == 1",
        "size(request.body) > 0",
        "has(request.body)",
        "request.body.model == 'a'",
        "request.body['/'] == 1",
        "request.body['/a//b'] == 1",
        "'/a/*' in request.body",
        "request.cookies.exists(name, name == 'a')",
        "request.cookies['a']",
    ] {
        assert!(Policy::compile(source).is_err(), "{source}");
    }
}
