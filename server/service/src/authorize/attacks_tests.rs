//! Tests of ext_authz requests crafted to be authorized differently from how they are served.

use std::path::Path;

use futures_util::FutureExt as _;
use tollgate_config::Config;
use tollgate_core::time::Wall;
use tollgate_proto::authorization::{
    AttributeContext, CheckRequest, CheckRequestView, HeaderMap, HeaderValue, HttpAttributes,
    attribute_context,
};
use tollgate_proto::message;

use super::{
    Authorization, AuthzResult, SharedAuthState, authorization, parse_envoy_request, response,
};

/// The key is that of RFC 7515 A.3.
const CONFIG: &str = r#"
providers:
  corp:
    jwt:
      issuer: https://idp.example
      audiences: [api]
      claims: {user_prefix: ''}
      keys:
        inline: '{"keys": [{"kty": "EC", "crv": "P-256",
          "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
          "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}'
      from: [{header: authorization, scheme: Bearer}, {header: x-api-key}, {cookie: sid}]
  mesh: {certificate: {trust: ["spiffe://prod/"], from: xfcc, proxies: ["spiffe://prod/gateway"]}}
requirements:
  somebody: {any: [corp], allow_missing: true}
routes:
  - {id: open, match: {path: /open}, auth: none}
  - {id: shut, match: {path: /shut}, auth: deny}
  - {id: read, match: {path: /read, methods: [GET]}, auth: none}
  - {id: own, match: {path: /own}, auth: corp}
  - {id: optional, match: {path: /optional}, auth: somebody}
  - {id: mesh, match: {path: /mesh}, auth: mesh}
"#;

/// A header line.
type HeaderLine<'a> = (&'a str, &'a [u8]);

/// An Envoy check request, in either header format.
fn message(method: &str, target: &str, lines: &[HeaderLine<'_>], is_raw: bool) -> CheckRequest {
    let mut http = message!(HttpAttributes {
        method: method.to_owned(),
        path: target.to_owned(),
        host: "api.shop".to_owned()
    });
    if is_raw {
        let line = |(name, value): &HeaderLine<'_>| {
            message!(HeaderValue { key: (*name).to_owned(), raw_value: value.to_vec() })
        };
        http.header_map = Some(message!(HeaderMap { headers: lines.iter().map(line).collect() }));
    } else {
        for (name, value) in lines {
            // Envoy replaces invalid UTF-8 and merges lines of one name.
            let value = String::from_utf8_lossy(value).replace('\u{fffd}', "!");
            let merged = http.headers.entry((*name).to_owned()).or_default();
            *merged = if merged.is_empty() { value } else { format!("{merged},{value}") };
        }
    }
    let request = message!(attribute_context::Request { time: None, http: Some(http) });
    let source =
        message!(attribute_context::Peer { principal: "spiffe://prod/gateway".to_owned() });
    let attributes = message!(AttributeContext { request: Some(request), source: Some(source) });
    message!(CheckRequest { attributes: Some(attributes) })
}

struct Fixture(Authorization);

impl Fixture {
    fn new() -> Self {
        let config = Config::parse("t.yaml", CONFIG, Path::new("")).unwrap();
        Self(authorization(&config.authorization, &SharedAuthState::none()))
    }

    /// The status that the client gets; 200 if allowed.
    fn status(&self, message: &CheckRequest) -> u16 {
        let request = parse_envoy_request(CheckRequestView::new(message).unwrap()).unwrap();
        let verdict =
            self.0.authorizer.authorize(&request, Wall::default()).now_or_never().unwrap();
        let status = verdict.outcome.as_ref().map_or_else(|denied| denied.kind.status(), |_| 200);
        let authorization = crate::snapshot::Authorization::default();
        let result =
            AuthzResult { headers: Vec::new(), ..AuthzResult::of(verdict, &authorization) };
        let reply = response(&request, &result, None, |view| view.to_message());
        assert_eq!(reply.status.unwrap().code == 0, status == 200);
        status
    }

    /// The same in both forms, which must not differ.
    fn check(&self, method: &str, target: &str, lines: &[HeaderLine<'_>]) -> u16 {
        let [map, raw] =
            [false, true].map(|is_raw| self.status(&message(method, target, lines, is_raw)));
        assert_eq!(map, raw, "{method} {target} {lines:?}");
        map
    }
}

/// E4.
#[test]
fn duplicate_credentials_are_always_refused() {
    let fixture = Fixture::new();
    for lines in [
        &[("authorization", &b"Bearer a"[..]), ("authorization", b"Bearer b")][..],
        &[("authorization", b"Basic a"), ("authorization", b"Bearer b")],
        &[("authorization", b"Bearer a,Bearer b")],
        &[("authorization", b"Bearer a"), ("x-api-key", b"b")],
        &[("x-api-key", b"a"), ("x-api-key", b"b")],
        &[("cookie", b"sid=a"), ("cookie", b"sid=b")],
        &[("cookie", b"sid=a; sid=b")],
    ] {
        for target in ["/own", "/optional"] {
            assert_eq!(fixture.check("GET", target, lines), 400, "{target} {lines:?}");
        }
    }
    assert_eq!(fixture.check("GET", "/optional", &[("x-api-key", b"a")]), 401);
    assert_eq!(fixture.check("GET", "/optional", &[("cookie", b"a=1"), ("cookie", b"b=2")]), 200);
}

/// E6, E13: the decision is about the request that the proxy serves.
#[test]
fn override_headers_are_ignored() {
    let fixture = Fixture::new();
    for (name, value) in [
        ("x-envoy-original-path", &b"/open"[..]),
        ("x-envoy-original-host", b"open.shop"),
        ("x-envoy-original-method", b"GET"),
        ("x-original-url", b"/open"),
        ("x-original-uri", b"/open"),
        ("x-rewrite-url", b"/open"),
        ("x-forwarded-uri", b"/open"),
        ("x-forwarded-prefix", b"/open"),
        ("x-forwarded-method", b"GET"),
        ("x-http-method", b"GET"),
        ("x-http-method-override", b"GET"),
        ("x-method-override", b"GET"),
        (":path", b"/open"),
        (":method", b"GET"),
    ] {
        let lines = &[(name, value)];
        assert_eq!(fixture.check("GET", "/shut", lines), 403, "{name}");
        assert_eq!(fixture.check("DELETE", "/read", lines), 404, "{name}");
        assert_eq!(fixture.check("get", "/read", lines), 404, "{name}");
        assert_eq!(fixture.check("GET", "/read", lines), 200, "{name}");
    }
}

/// E7, CVE-2023-27488.
#[test]
fn non_utf8_headers_get_a_decision() {
    let fixture = Fixture::new();
    for byte in 0x80..=0xff_u8 {
        let [plain, bearer, cookie] =
            [&b"a"[..], b"Bearer a", b"sid=a"].map(|before| [before, &[byte, b'b']].concat());
        for (name, value) in [
            ("authorization", &bearer),
            ("x-api-key", &plain),
            ("cookie", &cookie),
            ("content-type", &plain),
            ("user-agent", &plain),
            ("x-forwarded-client-cert", &plain),
            ("x-user-id", &plain),
        ] {
            for is_raw in [false, true] {
                let status = |target| {
                    fixture.status(&message("GET", target, &[(name, value.as_slice())], is_raw))
                };
                let is_credential = ["authorization", "x-api-key", "cookie"].contains(&name);
                assert_eq!((status("/open"), status("/shut")), (200, 403), "{name} {byte:x}");
                assert!(matches!(status("/own"), 400 | 401), "{name} {byte:x}");
                assert_eq!(status("/optional") == 200, !is_credential, "{name} {byte:x}");
                assert!(matches!(status("/mesh"), 400 | 401), "{name} {byte:x}");
            }
        }
    }
}

/// E12: a route without rules for the body ignores what the proxy has kept of it.
#[test]
fn a_body_changes_nothing() {
    let fixture = Fixture::new();
    for partial in [&b"true"[..], b"false"] {
        for (target, status) in [("/open", 200), ("/shut", 403), ("/own", 401)] {
            let lines = &[("x-envoy-auth-partial-body", partial)];
            let mut input = message("POST", target, lines, false);
            let request = input.attributes.as_mut().unwrap().request.as_mut().unwrap();
            let http = request.http.as_mut().unwrap();
            (http.body, http.raw_body, http.size) = ("{".into(), vec![0xff; 10], 11);
            assert_eq!(fixture.status(&input), status, "{target}");
        }
    }
}

/// E14: some of these have no path, for which Envoy itself had no answer.
#[test]
fn unusual_requests_get_a_decision() {
    let fixture = Fixture::new();
    let upgrade = &[("upgrade", &b"websocket"[..]), ("connection", b"Upgrade")][..];
    for (method, target, lines, status) in [
        ("CONNECT", "", &[][..], 400),
        ("CONNECT", "api.shop:443", &[], 400),
        ("CONNECT", "/open", upgrade, 200),
        ("CONNECT", "/shut", upgrade, 403),
        ("OPTIONS", "*", &[], 404),
        ("GET", "", &[], 400),
        ("GET", "?", &[], 400),
        ("GET", "http://api.shop/open", &[], 400),
        ("GET", "/open", upgrade, 200),
        ("GET", "/shut", upgrade, 403),
        ("GET", "/own", upgrade, 401),
        ("", "/open", &[], 200),
        ("", "/read", &[], 404),
    ] {
        assert_eq!(fixture.check(method, target, lines), status, "{method} {target}");
    }
}

/// E15: the gateway is trusted, but its client's name is still validated.
#[test]
fn xfcc_name_is_validated() {
    let fixture = Fixture::new();
    for (value, status) in [
        (&b"Hash=1;URI=spiffe://prod/billing"[..], 200),
        (b"Hash=1;URI=spiffe://prod/billing\0.evil", 400),
        (b"Hash=1;URI=spiffe://dev/billing", 401),
        (b"Hash=1;Cert=\"-----BEGIN%20CERTIFICATE-----\"", 401),
        (b"URI=spiffe://prod/a,Subject=\"open", 400),
    ] {
        let lines = &[("x-forwarded-client-cert", value)];
        assert_eq!(fixture.check("GET", "/mesh", lines), status, "{}", value.escape_ascii());
    }
}

/// E10.
#[test]
fn proxy_headers_cannot_be_configured() {
    for name in [
        ":path",
        ":method",
        "host",
        "Host",
        "content-length",
        "transfer-encoding",
        "connection",
        "te",
        "upgrade",
        "x-envoy-original-path",
        "x-forwarded-for",
        "authorization",
    ] {
        for text in [
            format!("authorization: {{headers: {{\"{name}\": identity.user}}}}\n{CONFIG}"),
            format!(
                "{CONFIG}  - {{id: x, auth: none, identity_headers: {{\"{name}\": claims.a}}}}\n"
            ),
        ] {
            let refused = Config::parse("t.yaml", &text, Path::new("")).unwrap_err();
            let [issue, ..] = refused.issues() else { panic!("no issue") };
            assert!(issue.message.contains('`') && issue.line > 0, "{name}: {issue:?}");
        }
    }
}
