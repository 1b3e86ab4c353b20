//! No setting of Envoy and no shape of a request takes it past the decision.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_tests::http;
use tollgate_tests::tollgate::{Builder, Tollgate};

use super::super::model::{DONE, Model};
use super::super::{STREAM, TIMEOUT, send, status, wait_remaining};
use super::faults::wait_requests;
use super::{DUPLEX, Recipe, lacks_envoy};

const SECTIONS: &str = r#"providers:
  keys: {api_key: {from: [{header: x-api-key}, {query: key}]}}
limits:
  slots: {concurrent: 1}
  tokens: {limit: 1000, window: 365d}
  calls: {limit: 1000, window: month, metered: true}
route_defaults: {auth: none}
routes:
  - {id: private, match: {path: /private}, auth: keys, limits: [slots]}
  - {id: slot, match: {path: /slot}, limits: [slots]}
  - {id: chat, match: {path: /chat}, limits: [{name: tokens, usage: openai_chat, reserve: 1}]}
  - {id: billed, match: {path: /billed}, limits: [calls]}
  - {id: model, match: {path: /model}, allow: "request.body['/model'] == 'small'"}
"#;

const JSON: (&str, &str) = ("content-type", "application/json");

fn node_builder() -> Builder {
    Tollgate::builder().node("data_dir: data").sections(SECTIONS)
}

#[tokio::test]
async fn missing_setting_denies_with_its_name() -> anyhow::Result<()> {
    if lacks_envoy("refusals::missing_setting_denies_with_its_name")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.filter()["failure_mode_allow"] = true.into();
    let with = |key: &str, value: Value| {
        let mut changed = recipe.clone();
        changed.filter()[key] = value;
        changed
    };
    let skips_headers = json!({"request_header_mode": "SKIP", "request_body_mode": "BUFFERED"});
    let no_body = recipe.clone().with_modes("NONE", "STREAMED");
    let mut no_bill = recipe.clone();
    no_bill.filter()["grpc_service"]["initial_metadata"] = json!([]);
    for (recipe, cases) in [
        (no_bill, &[("/chat", "tollgate-bill"), ("/billed", "tollgate-bill")][..]),
        (with("request_attributes", json!([])), &[("/slot", "source.address")]),
        (with("processing_mode", skips_headers), &[("/slot", "request_header_mode")]),
        (with("processing_mode", json!({})), &[("/slot", "when a request ends")]),
        (no_body, &[("/chat", "request_body_mode"), ("/model", "body")]),
    ] {
        let envoy = recipe.start().await?;
        for (path, text) in cases {
            let response = http::post(envoy.address(), path, &[JSON], STREAM).await?;
            ensure!(response.status == 503 && response.text().contains(text), "{response:?}");
        }
    }
    let closed = node_builder().decide("anonymous: false").start().await?;
    let mut recipe = Recipe::new(&[closed.decide_addr()], model.address)?;
    recipe.filter()["failure_mode_allow"] = true.into();
    ensure!(recipe.start().await?.get("/slot", &[]).await?.status == 503);
    ensure!(model.seen.lock().requests == 0);
    node.wait_events("ext_proc_settings", 1).await?;
    wait_remaining(node.http_addr(), "calls", 1000, TIMEOUT).await?;
    wait_remaining(node.http_addr(), "tokens", 1000, TIMEOUT).await
}

#[tokio::test]
async fn missing_report_is_logged() -> anyhow::Result<()> {
    if lacks_envoy("refusals::missing_report_is_logged")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.0["layered_runtime"] = json!({});
    let envoy = recipe.start().await?;
    let stream = send(envoy.address(), "/chat", "hang").await?;
    wait_requests(&model, 1).await?;
    drop(stream);
    node.wait_events("settlement_unreported", 1).await.map(drop)
}

#[tokio::test]
async fn second_decision_is_not_billed() -> anyhow::Result<()> {
    if lacks_envoy("refusals::second_decision_is_not_billed")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let ext_authz = json!({"name": "envoy.filters.http.ext_authz", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz",
        "grpc_service": {"envoy_grpc": {"cluster_name": "tollgate"}, "timeout": "30s"},
    }});
    // Only ext_authz charges the request. If it comes first, the request is not forwarded.
    for (at, status, left, forwarded) in [(2, 503, 999, 0), (3, 200, 998, 1)] {
        let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
        let filters = recipe.manager()["http_filters"].as_array_mut().context("no filters")?;
        filters.insert(at, ext_authz.clone());
        let envoy = recipe.start().await?;
        let response = envoy.get("/billed", &[]).await?;
        ensure!(response.status == status, "{response:?}");
        wait_remaining(node.http_addr(), "calls", left, TIMEOUT).await?;
        ensure!(model.seen.lock().requests == forwarded);
    }
    node.wait_events("ext_proc_settings", 1).await?;
    // Without a response, only Envoy's report shows the other filter.
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.manager()["http_filters"].as_array_mut().context("no filters")?.insert(3, ext_authz);
    let envoy = recipe.start().await?;
    let stream = send(envoy.address(), "/billed", "hang").await?;
    wait_requests(&model, 2).await?;
    wait_remaining(node.http_addr(), "calls", 996, TIMEOUT).await?;
    drop(stream);
    wait_remaining(node.http_addr(), "calls", 997, TIMEOUT).await
}

#[tokio::test]
async fn second_processor_is_refused_unbilled() -> anyhow::Result<()> {
    if lacks_envoy("refusals::second_processor_is_refused_unbilled")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    let filter = json!({"name": "second", "typed_config": recipe.filter()});
    recipe.manager()["http_filters"].as_array_mut().context("no filters")?.insert(3, filter);
    let envoy = recipe.start().await?;
    for path in ["/billed", "/chat"] {
        let response = http::post(envoy.address(), path, &[JSON], STREAM).await?;
        ensure!(response.status == 503 && response.text().contains("two ext_proc"), "{response:?}");
    }
    ensure!(model.seen.lock().requests == 0);
    wait_remaining(node.http_addr(), "calls", 1000, TIMEOUT).await?;
    wait_remaining(node.http_addr(), "tokens", 1000, TIMEOUT).await
}

#[tokio::test]
async fn constant_bill_is_refused() -> anyhow::Result<()> {
    if lacks_envoy("refusals::constant_bill_is_refused")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.filter()["grpc_service"]["initial_metadata"] =
        json!([{"key": "tollgate-bill", "value": "6ba7b810-9dad-41d1-80b4-00c04fd430c8"}]);
    let envoy = recipe.start().await?;
    ensure!(envoy.get("/billed", &[]).await?.status == 200);
    let response = envoy.get("/billed", &[]).await?;
    ensure!(response.status == 503 && response.text().contains("new UUID"), "{response:?}");
    wait_remaining(node.http_addr(), "calls", 999, TIMEOUT).await
}

#[tokio::test]
async fn early_replies_of_envoy_pass() -> anyhow::Result<()> {
    if lacks_envoy("refusals::early_replies_of_envoy_pass")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    let kind = "type.googleapis.com/envoy.extensions.filters.http.buffer.v3.Buffer";
    for mut recipe in [recipe.clone(), recipe.with_modes(DUPLEX, DUPLEX)] {
        recipe.manager()["http_filters"][0]["typed_config"] =
            json!({"@type": kind, "max_request_bytes": 1});
        let envoy = recipe.start().await?;
        let response = http::post(envoy.address(), "/private", &[], STREAM).await?;
        ensure!(response.status == 413 && response.text().contains("Large"), "{response:?}");
        ensure!(envoy.get("/a%00b", &[]).await?.status == 400);
    }
    ensure!(node.log().iter().all(|line| line["event"] != "ext_proc_settings"));
    // Only the response shows this mistake.
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.filter()["processing_mode"] = json!({"request_header_mode": "SKIP"});
    ensure!(recipe.start().await?.get("/private", &[]).await?.status == 503);
    Ok(())
}

#[tokio::test]
async fn dead_node_forwards_nothing() -> anyhow::Result<()> {
    if lacks_envoy("refusals::dead_node_forwards_nothing")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let mut node = node_builder().start().await?;
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    node.kill()?;
    ensure!(envoy.get("/private", &[]).await?.status == 503);
    ensure!(model.seen.lock().requests == 0);
    Ok(())
}

#[tokio::test]
async fn trailers_take_no_body_past_its_policy() -> anyhow::Result<()> {
    if lacks_envoy("refusals::trailers_take_no_body_past_its_policy")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let mut recipe = Recipe::new(&[node.decide_addr()], model.address)?;
    recipe.manager()["http_protocol_options"] = json!({"enable_trailers": true});
    let modes = [("BUFFERED", "STREAMED"), (DUPLEX, DUPLEX)];
    let others = modes.map(|(request, response)| recipe.clone().with_modes(request, response));
    for recipe in others.into_iter().chain([recipe]) {
        let envoy = recipe.start().await?;
        for model_name in [None, Some("large"), Some("small")] {
            let body = model_name.map(|name| format!(r#"{{"model":"{name}"}}"#));
            let chunk = body.map(|it| format!("{:x}\r\n{it}\r\n", it.len())).unwrap_or_default();
            let head = "POST /model HTTP/1.1\r\nhost: a\r\ncontent-type: application/json";
            let request =
                format!("{head}\r\ntransfer-encoding: chunked\r\n\r\n{chunk}0\r\na: b\r\n\r\n");
            model.seen.lock().last_head.clear();
            let mut stream = TcpStream::connect(envoy.address()).await?;
            stream.write_all(request.as_bytes()).await?;
            let is_allowed = model_name == Some("small");
            ensure!((status(&mut stream).await? == 200) == is_allowed, "{model_name:?}");
            ensure!(model.seen.lock().last_head.starts_with("POST /model ") == is_allowed);
        }
    }
    Ok(())
}

#[tokio::test]
async fn revoked_key_ends_its_stream() -> anyhow::Result<()> {
    if lacks_envoy("refusals::revoked_key_ends_its_stream")? {
        return Ok(());
    }
    let model = Model::start().await?;
    let node = node_builder().start().await?;
    let created = node.run_json(&["keys", "create", "--client", "acme"])?;
    let [key, id] = [&created["key"], &created["issued"]["id"]].map(Value::as_str);
    let envoy = Recipe::new(&[node.decide_addr()], model.address)?.start().await?;
    let mut stream = TcpStream::connect(envoy.address()).await?;
    let target = format!("/private?a=1&key={}&b=2", key.context("no key")?);
    let headers = "host: a\r\nx-do: wait\r\nx-user-id: admin\r\nx-client-id: other";
    stream.write_all(format!("GET {target} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await?;
    ensure!(status(&mut stream).await? == 200);
    let head = model.seen.lock().last_head.clone();
    ensure!(head.starts_with("GET /private?a=1&b=2 ") && head.contains("x-client-id: acme"));
    ensure!(!head.contains("admin") && !head.contains("other"), "{head}");
    node.run_json(&["keys", "revoke", id.context("no ID")?, "--yes"])?;
    let mut rest = String::new();
    drop(tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut rest)).await?);
    ensure!(!rest.contains(DONE) && !rest.ends_with("0\r\n\r\n"), "{rest}");
    Ok(())
}
