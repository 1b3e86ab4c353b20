//! Envoy with the manual's recipe, at a node and at an agent; and proxies that report no end.

use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;

use anyhow::ensure;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use super::costs::{BUDGET, ENDS, HELD, expect_costs, expect_free_fetch, proxy_sections};
use super::model::{Model, TOKENS};
use super::{TIMEOUT, open, remaining, wait_remaining};
use crate::listeners::closed::{create_token, start_agent};

const RECIPE: &str = include_str!("../../../deploy/examples/envoy-budgets/envoy.yaml");

/// The recipe with these addresses.
pub(crate) fn recipe(decider: SocketAddr, model: SocketAddr) -> String {
    let mut text = RECIPE.replace("timeout: 1s", "timeout: 20s");
    for (written, free) in [(8081, decider.port()), (3_000, model.port()), (10_000, 0)] {
        text = text.replace(&format!("port_value: {written}}}"), &format!("port_value: {free}}}"));
    }
    text + "admin: {address: {socket_address: {address: 127.0.0.1, port_value: 0}}}\n"
}

#[tokio::test]
async fn envoy_holds_and_settles() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("holds::proxies::envoy_holds_and_settles")? else {
        return Ok(());
    };
    let model = Model::start().await?;
    let sections = proxy_sections(model.address, model.address);
    let node = Tollgate::builder().sections(&sections).decide("anonymous: false").start().await?;
    let token = create_token(&node, "caller")?.text;
    let agent = start_agent(&node, &sections).await?;
    for decider in [node.decide_addr(), agent.address("decide")?] {
        let text = recipe(decider, model.address).replace("PROXY_TOKEN", &token);
        let envoy = Envoy::start_text(&binary, &text, &[]).await?;
        let (node, proxy) = (node.http_addr(), envoy.address());
        expect_costs(node, proxy, &ENDS).await?;
        expect_free_fetch(node, proxy).await?;
        let unfinished = ["wait", "failed", "cut_json"].map(|action| ("/chat", action, HELD));
        expect_costs(node, proxy, &unfinished).await?;

        let before = remaining(node, "tokens").await?;
        let asks = r#"{"stream":true,"stream_options":{"include_usage":true}}"#;
        ensure!(http::post(proxy, "/chat", &[("x-do", "stream")], asks).await?.status == 200);
        wait_remaining(node, "tokens", before - TOKENS, TIMEOUT).await?;

        // Envoy also reports the end of a denied request, which must free nothing.
        let (status, _running) = open(proxy, "/chat").await?;
        ensure!(
            [status, open(proxy, "/chat").await?.0, open(proxy, "/chat").await?.0]
                == [200, 429, 429]
        );
        model.finish();
        wait_remaining(node, "slots", 1, TIMEOUT).await?;
        ensure!(remaining(node, "tokens").await? == before - TOKENS - HELD);
    }
    Ok(())
}

/// A route with 16 prices of 4 KiB, which have this many different numbers.
fn long_prices(model: SocketAddr, numbers: usize) -> String {
    let random = RandomState::new();
    let mut limits = Vec::new();
    let mut uses = Vec::new();
    for at in 0..16_usize {
        let number = |it: usize| random.hash_one((at * 190 + it) % numbers).to_string();
        let path: String = (0..190).map(number).collect();
        let cost = format!("request.path == '{path}' ? 1 : response.status * 2");
        limits.push(format!("l{at}: {{limit: 1000, window: 365d}}"));
        uses.push(format!("{{name: l{at}, reserve: 1, cost: \"{cost}\"}}"));
    }
    format!(
        "limits: {{{}}}
routes: [{{id: chat, auth: none, upstream: model, limits: [{}]}}]
upstreams: {{model: {{endpoints: ['{model}']}}}}",
        limits.join(", "),
        uses.join(", ")
    )
}

#[tokio::test]
async fn long_prices_outlast_a_reload() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("holds::proxies::long_prices_outlast_a_reload")?
    else {
        return Ok(());
    };
    let model = Model::start().await?;
    for numbers in [190, usize::MAX] {
        let sections = long_prices(model.address, numbers);
        let node = Tollgate::builder().sections(&sections).start().await?;
        let token = create_token(&node, "caller")?.text;
        let text = recipe(node.decide_addr(), model.address).replace("PROXY_TOKEN", &token);
        let envoy = Envoy::start_text(&binary, &text, &[]).await?;
        let (status, _running) = open(envoy.address(), "/chat").await?;
        ensure!(status == 200);
        let file = std::fs::read_to_string(node.config_file())?;
        node.replace_config(&file.replace("status * 2", "status * 3"))?;
        node.wait_events("config_loaded", 2).await?;
        model.finish();
        wait_remaining(node.http_addr(), "l15", 600, TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test]
async fn forward_auth_is_refused() -> anyhow::Result<()> {
    let model = Model::start().await?;
    let node = Tollgate::builder().sections(&proxy_sections(model.address, model.address));
    let node = node.http("forward_auth: {proxies: [127.0.0.1]}").start().await?;
    let headers =
        [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", "/chat")];
    let response = http::get(node.http_addr(), "/auth/forward", &headers).await?;
    ensure!(response.status == 503 && response.text().contains("`slots`"), "{response:?}");
    ensure!(remaining(node.http_addr(), "tokens").await? == BUDGET);
    let checked = node.command_line()?.arg("check").arg(node.config_file()).output()?;
    ensure!(String::from_utf8(checked.stderr)?.contains("`slots`"));
    Ok(())
}
