//! An edge and its nodes of different versions: requests pass, are limited and refused as with one
//! version.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http;
use tollgate_tests::released::predecessor;
use tollgate_tests::upstream::Upstream;

use super::deployment::Edge;
use super::records::{summary, wait_everywhere};
use crate::cluster::LIMITS;

/// Requests that the limit admits.
const LIMIT: usize = 5;

/// Configuration shared by edge and nodes.
fn sections(upstream: SocketAddr) -> String {
    format!(
        "providers: {{keys: {{api_key: {{}}}}}}
limits: {{plan: {{by: [client], limit: {LIMIT}, window: 365d}}}}
routes:
  - {{id: orders, match: {{path: /orders/*}}, auth: keys, limits: [plan], upstream: {{service: there}}}}
  - {{id: open, match: {{path: /open}}, auth: none, upstream: {{service: there}}}}
upstreams:
  there: {{endpoints: [\"{upstream}\"]}}
"
    )
}

/// Runs an edge of one binary against nodes of the other. `None` is the build under test.
async fn expect_decided(edge: Option<&Path>, nodes: Option<&Path>) -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = sections(upstream.address());
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        binary: nodes,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with_options(plan).await?;
    let created =
        cluster.nodes()[0].run_json(&["keys", "create", "--client", "acme", "--user", "ann"])?;
    let key = created["key"].as_str().context("no key")?;
    wait_everywhere(&cluster, &[summary(&created["issued"])]).await?;
    let edge = Edge::start(edge, &cluster, &sections).await?;
    let get = async |path: &str, headers: &[(&str, &str)]| {
        let response = http::get(edge.address(), path, headers).await?;
        anyhow::Ok((response.status.as_u16(), response))
    };
    let (status, open) = get("/open", &[]).await?;
    ensure!(status == 200, "{open:?}");
    for headers in [&[] as &[_], &[("x-api-key", "tg_wrong")]] {
        let (status, refused) = get("/orders/1", headers).await?;
        ensure!(status == 401, "{refused:?}");
    }
    let presented = [("x-api-key", key), ("x-user-id", "root")];
    for left in (0..LIMIT).rev() {
        let (status, response) = get("/orders/1", &presented).await?;
        ensure!(status == 200, "{left} left: {response:?}");
        ensure!(
            response.header("x-ratelimit-remaining") == Some(&*left.to_string()),
            "{response:?}"
        );
        let arrived = upstream.take_last()?;
        ensure!(arrived.headers["x-user-id"] == "ann", "{arrived:?}");
        ensure!(!arrived.headers.contains_key("x-api-key"), "{arrived:?}");
    }
    let (status, over) = get("/orders/1", &presented).await?;
    ensure!(status == 429 && over.header("retry-after").is_some(), "{over:?}");
    ensure!(upstream.received() == LIMIT as u64 + 1, "{} arrived", upstream.received());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn old_edge_works_with_new_nodes() -> anyhow::Result<()> {
    expect_decided(Some(&predecessor()?.binary()), None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn new_edge_works_with_old_nodes() -> anyhow::Result<()> {
    expect_decided(None, Some(&predecessor()?.binary())).await
}
