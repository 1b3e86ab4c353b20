//! Tests CORS preflights and exposed headers.

use std::time::Duration;

use tollgate_core::limit::headers;
use tollgate_core::route::{Condition, Match, PathPattern, ValueMatch};

use super::fixture::{Fixture, forward};
use crate::*;

const SHOP: &str = "https://shop.example";
const PARTNER: &str = "https://partner.example";

fn cors(origin: &str) -> Option<Cors> {
    Some(Cors {
        origins: vec![Origin::parse(origin).unwrap()],
        methods: vec!["PUT".into()],
        headers: vec!["*".into()],
        expose: Vec::new(),
        credentials: false,
        max_age: Duration::from_secs(600),
    })
}

fn condition(name: &str, value: &str) -> Vec<Condition> {
    vec![Condition { name: name.into(), value: ValueMatch::parse(value).unwrap() }]
}

fn at(path: &str) -> Match {
    Match { path: PathPattern::parse(path).unwrap(), ..Match::default() }
}

/// An edge with these routes and their CORS policies.
fn fixture(routes: Vec<(Match, Option<Cors>)>) -> Fixture {
    let build = |service: &_| {
        let action = || Action::Forward(forward(service));
        let route = |cors| Route { action: action(), cors, ..Route::default() };
        routes.into_iter().map(|(one, cors)| (one, route(cors))).collect()
    };
    Fixture::with_routes(build, &[])
}

/// Whether a preflight allows this origin and these headers.
fn is_allowed(fixture: &Fixture, path: &str, origin: &str, names: &str) -> bool {
    let request = format!("access-control-request-method: PUT\r\n{names}");
    let request = format!("OPTIONS {path} HTTP/1.1\r\nhost: a\r\norigin: {origin}\r\n{request}");
    let response = fixture.send(format!("{request}connection: close\r\n\r\n").as_bytes());
    response.starts_with("HTTP/1.1 204")
        && response.contains(&format!("access-control-allow-origin: {origin}"))
}

const VERSION: &str = "access-control-request-headers: content-type,x-version\r\n";

#[test]
fn preflight_finds_conditional_routes() {
    let fixture = fixture(vec![
        (Match { headers: condition("x-version", "2"), ..at("/header") }, cors(SHOP)),
        (Match { headers: condition("x-version", "3"), ..at("/header") }, cors(PARTNER)),
        (Match { cookies: condition("beta", "1"), ..at("/cookie") }, cors(SHOP)),
        (Match { query: condition("v", "2"), ..at("/query") }, cors(SHOP)),
        (Match { headers: condition("accept", "~.*json.*"), ..at("/accept") }, cors(SHOP)),
        (Match { methods: vec!["GET".into()], ..at("/method") }, cors(SHOP)),
        (Match { sources: vec!["10.0.0.0/8".parse().unwrap()], ..at("/source") }, cors(SHOP)),
    ]);
    for (path, origin, names, expected) in [
        ("/header", SHOP, VERSION, true),
        ("/header", PARTNER, VERSION, true),
        ("/header", "https://other.example", VERSION, false),
        ("/header", SHOP, "", true),
        ("/cookie", SHOP, "", true),
        ("/query", SHOP, "", true),
        ("/query?v=2", SHOP, "", true),
        ("/accept", SHOP, "", true),
        ("/method", SHOP, "", false),
        ("/source", SHOP, "", false),
    ] {
        assert_eq!(is_allowed(&fixture, path, origin, names), expected, "{path} {origin} {names}");
    }
}

#[test]
fn preflight_skips_impossible_routes() {
    let version = || Match { headers: condition("x-version", "2"), ..at("/a") };
    let fixture = fixture(vec![
        (version(), cors(SHOP)),
        (at("/a"), None),
        (at("/b/*"), cors(SHOP)),
        (at("/b/own"), None),
    ]);
    assert!(is_allowed(&fixture, "/a", SHOP, VERSION));
    assert!(!is_allowed(&fixture, "/a", SHOP, ""), "a browser names the header");
    assert!(!is_allowed(&fixture, "/a", PARTNER, VERSION), "the other route's upstream may");
    assert!(is_allowed(&fixture, "/b/x", SHOP, ""));
    assert!(!is_allowed(&fixture, "/b/own", SHOP, ""), "its upstream answers");
}

#[test]
fn rate_limit_headers_are_exposed() {
    let fixture = fixture(vec![(at("/*"), cors(SHOP))]);
    for path in ["/", "/denied"] {
        let response = fixture.get(path, &format!("origin: {SHOP}\r\n"));
        let exposed =
            response.lines().find_map(|line| line.strip_prefix("access-control-expose-headers: "));
        let exposed: Vec<_> = exposed.unwrap().split(", ").collect();
        for name in headers::ALL.iter().chain(&["x-request-id"]) {
            assert!(exposed.contains(&&*name.to_ascii_lowercase()), "{name}: {response}");
        }
    }
}
