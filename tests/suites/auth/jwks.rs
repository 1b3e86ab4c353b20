//! JWKS fetching, rotation and issuer outages.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer, KeyServer};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

/// The timeout for a node to see what has changed. Keys are refetched after 10 s at the soonest.
const TIMEOUT: Duration = Duration::from_secs(40);

async fn node(server: &KeyServer) -> anyhow::Result<Tollgate> {
    let sections = format!(
        "providers:
  corp:
    jwt:
      issuer: \"{ISSUER}\"
      audiences: [{AUDIENCE}]
      keys: {{url: \"{}\", insecure_http: true, private_networks: true}}
routes: [{{id: all, auth: corp}}]",
        server.url()
    );
    Tollgate::builder()
        .http("forward_auth: {proxies: [127.0.0.1]}")
        .sections(&sections)
        .start()
        .await
}

async fn status(node: &Tollgate, token: &str) -> anyhow::Result<u16> {
    let credential = format!("Bearer {token}");
    let headers = [
        ("authorization", &*credential),
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/"),
    ];
    Ok(http::get(node.http_addr(), "/auth/forward", &headers).await?.status.as_u16())
}

/// J17, J18.
#[tokio::test]
async fn rotation_works_and_refetch_is_throttled() -> anyhow::Result<()> {
    let (first, second) = (Issuer::new("k1")?, Issuer::new("k2")?);
    let server = KeyServer::start(&first.keys()?).await?;
    let node = node(&server).await?;
    let old = first.token("ann", &json!({}))?;
    let new = second.token("ann", &json!({}))?;
    ensure!(status(&node, &old).await? == 200, "the keys were there when the node was ready");
    ensure!(status(&node, &new).await? == 401);
    let fetches = server.fetches();
    for number in 0..100 {
        let stranger = Issuer::new(&format!("x{number}"))?.token("ann", &json!({}))?;
        ensure!(status(&node, &stranger).await? != 200);
    }
    ensure!(server.fetches() <= fetches + 2, "{} times instead of {fetches}", server.fetches());
    server.set_response(200, &second.keys()?);
    wait::until("the new key", TIMEOUT, async || match status(&node, &new).await {
        Ok(200) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    ensure!(status(&node, &old).await? == 401, "its key is gone");
    // The JWKS metrics have help texts like all others.
    let metrics = node.admin_get("/metrics").await?.text().into_owned();
    for line in metrics.lines().filter(|line| line.starts_with("tollgate_auth_keys_")) {
        let name = line.split('{').next().unwrap_or_default();
        ensure!(metrics.contains(&format!("# HELP {name} ")), "{name} is not described");
    }
    ensure!(metrics.contains("tollgate_auth_keys_usable"));
    // An issuer that fails changes nothing.
    server.set_response(500, &json!({}));
    ensure!(status(&node, &new).await? == 200);
    Ok(())
}

#[tokio::test]
async fn empty_file_withdraws_cached_tokens() -> anyhow::Result<()> {
    let issuer = Issuer::new("k1")?;
    let sections = format!(
        "providers: {{corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], keys: {{file: keys.json}}}}}}}}
routes: [{{id: all, auth: corp}}]"
    );
    let node = Tollgate::builder().file("keys.json", &issuer.keys()?.to_string());
    let node =
        node.http("forward_auth: {proxies: [127.0.0.1]}").sections(&sections).start().await?;
    let token = issuer.token("ann", &json!({}))?;
    ensure!(status(&node, &token).await? == 200);
    std::fs::write(node.dir().join("keys.json"), r#"{"keys": []}"#)?;
    wait::until("the withdrawal", TIMEOUT, async || match status(&node, &token).await {
        Ok(401) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn fetched_keys_that_fit_no_algorithm_are_reported() -> anyhow::Result<()> {
    let server = KeyServer::start(&Issuer::new("k1")?.keys()?).await?;
    let sections = format!(
        "providers: {{corp: {{jwt: {{issuer: '{ISSUER}', audiences: [{AUDIENCE}], algorithms: [ES384],
  keys: {{url: '{}', insecure_http: true, private_networks: true}}}}}}}}
routes: [{{id: all, auth: corp}}]",
        server.url()
    );
    let node = Tollgate::builder().sections(&sections).start().await?;
    let events = node.wait_events("auth_keys_mismatched", 1).await?;
    ensure!(format!("{events:?}").contains("`algorithms` has ES384"), "{events:?}");
    Ok(())
}
