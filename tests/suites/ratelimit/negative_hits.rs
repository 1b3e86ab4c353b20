//! Negative hits and `limit` overrides need a permission on a named limit, on every way in.

use anyhow::Context as _;
use envoy_types::pb::envoy::service::ratelimit::v3::RateLimitRequest;
use serde_json::{Value, json};
use tollgate_tests::agent::Agent;
use tollgate_tests::http;
use tollgate_tests::rls::{self, RateLimitServiceClient};
use tollgate_tests::tollgate::Tollgate;
use tonic::Code;
use tonic::transport::Channel;

const SECTIONS: &str =
    "limits: {login: {by: [ip], limit: 2, window: 365d, on_unavailable: local}}\n";

const DOMAIN: &str = "
domain: shop
descriptors:
  - {key: ip, limit: login}
  - {key: user, rate_limit: {unit: year, requests_per_unit: 2}}
";

/// `RateLimitUnit::Year`: an override with the limit's own window reaches the limit's counter.
const YEAR: i32 = 6;

fn named() -> RateLimitRequest {
    rls::request("tollgate", &[("limit", "login"), ("ip", "a")])
}

fn negative(mut request: RateLimitRequest) -> RateLimitRequest {
    request.descriptors.iter_mut().for_each(|one| one.is_negative_hits = true);
    request
}

fn token(node: &Tollgate, role: &[&str]) -> anyhow::Result<String> {
    let created =
        node.run_json(&[&["admin", "token", "create", "--name", "t", "--role"], role].concat())?;
    Ok(created["token"].as_str().context("no token")?.to_owned())
}

/// Whether the request is admitted, or the code of its error. That of an undecided denial is OK.
async fn call(
    client: &mut RateLimitServiceClient<Channel>,
    message: RateLimitRequest,
    token: Option<&str>,
) -> anyhow::Result<Result<bool, Code>> {
    let mut request = tonic::Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    }
    Ok(match client.should_rate_limit(request).await {
        Ok(response) if response.get_ref().statuses.is_empty() => {
            anyhow::ensure!(!rls::admitted(response.get_ref())?);
            Err(Code::Ok)
        }
        Ok(response) => Ok(rls::admitted(response.get_ref())?),
        Err(status) => Err(status.code()),
    })
}

fn refunds(node: &Tollgate) -> Vec<Value> {
    node.log().into_iter().filter(|line| line["action"] == "refund").collect()
}

async fn expect_guarded(
    node: &Tollgate,
    mut client: RateLimitServiceClient<Channel>,
) -> anyhow::Result<()> {
    let refund = token(node, &["caller", "--permission", "refund"])?;
    let inline = token(node, &["caller", "--permission", "inline_limits"])?;
    let (client, by_rule) = (&mut client, || rls::request("shop", &[("ip", "a")]));
    for expected in [true, true, false] {
        assert_eq!(call(client, named(), None).await?, Ok(expected));
    }
    for (message, lacking) in [
        (negative(named()), &inline),
        (negative(by_rule()), &inline),
        (negative(rls::overridden(named(), 9, YEAR)), &inline),
        (rls::overridden(named(), 9, YEAR), &refund),
        (rls::overridden(by_rule(), 9, YEAR), &refund),
    ] {
        assert_eq!(call(client, message.clone(), None).await?, Err(Code::Ok));
        assert_eq!(call(client, message, Some(lacking)).await?, Err(Code::Ok));
    }
    assert_eq!(call(client, named(), None).await?, Ok(false));
    assert_eq!(call(client, rls::overridden(by_rule(), 9, YEAR), Some(&inline)).await?, Ok(true));
    // A plain rule behaves as in envoyproxy/ratelimit.
    let plain = || rls::request("shop", &[("user", "ann")]);
    assert_eq!(call(client, negative(plain()), None).await?, Ok(true));
    assert_eq!(call(client, rls::overridden(plain(), 9, YEAR), None).await?, Ok(true));
    assert_eq!(call(client, negative(by_rule()), Some(&refund)).await?, Ok(true));
    assert_eq!(call(client, named(), None).await?, Ok(true));
    // One event for each of the two tokens, and one for the refund.
    node.wait_events("audit", 3).await?;
    let [event] = &refunds(node)[..] else { anyhow::bail!("{:?}", refunds(node)) };
    assert_eq!((&event["before"], &event["after"]), (&json!("2"), &json!("1")));
    assert!(event["who"].to_string().contains("token:") && event["source"].is_string(), "{event}");
    Ok(())
}

#[tokio::test]
async fn rls_needs_permissions_for_named_limits() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).limits("shop.yaml", DOMAIN).start().await?;
    expect_guarded(&node, node.rls().await?).await
}

/// The agent's file lacks the domain `shop`, and the listener lets it attach without a token.
#[tokio::test]
async fn agent_passes_on_its_callers_credential() -> anyhow::Result<()> {
    let builder = Tollgate::builder().sections(SECTIONS).decide("permissions: [agent]");
    let node = builder.limits("shop.yaml", DOMAIN).start().await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", SECTIONS).await?;
    expect_guarded(&node, RateLimitServiceClient::connect(agent.endpoint()?).await?).await
}

#[tokio::test]
async fn agent_does_not_lend_its_permissions() -> anyhow::Result<()> {
    let mut node = Tollgate::builder().sections(SECTIONS).start().await?;
    let keys = ", token: '${file:token}'";
    std::fs::write(node.dir().join("token"), token(&node, &["operator"])?)?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], keys, SECTIONS).await?;
    let client = &mut RateLimitServiceClient::connect(agent.endpoint()?).await?;
    assert_eq!(call(client, negative(named()), None).await?, Err(Code::Ok));
    // Nor do the counters of `on_unavailable: local` take a refund.
    node.kill()?;
    assert_eq!(call(client, negative(named()), None).await?, Err(Code::Unavailable));
    Ok(())
}

#[tokio::test]
async fn json_follows_its_listeners_permissions() -> anyhow::Result<()> {
    let entries = json!([{"key": "limit", "value": "login"}, {"key": "ip", "value": "a"}]);
    let body = json!({"domain": "tollgate", "descriptors": [{"entries": entries, "isNegativeHits": true}]});
    let closed =
        Tollgate::builder().sections(SECTIONS).decide("permissions: [refund]").start().await?;
    let refused = http::post(closed.http_addr(), "/json", &[], body.to_string()).await?;
    assert_eq!(
        (refused.status.as_u16(), refused.header("www-authenticate")),
        (401, Some("Bearer"))
    );
    assert!(refused.text().contains("`refund`"), "{refused:?}");
    let open = Tollgate::builder().sections(SECTIONS).http("permissions: [refund]").start().await?;
    assert_eq!(http::post(open.http_addr(), "/json", &[], body.to_string()).await?.status, 200);
    let event = &open.wait_events("audit", 1).await?[0];
    assert!(event["who"] == "anybody" && event["source"].is_string(), "{event}");
    Ok(())
}
