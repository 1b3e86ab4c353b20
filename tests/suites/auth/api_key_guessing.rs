//! API key guessing is slowed on every entry point, and valid keys are not.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::task::JoinSet;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::raw_grpc::RawGrpc;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::auth::attacks::{CHECK, check_request, denied_status};

const SECTIONS: &str = "
providers:
  keys: {api_key: {}}
routes:
  - {id: all, auth: keys, direct_response: {status: 200}}
";

/// A number that is reached soon, and not restored while a test runs.
const FEW: &str = "authorization: {api_keys: {invalid_key_rate: 3/d}}";

/// Two addresses share a slot with a chance of one in 8,192.
const SHARED: &str = "not all addresses share a place";

const TIMEOUT: Duration = Duration::from_secs(60);

/// A node, a valid key, and the node's upstream.
async fn start(more: &str) -> anyhow::Result<(Tollgate, String, Upstream)> {
    let upstream = Upstream::start().await?;
    let node = Tollgate::builder()
        .http("forward_auth: {proxies: [127.0.0.1]}")
        .edge("trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for")
        .sections(&upstream.serving(&format!("{SECTIONS}{more}")));
    let node = node.start().await?;
    let mut command = node.command_line()?;
    let output = command.args(["keys", "create", "--client", "acme", "-o", "name"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let key = String::from_utf8(output.stdout)?.trim().to_owned();
    Ok((node, key, upstream))
}

/// The forward-auth response for this key.
async fn forward_auth(
    node: &Tollgate,
    client: &str,
    key: &str,
) -> anyhow::Result<http::HttpResponse> {
    let headers = [
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/"),
        ("x-forwarded-for", client),
        ("x-api-key", key),
    ];
    http::get(node.http_addr(), "/auth/forward", &headers).await
}

/// The answer to a client of the edge behind a trusted proxy.
async fn through_edge(
    edge: SocketAddr,
    client: &str,
    key: &str,
) -> anyhow::Result<http::HttpResponse> {
    http::get(edge, "/", &[("x-forwarded-for", client), ("x-api-key", key)]).await
}

async fn slowed_count(node: &Tollgate, api: &str) -> anyhow::Result<u64> {
    let metrics = node.admin_get("/metrics").await?;
    let series = format!("tollgate_wrong_keys_slowed_total{{api=\"{api}\"}}");
    metrics.metric(&series).with_context(|| format!("no {series}"))
}

#[tokio::test]
async fn wrong_keys_are_slowed_by_default() -> anyhow::Result<()> {
    let (node, key, _upstream) = start("").await?;
    let first = forward_auth(&node, "192.0.2.1", "guess").await?;
    ensure!(first.status == 401 && slowed_count(&node, "forward_auth").await? == 0, "{first:?}");
    let response = wait::until("a slowed guess", TIMEOUT, async || {
        match forward_auth(&node, "192.0.2.1", "guess").await {
            Ok(response) if response.status == 429 => Probe::Ready(response),
            Ok(response) if response.status == 401 => Probe::NotYet("401".to_owned()),
            other => Probe::Never(format!("{other:?}")),
        }
    })
    .await?;
    ensure!(response.header("retry-after").is_some(), "{response:?}");
    ensure!(slowed_count(&node, "forward_auth").await? == 1);
    let mut others = Vec::new();
    for client in ["192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"] {
        let response = forward_auth(&node, client, &key).await?;
        ensure!(response.status == 200, "{client}: {response:?}");
        others.push(forward_auth(&node, client, "guess").await?.status);
    }
    ensure!(others[1..].iter().any(|status| *status == 401), "{others:?}: {SHARED}");
    Ok(())
}

#[tokio::test]
async fn a_valid_key_passes_beside_guesses() -> anyhow::Result<()> {
    let (node, key, _upstream) = start(FEW).await?;
    let edge = node.edge_addr()?;
    // More than may wait for a late answer at the same time.
    let flood = async {
        for _ in 0..2 {
            let mut all = JoinSet::new();
            for _ in 0..100 {
                all.spawn(through_edge(edge, "2001:db8::1", "guess"));
            }
            while let Some(response) = all.join_next().await {
                let status = response??.status;
                ensure!(status == 401 || status == 429, "{status}");
            }
        }
        anyhow::Ok(())
    };
    let honest = async {
        for _ in 0..50 {
            let response = through_edge(edge, "2001:db8::2", &key).await?;
            ensure!(response.status == 200, "{response:?}");
        }
        anyhow::Ok(())
    };
    tokio::try_join!(flood, honest)?;
    ensure!(slowed_count(&node, "edge").await? == 197, "three of two hundred are free");
    let mut others = Vec::new();
    for client in ["2001:db8:1::1", "2001:db8:2::1", "192.0.2.1"] {
        others.push(through_edge(edge, client, "guess").await?.status);
    }
    ensure!(others.iter().any(|status| *status == 401), "{others:?}: {SHARED}");
    Ok(())
}

#[tokio::test]
async fn ext_authz_refuses_slowed_guesses() -> anyhow::Result<()> {
    let (node, key, _upstream) = start(FEW).await?;
    let mut raw = RawGrpc::connect(node.decide_addr()).await?;
    let wrong = check_request("/", "x-api-key", "guess");
    for expected in [401, 401, 401, 429, 429] {
        let status = denied_status("a guess", &raw.call(CHECK, &wrong).await?)?;
        ensure!(status == Some(expected), "{status:?}, not {expected}");
    }
    let right = check_request("/", "x-api-key", &key);
    ensure!(denied_status("the key", &raw.call(CHECK, &right).await?)?.is_none());
    ensure!(slowed_count(&node, "ext_authz").await? == 2);
    Ok(())
}

/// Keys and tokens have one header here: a wrong token is answered 401 each time, and slows nobody.
#[tokio::test]
async fn wrong_tokens_count_as_no_guesses() -> anyhow::Result<()> {
    let (issuer, other) = (Issuer::new("one")?, Issuer::new("one")?);
    let keys = issuer.keys()?;
    let sections = format!(
        "
providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{inline: '{keys}'}}}}}}
  keys: {{api_key: {{from: [{{header: authorization, scheme: Bearer}}]}}}}
requirements: {{either: {{any: [corp, keys]}}}}
routes: [{{id: all, auth: either, direct_response: {{status: 200}}}}]
{FEW}"
    );
    let node = Tollgate::builder().edge("").sections(&sections).start().await?;
    let edge = node.edge_addr()?;
    let wrong = other.token("ann", &json!({}))?;
    for (credential, expected) in [
        (&*wrong, [401; 5]),
        ("guess", [401, 401, 401, 429, 429]),
        (&*wrong, [401; 5]),
        (&*issuer.token("ann", &json!({}))?, [200; 5]),
    ] {
        for status in expected {
            let bearer = format!("Bearer {credential}");
            let response = http::get(edge, "/", &[("authorization", &bearer)]).await?;
            ensure!(response.status == status, "{status}: {response:?}");
        }
    }
    Ok(())
}
