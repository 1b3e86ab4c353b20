//! Each mode of the filter charges as the edge does, and forwards the same bytes.

use std::net::SocketAddr;

use anyhow::ensure;
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::io::AsyncReadExt as _;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use super::super::costs::{
    ENDS, ENDS_WITH_PROMPT, expect_costs, expect_free_fetch, open_websocket, proxy_sections,
};
use super::super::model::{DELTA, DONE, Model, TOKENS};
use super::super::{STREAM, TIMEOUT, open, read_until, remaining, send, status, wait_remaining};
use super::{DUPLEX, Recipe, lacks_envoy};
use crate::listeners::closed::{create_token, start_agent};

const JSON: (&str, &str) = ("content-type", "application/json");

/// A chat stream that does not ask for its usage is charged it, and does not get it.
async fn expect_streams(model: &Model, node: SocketAddr, proxy: SocketAddr) -> anyhow::Result<()> {
    let before = remaining(node, "tokens").await?;
    let large = format!(r#"{{"stream":true,"prompt":"{}"}}"#, "word".repeat(750_000));
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    std::io::Write::write_all(&mut gzip, large.as_bytes())?;
    let bodies =
        [("identity", STREAM.into()), ("identity", large.clone().into()), ("gzip", gzip.finish()?)];
    for (encoding, body) in bodies {
        let headers =
            [("x-do", "stream"), ("content-encoding", encoding), ("accept-encoding", "br")];
        let response = http::post(proxy, "/chat?a=1", &headers, body).await?;
        ensure!(response.text() == [DELTA, DONE].concat(), "{response:?}");
        ensure!(response.header("ratelimit").is_some_and(|it| it.contains("calls")));
        let head = model.seen.lock().last_head.clone();
        ensure!(head.starts_with("POST /chat?a=1 ") && head.contains("accept-encoding: identity"));
    }
    let edited = large.replace(r#""}"#, r#"","stream_options":{"include_usage":true}}"#);
    ensure!(model.seen.lock().last_body == edited.as_bytes());
    wait_remaining(node, "tokens", before - 3 * TOKENS, TIMEOUT).await
}

#[tokio::test]
async fn recipe_charges_like_the_edge() -> anyhow::Result<()> {
    if lacks_envoy("costs::recipe_charges_like_the_edge")? {
        return Ok(());
    }
    let (model, gone) = (Model::start().await?, HeldPort::any()?);
    let sections = proxy_sections(model.address, gone.address()?);
    let node = Tollgate::builder().sections(&sections).decide("anonymous: false").start().await?;
    let token = create_token(&node, "caller")?.text;
    let agent = start_agent(&node, &sections).await?;
    for decider in [node.decide_addr(), agent.address("decide")?] {
        let recipe = Recipe::with_token(&[decider], model.address, Some(&token))?;
        let envoy = recipe.with_failing_routes(gone.address()?)?.start().await?;
        let (node, proxy) = (node.http_addr(), envoy.address());
        expect_costs(node, proxy, &[&ENDS[..], &ENDS_WITH_PROMPT].concat()).await?;
        expect_free_fetch(node, proxy).await?;
        expect_streams(&model, node, proxy).await?;
        let before = remaining(node, "tokens").await?;
        let mut cut = send(proxy, "/chat", "cut_long_json later").await?;
        read_until(&mut cut, Some(&"word".repeat(500))).await?;
        model.finish();
        wait_remaining(node, "tokens", before - 500, TIMEOUT).await?;
        // The estimate reads the body before the decision.
        let large = r#"{"max_tokens":9001}"#;
        ensure!(http::post(proxy, "/money", &[JSON], large).await?.status == 429);
        ensure!(http::post(proxy, "/money", &[JSON], r#"{"max_tokens":9}"#).await?.status == 200);
        ensure!(http::post(proxy, "/chat", &[], "no JSON").await?.status == 400);
    }
    let log = node.log();
    ensure!(
        log.iter().all(|it| it["level"] != "WARN" || it["event"] == "config_warning"),
        "{log:?}"
    );
    Ok(())
}

#[tokio::test]
async fn every_mode_charges_alike() -> anyhow::Result<()> {
    if lacks_envoy("costs::every_mode_charges_alike")? {
        return Ok(());
    }
    let (model, gone) = (Model::start().await?, HeldPort::any()?);
    let node = Tollgate::builder().sections(&proxy_sections(model.address, gone.address()?));
    let node = node.start().await?;
    let recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    let recipe = recipe.with_failing_routes(gone.address()?)?;
    for (request, response) in [
        ("BUFFERED", "STREAMED"),
        ("BUFFERED_PARTIAL", "BUFFERED"),
        ("STREAMED", "STREAMED"),
        (DUPLEX, DUPLEX),
    ] {
        let envoy = recipe.clone().with_modes(request, response).start().await?;
        let (node, proxy) = (node.http_addr(), envoy.address());
        expect_costs(node, proxy, &ENDS).await?;
        if response != "BUFFERED" {
            expect_costs(node, proxy, &ENDS_WITH_PROMPT).await?;
        }
        expect_streams(&model, node, proxy).await?;
        // Envoy releases the headers before it streams the body.
        let expected = if request == "STREAMED" { 503 } else { 429 };
        let denied = http::post(proxy, "/money", &[JSON], r#"{"max_tokens":9001}"#).await?;
        ensure!(denied.status == expected, "{request}: {denied:?}");
    }
    Ok(())
}

#[tokio::test]
async fn response_above_the_buffer_is_free() -> anyhow::Result<()> {
    if lacks_envoy("costs::response_above_the_buffer_is_free")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = Tollgate::builder().sections(&proxy_sections(model.address, model.address));
    let node = node.start().await?;
    let recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    let mut recipe = recipe.with_modes("BUFFERED", "BUFFERED");
    recipe.0["static_resources"]["listeners"][0]["per_connection_buffer_limit_bytes"] =
        1_024.into();
    let envoy = recipe.start().await?;
    let before = remaining(node.http_addr(), "tokens").await?;
    let prompt = r#"{"prompt":"a few words for the model"}"#;
    ensure!(http::post(envoy.address(), "/chat", &[("x-do", "long")], prompt).await?.status == 500);
    wait_remaining(node.http_addr(), "tokens", before, TIMEOUT).await
}

#[tokio::test]
async fn only_charged_bodies_reach_the_node() -> anyhow::Result<()> {
    if lacks_envoy("costs::only_charged_bodies_reach_the_node")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let sections = "limits: {calls: {rate: 100/s}, slots: {concurrent: 1}}
route_defaults: {auth: none}
routes:
  - {id: open, match: {path: /open}}
  - {id: rate, match: {path: /rate}, limits: [calls]}
  - {id: slot, match: {path: /slot}, limits: [slots]}
  - {id: login, match: {path: /login}, limits: [slots, {name: calls, cost: 'response.status == 401 ? 1 : 0'}]}";
    let node = Tollgate::builder().sections(sections).start().await?;
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    let sent = async || envoy.counter("http.api.ext_proc.stream_msgs_sent").await;
    for (path, messages) in [("/open", 2), ("/rate", 2), ("/slot", 2), ("/login", 2)] {
        let before = sent().await?;
        let (status, mut stream) = open(envoy.address(), path).await?;
        ensure!(status == 200);
        let is_held = remaining(node.http_addr(), "slots").await? == 0;
        ensure!(is_held == ["/slot", "/login"].contains(&path), "{path}");
        model.finish();
        stream.read_to_end(&mut Vec::new()).await?;
        wait_remaining(node.http_addr(), "slots", 1, TIMEOUT).await?;
        ensure!(sent().await? - before == messages, "{path}: {}", sent().await? - before);
    }
    ensure!(envoy.get("/unknown", &[]).await?.status == 404);
    ensure!(envoy.get("/open", &[]).await?.status == 200);
    ensure!(envoy.counter("cluster.tollgate-reports.upstream_rq_total").await? == 0);
    Ok(())
}

#[tokio::test]
async fn websocket_keeps_its_slot() -> anyhow::Result<()> {
    if lacks_envoy("costs::websocket_keeps_its_slot")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node =
        Tollgate::builder().sections(&proxy_sections(model.address, model.address)).start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.manager()["upgrade_configs"] = serde_json::json!([{"upgrade_type": "websocket"}]);
    let envoy = recipe.start().await?;
    let socket = open_websocket(envoy.address(), "upgrade").await?;
    ensure!(envoy.get("/chat", &[]).await?.status == 429);
    drop(socket);
    wait_remaining(node.http_addr(), "slots", 1, TIMEOUT).await
}

#[tokio::test]
async fn queued_request_that_leaves_is_free() -> anyhow::Result<()> {
    if lacks_envoy("costs::queued_request_that_leaves_is_free")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let sections = "limits:
  pace: {rate: 2/min, burst: 1, algorithm: token_bucket, wait: 1m}
  billed: {limit: 100, window: year, metered: true}
  slots: {concurrent: 2}
routes: [{id: work, auth: none, limits: [pace, slots, {name: billed, cost: 5}]}]";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    let node = node.http_addr();
    ensure!(status(&mut send(envoy.address(), "/", "json").await?).await? == 200);
    let queued = send(envoy.address(), "/", "json").await?;
    wait_remaining(node, "billed", 90, TIMEOUT).await?;
    drop(queued);
    wait_remaining(node, "billed", 95, TIMEOUT).await?;
    wait_remaining(node, "slots", 2, TIMEOUT).await?;
    ensure!(model.seen.lock().requests == 1);
    Ok(())
}
