//! Tests redirects from cleartext listeners to `https`.

use std::sync::Arc;

use super::fixture::{Fixture, forward, status};
use crate::*;

/// The fixture's clients connect to port 8000 from this address.
const PEER: &str = "127.0.0.1/32";

fn fixture(port: Option<u16>, proxies: &[&str]) -> Fixture {
    let to_https = Some(HttpsRedirect { port, local_port: 8443 });
    Fixture::with_downstream(Downstream { to_https, ..Downstream::default() }, proxies)
}

fn location(response: &str) -> Option<&str> {
    response.lines().find_map(|line| line.strip_prefix("location: "))
}

#[test]
fn redirect_preserves_host_and_target() {
    let direct = fixture(None, &[]);
    let fixed = fixture(Some(9443), &[]);
    for (fixture, request, expected) in [
        (&direct, "GET /a%20b?c=d&e HTTP/1.1\r\nhost: shop:8000", "https://shop:8443/a%20b?c=d&e"),
        (&direct, "POST / HTTP/1.1\r\nhost: SHOP:8000", "https://shop:8443/"),
        (&direct, "GET /a HTTP/1.0\r\nhost: [::1]:8000", "https://[::1]:8443/a"),
        (&direct, "GET http://shop:8000/a HTTP/1.1\r\nhost: shop:8000", "https://shop:8443/a"),
        // Port 80 was mapped to 8000, so 443 may be mapped too.
        (&direct, "GET /a HTTP/1.1\r\nhost: shop", "https://shop/a"),
        (&direct, "GET /a HTTP/1.1\r\nhost: shop:80", "https://shop/a"),
        (&fixed, "GET /a HTTP/1.1\r\nhost: shop", "https://shop:9443/a"),
        (&fixed, "GET /a HTTP/1.1\r\nhost: shop:8000", "https://shop:9443/a"),
    ] {
        let response = fixture.send(format!("{request}\r\nconnection: close\r\n\r\n").as_bytes());
        let is_moved = response.contains(" 308 Permanent Redirect\r\n");
        assert!(is_moved && location(&response) == Some(expected), "{request}: {response}");
    }
    assert!(direct.upstream.received().is_empty() && fixed.upstream.received().is_empty());
}

/// A health check, which only reads the status.
#[test]
fn missing_host_gets_no_location() {
    let response = fixture(None, &[]).send(b"GET /a HTTP/1.0\r\n\r\n");
    assert!(response.contains(" 308 Permanent Redirect\r\n"), "{response}");
    assert_eq!(location(&response), None);
}

/// A request must not be able to poison a cache.
#[test]
fn invalid_host_or_path_never_redirects() {
    let fixture = fixture(None, &[]);
    for (target, host) in [
        ("/", ""),
        ("/", "shop/evil.test"),
        ("/", "shop@evil.test"),
        ("/", "shop evil.test"),
        ("/", "shop:80:80"),
        ("/", "shop\r\nhost: evil.test"),
        ("/\\evil.test", "shop"),
        ("/a%2f..%2fb", "shop"),
    ] {
        let lines = format!("host: {host}\r\nconnection: close\r\n\r\n");
        let response = fixture.send(format!("GET {target} HTTP/1.1\r\n{lines}").as_bytes());
        assert_eq!((status(&response), location(&response)), (400, None), "{target} {host}");
    }
    // Not another host: empty segments are merged before anybody reads the path.
    let response =
        fixture.send(b"GET //evil.test/ HTTP/1.1\r\nhost: shop\r\nconnection: close\r\n\r\n");
    assert_eq!(location(&response), Some("https://shop/evil.test/"));
}

/// A TLS-terminating load balancer sends both schemes here; redirecting `https` requests
/// would loop.
#[test]
fn trusted_https_request_is_served() {
    for (proxies, lines, expected) in [
        (&[PEER][..], "x-forwarded-proto: https", 200),
        (&[PEER], "x-forwarded-for: 192.0.2.7\r\nx-forwarded-proto: HTTPS", 200),
        (&[PEER], "forwarded: for=192.0.2.7;proto=https", 200),
        (&[PEER], "forwarded: proto=https", 200),
        (&[PEER], "forwarded: for=unknown;proto=https", 200),
        (&[PEER], "x-forwarded-for: 192.0.2.7\r\nx-forwarded-proto: https, http", 200),
        (&[PEER], "x-forwarded-proto: http", 308),
        (&[PEER], "forwarded: for=192.0.2.7;proto=http", 308),
        (&[], "x-forwarded-proto: https", 308),
        (&[], "forwarded: for=192.0.2.7;proto=https", 308),
    ] {
        let response = fixture(None, proxies).get("/", &format!("{lines}\r\n"));
        assert_eq!(status(&response), expected, "{proxies:?} {lines}");
    }
}

#[test]
fn only_acme_route_allows_cleartext() {
    let challenge = "/.well-known/acme-challenge/token";
    for (routes, expected) in [
        (&["/*"][..], 308),
        (&["/*", "/.well-known/acme-challenge/*"], 200),
        (&["/*", "/.well-known/acme-challenge/:token"], 200),
        (&["/other"], 308),
    ] {
        let to_https = Some(HttpsRedirect::default());
        let build = |service: &Arc<Service>| {
            let route = |path: &&str| {
                let path = tollgate_core::route::PathPattern::parse(path).unwrap();
                let action = Action::Forward(forward(service));
                let matches = tollgate_core::route::Match { path, ..Default::default() };
                (matches, Route { action, ..Route::default() })
            };
            routes.iter().map(route).collect()
        };
        let fixture = Fixture::with_downstream_routes(
            Downstream { to_https, ..Downstream::default() },
            build,
        );
        assert_eq!(status(&fixture.get(challenge, "")), expected, "{routes:?}");
        assert_eq!(status(&fixture.get("/other", "")), 308, "{routes:?}");
    }
}

/// A listener's own trusted proxies replace the global ones.
#[test]
fn listener_trusts_only_its_proxies() {
    for (table_proxies, listener_proxies, client) in [
        (&[PEER][..], None, "192.0.2.7"),
        (&[PEER], Some(vec![]), "127.0.0.1"),
        (&[], Some(vec![PEER.parse().unwrap()]), "192.0.2.7"),
    ] {
        let own = |trusted| Arc::new(TrustedProxies { trusted, ..TrustedProxies::default() });
        let trusted_proxies = listener_proxies.map(own);
        let fixture = Fixture::with_downstream(
            Downstream { trusted_proxies, ..Downstream::default() },
            table_proxies,
        );
        let response = fixture.get("/", "x-forwarded-for: 192.0.2.7\r\n");
        assert!(response.contains(&format!("x-user-id: {client}\r\n")), "{client}: {response}");
    }
}
