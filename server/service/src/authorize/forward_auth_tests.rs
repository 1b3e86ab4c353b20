//! Tests of forward authentication over HTTP.

use futures_util::FutureExt as _;
use http::Request;
use tollgate_auth::DenialKind;
use tollgate_auth::reasons;
use tollgate_config::Config;
use tollgate_core::time::Wall;

use super::*;

fn head(uri: &str, headers: &[(&str, &str)]) -> Parts {
    let mut request = Request::builder().method("PUT").uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(()).unwrap().into_parts().0
}

const FORWARDED: [(&str, &str); 5] = [
    ("x-forwarded-method", "DELETE"),
    ("x-forwarded-proto", "https"),
    ("x-forwarded-host", "api.shop"),
    ("x-forwarded-uri", "/a/../b?c=d"),
    ("x-forwarded-for", "1.1.1.1, 10.0.0.7"),
];

#[test]
fn each_proxy_convention_is_parsed() {
    let envoy = head("/auth/envoy/a/../b?c=d", &[("host", "api.shop")]);
    let request = ProxyKind::from_path(envoy.uri.path()).unwrap().parse_request(&envoy).unwrap();
    assert_eq!((request.method, request.host, request.target), ("PUT", "api.shop", "/a/../b?c=d"));
    for path in ["/auth/forward", "/auth/nginx"] {
        let head = head(path, &FORWARDED);
        let request = ProxyKind::from_path(path).unwrap().parse_request(&head).unwrap();
        assert_eq!((request.method, request.scheme, request.host), ("DELETE", "https", "api.shop"));
        assert_eq!(request.target, "/a/../b?c=d");
        // The nearest proxy has written the last one.
        assert_eq!(request.source, Some([10, 0, 0, 7].into()));
    }
    for path in ["/auth/", "/auth/other", "/auth/envoyx", "/auth/forward/x", "/authenvoy"] {
        assert_eq!(ProxyKind::from_path(path), None, "{path}");
    }
}

#[test]
fn envoy_sends_target_in_either_place() {
    let headers = [("host", "api.shop"), ("x-forwarded-uri", "/described")];
    // With `path_prefix`, the header is the client's.
    for (uri, target) in [("/auth/envoy", "/described"), ("/auth/envoy/", "/")] {
        let head = head(uri, &headers);
        assert_eq!(ProxyKind::Envoy.parse_request(&head).unwrap().target, target);
    }
}

#[test]
fn traefik_reports_the_client_of_its_peer() {
    for (line, client) in [("10.0.0.7", "10.0.0.7"), ("1.1.1.1, 2.2.2.2, 10.0.0.7", "2.2.2.2")] {
        let mut headers = FORWARDED.to_vec();
        headers.retain(|(name, _)| !matches!(*name, "x-forwarded-for" | "x-forwarded-proto"));
        headers.extend([("x-forwarded-for", line), ("x-forwarded-proto", "wss")]);
        let head = head("/auth/traefik", &headers);
        let request = ProxyKind::Traefik.parse_request(&head).unwrap();
        assert_eq!(request.source, client.parse().ok());
        assert_eq!(request.scheme, "https");
    }
}

/// Clients without an address share one counter.
#[test]
fn client_address_has_many_forms() {
    for (line, expected) in [
        (&b"192.0.2.1:5000"[..], Some("192.0.2.1")),
        (b"\xff, 192.0.2.1", Some("192.0.2.1")),
        (b"[2001:db8::1]", Some("2001:db8::1")),
        (b"[2001:db8::1]:5000", Some("2001:db8::1")),
        (b"fe80::1%eth0", Some("fe80::1")),
        (b"[fe80::1%eth0]:5000", Some("fe80::1")),
        (b"192.0.2.1%eth0", None),
        (b"192.0.2.1, unix:", None),
    ] {
        let found = last_forwarded(&Headers::by_line(vec![("x-forwarded-for", line)]));
        assert_eq!(found.map(|ip| ip.to_string()).as_deref(), expected, "{}", line.escape_ascii());
    }
}

/// E16: one copy of a repeated header may be the client's.
#[test]
fn missing_or_repeated_headers_are_refused() {
    for (name, reason) in [
        ("x-forwarded-method", "no_method"),
        ("x-forwarded-host", "no_host"),
        ("x-forwarded-uri", "no_uri"),
    ] {
        let without: Vec<_> = FORWARDED.into_iter().filter(|(one, _)| *one != name).collect();
        let parts = head("/auth/forward", &without);
        assert_eq!(ProxyKind::Forward.parse_request(&parts).unwrap_err().reason, reason);
        let twice = [&FORWARDED[..], &[(name, "x")]].concat();
        let parts = head("/auth/forward", &twice);
        assert_eq!(ProxyKind::Forward.parse_request(&parts).unwrap_err().reason, "header_twice");
    }
}

/// E8: Envoy's `failure_mode_allow` would allow whatever looks like our failure.
#[test]
fn proxies_get_only_supported_statuses() {
    for kind in DenialKind::ALL {
        let denied = Denial::with_kind(kind, reasons::POLICY);
        let status = kind.status();
        assert_eq!(ProxyKind::Forward.refuse(&denied).status(), status);
        let response = ProxyKind::Nginx.refuse(&denied);
        assert_eq!(response.status(), if status == 401 { 401 } else { 403 });
        assert_eq!(response.headers()[STATUS], status.to_string().as_str());
        let response = ProxyKind::Envoy.refuse(&denied);
        assert_eq!(response.status(), if status >= 500 { 403 } else { status });
        assert_eq!(response.headers().contains_key(STATUS), status >= 500);
    }
}

/// Each convention's response to an anonymous request with these headers.
fn responses(lines: Vec<(&str, &[u8])>) -> [FullResponse; 3] {
    let text = "routes: [{id: open, auth: none}]";
    let config = Config::parse("t.yaml", text, std::path::Path::new("")).unwrap();
    let routes = config.authorization.rules.clone();
    let authorizer = tollgate_auth::Authorizer::new(routes, Vec::new(), Default::default());
    let headers = Headers::by_line(lines);
    let request = AuthRequest { host: "a", target: "/", headers, ..AuthRequest::default() };
    [ProxyKind::Envoy, ProxyKind::Forward, ProxyKind::Nginx].map(|proxy| {
        let verdict = authorizer.authorize(&request, Wall::default()).now_or_never().unwrap();
        let headers = vec![("Retry-After", "1".to_owned())];
        let authorization = crate::snapshot::Authorization::default();
        let result = AuthzResult {
            headers,
            id: super::super::DecisionId(1),
            ..AuthzResult::of(verdict, &authorization)
        };
        proxy.respond(&request, &result)
    })
}

#[test]
fn reserved_headers_are_removed_or_emptied() {
    let [envoy, forward, nginx] = responses(Vec::new());
    assert_eq!(envoy.status(), 200);
    let removed = envoy.headers()[TO_REMOVE].to_str().unwrap();
    assert!(removed.contains("x-user-id") && removed.contains("x_user_id"), "{removed}");
    assert!(!envoy.headers().contains_key("x-user-id"));
    for response in [forward, nginx] {
        assert_eq!(response.headers()["x-user-id"], "");
    }
}

/// Traefik and Caddy strip copied headers that the response lacks; nginx has a small response
/// buffer.
#[test]
fn response_echoes_headers_proxy_would_strip() {
    let lines = vec![
        ("authorization", &b"Basic eDp5"[..]),
        ("cookie", b"a=1"),
        ("cookie", b"b=\xfc"),
        ("accept", b"*/*"),
    ];
    let [envoy, forward, nginx] = responses(lines);
    assert_eq!(forward.headers()["authorization"], "Basic eDp5");
    assert_eq!(forward.headers()["cookie"].as_bytes(), b"a=1; b=\xfc");
    assert!(!forward.headers().contains_key("accept"));
    for response in [envoy, nginx] {
        assert!(!response.headers().contains_key("cookie"), "{response:?}");
        assert!(!response.headers().contains_key("authorization"), "{response:?}");
    }
}
