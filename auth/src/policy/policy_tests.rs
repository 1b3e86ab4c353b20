//! Tests policy results and compile errors.

use std::net::IpAddr;
use std::sync::Arc;

use serde_json::json;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::error::ErrorKind;
use super::variables::{RESPONSE_ROOTS, ROOTS};
use super::*;
use crate::ParsedOnce;
use crate::reasons;
use crate::{AuthRequest, Headers, Identity};

pub(super) fn request() -> AuthRequest<'static> {
    AuthRequest {
        method: "GET",
        scheme: "https",
        host: "shop.example.com:443",
        target: "/v1/orders?page=2&tag=a&tag=b%20c&%72ole=x+y",
        headers: Headers::by_line(vec![
            ("accept", b"text/html, text/plain"),
            ("x-role", b"user"),
            ("x-role", b"admin"),
            ("x-bytes", b"a\xff"),
        ]),
        source: Some(IpAddr::from([10, 0, 0, 7])),
        trusted_peer: None,
        principal: None,
        certificate: None,
        context: vec![("env", "prod")],
        normalized: None,
        parameters: ParsedOnce::default(),
    }
}

pub(super) fn sample_identity() -> Identity {
    let claims = json!({
        "sub": "ann", "level": 3, "admin": true, "groups": ["a", "b"],
        "org": {"id": "o1", "tags": ["x"]}, "none": null, "share": 0.5,
    });
    Identity {
        provider: "corp".into(),
        user: Some("ann".into()),
        client: Some("web".into()),
        roles: vec!["reader".into(), "writer".into()],
        claims: claims.as_object().cloned().map(Arc::new),
        ..Identity::default()
    }
}

pub(super) fn evaluate_with(
    policy: &Policy,
    request: &AuthRequest<'_>,
    identity: &Identity,
) -> PolicyResult {
    let now = Wall::from_nanos(1_800_000_000 * NANOS_PER_SECOND);
    let (host, path) = ("shop.example.com", request.target.split('?').next().unwrap_or_default());
    policy.evaluate(&PolicyContext { request, host, path, identity, route: "orders", now })
}

fn evaluate(source: &str) -> PolicyResult {
    let policy = Policy::compile(source).unwrap_or_else(|error| panic!("{source}: {error}"));
    evaluate_with(&policy, &request(), &sample_identity())
}

pub(super) fn compile_error(source: &str) -> PolicyError {
    match Policy::compile(source) {
        Ok(_) => panic!("{source} is a policy"),
        Err(error) => error,
    }
}

#[test]
fn claims_of_every_type_are_readable() {
    let claims = json!({
        "https://example.com/roles": ["a"], "a b:é": {"c.d": 1.0}, "n": 1e3, "big": u64::MAX,
        "blank": "", "none": null,
    });
    let error = crate::ValueError::Object;
    let roles =
        crate::UnusableClaim { field: crate::IdentityField::Roles, path: "r".into(), error };
    let claims = claims.as_object().cloned().map(Arc::new);
    let identity = Identity { claims, unusable: vec![roles], ..Identity::default() };
    let evaluate = |source| evaluate_with(&Policy::compile(source).unwrap(), &request(), &identity);
    for source in [
        "claims['https://example.com/roles'][0] == 'a' && 'https://example.com/roles' in claims",
        r#"claims["a b:é"]["c.d"] == 1"#,
        "claims.n == 1000 && claims.n > 999 && string(claims.n) == '1000'",
        "claims.n in [1000]",
        "claims.big == 18446744073709551615u && claims.big > 1",
        "claims.blank == '' && claims.none == null",
    ] {
        assert_eq!(evaluate(source), PolicyResult::Allow, "{source}");
    }
    assert_eq!(
        evaluate("!('banned' in identity.roles)"),
        PolicyResult::Error(reasons::POLICY_MISSING)
    );
}

#[test]
fn every_variable_is_accessible() {
    for source in [
        "request.method == 'GET' && request.path == '/v1/orders'",
        "request.host == 'shop.example.com' && request.source_ip == '10.0.0.7'",
        "request.time == 1800000000 && route == 'orders' && context.env == 'prod'",
        "request.query.page == ['2'] && request.query['tag'] == ['a', 'b c']",
        "request.query.role == ['x y'] && !('x' in request.query)",
        "'writer' in identity.roles && identity.scopes == []",
        "identity.user == 'ann' && identity.client == 'web' && identity.provider == 'corp'",
        "!identity.anonymous && !has(identity.tier) && has(identity.user)",
        "claims.sub == 'ann' && claims.level >= 3 && claims.admin && claims.share < 1.0",
        "claims.org.id == 'o1' && 'x' in claims.org.tags && claims['org']['id'] == 'o1'",
        "has(claims.sub) && !has(claims.nobody) && 'sub' in claims && claims.none == null",
        "claims.groups.exists(g, g == 'b') && claims.groups.all(g, g != 'c')",
        "claims.groups.filter(g, g > 'a').size() == 1 && claims.exists(c, c == 'level')",
        "request.path.matches('^/v[0-9]+/') && matches(request.path, 'orders$')",
        "'/v1/' + 'orders' == request.path && size(identity.roles) == 2",
        "identity.roles.exists_one(r, 'x-' + r == 'x-writer')",
        "request.method in ['GET', 'HEAD'] ? true : false",
    ] {
        assert_eq!(evaluate(source), PolicyResult::Allow, "{source}");
    }
    for (root, fields) in ROOTS.into_iter().filter(|(root, _)| !RESPONSE_ROOTS.contains(root)) {
        // The last two can only be indexed: see `named_tests.rs`.
        let absent = ["tier", "email", "cookies", "body"];
        for field in fields.iter().filter(|field| !absent.contains(field)) {
            assert_eq!(
                evaluate(&format!("has({root}.{field})")),
                PolicyResult::Allow,
                "{root}.{field}"
            );
        }
    }
}

/// E4: a rule that denies finds a value wherever it stands.
#[test]
fn all_header_values_are_visible() {
    for (source, expected) in [
        ("!('admin' in request.headers['x-role'])", PolicyResult::Deny),
        ("request.headers['x-role'] == ['user']", PolicyResult::Deny),
        ("request.headers['x-role'].exists(r, r == 'user')", PolicyResult::Allow),
        ("'text/plain' in request.headers.accept", PolicyResult::Allow),
        ("request.headers.accept[0] == 'text/html, text/plain'", PolicyResult::Allow),
        ("request.headers['x-bytes'][0].startsWith('a')", PolicyResult::Allow),
        ("request.headers.exists(name, name == 'x-role')", PolicyResult::Allow),
        (
            "request.headers['x-absent'].exists(r, true)",
            PolicyResult::Error(reasons::POLICY_MISSING),
        ),
    ] {
        assert_eq!(evaluate(source), expected, "{source}");
    }
    let merged = Headers::merged(vec![("x-role", b"user,admin")]);
    let policy = Policy::compile("!('admin' in request.headers['x-role'])").unwrap();
    let request = AuthRequest { headers: merged, ..request() };
    assert_eq!(evaluate_with(&policy, &request, &sample_identity()), PolicyResult::Deny);
}

/// P2
#[test]
fn evaluation_error_denies_request() {
    for (source, expected) in [
        ("claims.nobody == 'x'", "missing"),
        ("claims.nobody != 'x'", "missing"),
        ("!claims.nobody", "missing"),
        ("identity.tier != 'free'", "missing"),
        ("identity.roles[7] == 'x'", "missing"),
        ("claims.org > 3", "type"),
        ("claims.org", "not_bool"),
        ("claims.level / (claims.level - 3) > 1", "failed"),
        ("int(claims.sub) > 1", "failed"),
        ("claims.level", "not_bool"),
        ("claims.org ? true : false", "type"),
        // Errors that do not affect the result are ignored (CEL: logical operators).
        ("claims.nobody == 'x' || claims.sub == 'bob'", "missing"),
    ] {
        let result = evaluate(source);
        let PolicyResult::Error(reason) = result else { panic!("{source}: {result:?}") };
        assert_eq!(reason.name(), expected, "{source}");
        assert!(!result.is_allowed());
    }
    assert_eq!(evaluate("claims.nobody == 'x' || claims.sub == 'ann'"), PolicyResult::Allow);
    assert_eq!(evaluate("claims.nobody == 'x' && claims.sub == 'bob'"), PolicyResult::Deny);
}

#[test]
fn errors_give_position_and_hint() {
    for (source, position, variant, value) in [
        ("reqest.method == 'GET'", (1, 1), "Name", "`request`, `identity`, `claims`"),
        ("true && request.metod == 'GET'", (1, 16), "Field", "`method`, `path`, `host`"),
        ("true &&\n  rout == 'a'", (2, 3), "Name", "`rout`"),
        ("'ü' == rout", (1, 8), "Name", "`rout`"),
        // E12: proxies may send a part of a body, or none; so no policy sees any.
        ("request.form == ''", (1, 8), "Field", "`form`"),
        ("request == 'GET'", (1, 1), "Root", "`method`"),
        ("claims.sub == ", (1, 15), "Syntax", "15"),
        ("claims.sub.lower() == 'a'", (1, 17), "Function", "`startsWith`"),
        ("contains('a', 'b')", (1, 9), "Function", "`contains`"),
        ("type(claims.sub) == string", (1, 5), "Function", "`type`"),
        ("claims.a.matches(claims.b)", (1, 24), "Pattern", "`matches`"),
        ("claims.a.matches('(')", (1, 18), "Regex", "unclosed group"),
        ("claims.a.map(a, a + a).size() == 1", (1, 13), "Map", "`filter`"),
        ("claims.a.exists(route, route == 'a')", (1, 16), "Shadows", "`route`"),
        ("request.headers['X-Role'] == ['a']", (1, 8), "UpperCase", "`x-role`"),
        ("request.headers['x-role'] != 'bad'", (1, 27), "Values", "in request.headers["),
        ("'bad' == request.query.role", (1, 7), "Values", "in request.query["),
    ] {
        let error = compile_error(source);
        assert_eq!(error.position(), Some(position), "{source}");
        assert!(format!("{:?}", error.kind).starts_with(variant), "{source}: {error:?}");
        assert!(error.to_string().contains(value), "{source}: {error}");
    }
    let error = compile_error("a.b{c: 1} == 1");
    assert!(error.position().is_some() && error.kind == ErrorKind::Struct, "{error:?}");
}

#[test]
fn never_boolean_expression_is_refused() {
    for (source, found) in [("request.path", "string"), ("identity.roles", "list")] {
        let (expected, found) = ("a boolean", found.to_owned());
        assert_eq!(compile_error(source).kind, ErrorKind::WrongType { expected, found });
    }
    for source in [
        "request.path + 1 == 'a'",
        "request.method > 3",
        "request.headers['x-n'].startsWith('a')",
        "true && 'a'",
    ] {
        let error = compile_error(source);
        assert!(matches!(error.kind, ErrorKind::AlwaysFails(_)), "{source}: {error}");
    }
    for source in [
        "claims.level > 3",
        "int(request.headers['x-n'][0]) > 3",
        "identity.tier == 'gold'",
        "identity.roles[3] == 'a'",
        "context.env == 'prod'",
        "claims.admin",
    ] {
        assert!(Policy::compile(source).is_ok(), "{source}");
    }
}

/// Only what an expression names is converted: the rest of a request costs nothing.
#[test]
fn only_named_variables_allocate() {
    let headers: Vec<_> = (0..100).map(|_| ("x-other", &b"v"[..])).collect();
    let long = AuthRequest { headers: Headers::by_line(headers), ..request() };
    let identity = sample_identity();
    for (source, expected) in [
        ("request.method == 'GET'", 1),
        ("request.method == 'GET' && 'writer' in identity.roles", 5),
        ("claims.sub == 'ann'", 3),
        ("!('x-role' in request.headers)", 1),
    ] {
        let policy = Policy::compile(source).unwrap();
        evaluate_with(&policy, &long, &identity);
        let counted = allocation_counter::measure(|| {
            evaluate_with(&policy, &long, &identity);
        });
        assert_eq!(counted.count_total, expected, "{source}");
        assert_eq!(counted.count_current, 0, "{source}");
    }
}

/// P2: numbers come from clients, too.
#[test]
fn numeric_overflow_denies_without_panic() {
    let claims =
        json!({"min": i64::MIN, "max": i64::MAX, "minus": -1, "big": u64::MAX, "far": 1e300});
    let claims = claims.as_object().cloned().map(Arc::new);
    let identity = Identity { claims, ..sample_identity() };
    for source in [
        "claims.min / claims.minus == 1",
        "claims.min % claims.minus == 1",
        "claims.min * claims.minus == 1",
        "-claims.min == 1",
        "claims.max + 1 == 1",
        "claims.min - 1 == 1",
        "claims.big + 1u == 1u",
        "int(claims.big) == 1",
        "int(claims.far) == 1",
        "[1][claims.min] == 1",
        "[1][claims.big] == 1",
        "claims.max % 0 == 1",
    ] {
        let policy = Policy::compile(source).unwrap();
        let result = evaluate_with(&policy, &request(), &identity);
        assert!(!result.is_allowed(), "{source}: {result:?}");
    }
}

/// `cel` 0.16 allows the first two and denies the third. Its network extension allows the fourth
/// and denies the last.
#[test]
fn library_keeps_released_results() {
    for (source, is_allowed) in [
        ("!(double(claims.sub == 'ann' ? 'NaN' : '1') > 100.0)", false),
        ("!(claims.groups in {'a': true})", false),
        ("'id' in claims.groups + claims.org", true),
        ("ip(request.source_ip) != '10.0.0.7'", false),
        ("cidr('10.0.0.0/8').containsIP('::ffff:10.0.0.7')", true),
    ] {
        assert_eq!(evaluate(source).is_allowed(), is_allowed, "{source}");
    }
}
