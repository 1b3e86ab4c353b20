//! Tests of route precedence, independent of declaration order.

use proptest::prelude::*;

use super::*;

fn route(hosts: &[&str], path: &str, methods: &[&str]) -> Match {
    Match {
        hosts: hosts.iter().map(|host| HostPattern::parse(host).unwrap()).collect(),
        path: PathPattern::parse(path).unwrap(),
        methods: methods.iter().map(|method| (*method).into()).collect(),
        ..Match::default()
    }
}

fn find(
    routes: &[(&[&str], &str, &[&str])],
    host: &str,
    path: &str,
    method: &str,
) -> Option<usize> {
    let all = routes.iter().enumerate();
    let all = all.map(|(at, (hosts, path, methods))| (route(hosts, path, methods), at));
    let routes = Routes::new(all.collect()).unwrap();
    routes.find(&RouteRequest::new(host, path, method)).map(|(_, index)| *index)
}

#[test]
fn patterns_match_whole_segments() {
    for (pattern, matching, others) in [
        ("/orders", &["/orders", "/orders/"][..], &["/orders2", "/orders/1", "/", "/Orders"][..]),
        ("/orders/*", &["/orders", "/orders/", "/orders/1/2"], &["/orders2", "/"]),
        ("/users/:id/orders", &["/users/7/orders"], &["/users//orders", "/users/7", "/users/7/x"]),
        ("/", &["/"], &["/a"]),
        ("/*", &["/", "/a", "/a/b"], &[]),
    ] {
        let parsed = PathPattern::parse(pattern).unwrap();
        assert_eq!(parsed.to_string(), pattern);
        assert!(matching.iter().all(|path| parsed.matches(path)), "{pattern}");
        assert!(!others.iter().any(|path| parsed.matches(path)), "{pattern}");
    }
    let pattern = PathPattern::parse("/users/:id/orders/:order").unwrap();
    let captured = ["id", "order", "x"].map(|name| pattern.capture(name, "/users/7/orders/x%20y"));
    assert_eq!(captured, [Some("7"), Some("x%20y"), None]);
}

#[test]
fn invalid_patterns_are_refused() {
    for (text, why) in [
        ("orders", PatternError::NoSlash),
        ("", PatternError::NoSlash),
        ("/a/../b", PatternError::NotCanonical),
        ("/a//b", PatternError::NotCanonical),
        ("/%zz", PatternError::NotCanonical),
        ("/%", PatternError::NotCanonical),
        ("/a%00", PatternError::NotCanonical),
        ("/{id", PatternError::Brackets),
        ("/<id>", PatternError::Brackets),
        ("/a?b=c", PatternError::Query),
        ("/a*", PatternError::Star),
        ("/*/b", PatternError::Star),
        ("/:", PatternError::Name),
        ("/:a/:a", PatternError::DuplicateName),
        ("/:a-b", PatternError::Name),
        ("/:a(int)/:a", PatternError::DuplicateName),
        ("/:a(number)", PatternError::Kind),
        ("~(", PatternError::Regex),
        ("~a)|(b", PatternError::Regex),
        ("~((((.{99}){99}){99}){99})", PatternError::Regex),
    ] {
        assert_eq!(PathPattern::parse(text), Err(why), "{text}");
    }
}

/// E11.
#[test]
fn hosts_normalize_to_one_form() {
    for (authority, name) in [
        ("api.shop", Some("api.shop")),
        ("API.Shop:8443", Some("api.shop")),
        ("api.shop.", Some("api.shop")),
        ("api.shop.:80", Some("api.shop")),
        ("[::1]:80", Some("[::1]")),
        ("[::1]", Some("[::1]")),
        ("10.0.0.1:80", Some("10.0.0.1")),
        ("", None),
        (".", None),
        (":80", None),
        ("api.shop:80:90", None),
        ("api.shop..", None),
        ("api.shop:8a", None),
        ("[::1]x", None),
        ("a]b", None),
        ("user@api.shop", None),
        ("api.shop/x", None),
        ("api shop", None),
    ] {
        assert_eq!(normalize_host(authority).as_deref(), name, "{authority}");
    }
    let below = HostPattern::parse("*.Shop").unwrap();
    assert!(below.matches("a.shop") && below.matches("a.b.shop"));
    assert!(!below.matches("shop") && !below.matches("ashop") && !below.matches(".shop"));
    assert_eq!(HostPattern::parse("a.shop:80"), None);
    assert_eq!(HostPattern::parse("*"), None);
}

#[test]
fn most_specific_route_wins() {
    let routes: &[(&[&str], &str, &[&str])] = &[
        (&[], "/*", &[]),
        (&[], "/orders/*", &[]),
        (&[], "/orders/:id", &[]),
        (&[], "/orders/new", &[]),
        (&[], "/orders/new", &["POST"]),
        (&["*.shop"], "/*", &[]),
        (&["a.shop"], "/*", &[]),
        (&["*.a.shop"], "/*", &[]),
    ];
    for (request, index) in [
        (("x", "/", "GET"), 0),
        (("x", "/orders", "GET"), 1),
        (("x", "/orders/7", "GET"), 2),
        (("x", "/orders/7/8", "GET"), 1),
        (("x", "/orders/new", "GET"), 3),
        (("x", "/orders/new", "POST"), 4),
        (("x", "/orders/new", "post"), 3),
        (("b.shop", "/orders/new", "POST"), 5),
        (("a.shop", "/orders/new", "POST"), 6),
        (("b.a.shop", "/", "GET"), 7),
    ] {
        let (host, path, method) = request;
        assert_eq!(find(routes, host, path, method), Some(index), "{request:?}");
    }
    assert_eq!(find(&[(&["a"], "/x", &["GET"])], "a", "/x", "PUT"), None);
}

/// A host of a route counts by itself, whatever others the route has.
#[test]
fn matched_host_determines_specificity() {
    let routes: &[(&[&str], &str, &[&str])] =
        &[(&["*.shop"], "/a", &[]), (&["a.shop", "*.net"], "/*", &[]), (&["*.b.net"], "/*", &[])];
    assert_eq!(find(routes, "a.shop", "/a", "GET"), Some(1));
    assert_eq!(find(routes, "b.shop", "/a", "GET"), Some(0));
    assert_eq!(find(routes, "a.b.net", "/a", "GET"), Some(2));
}

#[test]
fn unreachable_route_is_reported() {
    let check = |one: Match, other| Routes::new(vec![(one, ()), (other, ())]).err();
    let never = |route, by| Some(UnreachableRoute { route, by });
    let get = &["GET", "PUT"][..];
    let one = route(&["a", "b"], "/x/:id", get);
    assert_eq!(check(one.clone(), route(&["b", "a"], "/x/:name", &["PUT", "GET"])), never(1, 0));
    assert_eq!(check(one.clone(), route(&["a"], "/x/:id", &["GET"])), never(1, 0));
    assert_eq!(check(one.clone(), route(&["a", "c"], "/x/:id", get)), None);
    assert_eq!(check(one.clone(), route(&["a", "b"], "/x/:id(int)", get)), None);
    assert_eq!(check(one.clone(), route(&["a", "b"], "/x/:id", &[])), None);
    let header = Condition { name: "x".into(), value: ValueMatch::Any };
    let narrow = Match { headers: vec![header], ..one.clone() };
    assert_eq!(check(one.clone(), narrow.clone()), None);
    assert_eq!(check(narrow.clone(), one), None);
    assert_eq!(check(narrow.clone(), narrow), never(1, 0));
}

proptest! {
    #[test]
    fn table_agrees_with_linear_scan(
        patterns in proptest::collection::btree_set("(/(a|b|:x)){0,3}(/\\*)?", 1..8),
        path in "(/(a|b|c)){0,4}/?",
    ) {
        let patterns: Vec<_> = patterns.iter().filter_map(|text| PathPattern::parse(text).ok()).collect();
        let all = patterns.iter().map(|path| Match { path: path.clone(), ..Match::default() });
        let Ok(table) = Routes::new(all.map(|one| (one, ())).collect()) else { return Ok(()) };
        let request = RouteRequest::new("x", if path.is_empty() { "/" } else { &path }, "GET");
        let by_scan = table.iter().find(|(one, ())| one.matches_except_method(&super::sent::Sent::new(&request))).map(|(one, ())| one);
        prop_assert_eq!(table.find(&request).map(|(one, ())| one), by_scan);
    }
}
