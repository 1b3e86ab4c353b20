//! Paths that some upstreams read differently, on their way through the edge.

use tollgate_core::path::PathOptions;
use tollgate_core::route::{Match, PathPattern, Routes};

use super::fixture::{Fixture, forward, status};
use crate::*;

/// An edge that forwards these paths, each on a route of its own.
fn fixture(tolerated: PathOptions, paths: &[(&str, &str)]) -> Fixture {
    Fixture::with_table(|service| {
        let route = |(path, target): &(&str, &str)| {
            let path = PathPattern::parse(path).unwrap();
            let target = (!target.is_empty()).then(|| Rewrite::parse(target, &path).unwrap());
            let action = Action::Forward(Forward { target, ..forward(service) });
            (Match { path, ..Match::default() }, Route { action, ..Route::default() })
        };
        let routes = Routes::new(paths.iter().map(route).collect()).unwrap();
        RouteTable { routes, tolerated, ..RouteTable::default() }
    })
}

#[test]
fn tolerated_path_is_forwarded_unchanged() {
    let fixture = fixture(PathOptions::ALL, &[("/*", ""), ("/strip/*", "/*"), ("/admin/*", "")]);
    for (target, sent) in [
        ("/job/shop/job/feature%252Flogin/5/", "/job/shop/job/feature%252Flogin/5/"),
        ("/tags/50%25de%20descuento", "/tags/50%25de%20descuento"),
        ("/web/2026/http://shop.example//a", "/web/2026/http://shop.example//a"),
        ("/strip//a%252Fb", "//a%252Fb"),
        ("//", "//"),
    ] {
        let response = fixture.get(target, "");
        assert!(response.contains(&format!("GET {sent} HTTP/1.1")), "{target}: {response}");
    }
}

#[test]
fn path_aliasing_another_route_is_refused() {
    let routes = [("/*", ""), ("/admin/*", ""), ("/users/:id", ""), ("/a+b", "")];
    let fixture = fixture(PathOptions::ALL, &routes);
    for target in [
        "//admin",
        "/%2561dmin",
        "/admin%252Fx",
        "/x/%252e%252e/admin",
        "/x/..%252Fadmin",
        "/users//7",
        "/users/7%252F8",
        "/a%252Bb",
        "//%2561dmin",
    ] {
        let response = fixture.get(target, "");
        assert_eq!(status(&response), 400, "{target}: {response}");
        assert!(response.contains("other_route"), "{target}: {response}");
    }
    assert!(fixture.upstream.received().is_empty());
}

#[test]
fn untolerated_paths_are_refused_or_normalized() {
    let fixture = fixture(PathOptions::default(), &[("/*", "")]);
    for (target, reason) in [("/a%252Fb", "encoded_twice"), ("/a%2Fb", "encoded_slash")] {
        let response = fixture.get(target, "");
        assert!(status(&response) == 400 && response.contains(reason), "{target}: {response}");
    }
    assert!(fixture.get("//a//b", "").contains("GET /a/b HTTP/1.1"));
}
