//! Tests the client address, stripped prefix and trace headers sent upstream.

use tollgate_core::route::{Match, Routes};

use super::fixture::{Fixture, forward};
use super::forwarding::echoed_head;
use crate::*;

const PROXIES: &[&str] = &["127.0.0.0/8"];

/// The value of a header in what an upstream got.
fn header<'a>(echoed: &'a str, name: &str) -> Option<&'a str> {
    echoed.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// An edge behind proxies that name clients in this header.
fn behind_proxies(client_from: ClientFrom) -> Fixture {
    Fixture::with_table(|service| {
        let action = Action::Forward(forward(service));
        let route = (Match::default(), Route { action, ..Route::default() });
        let trusted = PROXIES.iter().map(|proxy| proxy.parse().unwrap()).collect();
        let proxies = TrustedProxies { trusted, client_from };
        RouteTable { routes: Routes::new(vec![route]).unwrap(), proxies, ..RouteTable::default() }
    })
}

#[test]
fn trusted_proxy_reports_client_address() {
    let fixture = behind_proxies(ClientFrom::Any);
    for (chain, client) in [
        ("10.1.1.1", "10.1.1.1"),
        ("6.6.6.6, 10.1.1.1", "10.1.1.1"),
        ("6.6.6.6, 10.1.1.1, 127.0.0.9", "10.1.1.1"),
        ("6.6.6.6, 10.1.1.1:9999", "10.1.1.1"),
        ("6.6.6.6, ::ffff:10.1.1.1", "10.1.1.1"),
        ("6.6.6.6, [2001:db8::1]:80", "2001:db8::1"),
        ("6.6.6.6, fe80::1%eth0", "fe80::1"),
        ("é, 10.1.1.1", "10.1.1.1"),
        ("6.6.6.6, nonsense", "127.0.0.1"),
        ("6.6.6.6, nonsense, 127.0.0.9", "127.0.0.9"),
    ] {
        for forged in ["", "x-real-ip: 6.6.6.6\r\n", "forwarded: for=6.6.6.6\r\n"] {
            let lines = format!("x-forwarded-for: {chain}\r\nx-request-id: mine\r\n{forged}");
            let echoed = echoed_head(&fixture.get("/", &lines));
            assert_eq!(header(&echoed, "x-user-id"), Some(client), "{chain}: {echoed}");
            assert_eq!(header(&echoed, "x-real-ip"), Some(client), "{chain}: {echoed}");
            assert_eq!(header(&echoed, "x-forwarded-for"), Some(&*format!("{chain}, 127.0.0.1")));
            assert_eq!(header(&echoed, "x-request-id"), Some("mine"));
            assert_eq!(header(&echoed, "forwarded"), None);
        }
    }
}

#[test]
fn trusted_proxy_can_use_forwarded() {
    for (client_from, others) in [
        (ClientFrom::Any, ""),
        (ClientFrom::Forwarded, "x-forwarded-for: 6.6.6.6\r\nx-forwarded-proto: ftp\r\n"),
    ] {
        let fixture = behind_proxies(client_from);
        for (lines, client) in [
            ("forwarded: for=10.1.1.1", "10.1.1.1"),
            ("forwarded: for=6.6.6.6, for=\"[2001:db8::1]:4711\";proto=https", "2001:db8::1"),
            ("forwarded: for=\"6.6.6.6\r\nforwarded: For=10.1.1.1, for=127.0.0.9", "10.1.1.1"),
            ("forwarded: for=é, for=10.1.1.1", "10.1.1.1"),
            ("forwarded: for=6.6.6.6, for=unknown", "127.0.0.1"),
            ("forwarded: for=6.6.6.6, for=_hidden, for=127.0.0.9", "127.0.0.9"),
        ] {
            let echoed = echoed_head(&fixture.get("/", &format!("{lines}\r\n{others}")));
            assert_eq!(header(&echoed, "x-user-id"), Some(client), "{lines}: {echoed}");
            assert_eq!(header(&echoed, "x-real-ip"), Some(client), "{lines}: {echoed}");
            assert!(!echoed.contains("6.6.6.6"), "{lines}: {echoed}");
            let proto = if lines.contains("https") { "https" } else { "http" };
            assert_eq!(header(&echoed, "x-forwarded-proto"), Some(proto), "{lines}: {echoed}");
        }
    }
}

/// Each of these clients writes the header that its proxy does not.
#[test]
fn no_client_chooses_its_address() {
    let (forwarded, for_) = ("forwarded: for=6.6.6.6\r\n", "x-forwarded-for: 6.6.6.6\r\n");
    for (client_from, lines, client) in [
        (ClientFrom::Any, format!("{forwarded}x-forwarded-for: 10.1.1.1\r\n"), "10.1.1.1"),
        (ClientFrom::XForwardedFor, forwarded.to_owned(), "127.0.0.1"),
        (ClientFrom::Forwarded, format!("{for_}forwarded: for=10.1.1.1\r\n"), "10.1.1.1"),
        (ClientFrom::Forwarded, for_.to_owned(), "127.0.0.1"),
    ] {
        let echoed = echoed_head(&behind_proxies(client_from.clone()).get("/", &lines));
        assert_eq!(header(&echoed, "x-user-id"), Some(client), "{client_from:?} {lines}: {echoed}");
        assert_eq!(header(&echoed, "x-real-ip"), Some(client), "{client_from:?} {lines}: {echoed}");
        assert!(!echoed.contains("6.6.6.6"), "{client_from:?} {lines}: {echoed}");
    }
    let untrusted = Fixture::new();
    let echoed =
        echoed_head(&untrusted.get("/", &format!("{forwarded}{for_}x-real-ip: 6.6.6.6\r\n")));
    assert!(!echoed.contains("6.6.6.6") && echoed.contains("x-real-ip: 127.0.0.1"), "{echoed}");
}

#[test]
fn upstream_receives_stripped_prefix() {
    let routes: &[(&str, &str, &[&str])] =
        &[("/api/*", "/*", &[]), ("/old/*", "/new/*", &[]), ("/same/*", "", &[])];
    let (trusted, untrusted) = (Fixture::with(routes, PROXIES), Fixture::with(routes, &[]));
    let outer = "x-forwarded-prefix: /outer/\r\n";
    for (fixture, path, lines, prefix) in [
        (&untrusted, "/api/a", "", Some("/api")),
        (&untrusted, "/api/a", outer, Some("/api")),
        (&untrusted, "/old/a", outer, None),
        (&untrusted, "/same/a", outer, None),
        (&trusted, "/api/a", "", Some("/api")),
        (&trusted, "/api/a", outer, Some("/outer/api")),
        (&trusted, "/same/a", outer, Some("/outer/")),
    ] {
        let echoed = echoed_head(&fixture.get(path, lines));
        assert_eq!(header(&echoed, "x-forwarded-prefix"), prefix, "{path} {lines}: {echoed}");
    }
}

#[test]
fn trace_context_propagates_unchanged() {
    let fixture = Fixture::new();
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let parent = format!("00-{trace}-00f067aa0ba902b7-01");
    let send = |parent: &str| {
        let line = if parent.is_empty() { "" } else { "traceparent: " };
        let end = if parent.is_empty() { "" } else { "\r\n" };
        echoed_head(&fixture.get("/", &format!("{line}{parent}{end}tracestate: a=1\r\n")))
    };
    for valid in [parent.clone(), parent.replace("-01", "-00"), format!("cc{}-later", &parent[2..])]
    {
        let echoed = send(&valid);
        assert_eq!(header(&echoed, "traceparent"), Some(&*valid));
        assert_eq!(header(&echoed, "tracestate"), Some("a=1"));
        assert_eq!(header(&echoed, "x-trace-id"), Some(trace));
    }
    let twice = format!("{parent}\r\ntraceparent: {parent}");
    let zero = parent.replace(trace, &"0".repeat(32));
    for none in ["", &*parent.to_uppercase(), &format!("{parent}-x"), "00-0-0-01", &twice, &zero] {
        let echoed = send(none);
        assert_eq!(header(&echoed, "traceparent"), None, "{none}: {echoed}");
        assert_eq!(header(&echoed, "tracestate"), None, "{none}: {echoed}");
        // The trace ID then leads to the request.
        let request = header(&echoed, "x-request-id").unwrap().replace('-', "");
        assert_eq!(header(&echoed, "x-trace-id"), Some(&*request), "{none}: {echoed}");
    }
}
