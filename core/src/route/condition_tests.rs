//! Tests of conditions on headers, cookies, queries and addresses.

use std::borrow::Cow;

use super::*;

/// Headers, one line each.
#[derive(Debug)]
struct FakeHeaders(&'static [(&'static str, &'static str)]);

impl HeaderLookup for FakeHeaders {
    fn header_value(&self, name: &str) -> Option<Cow<'_, str>> {
        let line = self.0.iter().find(|(key, _)| *key == name);
        line.map(|(_, value)| Cow::Borrowed(*value))
    }
}

fn condition(name: &str, value: &str) -> Condition {
    Condition { name: name.into(), value: ValueMatch::parse(value).unwrap() }
}

fn route(headers: &[(&str, &str)], query: &[(&str, &str)]) -> Match {
    let all =
        |all: &[(&str, &str)]| all.iter().map(|(name, value)| condition(name, value)).collect();
    Match { headers: all(headers), query: all(query), ..Match::default() }
}

#[test]
fn route_with_most_matching_conditions_wins() {
    let routes = Routes::new(vec![
        (route(&[], &[]), "any"),
        (route(&[("version", "two")], &[]), "two"),
        (route(&[("version", "two"), ("color", "~(red|blue)")], &[]), "painted two"),
        (route(&[], &[("animal", "whale")]), "whale"),
        (route(&[], &[("animal", "whale"), ("color", "*")]), "painted whale"),
    ])
    .unwrap();
    let found = |headers, query| {
        let request = RouteRequest {
            query,
            headers: &FakeHeaders(headers),
            ..RouteRequest::new("x", "/", "GET")
        };
        *routes.find(&request).unwrap().1
    };
    assert_eq!(found(&[], ""), "any");
    assert_eq!(found(&[("version", "two")], ""), "two");
    assert_eq!(found(&[("version", "Two")], ""), "any");
    assert_eq!(found(&[("version", "two"), ("color", "blue")], "animal=whale"), "painted two");
    assert_eq!(found(&[("version", "two"), ("color", "bluer")], ""), "two");
    assert_eq!(found(&[], "animal=whale"), "whale");
    assert_eq!(found(&[], "animal=cow&animal=whale"), "any");
    assert_eq!(found(&[], "%61nimal=w%68ale&color"), "painted whale");
    assert_eq!(found(&[("version", "two")], "animal=whale&color=red"), "two");
}

#[test]
fn first_cookie_of_a_name_counts() {
    let cookies = vec![condition("beta", "1")];
    let routes = Routes::new(vec![(Match { cookies, ..Match::default() }, ())]).unwrap();
    for (line, expected) in [
        ("beta=1", true),
        ("a=b; beta=1; beta=2", true),
        ("beta=2; beta=1", false),
        ("xbeta=1", false),
    ] {
        let lines = FakeHeaders(Box::leak(Box::new([("cookie", line)])));
        let request = RouteRequest { headers: &lines, ..RouteRequest::new("x", "/", "GET") };
        assert_eq!(routes.find(&request).is_some(), expected, "{line}");
    }
}

#[test]
fn source_networks_restrict_a_route() {
    let sources = vec!["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()];
    let routes = Routes::new(vec![(Match { sources, ..Match::default() }, ())]).unwrap();
    for (source, expected) in [
        (Some("10.1.2.3"), true),
        (Some("::ffff:10.1.2.3"), true),
        (Some("fd00::1"), true),
        (Some("11.0.0.1"), false),
        (None, false),
    ] {
        let source = source.map(|source| source.parse().unwrap());
        let request = RouteRequest { source, ..RouteRequest::new("x", "/", "GET") };
        assert_eq!(routes.find(&request).is_some(), expected, "{source:?}");
    }
}

#[test]
fn typed_segments_and_regexes_match() {
    for (pattern, matching, others) in [
        (
            "/u/:id(int)",
            &["/u/7", "/u/007"][..],
            &["/u/x", "/u/7x", "/u/", "/u/99999999999999999999"][..],
        ),
        ("/u/:id(slug)", &["/u/a-b-1"], &["/u/-a", "/u/a--b", "/u/A"]),
        (
            "/u/:id(uuid)",
            &["/u/0191f0a0-7a3c-7bbb-8000-0123456789AB"],
            &["/u/0191f0a07a3c7bbb80000123456789ab"],
        ),
        ("~/(?P<kind>a|b)/[0-9]+", &["/a/1", "/b/22"], &["/c/1", "/a/1/2", "/x/a/1"]),
    ] {
        let parsed = PathPattern::parse(pattern).unwrap();
        assert_eq!(parsed.to_string(), pattern);
        assert!(matching.iter().all(|path| parsed.matches(path)), "{pattern}");
        assert!(!others.iter().any(|path| parsed.matches(path)), "{pattern}");
    }
    let regex = PathPattern::parse("~/(?P<kind>a|b)/.*").unwrap();
    assert!(regex.has_name("kind") && !regex.has_name("x"));
    assert_eq!(regex.capture("kind", "/b/1"), Some("b"));
}

/// A regex ranks between prefixes and the catch-all.
#[test]
fn regex_ranks_below_prefix_routes() {
    let path = |text| Match { path: PathPattern::parse(text).unwrap(), ..Match::default() };
    let routes =
        Routes::new(vec![(path("/*"), 0), (path("~/a/.*"), 1), (path("/a/b/*"), 2)]).unwrap();
    let found = |path| *routes.find(&RouteRequest::new("x", path, "GET")).unwrap().1;
    assert_eq!([found("/a/b"), found("/a/c"), found("/c")], [2, 1, 0]);
}
