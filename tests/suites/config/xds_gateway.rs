//! Resources as Envoy Gateway generates them from many users' valid objects: rules that share a
//! descriptor, and a restarted server with incomplete state.

use anyhow::{Context as _, ensure};
use tollgate_tests::ads::FakeAds;
use tollgate_tests::http;
use tollgate_tests::startup::events;

use crate::config::xds_node::{XdsNode, chain, domain, resource, wait_requests};

const LISTENER: &str = "default/eg/http";
const ROUTE: &str = "route=route";
const RANGE: &str = "masked_remote_address=10.0.0.0/8";

/// The requests per unit of the limit that these entries match in the listener's domain.
async fn limit(node: &XdsNode, entries: &[(&str, &str)]) -> anyhow::Result<Option<u32>> {
    let response = node.check(LISTENER, entries).await??;
    let first = response.statuses.first().context("no status")?;
    Ok(first.current_limit.as_ref().map(|limit| limit.requests_per_unit))
}

#[tokio::test]
async fn one_range_may_have_two_rules() -> anyhow::Result<()> {
    let exact = chain(&[ROUTE, RANGE], 100);
    let distinct = chain(&[ROUTE, RANGE, "remote_address"], 7);
    let others = chain(&["k"], 5);
    let ads = FakeAds::start("1", vec![resource(LISTENER, vec![exact, distinct, others])], None)?;
    let node = XdsNode::start(&ads, &[]).await?;
    let received = wait_requests(&ads, 2).await?;
    ensure!(received[1].request.error_detail.is_none(), "{:?}", received[1]);
    let range = [("route", "route"), ("masked_remote_address", "10.0.0.0/8")];
    ensure!(limit(&node, &range).await? == Some(100));
    let client = [range[0], range[1], ("remote_address", "10.1.2.3")];
    ensure!(limit(&node, &client).await? == Some(7));
    ensure!(limit(&node, &[("k", "v")]).await? == Some(5));
    node.stop().await
}

#[tokio::test]
async fn conflicting_rule_spares_other_rules() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain(LISTENER, 5, true)], None)?;
    let node = XdsNode::start(&ads, &[]).await?;
    node.expect(LISTENER, 5).await?;
    let first = chain(&[ROUTE, RANGE], 100);
    let (second, others) = (chain(&[ROUTE, RANGE], 200), chain(&["k"], 6));
    ads.set_snapshot("2", vec![resource(LISTENER, vec![first, second, others])]);
    node.expect(LISTENER, 6).await?;
    let range = [("route", "route"), ("masked_remote_address", "10.0.0.0/8")];
    ensure!(limit(&node, &range).await? == Some(100));
    let refused = format!("tollgate_xds_domain_refused{{domain=\"{LISTENER}\"}}");
    node.expect_metric(&format!("{refused} 1")).await?;
    node.expect_metric("tollgate_xds_responses_total{result=\"partial\"} 1").await?;
    let expected = format!(
        "{LISTENER}: descriptors[1].descriptors[0]: duplicate descriptor composite key \
         '{LISTENER}.route_route.masked_remote_address_10.0.0.0/8'"
    );
    ensure!(http::get(node.admin, "/rlconfig", &[]).await?.text().contains(&expected));
    let received = wait_requests(&ads, 3).await?;
    let refusal = received[2].request.error_detail.as_ref().context("accepted")?;
    ensure!(refusal.message.starts_with(&expected), "{refusal:?}");
    ads.set_snapshot("3", vec![domain(LISTENER, 7, true)]);
    node.expect(LISTENER, 7).await?;
    node.expect_metric(&format!("{refused} 0")).await?;
    node.stop().await
}

#[tokio::test]
async fn restarted_server_drops_no_limits() -> anyhow::Result<()> {
    let all = |number| Vec::from(["a", "b"].map(|name| domain(name, number, true)));
    let mut ads = FakeAds::start("9", all(5), None)?;
    let node = XdsNode::start(&ads, &[]).await?;
    node.expect("b", 5).await?;
    ads.stop();
    node.expect_metric("tollgate_xds_connected 0").await?;
    let ads = ads.start_again("1", vec![domain("a", 6, true)])?;
    node.expect("a", 6).await?;
    ensure!(node.limit("b").await? == Some(5));
    node.expect_metric("tollgate_xds_domains_missing_total 1").await?;
    let logged = events(&node.process, "xds_domains_missing");
    ensure!(logged.len() == 1 && logged[0]["first"] == "b", "{logged:?}");
    ads.set_snapshot("2", all(7));
    node.expect("b", 7).await?;
    // The new server has listed it before, so its absence now is a deletion.
    ads.set_snapshot("3", vec![domain("a", 8, true)]);
    node.expect("a", 8).await?;
    ensure!(node.limit("b").await?.is_none());
    node.stop().await
}
