//! Authentication, authorization and rate limiting in one ext_authz call from a real Envoy.

use http::HeaderName;
use serde_json::{Value, json};
use tollgate_tests::envoy;
use tollgate_tests::envoy_authz::ExtAuthz;

use crate::auth::fixture::{AuthzFixture, no_claims};

/// `plan` is per user; `all` is global.
const LIMITS: &str = "
limits:
  plan: {by: [user], limit: 3, window: 365d}
  all: {limit: 9, window: 365d}
  guesses: {by: [ip], limit: 2, window: 365d}
tiers:
  pro: {plan: 5/365d}
";

const ROUTES: &str = "
  - {id: counted, match: {path: /counted/*}, auth: corp, limits: [plan, all]}
  - {id: better, match: {path: /better}, auth: corp, limits: [plan], tiers: {pro: {plan: 7/365d}}}
";

async fn start_all(name: &str) -> anyhow::Result<Vec<AuthzFixture>> {
    let mut fixtures = Vec::new();
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(fixtures) };
    for over_http in [false, true] {
        let fixture = AuthzFixture::start_with(&binary, ROUTES, LIMITS, |bootstrap, tollgate| {
            let http = over_http.then(|| tollgate.http_addr());
            bootstrap.ext_authz(ExtAuthz { http, ..ExtAuthz::default() })
        });
        fixtures.push(fixture.await?);
    }
    Ok(fixtures)
}

#[tokio::test]
async fn tier_and_global_limits_both_apply() -> anyhow::Result<()> {
    let name = "auth::route_limits::tier_and_global_limits_both_apply";
    for fixture in start_all(name).await? {
        let ann = fixture.bearer("ann", &json!({"tier": "pro"}))?;
        let bob = fixture.bearer("bob", &no_claims())?;
        let (ann, bob) = ([("authorization", &*ann)], [("authorization", &*bob)]);
        for _ in 0..3 {
            fixture.expect_forwarded("/counted/1", &bob).await?;
        }
        let refused = fixture.expect_refused("/counted/2", &bob, 429).await?;
        let body: Value = serde_json::from_slice(&refused.body)?;
        assert_eq!(body["error"], "rate_limited");
        assert_eq!(refused.header("x-ratelimit-limit"), Some("3"));
        assert_eq!(refused.header("x-ratelimit-remaining"), Some("0"));
        assert!(refused.header("retry-after").is_some_and(|wait| wait != "0"), "{refused:?}");
        assert_eq!(refused.header("x-should-retry"), Some("false"), "{refused:?}");
        assert!(refused.header("ratelimit").is_some_and(|all| all.contains("\"plan\";r=0")));
        // A higher tier gets more, and more still with a route override, but never beyond the
        // global limit.
        for _ in 0..5 {
            fixture.expect_forwarded("/counted/1", &ann).await?;
        }
        fixture.expect_refused("/counted/1", &ann, 429).await?;
        fixture.expect_forwarded("/better", &ann).await?;
        fixture.expect_forwarded("/better", &ann).await?;
        fixture.expect_refused("/better", &ann, 429).await?;
        let cid = fixture.bearer("cid", &no_claims())?;
        let cid = [("authorization", &*cid)];
        fixture.expect_forwarded("/counted/1", &cid).await?;
        fixture.expect_refused("/counted/1", &cid, 429).await?;
    }
    Ok(())
}

#[tokio::test]
async fn clients_learn_what_they_have_left() -> anyhow::Result<()> {
    let name = "auth::route_limits::clients_learn_what_they_have_left";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = AuthzFixture::start_with(&binary, ROUTES, LIMITS, |bootstrap, _| bootstrap);
    let fixture = fixture.await?;
    let ann = fixture.bearer("ann", &no_claims())?;
    let upstreams = (HeaderName::from_static("ratelimit"), "\"upstream\";r=7".parse()?);
    fixture.upstream.set_headers([upstreams].into_iter().collect());
    let response = fixture.envoy.get("/counted/1", &[("authorization", &ann)]).await?;
    assert_eq!(response.status, 200);
    let items = format!("{:?}", Vec::from_iter(response.headers.get_all("ratelimit")));
    assert!(items.contains("upstream") && items.contains("plan"), "{items}");
    assert_eq!(response.header("x-ratelimit-limit"), Some("3"), "{response:?}");
    assert_eq!(response.header("x-ratelimit-remaining"), Some("2"));
    let policies = response.header("ratelimit-policy").unwrap_or_default();
    assert!(policies.contains("\"plan\";q=3") && policies.contains("\"all\";q=9"), "{policies}");
    Ok(())
}

#[tokio::test]
async fn failed_attempts_block_the_address() -> anyhow::Result<()> {
    let name = "auth::route_limits::failed_attempts_block_the_address";
    let authorization = format!("{LIMITS}\nauthorization: {{failed_limits: [guesses]}}\n");
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture =
        AuthzFixture::start_with(&binary, "", &authorization, |bootstrap, _| bootstrap).await?;
    let ann = fixture.bearer("ann", &no_claims())?;
    let ann = [("authorization", &*ann)];
    // A missing credential is not a guess.
    for _ in 0..5 {
        fixture.expect_refused("/orders/1", &[], 401).await?;
    }
    fixture.expect_refused("/orders/1", &[("authorization", "Bearer 1")], 401).await?;
    fixture.expect_forwarded("/orders/1", &ann).await?;
    fixture.expect_refused("/orders/1", &[("authorization", "Bearer 2")], 401).await?;
    let refused = fixture.expect_refused("/orders/1", &ann, 429).await?;
    assert!(refused.header("retry-after").is_some(), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn global_limits_apply_before_authentication() -> anyhow::Result<()> {
    let name = "auth::route_limits::global_limits_apply_before_authentication";
    let authorization = format!("{LIMITS}\nauthorization: {{limits: [guesses]}}\n");
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture =
        AuthzFixture::start_with(&binary, "", &authorization, |bootstrap, _| bootstrap).await?;
    fixture.expect_forwarded("/open/1", &[]).await?;
    fixture.expect_refused("/closed", &[], 403).await?;
    fixture.expect_refused("/open/1", &[], 429).await?;
    Ok(())
}
