//! Envoy's ext_authz against a real Envoy: what the upstream sees, and what clients are told.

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

use crate::authorized::{Authorized, only, plain};

/// For Envoy to notice that nobody answers.
const BOUND: Duration = Duration::from_secs(30);

/// Ways to write a header that an upstream may take for `x-user-id`.
const SPELLINGS: [&str; 6] =
    ["x-user-id", "X-User-ID", "x_user_id", "X_USER_ID", "x-user_id", "x_user-id"];

#[tokio::test]
async fn the_upstream_is_told_who_asks_and_gets_no_credential() -> anyhow::Result<()> {
    let name = "ext_authz::the_upstream_is_told_who_asks_and_gets_no_credential";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, _| bootstrap).await?;
        let more = json!({"email": "ann@example.com", "roles": ["admin", "a,b"], "azp": "shop", "tier": "pro"});
        let ann = world.bearer("ann", &more)?;
        let head = world.passed("/orders/7?x=1", &[("authorization", &ann)]).await?;
        for (name, value) in [
            ("x-user-id", Some("ann")),
            ("x-user-email", Some("ann@example.com")),
            ("x-user-role", Some("admin,a%2Cb")),
            ("x-client-id", Some("shop")),
            ("x-client-tier", Some("pro")),
            ("authorization", None),
        ] {
            assert_eq!(only(&head, name)?, value, "{name}");
        }
        assert_eq!(head.uri, "/orders/7?x=1");
    }
    Ok(())
}

/// E2, E3.
#[tokio::test]
async fn no_client_brings_a_header_that_tells_who_it_is() -> anyhow::Result<()> {
    let name = "ext_authz::no_client_brings_a_header_that_tells_who_it_is";
    for binary in envoy::every_or_skip(name)? {
        for raw in [false, true] {
            let how = ExtAuthz { encode_raw_headers: raw, ..ExtAuthz::default() };
            let world = Authorized::start(&binary, |bootstrap, _| bootstrap.ext_authz(how)).await?;
            let bob = world.bearer("bob", &plain())?;
            for spelling in SPELLINGS {
                let forged =
                    [(spelling, "root"), ("x-auth-anything", "root"), ("x-user-role", "admin")];
                for path in ["/open/x", "/optional"] {
                    let head = world.passed(path, &forged).await?;
                    let shown = format!("{:?}", head.headers);
                    assert!(
                        !shown.contains("root") && !shown.contains("admin"),
                        "{spelling}: {shown}"
                    );
                }
                let known = [&forged[..], &[("authorization", &*bob)]].concat();
                let head = world.passed("/orders/1", &known).await?;
                assert_eq!(only(&head, "x-user-id")?, Some("bob"), "{spelling}");
                assert!(!format!("{:?}", head.headers).contains("root"), "{spelling}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn who_may_not_is_told_why_and_reaches_nothing() -> anyhow::Result<()> {
    let name = "ext_authz::who_may_not_is_told_why_and_reaches_nothing";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, _| bootstrap).await?;
        let bob = world.bearer("bob", &plain())?;
        let expired = world.bearer("bob", &json!({"exp": 1_700_000_000, "iat": 1_699_999_000}))?;
        let twice = format!("{bob},{bob}");
        for (path, credential, status, error, challenge) in [
            ("/orders/1", "", 401, "unauthenticated", Some("Bearer")),
            (
                "/orders/1",
                "Bearer x",
                401,
                "unauthenticated",
                Some(r#"Bearer error="invalid_token""#),
            ),
            (
                "/orders/1",
                &expired,
                401,
                "unauthenticated",
                Some(r#"Bearer error="invalid_token""#),
            ),
            ("/orders/1", &twice, 400, "invalid_request", None),
            (
                "/optional",
                "Bearer x",
                401,
                "unauthenticated",
                Some(r#"Bearer error="invalid_token""#),
            ),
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
            let answer = world.refused(path, headers, status).await?;
            let body: serde_json::Value = serde_json::from_slice(&answer.body)?;
            assert_eq!(body["error"], error, "{path}");
            assert_eq!(answer.header("content-type"), Some("application/json"));
            assert_eq!(answer.header("www-authenticate"), challenge, "{path} {credential}");
            assert!(answer.header("x-user-id").is_none());
        }
    }
    Ok(())
}

/// E5: Envoy sends a path on as it came, so one that could be read in another way goes nowhere.
#[tokio::test]
async fn no_other_spelling_of_a_path_leads_past_its_rule() -> anyhow::Result<()> {
    let name = "ext_authz::no_other_spelling_of_a_path_leads_past_its_rule";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, _| bootstrap).await?;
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
            let answer = world.envoy.get(path, &[]).await?;
            assert_eq!(answer.status, 400, "{path}: {answer:?}");
        }
        world.refused("/%63losed", &[], 403).await?;
        assert_eq!(world.upstream.arrived(), 0);
    }
    Ok(())
}

#[tokio::test]
async fn clients_of_grpc_are_told_in_its_own_codes() -> anyhow::Result<()> {
    let name = "ext_authz::clients_of_grpc_are_told_in_its_own_codes";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, _| bootstrap).await?;
        for (path, code) in [("/orders/1", "16"), ("/closed", "7"), ("/nowhere", "5")] {
            let headers = [("content-type", "application/grpc"), ("te", "trailers")];
            let answer = world.envoy.get(path, &headers).await?;
            assert_eq!(answer.header("grpc-status"), Some(code), "{path}: {answer:?}");
            assert_eq!(answer.status, 200, "{path}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_route_that_envoy_names_counts_whatever_the_path() -> anyhow::Result<()> {
    let name = "ext_authz::a_route_that_envoy_names_counts_whatever_the_path";
    for binary in envoy::every_or_skip(name)? {
        let routes = [("/a", "open"), ("/b", "closed"), ("/c", "unknown")];
        let world = Authorized::start(&binary, |bootstrap, _| {
            let route = |(path, id)| Route::new(path).context("route", id);
            routes.map(route).into_iter().fold(bootstrap, |bootstrap, route| bootstrap.route(route))
        });
        let world = world.await?;
        world.passed("/a/anything", &[]).await?;
        world.refused("/b/anything", &[], 403).await?;
        world.refused("/c/anything", &[], 404).await?;
    }
    Ok(())
}

/// E18 of the other side: nobody answers, and Envoy's operator has said what then.
#[tokio::test]
async fn while_nobody_answers_envoys_failure_mode_decides() -> anyhow::Result<()> {
    let name = "ext_authz::while_nobody_answers_envoys_failure_mode_decides";
    for binary in envoy::every_or_skip(name)? {
        for (allow, status) in [(false, 403), (true, 200)] {
            let how = ExtAuthz { failure_mode_allow: allow, ..ExtAuthz::default() };
            let mut world =
                Authorized::start(&binary, |bootstrap, _| bootstrap.ext_authz(how)).await?;
            world.refused("/closed", &[], 403).await?;
            world.tollgate.kill()?;
            wait::until("the failure mode", BOUND, async || {
                match world.envoy.get("/optional", &[("authorization", "Bearer x")]).await {
                    Ok(answer) if answer.status == status => Probe::Holds(()),
                    other => Probe::NotYet(format!("{other:?}")),
                }
            })
            .await?;
        }
    }
    Ok(())
}

/// E8: a question that cannot be understood is answered, so that no failure mode decides about it.
#[tokio::test]
async fn a_question_that_is_too_long_is_answered_no() -> anyhow::Result<()> {
    let name = "ext_authz::a_question_that_is_too_long_is_answered_no";
    for binary in envoy::every_or_skip(name)? {
        let how = ExtAuthz { failure_mode_allow: true, ..ExtAuthz::default() };
        let short = "bounds: {message_bytes_max: 8KiB}";
        let world =
            Authorized::start_with(&binary, "", short, |bootstrap, _| bootstrap.ext_authz(how))
                .await?;
        let long = "a".repeat(9_000);
        world.refused("/open/x", &[("x-any", &long)], 400).await?;
        world.passed("/open/x", &[("x-any", &long[..4_000])]).await?;
    }
    Ok(())
}

/// E7, E8: nor can bytes that are no text bring an error about.
#[tokio::test]
async fn bytes_that_are_no_text_are_judged_like_others() -> anyhow::Result<()> {
    let name = "ext_authz::bytes_that_are_no_text_are_judged_like_others";
    let odd: Vec<u8> = (0x80..=0xff).collect();
    for binary in envoy::every_or_skip(name)? {
        for raw in [false, true] {
            let how = ExtAuthz {
                failure_mode_allow: true,
                encode_raw_headers: raw,
                ..ExtAuthz::default()
            };
            let world = Authorized::start(&binary, |bootstrap, _| bootstrap.ext_authz(how)).await?;
            for (path, header, statuses) in [
                ("/open/x", "x-any: ", &["200"][..]),
                ("/closed", "x-any: ", &["403"]),
                ("/closed", "user-agent: ", &["403"]),
                ("/closed", "content-type: ", &["403"]),
                ("/orders/1", "cookie: ", &["401"]),
                ("/orders/1", "authorization: Bearer ", &["400", "401"]),
                ("/optional", "authorization: Bearer ", &["400", "401"]),
            ] {
                let head =
                    format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n{header}");
                let request = [head.as_bytes(), &odd, b"\r\n\r\n"].concat();
                let answer = exchanged(world.envoy.address(), &request).await?;
                let status = answer.split(' ').nth(1).unwrap_or_default();
                ensure!(statuses.contains(&status), "{path} {header}: {answer}");
            }
        }
    }
    Ok(())
}

/// What is answered to these bytes, until the end of the connection.
pub(crate) async fn exchanged(address: SocketAddr, request: &[u8]) -> anyhow::Result<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(request).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        anyhow::Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    tokio::time::timeout(BOUND, exchange).await?
}

/// E9: Envoy ends a request with 503 that is given a value with a line feed.
#[tokio::test]
async fn no_claim_writes_a_header_or_ends_a_request() -> anyhow::Result<()> {
    let name = "ext_authz::no_claim_writes_a_header_or_ends_a_request";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, _| bootstrap).await?;
        for (user, told) in [
            ("a\r\nx-user-role: admin", Some("a%0D%0Ax-user-role: admin")),
            ("a\0b", Some("a%00b")),
            ("Zo\u{eb}", Some("Zo%C3%AB")),
            ("a,b", Some("a,b")),
            (&*"a".repeat(5_000), None),
        ] {
            let known = world.bearer(user, &plain())?;
            let forged = [("authorization", &*known), ("x-user-id", "root")];
            let head = world.passed("/orders/1", &forged).await?;
            assert_eq!(only(&head, "x-user-id")?, told);
            assert_eq!(only(&head, "x-user-role")?, None);
        }
    }
    Ok(())
}

/// What is asked over HTTP is answered as over gRPC.
#[tokio::test]
async fn envoy_may_ask_over_http_too() -> anyhow::Result<()> {
    let name = "ext_authz::envoy_may_ask_over_http_too";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start(&binary, |bootstrap, tollgate| {
            bootstrap
                .ext_authz(ExtAuthz { http: Some(tollgate.http_addr()), ..ExtAuthz::default() })
        });
        let world = world.await?;
        let ann = world.bearer("ann", &plain())?;
        let forged = [("authorization", &*ann), ("x-user-email", "root"), ("x_user_id", "root")];
        let head = world.passed("/orders/1?a=b", &forged).await?;
        assert_eq!(only(&head, "x-user-id")?, Some("ann"));
        assert!(!format!("{:?}", head.headers).contains("root"), "{:?}", head.headers);
        world.refused("/orders/1", &[], 401).await?;
        world.refused("/open/../closed", &[], 400).await?;
    }
    Ok(())
}

/// E16, E18.
#[tokio::test]
async fn nobody_but_a_declared_proxy_asks_over_http() -> anyhow::Result<()> {
    let issuer = tollgate_tests::issuer::Issuer::new("k1")?;
    let node = crate::authorized::node(&issuer)?.start().await?;
    let headers =
        [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", "/open/x")];
    for path in ["/auth/forward", "/auth/nginx", "/auth/envoy/open/x"] {
        let answer = http::get(node.http_addr(), path, &headers).await?;
        assert_eq!(answer.status, 403, "{path}: {answer:?}");
    }
    Ok(())
}
