//! Tests redirects, direct responses, header edits and CORS.

use std::time::Duration;

use http::StatusCode;
use tollgate_core::route::{Match, PathPattern};

use super::fixture::{Fixture, forward, status};
use crate::*;

fn path(text: &str) -> Match {
    Match { path: PathPattern::parse(text).unwrap(), ..Match::default() }
}

fn template(text: &str, route: &Match) -> HeaderTemplate {
    HeaderTemplate::parse(text, &route.path, &[]).unwrap()
}

/// The value of a header in an answer.
fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    let head = response.split("\r\n\r\n").next()?;
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn fixture() -> Fixture {
    let routes = |service: &_| {
        let (old, new, here) = (path("/old/:id"), path("/new/:id(int)"), path("/here"));
        let redirect = Redirect {
            status: StatusCode::MOVED_PERMANENTLY,
            scheme: Some("https".into()),
            host: None,
            port: None,
            target: Some(Rewrite::parse("/new/:id", &old.path).unwrap()),
        };
        let reply = DirectResponse { status: StatusCode::GONE, body: "{}".into() };
        let request_headers = HeaderEdits {
            remove: vec!["x-gone".parse().unwrap()],
            rename: vec![("x-from".parse().unwrap(), "x-to".parse().unwrap())],
            set: vec![("x-set".parse().unwrap(), template("{:id} of {route} by {method}", &new))],
            add: vec![("x-add".parse().unwrap(), template("b", &new))],
        };
        let response_headers = HeaderEdits {
            remove: vec!["x-own".parse().unwrap()],
            set: vec![("x-said".parse().unwrap(), template("{host}", &new))],
            ..HeaderEdits::default()
        };
        let cors = Cors {
            origins: vec![Origin::parse("https://*.shop.example").unwrap()],
            methods: vec!["PUT".into()],
            headers: vec!["x-a".into()],
            expose: vec!["x-said".into()],
            credentials: true,
            max_age: Duration::from_secs(600),
        };
        let forwarding = Route {
            id: "new".into(),
            action: Action::Forward(forward(service)),
            fails_open: false,
            request_headers,
            response_headers,
            cors: Some(cors.clone()),
            ..Route::default()
        };
        let denied = Route {
            id: "denied".into(),
            action: Action::Forward(forward(service)),
            cors: Some(cors),
            ..Route::default()
        };
        let route = |action| Route { action, ..Route::default() };
        vec![
            (old, route(Action::Redirect(redirect))),
            (Match { methods: vec!["PUT".into(), "GET".into()], ..new }, forwarding),
            (here, route(Action::Reply(reply))),
            (path("/denied"), denied),
        ]
    };
    Fixture::with_routes(routes, &[])
}

#[test]
fn route_redirects_or_responds_directly() {
    let fixture = fixture();
    let moved = fixture.get("/old/7?a=b", "");
    assert_eq!(status(&moved), 301);
    assert_eq!(header(&moved, "location"), Some("https://shop/new/7?a=b"));
    let gone = fixture.get("/here", "");
    assert!(status(&gone) == 410 && gone.ends_with("{}"), "{gone}");
    assert_eq!(header(&gone, "content-type"), Some("application/json"));
    assert_eq!(status(&fixture.get("/new/x", "")), 404, "it is no number");
}

#[test]
fn route_edits_request_and_response_headers() {
    let fixture = fixture();
    let lines = "x-gone: 1\r\nx-from: 2\r\nx-to: 3\r\nx-set: 4\r\nx-add: a\r\n";
    let response = fixture.get("/new/7", lines);
    let echoed = response.split("\r\n\r\n").nth(1).unwrap().to_owned() + &response;
    assert!(echoed.contains("x-to: 2") && echoed.contains("x-set: 7 of new by GET"), "{response}");
    assert!(echoed.contains("x-add: a") && echoed.contains("x-add: b"), "{response}");
    assert!(
        !echoed.contains("x-gone") && !echoed.contains("x-from") && !echoed.contains("x-to: 3")
    );
    assert_eq!(header(&response, "x-said"), Some("shop"));
    assert_eq!(header(&response, "x-own"), None);
}

#[test]
fn preflight_precedes_the_decision() {
    let fixture = fixture();
    let preflight = |origin: &str| {
        let lines = format!("origin: {origin}\r\naccess-control-request-method: PUT\r\n");
        fixture.send(
            format!("OPTIONS /new/7 HTTP/1.1\r\nhost: shop\r\n{lines}connection: close\r\n\r\n")
                .as_bytes(),
        )
    };
    let allowed = preflight("https://a.b.shop.example");
    assert_eq!(status(&allowed), 204);
    assert_eq!(header(&allowed, "access-control-allow-origin"), Some("https://a.b.shop.example"));
    assert_eq!(header(&allowed, "access-control-allow-methods"), Some("PUT"));
    assert_eq!(header(&allowed, "access-control-allow-headers"), Some("x-a"));
    assert_eq!(header(&allowed, "access-control-max-age"), Some("600"));
    for other in
        ["https://shop.example", "http://a.shop.example", "null", "https://a.shop.example.x"]
    {
        let refused = preflight(other);
        assert!(status(&refused) == 204 && !refused.contains("access-control-allow"), "{other}");
        assert!(header(&refused, "vary").unwrap().ends_with(", origin"), "{refused}");
    }
    let response = fixture.get("/new/7", "origin: https://a.shop.example\r\n");
    assert_eq!(header(&response, "access-control-allow-credentials"), Some("true"));
    assert!(header(&response, "access-control-expose-headers").unwrap().starts_with("x-said, "));
    // Denials need CORS headers, or scripts cannot read when to retry.
    let denied = fixture.get("/denied", "origin: https://a.shop.example\r\n");
    assert!(status(&denied) == 429, "{denied}");
    assert!(header(&denied, "access-control-allow-origin").is_some(), "{denied}");
}
