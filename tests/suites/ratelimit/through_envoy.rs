//! What a client behind a real Envoy sees of Tollgate's decisions, and what its upstream is spared.

use anyhow::{Context as _, ensure};
use tollgate_tests::envoy;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{
    Route, generic_key, header_value_match, remote_address, request_header,
};
use tollgate_tests::http::HttpResponse;

use crate::ratelimit::envoy_fixture::EnvoyFixture;

const LIMITS: &str = "
domain: edge
descriptors:
  - {key: generic_key, value: three, rate_limit: {unit: year, requests_per_unit: 3}}
  - {key: generic_key, value: hourly, rate_limit: {unit: hour, requests_per_unit: 3}}
  - key: generic_key
    value: named
    rate_limit: {name: burst-guard, unit: hour, requests_per_unit: 7}
  - {key: generic_key, value: between, rate_limit: {window: 5m, requests_per_unit: 20}}
  - key: generic_key
    value: nested
    rate_limit: {unit: year, requests_per_unit: 1}
    descriptors:
      - {key: user, rate_limit: {unit: year, requests_per_unit: 3}}
  - {key: user, rate_limit: {unit: year, requests_per_unit: 2}}
  - {key: header_match, value: debugging, rate_limit: {unit: year, requests_per_unit: 1}}
  - {key: remote_address, value: 127.0.0.1, rate_limit: {unit: year, requests_per_unit: 2}}
";

/// Starts a node with `LIMITS` behind an Envoy with the given routes; none where there is no Envoy.
async fn start(name: &str, routes: Vec<Route>) -> anyhow::Result<Option<EnvoyFixture>> {
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(None);
    };
    let arrange = |bootstrap: Bootstrap| routes.into_iter().fold(bootstrap, Bootstrap::route);
    Ok(Some(EnvoyFixture::start(&binary, LIMITS, arrange).await?))
}

fn header<'a>(response: &'a HttpResponse, name: &str) -> anyhow::Result<&'a str> {
    response.header(name).with_context(|| format!("no {name} in {response:?}"))
}

#[tokio::test]
async fn excess_requests_never_reach_upstream() -> anyhow::Result<()> {
    let routes = vec![Route::new("/three").descriptor(&[generic_key("three")])];
    let name = "ratelimit::through_envoy::excess_requests_never_reach_upstream";
    let Some(fixture) = start(name, routes).await? else {
        return Ok(());
    };
    for remaining in ["2", "1", "0"] {
        let response = fixture.expect("/three", &[], 200).await?;
        ensure!(response.text() == tollgate_tests::upstream::BODY, "{response:?}");
        ensure!(response.header("x-envoy-ratelimited").is_none(), "{response:?}");
        ensure!(header(&response, "x-ratelimit-remaining")? == remaining, "{response:?}");
    }
    for _ in 0..2 {
        let response = fixture.expect("/three", &[], 429).await?;
        ensure!(header(&response, "x-envoy-ratelimited")? == "true", "{response:?}");
        ensure!(header(&response, "x-ratelimit-remaining")? == "0", "{response:?}");
    }
    fixture.expect("/elsewhere", &[], 200).await?;
    fixture.expect_received(4)
}

#[tokio::test]
async fn headers_carry_limit_window_and_name() -> anyhow::Result<()> {
    let routes = vec![
        Route::new("/hourly").descriptor(&[generic_key("hourly")]),
        Route::new("/named").descriptor(&[generic_key("named")]),
        Route::new("/between").descriptor(&[generic_key("between")]),
    ];
    let name = "ratelimit::through_envoy::headers_carry_limit_window_and_name";
    let Some(fixture) = start(name, routes).await? else {
        return Ok(());
    };
    let hourly = fixture.expect("/hourly", &[], 200).await?;
    ensure!(header(&hourly, "x-ratelimit-limit")? == "3, 3;w=3600", "{hourly:?}");
    ensure!(header(&hourly, "x-ratelimit-remaining")? == "2", "{hourly:?}");
    let reset: u32 = header(&hourly, "x-ratelimit-reset")?.parse()?;
    ensure!((1..=3600).contains(&reset), "{hourly:?}");
    let named = fixture.expect("/named", &[], 200).await?;
    let limit = header(&named, "x-ratelimit-limit")?;
    ensure!(limit == "7, 7;w=3600;name=\"burst-guard\"", "{named:?}");
    // Envoy has no unit for five minutes, so it omits the window.
    let between = fixture.expect("/between", &[], 200).await?;
    ensure!(header(&between, "x-ratelimit-limit")? == "20", "{between:?}");
    Ok(())
}

#[tokio::test]
async fn an_unknown_domain_is_never_limited() -> anyhow::Result<()> {
    let name = "ratelimit::through_envoy::an_unknown_domain_is_never_limited";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let fixture = EnvoyFixture::start(&binary, LIMITS, |bootstrap| {
        // Refusing on failure: so a 200 is an answer, not the failure mode.
        let bootstrap = Bootstrap { domain: "nobody".into(), ..bootstrap }.failure_mode_deny();
        bootstrap.route(Route::new("/").descriptor(&[generic_key("three")]))
    })
    .await?;
    for _ in 0..10 {
        let response = fixture.expect("/", &[], 200).await?;
        ensure!(response.header("x-ratelimit-limit").is_none(), "{response:?}");
    }
    ensure!(fixture.envoy.counter("cluster.upstream.ratelimit.ok").await? == 10);
    fixture.expect_received(10)
}

#[tokio::test]
async fn nested_limits_count_per_depth() -> anyhow::Result<()> {
    let user = || request_header("x-user", "user");
    let routes = vec![
        Route::new("/deep").descriptor(&[generic_key("nested"), user()]),
        Route::new("/shallow").descriptor(&[generic_key("nested")]),
    ];
    let name = "ratelimit::through_envoy::nested_limits_count_per_depth";
    let Some(fixture) = start(name, routes).await? else {
        return Ok(());
    };
    // The shallower limit of 1 neither applies to the deeper descriptor nor is spent by it.
    for status in [200, 200, 200, 429] {
        fixture.expect("/deep", &[("x-user", "alice")], status).await?;
    }
    fixture.expect("/deep", &[("x-user", "bob")], 200).await?;
    for status in [200, 429] {
        fixture.expect("/shallow", &[], status).await?;
    }
    fixture.expect("/deep", &[("x-user", "bob")], 200).await?;
    fixture.expect_received(6)
}

#[tokio::test]
async fn wildcard_key_counts_values_separately() -> anyhow::Result<()> {
    let routes = vec![Route::new("/").descriptor(&[request_header("x-user", "user")])];
    let name = "ratelimit::through_envoy::wildcard_key_counts_values_separately";
    let Some(fixture) = start(name, routes).await? else {
        return Ok(());
    };
    for status in [200, 200, 429] {
        for user in ["alice", "bob", "käthe"] {
            fixture.expect("/", &[("x-user", user)], status).await?;
        }
    }
    // Without the header Envoy makes no call.
    fixture.expect("/", &[], 200).await?;
    fixture.expect_received(7)
}

#[tokio::test]
async fn one_exhausted_descriptor_of_several_denies() -> anyhow::Result<()> {
    let user = [request_header("x-user", "user")];
    let both = Route::new("/").descriptor(&[generic_key("named")]).descriptor(&user);
    let name = "ratelimit::through_envoy::one_exhausted_descriptor_of_several_denies";
    let Some(fixture) = start(name, vec![both]).await? else {
        return Ok(());
    };
    for (status, remaining) in [(200, "1"), (200, "0"), (429, "0")] {
        let response = fixture.expect("/", &[("x-user", "alice")], status).await?;
        // Envoy shows the tighter limit first, and then all of them in the request's order.
        let limit = header(&response, "x-ratelimit-limit")?;
        let all = "2, 7;w=3600;name=\"burst-guard\", 2;w=31536000";
        ensure!(limit == all, "{response:?}");
        ensure!(header(&response, "x-ratelimit-remaining")? == remaining, "{response:?}");
    }
    fixture.expect_received(2)
}

#[tokio::test]
async fn header_match_and_address_are_limited() -> anyhow::Result<()> {
    let routes = vec![
        Route::new("/match").descriptor(&[header_value_match("debugging", "x-debug", "on")]),
        Route::new("/address").descriptor(&[remote_address()]),
    ];
    let name = "ratelimit::through_envoy::header_match_and_address_are_limited";
    let Some(fixture) = start(name, routes).await? else {
        return Ok(());
    };
    for status in [200, 429] {
        fixture.expect("/match", &[("x-debug", "on")], status).await?;
        fixture.expect("/match", &[("x-debug", "off")], 200).await?;
    }
    for status in [200, 200, 429] {
        fixture.expect("/address", &[], status).await?;
    }
    fixture.expect_received(5)
}
