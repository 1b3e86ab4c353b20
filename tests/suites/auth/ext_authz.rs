//! Envoy's ext_authz against a real Envoy: what the upstream sees, and what clients get.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::envoy;
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_route::Route;
use tollgate_tests::http;
use tollgate_tests::wait::{self, Probe};

use crate::auth::fixture::{AuthzFixture, no_claims, single_header};

/// The timeout for Envoy to notice that nobody answers.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Ways to write a header that an upstream may take for `x-user-id`.
const SPELLINGS: [&str; 6] =
    ["x-user-id", "X-User-ID", "x_user_id", "X_USER_ID", "x-user_id", "x_user-id"];

#[tokio::test]
async fn upstream_gets_identity_without_credential() -> anyhow::Result<()> {
    let name = "auth::ext_authz::upstream_gets_identity_without_credential";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap).await?;
    let more = json!({"email": "ann@example.com", "roles": ["admin", "a,b"], "azp": "shop", "tier": "pro"});
    let ann = fixture.bearer("ann", &more)?;
    let head = fixture.expect_forwarded("/orders/7?x=1", &[("authorization", &ann)]).await?;
    for (name, value) in [
        ("x-user-id", Some("ann")),
        ("x-user-email", Some("ann@example.com")),
        ("x-user-role", Some("admin,a%2Cb")),
        ("x-client-id", Some("shop")),
        ("x-client-tier", Some("pro")),
        ("authorization", None),
    ] {
        assert_eq!(single_header(&head, name)?, value, "{name}");
    }
    assert_eq!(head.uri, "/orders/7?x=1");
    Ok(())
}

#[tokio::test]
async fn forged_identity_headers_are_stripped() -> anyhow::Result<()> {
    let name = "auth::ext_authz::forged_identity_headers_are_stripped";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    for raw in [false, true] {
        let filter = ExtAuthz { encode_raw_headers: raw, ..ExtAuthz::default() };
        let fixture =
            AuthzFixture::start(&binary, |bootstrap, _| bootstrap.ext_authz(filter)).await?;
        let bob = fixture.bearer("bob", &no_claims())?;
        for spelling in SPELLINGS {
            let forged =
                [(spelling, "root"), ("x-auth-anything", "root"), ("x-user-role", "admin")];
            for path in ["/open/x", "/optional"] {
                let head = fixture.expect_forwarded(path, &forged).await?;
                let rendered = format!("{:?}", head.headers);
                assert!(
                    !rendered.contains("root") && !rendered.contains("admin"),
                    "{spelling}: {rendered}"
                );
            }
            let authenticated = [&forged[..], &[("authorization", &*bob)]].concat();
            let head = fixture.expect_forwarded("/orders/1", &authenticated).await?;
            assert_eq!(single_header(&head, "x-user-id")?, Some("bob"), "{spelling}");
            assert!(!format!("{:?}", head.headers).contains("root"), "{spelling}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn denials_explain_and_never_forward() -> anyhow::Result<()> {
    let name = "auth::ext_authz::denials_explain_and_never_forward";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap).await?;
    let bob = fixture.bearer("bob", &no_claims())?;
    let expired = fixture.bearer("bob", &json!({"exp": 1_700_000_000, "iat": 1_699_999_000}))?;
    let twice = format!("{bob},{expired}");
    for (path, credential, status, error, challenge) in [
        ("/orders/1", "", 401, "unauthenticated", Some("Bearer")),
        ("/orders/1", "Bearer x", 401, "unauthenticated", Some(r#"Bearer error="invalid_token""#)),
        (
            "/orders/1",
            &expired,
            401,
            "unauthenticated",
            Some(r#"Bearer error="invalid_token", error_description="The access token expired""#),
        ),
        ("/orders/1", &twice, 400, "invalid_request", None),
        ("/optional", "Bearer x", 401, "unauthenticated", Some(r#"Bearer error="invalid_token""#)),
        ("/admin/x", &bob, 403, "forbidden", None),
        (
            "/write",
            &bob,
            403,
            "insufficient_scope",
            Some(r#"Bearer error="insufficient_scope", scope="write""#),
        ),
        ("/closed", &bob, 403, "forbidden", None),
        ("/nowhere", &bob, 404, "no_route", None),
    ] {
        let headers = [("authorization", credential)];
        let headers = if credential.is_empty() { &[][..] } else { &headers };
        let response = fixture.expect_refused(path, headers, status).await?;
        let body: serde_json::Value = serde_json::from_slice(&response.body)?;
        assert_eq!(body["error"], error, "{path}");
        assert_eq!(response.header("content-type"), Some("application/json"));
        assert_eq!(response.header("www-authenticate"), challenge, "{path} {credential}");
        assert!(response.header("x-user-id").is_none());
    }
    Ok(())
}

/// Envoy forwards a path unchanged, so an ambiguous one is refused.
#[tokio::test]
async fn path_encodings_never_bypass_rules() -> anyhow::Result<()> {
    let name = "auth::ext_authz::path_encodings_never_bypass_rules";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap).await?;
    for path in [
        "/open/../closed",
        "/open/%2e%2e/closed",
        "/open/..;/closed",
        "/open/..%2fclosed",
        "/open/..%5cclosed",
        "/open\\..\\closed",
        "//closed",
        "/closed;x=1",
        "/closed%00",
        "/open/..%252fclosed",
    ] {
        let response = fixture.envoy.get(path, &[]).await?;
        assert_eq!(response.status, 400, "{path}: {response:?}");
    }
    fixture.expect_refused("/%63losed", &[], 403).await?;
    assert_eq!(fixture.upstream.received(), 0);
    Ok(())
}

#[tokio::test]
async fn grpc_clients_get_grpc_codes() -> anyhow::Result<()> {
    let name = "auth::ext_authz::grpc_clients_get_grpc_codes";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap).await?;
    for (path, code) in [("/orders/1", "16"), ("/closed", "7"), ("/nowhere", "5")] {
        let headers = [("content-type", "application/grpc"), ("te", "trailers")];
        let response = fixture.envoy.get(path, &headers).await?;
        assert_eq!(response.header("grpc-status"), Some(code), "{path}: {response:?}");
        assert_eq!(response.status, 200, "{path}");
    }
    Ok(())
}

#[tokio::test]
async fn route_from_envoy_overrides_path() -> anyhow::Result<()> {
    let name = "auth::ext_authz::route_from_envoy_overrides_path";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let routes = [("/a", "open"), ("/b", "closed"), ("/c", "unknown")];
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| {
        let route = |(path, id)| Route::new(path).context("route", id);
        routes.map(route).into_iter().fold(bootstrap, |bootstrap, route| bootstrap.route(route))
    });
    let fixture = fixture.await?;
    fixture.expect_forwarded("/a/anything", &[]).await?;
    fixture.expect_refused("/b/anything", &[], 403).await?;
    fixture.expect_refused("/c/anything", &[], 404).await?;
    Ok(())
}

#[tokio::test]
async fn listed_sources_become_metadata() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("auth::ext_authz::listed_sources_become_metadata")?
    else {
        return Ok(());
    };
    let field = |key| format!("%DYNAMIC_METADATA(envoy.filters.http.ext_authz:{key})%");
    let route = Route::new("/orders")
        .context("tollgate.identity", "identity.scopes, claims.org.id,identity.age")
        .response_header("x-found", &["identity.scopes", "claims.org.id"].map(field).join(" "))
        .response_header("x-error", &field("identity_error"));
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap.route(route)).await?;
    let ann = fixture.bearer("ann", &json!({"scope": "read write", "org": {"id": 7}}))?;
    let response =
        http::get(fixture.envoy.address(), "/orders/1", &[("authorization", &ann)]).await?;
    assert_eq!(response.header("x-found"), Some("read,write 7"));
    ensure!(response.header("x-error").is_some_and(|it| it.contains("`identity.age`")));
    Ok(())
}

/// The service is down, so its failure mode applies.
#[tokio::test]
async fn outage_applies_envoy_failure_mode() -> anyhow::Result<()> {
    let name = "auth::ext_authz::outage_applies_envoy_failure_mode";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    for (allow, status) in [(false, 403), (true, 200)] {
        let filter = ExtAuthz { failure_mode_allow: allow, ..ExtAuthz::default() };
        let mut fixture =
            AuthzFixture::start(&binary, |bootstrap, _| bootstrap.ext_authz(filter)).await?;
        fixture.expect_refused("/closed", &[], 403).await?;
        fixture.tollgate.kill()?;
        wait::until("the failure mode", TIMEOUT, async || {
            match fixture.envoy.get("/optional", &[("authorization", "Bearer x")]).await {
                Ok(response) if response.status == status => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

/// An unreadable request is denied, so no failure mode applies.
#[tokio::test]
async fn oversized_check_request_is_denied() -> anyhow::Result<()> {
    let name = "auth::ext_authz::oversized_check_request_is_denied";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let filter = ExtAuthz { failure_mode_allow: true, ..ExtAuthz::default() };
    let short = "bounds: {max_message_size: 8KiB}";
    let fixture =
        AuthzFixture::start_with(&binary, "", short, |bootstrap, _| bootstrap.ext_authz(filter))
            .await?;
    let long = "a".repeat(9_000);
    fixture.expect_refused("/open/x", &[("x-any", &long)], 413).await?;
    fixture.expect_forwarded("/open/x", &[("x-any", &long[..4_000])]).await?;
    Ok(())
}

/// Non-UTF-8 bytes cause no error either.
#[tokio::test]
async fn binary_header_values_are_evaluated_normally() -> anyhow::Result<()> {
    let name = "auth::ext_authz::binary_header_values_are_evaluated_normally";
    let odd: Vec<u8> = (0x80..=0xff).collect();
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    for raw in [false, true] {
        let filter =
            ExtAuthz { failure_mode_allow: true, encode_raw_headers: raw, ..ExtAuthz::default() };
        let fixture =
            AuthzFixture::start(&binary, |bootstrap, _| bootstrap.ext_authz(filter)).await?;
        for (path, header, statuses) in [
            ("/open/x", "x-any: ", &["200"][..]),
            ("/closed", "x-any: ", &["403"]),
            ("/closed", "user-agent: ", &["403"]),
            ("/closed", "content-type: ", &["403"]),
            ("/orders/1", "cookie: ", &["401"]),
            ("/orders/1", "authorization: Bearer ", &["400", "401"]),
            ("/optional", "authorization: Bearer ", &["400", "401"]),
        ] {
            let head = format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n{header}");
            let request = [head.as_bytes(), &odd, b"\r\n\r\n"].concat();
            let response = raw_exchange(fixture.envoy.address(), &request).await?;
            let status = response.split(' ').nth(1).unwrap_or_default();
            ensure!(statuses.contains(&status), "{path} {header}: {response}");
        }
    }
    Ok(())
}

/// Sends raw bytes and reads until the connection closes.
pub(crate) async fn raw_exchange(address: SocketAddr, request: &[u8]) -> anyhow::Result<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(request).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        anyhow::Ok(String::from_utf8_lossy(&response).into_owned())
    };
    tokio::time::timeout(TIMEOUT, exchange).await?
}

/// Envoy returns 503 if a header value contains a line feed.
#[tokio::test]
async fn claims_cannot_inject_headers() -> anyhow::Result<()> {
    let name = "auth::ext_authz::claims_cannot_inject_headers";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, _| bootstrap).await?;
    for (user, expected) in [
        ("a\r\nx-user-role: admin", Some("a%0D%0Ax-user-role: admin")),
        ("a\0b", Some("a%00b")),
        ("Zo\u{eb}", Some("Zo%C3%AB")),
        ("a,b", Some("a,b")),
        (&*"a".repeat(5_000), None),
    ] {
        let authenticated = fixture.bearer(user, &no_claims())?;
        let forged = [("authorization", &*authenticated), ("x-user-id", "root")];
        let head = fixture.expect_forwarded("/orders/1", &forged).await?;
        assert_eq!(single_header(&head, "x-user-id")?, expected);
        assert_eq!(single_header(&head, "x-user-role")?, None);
    }
    Ok(())
}

/// The HTTP service behaves like the gRPC one.
#[tokio::test]
async fn envoy_authorizes_over_http() -> anyhow::Result<()> {
    let name = "auth::ext_authz::envoy_authorizes_over_http";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start(&binary, |bootstrap, tollgate| {
        bootstrap.ext_authz(ExtAuthz { http: Some(tollgate.http_addr()), ..ExtAuthz::default() })
    });
    let fixture = fixture.await?;
    let ann = fixture.bearer("ann", &no_claims())?;
    let forged = [("authorization", &*ann), ("x-user-email", "root"), ("x_user_id", "root")];
    let head = fixture.expect_forwarded("/orders/1?a=b", &forged).await?;
    assert_eq!(single_header(&head, "x-user-id")?, Some("ann"));
    assert!(!format!("{:?}", head.headers).contains("root"), "{:?}", head.headers);
    fixture.expect_refused("/orders/1", &[], 401).await?;
    fixture.expect_refused("/open/../closed", &[], 400).await?;
    Ok(())
}

#[tokio::test]
async fn forward_auth_requires_trusted_proxy() -> anyhow::Result<()> {
    let issuer = tollgate_tests::issuer::Issuer::new("k1")?;
    let node = crate::auth::fixture::node(&issuer)?.start().await?;
    let headers =
        [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", "/open/x")];
    for path in ["/auth/forward", "/auth/nginx", "/auth/envoy/open/x"] {
        let response = http::get(node.http_addr(), path, &headers).await?;
        assert_eq!(response.status, 403, "{path}: {response:?}");
    }
    Ok(())
}
