//! Limits from an xDS server: a node's behaviour with every kind of server.
//!
//! Protocol timing is unit-tested on the state machine; these tests check that a real process
//! follows it.

use anyhow::{Context as _, ensure};
use prost::Message as _;
use tollgate_proto::message;
use tollgate_proto::xds::RateLimitConfig;
use tollgate_tests::ads::{Any, FakeAds, RATE_LIMIT_CONFIG};
use tollgate_tests::http;
use tollgate_tests::process::Signal;
use tollgate_tests::startup::events;
use tollgate_tests::wait::{self, Probe};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::config::xds_node::{TIMEOUT, XdsNode, domain, wait_requests};

const FORCED: (&str, &str) = ("FORCE_START_WITHOUT_INITIAL_CONFIG", "true");

#[tokio::test]
async fn updates_are_applied_before_the_ack() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], None)?;
    let variables = [
        FORCED,
        ("CONFIG_GRPC_XDS_NODE_ID", "envoy-ratelimit"),
        ("CONFIG_GRPC_XDS_NODE_METADATA", "zone=a"),
        ("CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS", "authorization:Bearer hunter2"),
    ];
    let node = XdsNode::start(&ads, &variables).await?;
    let received = wait_requests(&ads, 2).await?;
    // The ACK means that the limits are already active.
    ensure!(node.limit("d").await? == Some(5));
    let [first, second] = &received[..] else { anyhow::bail!("{received:?}") };
    let (one, two) = (&first.request, &second.request);
    ensure!(one.version_info.is_empty() && one.response_nonce.is_empty(), "{one:?}");
    ensure!(one.resource_names.is_empty(), "{one:?}");
    let sent = one.node.as_ref().context("no node")?;
    ensure!(sent.id == "envoy-ratelimit", "{sent:?}");
    let metadata = sent.metadata.as_ref().context("no metadata")?;
    ensure!(metadata.fields.contains_key("zone"), "{metadata:?}");
    ensure!(first.metadata.get("authorization").is_some_and(|value| value == "Bearer hunter2"));
    ensure!(two.version_info == "1" && two.response_nonce == "0-1", "{two:?}");
    ensure!(two.error_detail.is_none(), "{two:?}");
    ensure!(!node.process.log_tail().contains("hunter2"), "a secret in the log");

    ads.set_snapshot("2", vec![domain("d", 6, true), domain("e", 7, true)]);
    node.expect("d", 6).await?;
    node.expect("e", 7).await?;
    let status = http::get(node.admin, "/stats", &[]).await?.text().into_owned();
    ensure!(status.contains(&format!("xds {}", ads.address())), "{status}");
    node.expect_metric("tollgate_xds_connected 1").await?;
    node.expect_metric("tollgate_xds_responses_total{result=\"accepted\"} 2").await?;
    node.stop().await
}

#[tokio::test]
async fn equal_content_causes_no_rebuild() -> anyhow::Result<()> {
    let both = [domain("a", 1_000, true), domain("b", 2_000, true)];
    let ads = FakeAds::start("1", both.to_vec(), None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("a", 1_000).await?;
    let swapped = vec![both[1].clone(), both[0].clone()];
    ads.set_snapshot("2", swapped);
    node.expect_metric("tollgate_xds_responses_total{result=\"unchanged\"} 1").await?;
    let received = wait_requests(&ads, 3).await?;
    ensure!(received[2].request.version_info == "2", "{:?}", received[2]);
    ensure!(received[2].request.error_detail.is_none(), "{:?}", received[2]);
    node.expect_metric("tollgate_config_loads_total{result=\"ok\"} 1").await?;
    ensure!(events(&node.process, "config_loaded").len() == 1);
    node.stop().await
}

#[tokio::test]
async fn invalid_domain_keeps_its_last_config() -> anyhow::Result<()> {
    let all = |number, is_good| {
        vec![domain("a", number, true), domain("ns/b", number, is_good), domain("c", number, true)]
    };
    let ads = FakeAds::start("1", all(100, true), None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("ns/b", 100).await?;
    ads.set_snapshot("2", all(200, false));
    node.expect("a", 200).await?;
    node.expect("c", 200).await?;
    ensure!(node.limit("ns/b").await? == Some(100));
    let received = wait_requests(&ads, 3).await?;
    let refusal = received[2].request.error_detail.as_ref().context("accepted")?;
    ensure!(refusal.code == 3, "{refusal:?}");
    let expected = "ns/b: descriptors[1].key: descriptor has empty key";
    ensure!(refusal.message == expected, "{refusal:?}");
    ensure!(received[2].request.version_info == "1", "{:?}", received[2]);
    node.expect_metric("tollgate_xds_domain_refused{domain=\"ns/b\"} 1").await?;
    node.expect_metric("tollgate_config_last_reload_success 0").await?;
    let logged = events(&node.process, "xds_domain_rejected");
    ensure!(logged.len() == 1 && logged[0]["domain"] == "ns/b", "{logged:?}");
    ensure!(http::get(node.admin, "/rlconfig", &[]).await?.text().contains(expected));
    ads.set_snapshot("3", all(300, true));
    node.expect("ns/b", 300).await?;
    node.expect_metric("tollgate_xds_domain_refused{domain=\"ns/b\"} 0").await?;
    node.expect_metric("tollgate_config_last_reload_success 1").await?;
    node.stop().await
}

#[tokio::test]
async fn server_holds_nack_until_fixed() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain("d", 5, false)], None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    // The initial request, the standard NACK, and the NACK that the server holds.
    let received = wait_requests(&ads, 3).await?;
    for (at, version) in [(1, ""), (2, "1")] {
        let request = &received[at].request;
        ensure!(request.error_detail.is_some() && request.version_info == version, "{request:?}");
        ensure!(request.response_nonce == format!("0-{at}"), "{request:?}");
    }
    ensure!(events(&node.process, "config_rejected").len() == 1);
    // Until the first valid configuration, calls fail for invalid and unknown domains alike.
    let refused = node.check("d", &[("k", "v")]).await?.err().context("an answer")?;
    ensure!(refused.message() == "no rate limit configuration loaded", "{refused:?}");
    ads.set_snapshot("2", vec![domain("d", 6, true)]);
    node.expect("d", 6).await?;
    // The server sent the fix in response to the held request; no new one was needed.
    let received = wait_requests(&ads, 4).await?;
    ensure!(received.len() == 4 && received[3].request.response_nonce == "0-3", "{received:?}");
    ensure!(received[3].request.error_detail.is_none(), "{:?}", received[3]);
    node.stop().await
}

#[tokio::test]
async fn restarted_server_may_reuse_a_version() -> anyhow::Result<()> {
    let mut ads = FakeAds::start("1", vec![domain("d", 5, true)], None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("d", 5).await?;
    ads.stop();
    node.expect_metric("tollgate_xds_connected 0").await?;
    let page = http::get(node.admin, "/rlconfig", &[]).await?;
    let lost = format!("# xds {}: ", ads.address());
    ensure!(page.text().starts_with(&lost), "{}", page.text());
    // The last configuration stays active.
    ensure!(node.limit("d").await? == Some(5));
    let ads = ads.start_again("1", vec![domain("d", 8, true)])?;
    node.expect("d", 8).await?;
    let page = http::get(node.admin, "/rlconfig", &[]).await?;
    ensure!(page.text().starts_with("d."), "{}", page.text());
    let received = ads.recorded();
    ensure!(received[0].request.version_info.is_empty(), "{:?}", received[0]);
    let lost = events(&node.process, "xds_disconnected");
    let first_wait = lost[0]["retry_in_ms"].as_u64().context("no wait")?;
    ensure!(first_wait <= 100, "{lost:?}");
    node.stop().await
}

#[tokio::test]
async fn closed_streams_reopen_with_backoff() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("d", 5).await?;
    for stream in 1..4 {
        wait_requests(&ads, 2 * stream).await?;
        ads.end_streams();
        let what = "the next stream";
        wait::until(what, TIMEOUT, async || match ads.recorded().last() {
            Some(received) if received.stream == stream => Probe::Ready(()),
            received => Probe::NotYet(format!("{received:?}")),
        })
        .await?;
    }
    let waits: Vec<_> = events(&node.process, "xds_disconnected")
        .iter()
        .filter_map(|event| event["retry_in_ms"].as_u64())
        .collect();
    ensure!(waits.len() == 3, "{waits:?}");
    ensure!(waits[0] <= 100 && waits[1] <= 200 && waits[2] <= 400, "{waits:?}");
    ensure!(node.limit("d").await? == Some(5));
    node.expect_metric("tollgate_config_loads_total{result=\"ok\"} 1").await?;
    node.stop().await
}

#[tokio::test]
async fn empty_config_allows_all_calls() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![], None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    wait_requests(&ads, 2).await?;
    ensure!(node.limit("d").await?.is_none());
    ensure!(http::get(node.admin, "/readyz", &[]).await?.status == 200);
    ads.set_snapshot("2", vec![domain("d", 5, true)]);
    node.expect("d", 5).await?;
    ads.set_snapshot("3", vec![]);
    wait::until("no limit", TIMEOUT, async || match node.limit("d").await {
        Ok(None) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    node.stop().await
}

#[tokio::test]
async fn silent_server_leaves_node_unready() -> anyhow::Result<()> {
    let ads = FakeAds::start("", vec![], None)?;
    let forced = XdsNode::start(&ads, &[FORCED]).await?;
    let waiting = XdsNode::start(&ads, &[]).await?;
    wait_requests(&ads, 2).await?;
    for (node, status, serving) in
        [(&forced, 200, ServingStatus::Serving), (&waiting, 500, ServingStatus::NotServing)]
    {
        ensure!(http::get(node.http, "/healthcheck", &[]).await?.status == status);
        ensure!(health(node).await? == serving);
        ensure!(http::get(node.admin, "/livez", &[]).await?.status == 200);
        ensure!(http::get(node.admin, "/readyz", &[]).await?.status == 503);
        let refused = node.check("d", &[("k", "v")]).await?.err().context("an answer")?;
        ensure!(refused.code() == tonic::Code::Unknown, "{refused:?}");
        ensure!(refused.message() == "no rate limit configuration loaded", "{refused:?}");
    }
    ads.set_snapshot("1", vec![domain("d", 5, true)]);
    waiting.expect("d", 5).await?;
    wait::until("health", TIMEOUT, async || match health(&waiting).await {
        Ok(ServingStatus::Serving) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    ensure!(http::get(waiting.http, "/healthcheck", &[]).await?.status == 200);
    waiting.stop().await?;
    forced.stop().await
}

#[tokio::test]
async fn sighup_opens_a_new_stream() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], None)?;
    let mut node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("d", 5).await?;
    node.process.signal(Signal::Hangup)?;
    let received = wait_requests(&ads, 4).await?;
    ensure!(
        received[2].stream == 1 && received[2].request.version_info.is_empty(),
        "{:?}",
        received[2]
    );
    node.stop().await
}

#[tokio::test]
async fn domain_merging_is_opt_in() -> anyhow::Result<()> {
    let merged = ("MERGE_DOMAIN_CONFIG", "true");
    let two = |first, second| {
        use crate::config::xds_node::{chain, resource};
        vec![
            resource("d", vec![chain(&["k"], first)]),
            resource("d", vec![chain(&["other"], second)]),
        ]
    };
    let ads = FakeAds::start("1", two(5, 6), None)?;
    let node = XdsNode::start(&ads, &[FORCED, merged]).await?;
    node.expect("d", 5).await?;
    node.stop().await?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect_metric("tollgate_xds_domain_refused{domain=\"d\"} 1").await?;
    let logged = events(&node.process, "xds_domain_rejected");
    ensure!(logged[0]["first"] == "d: domain: duplicate domain 'd' in config file", "{logged:?}");
    node.stop().await
}

#[tokio::test]
async fn oversized_response_is_rejected_without_looping() -> anyhow::Result<()> {
    let ads = FakeAds::start("1", vec![domain("d", 5, true)], None)?;
    let bound = ("XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES", "32");
    let node = XdsNode::start(&ads, &[FORCED, bound]).await?;
    let lost = wait::until("three tries", TIMEOUT, async || {
        let lost = events(&node.process, "xds_disconnected");
        if lost.len() > 2 { Probe::Ready(lost) } else { Probe::NotYet(format!("{lost:?}")) }
    })
    .await?;
    let reason = lost[0]["error"].as_str().context("no reason")?;
    ensure!(reason.starts_with("OutOfRange: "), "{reason}");
    ensure!(http::get(node.admin, "/readyz", &[]).await?.status == 503);
    node.stop().await
}

async fn health(node: &XdsNode) -> anyhow::Result<ServingStatus> {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", node.decide))?;
    let mut client = HealthClient::new(endpoint.connect().await?);
    let request = HealthCheckRequest { service: "ratelimit".into() };
    Ok(client.check(request).await?.into_inner().status())
}

#[tokio::test]
async fn huge_names_keep_output_bounded() -> anyhow::Result<()> {
    // Bytes of a line, and of a page; the name has more than both.
    const LINE_MAX: usize = 8 << 10;
    const PAGE_MAX: usize = 256 << 10;
    let huge_name = "x".repeat(1 << 20);
    let unreadable =
        message!(Any { type_url: RATE_LIMIT_CONFIG.into(), value: named_garbage(&huge_name) });
    let all = vec![domain("d", 5_000, true), domain(&huge_name, 5, false), unreadable];
    let ads = FakeAds::start("1", all, None)?;
    let node = XdsNode::start(&ads, &[FORCED]).await?;
    node.expect("d", 5_000).await?;
    let received = wait_requests(&ads, 2).await?;
    ensure!(received[1].request.error_detail.is_some(), "accepted");
    for page in ["/metrics", "/rlconfig", "/stats"] {
        let length = http::get(node.admin, page, &[]).await?.text().len();
        ensure!(length < PAGE_MAX, "{page} has {length} bytes");
    }
    ensure!(!events(&node.process, "xds_domain_rejected").is_empty());
    let longest = node.process.stderr().all().iter().map(String::len).max().unwrap_or_default();
    ensure!(longest < LINE_MAX, "a line of {longest} bytes");
    ensure!(node.limit("d").await? == Some(5_000));
    node.stop().await
}

#[tokio::test]
async fn resource_names_cannot_inject_lines() -> anyhow::Result<()> {
    let (bad, good) = ("q\"} 1\nevil 2\r\u{1b}[2J", "ok\nevil: 1\nevil:1|c\n");
    let ads = FakeAds::start("1", vec![domain(good, 5_000, true), domain(bad, 5, false)], None)?;
    let node = XdsNode::start(&ads, &[FORCED, ("EXTRA_TAGS", "a:b")]).await?;
    node.expect(good, 5_000).await?;
    for page in ["/metrics", "/rlconfig", "/stats"] {
        let text = http::get(node.admin, page, &[]).await?.text().into_owned();
        ensure!(text.contains("evil"), "{page} says nothing of them");
        let broken = text.lines().find(|line| line.starts_with("evil"));
        ensure!(broken.is_none(), "{page} has a line of the server's: {text}");
    }
    // Each line of the log is an object of its own.
    let logged = events(&node.process, "xds_domain_rejected");
    ensure!(logged.len() == 1 && logged[0]["domain"] == bad, "{logged:?}");
    node.stop().await
}

/// A truncated resource with this name.
fn named_garbage(name: &str) -> Vec<u8> {
    let config = RateLimitConfig { name: name.to_owned(), ..Default::default() };
    [config.encode_to_vec(), vec![0x1a, 9]].concat()
}
