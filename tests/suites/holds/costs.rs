//! The edge, in a node and standalone: what each end of a request frees and is charged.

use std::net::SocketAddr;

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::without_responses;

use super::model::{DELTA, DONE, LONG_EVENTS, Model, TOKENS};
use super::{STREAM, TIMEOUT, open, read_until, remaining, send, status, wait_remaining};
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

pub(super) const HELD: u64 = 100;
pub(super) const BUDGET: u64 = 100_000;

pub(super) fn sections(model: SocketAddr, gone: SocketAddr) -> String {
    format!(
        r#"limits:
  calls: {{limit: 1000, window: 365d}}
  slots: {{concurrent: 1}}
  tokens: {{limit: {BUDGET}, window: 365d}}
  small: {{limit: 1000, window: 365d}}
  money: {{limit: 9000000000000, window: 365d}}
route_defaults: {{auth: none, limits: [calls, slots, {{name: tokens, usage: openai_chat, reserve: {HELD}}}]}}
routes:
  - {{id: chat, match: {{path: /chat}}, upstream: model}}
  - {{id: gone, match: {{path: /gone}}, upstream: gone}}
  - {{id: late, match: {{path: /late}}, upstream: {{service: model, timeout: 1s}}}}
  - {{id: login, match: {{path: /login}}, upstream: model, limits: [{{name: tokens, cost: "response.status == 401 ? 1 : 0"}}]}}
  - {{id: header, match: {{path: /header}}, upstream: model, limits: [{{name: tokens, usage: "header:X-Cost", reserve: 1}}]}}
  - {{id: trailer, match: {{path: /trailer}}, upstream: model, limits: [{{name: tokens, usage: "trailer:x-rows", reserve: 1}}]}}
  - {{id: member, match: {{path: /member}}, upstream: model, limits: [{{name: tokens, cost: "response.body['/usage/prompt_tokens'] + size(request.path)", reserve: 1}}]}}
  - {{id: strict, match: {{path: /strict}}, upstream: model, request_body: {{remove: [/stream_options]}}}}
  - {{id: unpriced, match: {{path: /unpriced}}, upstream: model, limits: [{{name: tokens, cost: "response.body['/absent']", reserve: 3}}]}}
  - {{id: own, match: {{path: /own}}, direct_response: {{status: 202}}, limits: [{{name: tokens, cost: response.status, reserve: 1}}]}}
  - {{id: guessed, match: {{path: /guessed}}, upstream: model, limits: [{{name: tokens, usage: openai_chat}}]}}
  - {{id: small, match: {{path: /small}}, upstream: model, limits: [{{name: small, usage: openai_chat}}]}}
  - {{id: money, match: {{path: /money}}, upstream: model, limits: [{{name: money, usage: openai_chat, cost: "usage.output * 1000000000", reserve: {{from_request: true}}}}]}}
upstreams:
  model: {{endpoints: ['{model}'], retries: 0}}
  gone: {{endpoints: ['{gone}']}}
"#
    )
}

/// The same behind Envoy, which answers `/own` itself.
pub(super) fn proxy_sections(model: SocketAddr, gone: SocketAddr) -> String {
    without_responses(&sections(model, gone))
}

/// Runs `test` with the model, the node's HTTP listener, and each kind of edge.
async fn at_both_edges(
    test: impl AsyncFn(&Model, SocketAddr, SocketAddr) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (model, gone) = (Model::start().await?, HeldPort::any()?);
    let sections = sections(model.address, gone.address()?);
    for is_standalone in [false, true] {
        let node = Tollgate::builder().sections(&sections).edge("").start().await?;
        let dir = config_dir_with(node.decide_addr(), &sections)?;
        let standalone = StandaloneEdge::start(&dir, &[]).await?;
        test(
            &model,
            node.http_addr(),
            if is_standalone { standalone.address } else { node.edge_addr()? },
        )
        .await?;
    }
    Ok(())
}

/// Sends a request for each path and action, and checks its cost and that its slot is free.
pub(super) async fn expect_costs(
    node: SocketAddr,
    proxy: SocketAddr,
    cases: &[(&str, &str, u64)],
) -> anyhow::Result<()> {
    for (path, action, cost) in cases {
        let before = remaining(node, "tokens").await?;
        let mut stream = send(proxy, path, action).await?;
        if *action == "wait" {
            read_until(&mut stream, Some("delta")).await?;
        } else {
            let _may_be_reset = stream.read_to_end(&mut Vec::new()).await;
        }
        drop(stream);
        wait_remaining(node, "slots", 1, TIMEOUT).await?;
        let charged = before - remaining(node, "tokens").await?;
        ensure!(charged == *cost, "{path} {action}: {charged}");
    }
    Ok(())
}

/// The ends that cost the same behind every proxy.
pub(super) const ENDS: [(&str, &str, u64); 9] = [
    ("/chat", "json", TOKENS),
    ("/chat", "long", LONG_EVENTS),
    ("/chat", "reset", 0),
    ("/chat", "200", HELD),
    ("/chat", "400", 0),
    ("/login", "401", 1),
    ("/login", "200", 0),
    ("/header", "json", 7),
    ("/member", "json", 17),
];

/// Further ends, of proxies that show Tollgate both bodies.
pub(super) const ENDS_WITH_PROMPT: [(&str, &str, u64); 7] = [
    ("/chat", "stream", TOKENS),
    ("/gone", "json", 0),
    ("/late", "hang", 0),
    ("/chat", "headers", 0),
    ("/chat", "wait", 1),
    ("/chat", "failed", 3),
    ("/own", "json", 202),
];

/// Checks that a `GET`, whose response repeats a stored usage, costs nothing unless it names
/// another method.
pub(super) async fn expect_free_fetch(node: SocketAddr, proxy: SocketAddr) -> anyhow::Result<()> {
    for (target, cost) in [("/chat", 0), ("/chat?_method=POST", TOKENS)] {
        let before = remaining(node, "tokens").await?;
        let response = http::get(proxy, target, &[("x-do", "json")]).await?;
        ensure!(response.text().contains("usage"), "{response:?}");
        wait_remaining(node, "slots", 1, TIMEOUT).await?;
        ensure!(before - remaining(node, "tokens").await? == cost, "{target}");
    }
    Ok(())
}

#[tokio::test]
async fn stored_response_is_not_charged_again() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        expect_free_fetch(node, edge).await?;
        // A WebSocket is no fetch, so it holds the estimate.
        let before = remaining(node, "tokens").await?;
        let mut socket = TcpStream::connect(edge).await?;
        let head = "GET /chat HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket";
        socket.write_all(format!("{head}\r\nx-do: hang\r\n\r\n").as_bytes()).await?;
        wait_remaining(node, "tokens", before - HELD, TIMEOUT).await
    })
    .await
}

#[tokio::test]
async fn default_estimate_comes_from_the_request() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        let body = r#"{"max_tokens":1000}"#;
        // These responses have no usage, so each request costs its estimate.
        for (content_type, estimate) in [("application/json", 1019), ("text/plain", 4096)] {
            let before = remaining(node, "tokens").await?;
            let headers = [("x-do", "200"), ("content-type", content_type)];
            ensure!(http::post(edge, "/guessed", &headers, body).await?.status == 200);
            wait_remaining(node, "slots", 1, TIMEOUT).await?;
            ensure!(before - remaining(node, "tokens").await? == estimate, "{content_type}");
        }
        // The guess for a request without a cap leaves a small budget usable.
        for left in [900, 800] {
            ensure!(http::post(edge, "/small", &[("x-do", "200")], "{}").await?.status == 200);
            wait_remaining(node, "small", left, TIMEOUT).await?;
            wait_remaining(node, "slots", 1, TIMEOUT).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn each_end_is_settled_once() -> anyhow::Result<()> {
    let own = [("/trailer", "json", 9), ("/chat", "cut_json", 1), ("/chat", "cut_long_json", 500)];
    let all = [&ENDS[..], &ENDS_WITH_PROMPT, &own].concat();
    at_both_edges(async |_, node, edge| expect_costs(node, edge, &all).await).await
}

#[tokio::test]
async fn sequential_streams_pass_unchanged() -> anyhow::Result<()> {
    at_both_edges(async |model, node, edge| {
        let headers = [("x-do", "stream"), ("accept-encoding", "br")];
        for _ in 0..30 {
            let response = http::post(edge, "/chat", &headers, STREAM).await?;
            ensure!(response.text() == [DELTA, DONE].concat(), "{response:?}");
        }
        ensure!(model.seen.lock().last_head.contains("accept-encoding: identity"));
        wait_remaining(node, "tokens", BUDGET - 30 * TOKENS, TIMEOUT).await
    })
    .await
}

pub(super) async fn open_websocket(edge: SocketAddr, action: &str) -> anyhow::Result<TcpStream> {
    let mut socket = TcpStream::connect(edge).await?;
    let head = "GET /login HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket";
    socket.write_all(format!("{head}\r\nx-do: {action}\r\n\r\n").as_bytes()).await?;
    ensure!(status(&mut socket).await? == 101);
    // Unread bytes would turn a close into a reset.
    let mut rest = Vec::new();
    while !rest.ends_with(b"\r\n\r\n") {
        rest.push(socket.read_u8().await?);
    }
    Ok(socket)
}

#[tokio::test]
async fn websocket_keeps_its_slot() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        let socket = open_websocket(edge, "upgrade").await?;
        let denied = http::get(edge, "/chat", &[]).await?;
        ensure!(denied.status == 429 && denied.header("retry-after") == Some("1"), "{denied:?}");
        drop(socket);
        wait_remaining(node, "slots", 1, TIMEOUT).await?;
        ensure!(
            [remaining(node, "calls").await?, remaining(node, "tokens").await?] == [999, BUDGET]
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn half_closed_websocket_frees_its_slot() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        drop(open_websocket(edge, "deaf").await?);
        wait_remaining(node, "slots", 1, TIMEOUT).await
    })
    .await
}

#[tokio::test]
async fn removed_stream_options_stay_removed() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        let headers = [("x-do", "stream"), ("content-type", "application/json")];
        ensure!(http::post(edge, "/strict", &headers, STREAM).await?.status == 200);
        // The model reports no usage unless it is asked.
        wait_remaining(node, "tokens", BUDGET - HELD, TIMEOUT).await
    })
    .await
}

#[tokio::test]
async fn failed_cost_is_logged() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let sections = sections(model.address, model.address);
    let node = Tollgate::builder().sections(&sections).edge("").start().await?;
    expect_costs(node.http_addr(), node.edge_addr()?, &[("/unpriced", "json", 3)]).await?;
    ensure!(node.wait_events("cost_failed", 1).await?[0]["limit"] == "tokens");
    Ok(())
}

#[tokio::test]
async fn large_estimate_follows_the_request() -> anyhow::Result<()> {
    at_both_edges(async |_, _, edge| {
        let (json, body) = (
            [("content-type", "application/json")],
            r#"{"max_tokens":1,"max_completion_tokens":50,"n":2}"#,
        );
        for left in ["r=8900000000000", "r=8880000000000"] {
            let response = http::post(edge, "/money", &json, body).await?;
            ensure!(
                response.header("ratelimit").is_some_and(|it| it.contains(left)),
                "{response:?}"
            );
        }
        for large in [r#"{"max_tokens":9001}"#, r#"{"max_tokens":9001,"n_predict":-1}"#] {
            ensure!(http::post(edge, "/money", &json, large).await?.status == 429);
        }
        // The upstream may ignore this cap, so the default of 4,096 is held.
        let response = http::post(edge, "/money", &json, r#"{"n_predict":1}"#).await?;
        ensure!(response.header("ratelimit").is_some_and(|it| it.contains("r=4864000000000")));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn client_that_leaves_early_leaks_nothing() -> anyhow::Result<()> {
    at_both_edges(async |_, node, edge| {
        for _ in 0..200 {
            drop(send(edge, "/login", "hang").await?);
        }
        drop(open(edge, "/login").await?);
        wait_remaining(node, "slots", 1, TIMEOUT).await
    })
    .await
}

#[tokio::test]
async fn shadow_budget_rejects_nothing() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let sections = sections(model.address, model.address)
        .replace("concurrent: 1", "concurrent: 1, shadow: true")
        .replace(&format!("limit: {BUDGET}"), "limit: 1, shadow: true");
    let sections = format!("counter_store: {{max_reservations: 1}}\n{sections}");
    let node = Tollgate::builder().sections(&sections).edge("").start().await?;
    let edge = node.edge_addr()?;
    ensure!(http::post(edge, "/chat", &[], "no JSON").await?.status == 200);
    // The second finds no room for its reservation.
    let streams = [open(edge, "/chat").await?, open(edge, "/chat").await?];
    ensure!(streams.iter().all(|(status, _)| *status == 200));
    ensure!(remaining(node.http_addr(), "calls").await? == 997);
    Ok(())
}
