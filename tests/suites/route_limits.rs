//! Who is it, may they, and have they any quota left: one question of a real Envoy, one answer.

use serde_json::{Value, json};
use tollgate_tests::envoy;
use tollgate_tests::envoy_authz::ExtAuthz;

use crate::authorized::{Authorized, plain};

/// `plan` is what somebody may do, `all` what all may do together.
const LIMITS: &str = "
limits:
  plan: {by: [user], limit: 3, window: 365d}
  all: {limit: 9, window: 365d}
  guesses: {by: [ip], limit: 2, window: 365d}
tiers:
  pro: {plan: 5/365d}
";

const ROUTES: &str = "
  - {id: counted, match: {path: /counted/*}, require: corp, limits: [plan, all]}
  - {id: judged, match: {path: /judged}, require: corp, limits: [plan, all], allow: \"'admin' in identity.roles\"}
  - {id: better, match: {path: /better}, require: corp, limits: [plan], tiers: {pro: {plan: 7/365d}}}
";

async fn world(name: &str) -> anyhow::Result<Vec<Authorized>> {
    let mut worlds = Vec::new();
    for binary in envoy::every_or_skip(name)? {
        for over_http in [false, true] {
            let world = Authorized::start_with(&binary, ROUTES, LIMITS, |bootstrap, tollgate| {
                let http = over_http.then(|| tollgate.http_addr());
                bootstrap.ext_authz(ExtAuthz { http, ..ExtAuthz::default() })
            });
            worlds.push(world.await?);
        }
    }
    Ok(worlds)
}

#[tokio::test]
async fn each_gets_what_its_tier_allows_and_all_what_all_may() -> anyhow::Result<()> {
    let name = "route_limits::each_gets_what_its_tier_allows_and_all_what_all_may";
    for world in world(name).await? {
        let ann = world.bearer("ann", &json!({"tier": "pro"}))?;
        let bob = world.bearer("bob", &plain())?;
        let (ann, bob) = ([("authorization", &*ann)], [("authorization", &*bob)]);
        for _ in 0..3 {
            world.passed("/counted/1", &bob).await?;
        }
        let refused = world.refused("/counted/2", &bob, 429).await?;
        let body: Value = serde_json::from_slice(&refused.body)?;
        assert_eq!(body["error"], "rate_limited");
        assert_eq!(refused.header("x-ratelimit-limit"), Some("3"));
        assert_eq!(refused.header("x-ratelimit-remaining"), Some("0"));
        assert!(refused.header("retry-after").is_some_and(|wait| wait != "0"), "{refused:?}");
        assert!(refused.header("ratelimit").is_some_and(|all| all.contains("\"plan\";r=0")));
        // Whose tier allows more gets more, on the route that says so more still; never more than all may.
        for _ in 0..5 {
            world.passed("/counted/1", &ann).await?;
        }
        world.refused("/counted/1", &ann, 429).await?;
        world.passed("/better", &ann).await?;
        world.passed("/better", &ann).await?;
        world.refused("/better", &ann, 429).await?;
        let cid = world.bearer("cid", &plain())?;
        let cid = [("authorization", &*cid)];
        world.passed("/counted/1", &cid).await?;
        world.refused("/counted/1", &cid, 429).await?;
    }
    Ok(())
}

#[tokio::test]
async fn who_may_not_has_spent_nothing() -> anyhow::Result<()> {
    let name = "route_limits::who_may_not_has_spent_nothing";
    for world in world(name).await? {
        let ann = world.bearer("ann", &plain())?;
        let ann = [("authorization", &*ann)];
        for _ in 0..12 {
            world.refused("/judged", &ann, 403).await?;
            world.refused("/counted/1", &[], 401).await?;
        }
        for _ in 0..3 {
            world.passed("/counted/1", &ann).await?;
        }
        // Nor has who is over one limit spent another.
        for _ in 0..9 {
            world.refused("/counted/1", &ann, 429).await?;
        }
        for user in ["bob", "cid"] {
            let token = world.bearer(user, &plain())?;
            for _ in 0..3 {
                world.passed("/counted/1", &[("authorization", &*token)]).await?;
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn clients_learn_what_they_have_left() -> anyhow::Result<()> {
    let name = "route_limits::clients_learn_what_they_have_left";
    for binary in envoy::every_or_skip(name)? {
        let world = Authorized::start_with(&binary, ROUTES, LIMITS, |bootstrap, _| bootstrap);
        let world = world.await?;
        let ann = world.bearer("ann", &plain())?;
        let answer = world.envoy.get("/counted/1", &[("authorization", &ann)]).await?;
        assert_eq!(answer.status, 200);
        assert_eq!(answer.header("x-ratelimit-limit"), Some("3"), "{answer:?}");
        assert_eq!(answer.header("x-ratelimit-remaining"), Some("2"));
        let policies = answer.header("ratelimit-policy").unwrap_or_default();
        assert!(
            policies.contains("\"plan\";q=3") && policies.contains("\"all\";q=9"),
            "{policies}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn who_guesses_is_no_more_listened_to() -> anyhow::Result<()> {
    let name = "route_limits::who_guesses_is_no_more_listened_to";
    let authorization = format!("{LIMITS}\nauthorization: {{failed_limits: [guesses]}}\n");
    for binary in envoy::every_or_skip(name)? {
        let world =
            Authorized::start_with(&binary, "", &authorization, |bootstrap, _| bootstrap).await?;
        let ann = world.bearer("ann", &plain())?;
        let ann = [("authorization", &*ann)];
        // To show nothing is no guess.
        for _ in 0..5 {
            world.refused("/orders/1", &[], 401).await?;
        }
        world.refused("/orders/1", &[("authorization", "Bearer 1")], 401).await?;
        world.passed("/orders/1", &ann).await?;
        world.refused("/orders/1", &[("authorization", "Bearer 2")], 401).await?;
        let refused = world.refused("/orders/1", &ann, 429).await?;
        assert!(refused.header("retry-after").is_some(), "{refused:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_limit_of_all_requests_counts_before_anybody_is_known() -> anyhow::Result<()> {
    let name = "route_limits::a_limit_of_all_requests_counts_before_anybody_is_known";
    let authorization = format!("{LIMITS}\nauthorization: {{limits: [guesses]}}\n");
    for binary in envoy::every_or_skip(name)? {
        let world =
            Authorized::start_with(&binary, "", &authorization, |bootstrap, _| bootstrap).await?;
        world.passed("/open/1", &[]).await?;
        world.refused("/closed", &[], 403).await?;
        world.refused("/open/1", &[], 429).await?;
    }
    Ok(())
}
