//! A full ledger: a client that makes counters without end at an open route takes none from clients
//! who pay.

use std::net::SocketAddr;
use std::ops::Range;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::task::JoinSet;
use tollgate_tests::http;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::tollgate::Tollgate;

/// Each client's quota.
const PLAN: u32 = 5;

/// Twice the counters that the ledger has room for.
const FLOOD: usize = 2_000;

/// Requests of the flood before each one of the clients.
const FLOOD_STEP: usize = 50;

/// Requests of the flood at a time.
const CONCURRENCY: usize = 8;

/// A year: a window that rolls over in the middle of a run admits twice.
fn sections(issuer: &Issuer) -> anyhow::Result<String> {
    let keys = issuer.keys()?;
    Ok(format!(
        "counter_store: {{max_counters: 1000}}
providers:
  corp: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{inline: '{keys}'}}}}}}
limits:
  plan: {{by: [client], limit: {PLAN}, window: 365d}}
  per-host: {{by: [host], limit: 1, window: 365d}}
routes:
  - {{id: open, match: {{path: /open}}, auth: none, limits: [per-host], direct_response: {{status: 200}}}}
  - {{id: paid, match: {{path: /paid}}, auth: corp, limits: [plan], direct_response: {{status: 200}}}}
"
    ))
}

/// Requests the open route with new hosts; returns how many were refused by the full ledger.
async fn flood(edge: SocketAddr, hosts: Range<usize>) -> anyhow::Result<usize> {
    let mut clients = JoinSet::new();
    for client in 0..CONCURRENCY {
        let hosts = hosts.clone().skip(client).step_by(CONCURRENCY);
        clients.spawn(async move {
            let mut refused = 0;
            for host in hosts {
                let host = format!("h{host}.example");
                let response = http::get(edge, "/open", &[("host", &host)]).await?;
                ensure!(matches!(response.status.as_u16(), 200 | 503), "{response:?}");
                refused += usize::from(response.status == 503);
            }
            anyhow::Ok(refused)
        });
    }
    let all = clients.join_all().await.into_iter();
    Ok(all.collect::<anyhow::Result<Vec<_>>>()?.into_iter().sum())
}

#[tokio::test]
async fn host_flood_spares_paying_clients() -> anyhow::Result<()> {
    let issuer = Issuer::new("shares")?;
    let node = Tollgate::builder().edge("").sections(&sections(&issuer)?).start().await?;
    let edge = node.edge_addr()?;
    let shop = [("host", "shop.example")];
    let first = http::get(edge, "/open", &shop).await?;
    ensure!(first.status == 200, "{first:?}");
    let refused = flood(edge, 0..FLOOD).await?;
    ensure!(refused == 0, "{refused} newcomers are locked out");
    let status = node.run_json(&["status"])?;
    ensure!(status["ledger"]["evicted_over_limit"].as_u64() > Some(500), "not full: {status}");
    // Nor does the flood open a limit that was spent.
    let again = http::get(edge, "/open", &shop).await?;
    ensure!(again.status == 429, "{again:?}");
    let tokens = ["ann", "bob", "cid"].map(|user| issuer.token(user, &json!({})));
    let mut hosts = FLOOD;
    for spent in 1..=PLAN + 1 {
        for token in &tokens {
            let token = token.as_ref().ok().context("no token")?;
            flood(edge, hosts..hosts + FLOOD_STEP).await?;
            hosts += FLOOD_STEP;
            let bearer = format!("Bearer {token}");
            let response = http::get(edge, "/paid", &[("authorization", &bearer)]).await?;
            let left = PLAN.saturating_sub(spent).to_string();
            let status = if spent <= PLAN { 200 } else { 429 };
            ensure!(response.status == status, "{spent}: {response:?}");
            ensure!(
                response.header("x-ratelimit-remaining") == Some(&*left),
                "{spent}: {response:?}"
            );
        }
    }
    Ok(())
}
