//! Clients and upstreams that speak HTTP/1.0, and clients that name no host.

use std::io::Write as _;
use std::sync::Arc;

use http::StatusCode;
use tollgate_core::route::{HostPattern, Match, PathPattern};

use super::fixture::{Fixture, forward, read_to_end, status};
use crate::*;

const NEXT: &str = "GET /next HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

/// RFC 9112 §9.3, appendix C: an HTTP/1.0 client must request keep-alive, and needs a length or a
/// close to find the end of a response.
#[test]
fn each_side_keeps_its_version() {
    let fixture = Fixture::new();
    for version in ["1.0", "1.1"] {
        for connection in ["", "connection: keep-alive\r\n", "connection: close\r\n"] {
            for (path, has_length) in [
                ("/a", true),
                ("/old", true),
                ("/chunks", false),
                ("/closes", false),
                ("/old/closes", false),
            ] {
                let case = format!("{version} {connection:?} {path}");
                let mut stream = fixture.connect();
                let request =
                    format!("GET {path} HTTP/{version}\r\nhost: a\r\n{connection}\r\n{NEXT}");
                stream.write_all(request.as_bytes()).unwrap();
                let response = read_to_end(&mut stream);
                let (head, body) = response.split_once("\r\n\r\n").unwrap();
                assert!(head.starts_with(&format!("HTTP/{version} 200 ")), "{case}: {response}");
                let keeps_alive = match version {
                    "1.0" => has_length && connection.contains("keep-alive"),
                    _ => !connection.contains("close"),
                };
                assert_eq!(response.contains("/next"), keeps_alive, "{case}: {response}");
                let is_announced = head.contains("connection: keep-alive");
                assert_eq!(is_announced, version == "1.0" && keeps_alive, "{case}: {response}");
                let is_chunked = head.contains("transfer-encoding");
                assert_eq!(is_chunked, version == "1.1" && !has_length, "{case}: {response}");
                assert!(is_chunked || body.contains(path), "{case}: {response}");
            }
        }
    }
}

fn path(text: &str) -> Match {
    Match { path: PathPattern::parse(text).unwrap(), ..Match::default() }
}

fn redirect(scheme: Option<&str>, host: Option<&str>) -> Action {
    Action::Redirect(Redirect {
        status: StatusCode::PERMANENT_REDIRECT,
        scheme: scheme.map(Into::into),
        host: host.map(Into::into),
        port: None,
        target: None,
    })
}

fn fixture() -> Fixture {
    let routes = |service: &Arc<Service>| {
        let route = |id: &str, action| Route { id: id.into(), action, ..Route::default() };
        let reply = |body: &'static str| {
            Action::Reply(DirectResponse { status: StatusCode::OK, body: body.into() })
        };
        let hosts =
            vec![HostPattern::parse("shop").unwrap(), HostPattern::parse("*.shop").unwrap()];
        let all = path("/all");
        let host = HeaderTemplate::parse("<{host}>", &all.path, &[]).unwrap();
        let own =
            HeaderEdits { set: vec![("x-host".parse().unwrap(), host)], ..HeaderEdits::default() };
        let forwarding = Action::Forward(forward(service));
        vec![
            (Match { hosts, ..path("/*") }, route("shop", reply("shop"))),
            (path("/*"), route("any", reply("any"))),
            (all, Route { request_headers: own, ..route("all", forwarding) }),
            (path("/to-https"), route("to-https", redirect(Some("https"), None))),
            (path("/to-shop"), route("to-shop", redirect(Some("https"), Some("shop")))),
            (path("/to-itself"), route("to-itself", redirect(None, None))),
        ]
    };
    Fixture::with_routes(routes, &[])
}

/// HAProxy's default health check looks like this.
#[test]
fn missing_host_matches_hostless_routes() {
    let fixture = fixture();
    for method in ["OPTIONS", "GET", "POST"] {
        for (host, expected) in [("", "any"), ("host:\r\n", "any"), ("host: shop\r\n", "shop")] {
            let response = fixture.send(format!("{method} / HTTP/1.0\r\n{host}\r\n").as_bytes());
            assert!(
                status(&response) == 200 && response.ends_with(expected),
                "{method} {host}: {response}"
            );
        }
    }
    for host in ["", "host:\r\n"] {
        let newer = fixture.send(format!("GET / HTTP/1.1\r\n{host}\r\n").as_bytes());
        assert!(status(&newer) == 400 && newer.contains(r#""error":"host""#), "{newer}");
    }
}

#[test]
fn host_features_tolerate_missing_host() {
    let fixture = fixture();
    let send = |path: &str| fixture.send(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes());
    let forwarded = send("/all");
    let upstream = fixture.upstream.received().pop().unwrap();
    assert_eq!(status(&forwarded), 200, "{forwarded}");
    assert!(upstream.contains("host: 127.0.0.1:"), "as health checks ask: {upstream}");
    assert!(upstream.contains("x-host: <>\r\n") && !upstream.contains("x-forwarded-host"));
    for (path, location) in [
        ("/to-https", None),
        ("/to-shop", Some("location: https://shop/to-shop\r\n")),
        ("/to-itself", Some("location: /to-itself\r\n")),
    ] {
        let response = send(path);
        assert_eq!(status(&response), 308, "{response}");
        assert_eq!(response.contains("location: "), location.is_some(), "{path}: {response}");
        assert!(location.is_none_or(|location| response.contains(location)), "{path}: {response}");
    }
}
