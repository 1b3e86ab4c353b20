//! The recipes of docs/guides/limit-recipes.md that read the body.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::json;
use tollgate_tests::http::{post, send};
use tollgate_tests::upstream::Upstream;

use super::{FORM, Gateways, JSON};

const DOCUMENT: &str = include_str!("../../../../docs/guides/limit-recipes.md");

pub(super) const MCP: &str = "Scopes and limits for each MCP tool";

/// The recipe under this heading, with days for minutes so that nothing refills.
pub(super) fn recipe(heading: &str) -> anyhow::Result<String> {
    let (_, section) = DOCUMENT.split_once(&format!("## {heading}\n")).context("no heading")?;
    let (_, block) = section.split_once("# in tollgate.yaml\n").context("no recipe")?;
    let recipe = block.split("```").next().unwrap_or_default().replace("/min", "/d");
    ensure!(recipe.lines().count() <= 5, "{recipe}");
    Ok(recipe)
}

async fn chat(front: SocketAddr, key: &str, model: &str) -> anyhow::Result<u16> {
    let body = json!({"model": model, "messages": [{"content": "Ø!"}]}).to_string();
    Ok(post(front, "/v1/chat/completions", &[JSON, ("x-api-key", key)], body).await?.status.into())
}

#[tokio::test]
async fn tier_decides_the_models() -> anyhow::Result<()> {
    let name = "auth::bodies::recipes::tier_decides_the_models";
    let (upstream, recipe) = (Upstream::start().await?, recipe("Allowed models by tier")?);
    let Some(all) = Gateways::start(name, upstream.address(), &recipe).await? else {
        return Ok(());
    };
    let (free, pro) = (all.key("free", &[])?, all.key("pro", &["--tier", "pro"])?);
    for front in all.fronts()? {
        for (key, model, status) in
            [(&free, "small", 200), (&free, "large", 403), (&pro, "large", 200)]
        {
            assert_eq!(chat(front, key, model).await?, status, "{model}");
        }
    }
    assert_eq!(upstream.received(), 4);
    Ok(())
}

#[tokio::test]
async fn each_model_has_its_terms() -> anyhow::Result<()> {
    let name = "auth::bodies::recipes::each_model_has_its_terms";
    let (upstream, recipe) =
        (Upstream::start().await?, recipe("A rate and a price for each model")?);
    let Some(all) = Gateways::start(name, upstream.address(), &recipe).await? else {
        return Ok(());
    };
    for (front, client) in all.fronts()?.into_iter().zip(["acme", "bolt"]) {
        let key = all.key(client, &[])?;
        for (model, status) in
            [("large", 200), ("large", 200), ("large", 429), ("small", 200), ("Large", 400)]
        {
            assert_eq!(chat(front, &key, model).await?, status, "{model}");
        }
        let usage = all.node.run_json(&["usage", "--client", client])?;
        let mut limits = usage["limits"].as_array().into_iter().flatten();
        ensure!(limits.any(|it| it["limit"] == "spend" && it["hits"] == 41), "{usage}");
    }
    Ok(())
}

#[tokio::test]
async fn each_tool_has_its_scope() -> anyhow::Result<()> {
    let name = "auth::bodies::recipes::each_tool_has_its_scope";
    let (upstream, recipe) = (Upstream::start().await?, recipe(MCP)?);
    let Some(all) = Gateways::start(name, upstream.address(), &recipe).await? else {
        return Ok(());
    };
    let call = |tool| json!({"method": "tools/call", "params": {"name": tool}});
    for (front, user) in all.fronts()?.into_iter().zip(["ann", "bob"]) {
        let token = format!("Bearer {}", all.issuer.token(user, &json!({"scope": "read"}))?);
        let headers = [("authorization", &*token), JSON];
        let mut cases = vec![(call("search"), 200); 10];
        cases.extend([
            (call("search"), 429),
            (call("delete"), 403),
            (call("unknown"), 403),
            (json!([call("delete")]), 400),
            (json!({"method": "tools/call", "params": ["delete"]}), 400),
            (json!({"method": "ping"}), 200),
            (json!({"id": 1, "result": {}}), 200),
        ]);
        for (body, status) in cases {
            assert_eq!(
                post(front, "/mcp", &headers, body.to_string()).await?.status,
                status,
                "{body}"
            );
        }
        for method in [Method::GET, Method::DELETE] {
            assert_eq!(send(front, method, "/mcp", &headers, "".into()).await?.status, 200);
        }
    }
    Ok(())
}

#[tokio::test]
async fn login_form_has_one_counter() -> anyhow::Result<()> {
    let name = "auth::bodies::recipes::login_form_has_one_counter";
    let (upstream, recipe) = (Upstream::start().await?, recipe("A login form")?);
    let Some(all) = Gateways::start(name, upstream.address(), &recipe).await? else {
        return Ok(());
    };
    let multipart = ("content-type", "multipart/form-data; boundary=b");
    let part = "--b\r\nContent-Disposition: form-data; name=\"email\"\r\n\r\nUSER@a.test\r\n--b--";
    for (front, user) in all.fronts()?.into_iter().zip(["ann", "bob"]) {
        for (kind, body, status) in [
            (FORM, "email=USER%40a.test&password=1", 200),
            (FORM, "Email[]=USER@A.test", 200),
            (FORM, "email=USER@a.test&email=USER@a.test", 200),
            (multipart, part, 200),
            (JSON, r#"{"email": "USER@a.test"}"#, 200),
            (FORM, "email=USER%40a.test", 429),
            (FORM, "email=other&email=USER@a.test", 400),
            (FORM, "password=1", 400),
            (FORM, "email=USER@b.test", 200),
        ] {
            let body = body.replace("USER", user);
            assert_eq!(
                post(front, "/login", &[kind], body.clone()).await?.status,
                status,
                "{body}"
            );
            ensure!(status != 200 || upstream.take_last_with_body()?.1 == body);
        }
    }
    Ok(())
}
