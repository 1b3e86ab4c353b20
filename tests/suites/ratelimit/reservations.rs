//! Anonymous reservations: bounded per address and released by operators.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use ::http::Method;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::cluster::Cluster;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;

/// Ten reservations for each address.
const SECTIONS: &str = "
counter_store: {max_reservations: 1000, anonymous_reservations_percent: 1}
limits:
  hundred: { by: [user], limit: 100, window: 365d }
";

const ONE: Ipv4Addr = Ipv4Addr::LOCALHOST;
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The longest wait from what one node of a cluster did until all know it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Calls the decision API from an address of this machine.
async fn post_from(
    from: Ipv4Addr,
    at: SocketAddr,
    path: &str,
    token: Option<&str>,
    body: Value,
) -> anyhow::Result<(u16, Value)> {
    let stream = http::connect_from(from, at).await?;
    let token = token.map(|token| format!("Bearer {token}"));
    let headers: Vec<_> = token.iter().map(|token| ("authorization", token.as_str())).collect();
    let body = body.to_string().into();
    let response = http::send_over(stream, at, Method::POST, path, &headers, body).await?;
    Ok((response.status.as_u16(), serde_json::from_slice(&response.body)?))
}

fn hits_body(user: &str, hits: u64) -> Value {
    let subject = json!({ "limit": { "name": "hundred", "values": { "user": user } } });
    json!({ "subject": subject, "hits": hits })
}

/// Whether there is anything left for a user.
async fn passes(at: SocketAddr, user: &str) -> anyhow::Result<bool> {
    let (status, response) = post_from(OTHER, at, "/v1/check", None, hits_body(user, 1)).await?;
    ensure!(matches!(status, 200 | 429), "{response}");
    Ok(status == 200)
}

/// Expects the per-address bound to apply, except with the valid `token`.
async fn expect_bounded(at: SocketAddr, token: &str) -> anyhow::Result<()> {
    let reserve =
        async |from, token| post_from(from, at, "/v1/reserve", token, hits_body("ann", 1)).await;
    let (_, first) = reserve(ONE, None).await?;
    for _ in 1..10 {
        let (status, response) = reserve(ONE, None).await?;
        ensure!(status == 200, "{response}");
    }
    let (status, refused) = reserve(ONE, None).await?;
    ensure!(status == 429 && refused["error"] == "address_full", "{status} {refused}");
    let message = refused["message"].as_str().unwrap_or_default();
    ensure!(message.contains("counter_store.anonymous_reservations_percent"), "{refused}");
    ensure!(reserve(ONE, Some("wrong")).await?.0 == 429, "a wrong token is nobody's");
    for (from, token) in [(OTHER, None), (ONE, Some(token))] {
        let (status, response) = reserve(from, token).await?;
        ensure!(status == 200, "{from} {response}");
    }
    let cancel = json!({ "reservation": first["reservation"] });
    ensure!(post_from(ONE, at, "/v1/cancel", None, cancel).await?.0 == 200);
    ensure!(reserve(ONE, None).await?.0 == 200, "there is room for one again");
    Ok(())
}

/// A customer whose whole quota is held at one node, and released at another, through `operator`.
async fn expect_released(
    [held_at, checked_at]: [SocketAddr; 2],
    operator: impl Fn(&[&str]) -> anyhow::Result<Value>,
) -> anyhow::Result<()> {
    let mut all = hits_body("bob", 100);
    all["hold_for_seconds"] = 3_600.into();
    let (status, reserved) = post_from(ONE, held_at, "/v1/reserve", None, all).await?;
    ensure!(status == 200 && reserved["ends_after_seconds"] == 3_600.0, "{reserved}");
    ensure!(!passes(checked_at, "bob").await?, "all of it is held");
    let id = reserved["reservation"].as_str().context("no reservation")?;
    let row = wait::until("the reservation to be listed", PROPAGATION_TIMEOUT, async || {
        match operator(&["reservations", "list", "user=bob"]) {
            Ok(found) if found["reservations"][0]["id"].is_string() => {
                Probe::Ready(found["reservations"][0].clone())
            }
            other => Probe::NotYet(format!("{other:?}")),
        }
    });
    let row = row.await?;
    ensure!(row["holds"][0]["hits"] == 100, "{row}");
    for (path, body) in [
        ("/v1/commit", json!({"reservation": row["id"], "hits": 0})),
        ("/v1/cancel", json!({"reservation": row["id"]})),
    ] {
        let (status, response) = post_from(OTHER, held_at, path, None, body).await?;
        ensure!(status == 404, "{path}: {response}");
    }
    let displayed = operator(&["reservations", "release", id, "--dry-run"])?;
    ensure!(displayed["dry_run"] == true && displayed["released"][0]["id"] == id, "{displayed}");
    ensure!(!passes(checked_at, "bob").await?, "a dry run released it");
    let released = operator(&["reservations", "release", id, "--yes"])?;
    ensure!(released["released"][0]["id"] == id, "{released}");
    ensure!(passes(checked_at, "bob").await?, "it is free at once");
    let commit = json!({ "reservation": id, "hits": 100 });
    ensure!(post_from(ONE, held_at, "/v1/commit", None, commit).await?.0 == 404);
    Ok(())
}

const TOKEN: [&str; 6] = ["admin", "token", "create", "--name", "t", "--role=viewer"];

#[tokio::test]
async fn full_address_blocks_nobody_else() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let created = node.run_json(&TOKEN)?;
    expect_bounded(node.http_addr(), created["token"].as_str().context("no token")?).await?;
    node.wait_events("anonymous_reservation_refused", 1).await?;
    let metrics = node.admin_get("/metrics").await?;
    let refused = "tollgate_decision_errors_total{api=\"native\",reason=\"address_full\"} 2";
    ensure!(metrics.text().contains(refused), "{}", metrics.text());
    Ok(())
}

/// More than a node releases in one call.
#[tokio::test]
async fn one_command_releases_all_that_fit() -> anyhow::Result<()> {
    let limits = "limits:\n  hundred: { by: [user], limit: 2000, window: 365d }\n";
    let node = Tollgate::builder().sections(limits).start().await?;
    for _ in 0..1_001 {
        let (status, response) =
            post_from(ONE, node.http_addr(), "/v1/reserve", None, hits_body("bob", 1)).await?;
        ensure!(status == 200, "{response}");
    }
    let of_bob = ["reservations", "release", "--contains", "user=bob"];
    let displayed = node.run_json(&[&of_bob[..], &["--dry-run"]].concat())?;
    ensure!(displayed["more"] == true, "one call was enough");
    let released = node.run_json(&[&of_bob[..], &["--yes"]].concat())?;
    let count = released["released"].as_array().map_or(0, Vec::len);
    ensure!(count == 1_001 && released.get("more").is_none(), "{count}");
    let left = node.run_json(&["reservations", "list"])?;
    ensure!(left["reservations"] == json!([]), "{left}");
    Ok(())
}

#[tokio::test]
async fn released_reservation_frees_its_quota() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let at = node.http_addr();
    expect_released([at, at], |arguments| node.run_json(arguments)).await?;
    let audits = node.wait_events("audit", 1).await?;
    ensure!(audits[0]["action"] == "reservation_released", "{audits:?}");
    Ok(())
}

#[tokio::test]
async fn a_counter_reset_names_held_reservations() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let at = node.http_addr();
    ensure!(passes(at, "eve").await?);
    let (_, reserved) = post_from(ONE, at, "/v1/reserve", None, hits_body("eve", 99)).await?;
    let found = node.run_json(&["counters", "find", "eve"])?;
    let counter = &found["counters"][0];
    ensure!(counter["held"] == 99, "{found}");
    let alias = &counter["reservations"][0];
    ensure!(alias.is_string() && *alias != reserved["reservation"], "{found}");
    let key = counter["key"].as_str().context("no key")?;
    let reset = node.command_line()?.args(["counters", "reset", key, "--yes"]).output()?;
    let reset = String::from_utf8(reset.stdout)?;
    let next = format!("tollgate reservations release --key {key}");
    ensure!(reset.replace('\n', " ").contains(&next), "{reset}");
    // One hit is not held; it makes the counter that the next reset is about.
    ensure!(passes(at, "eve").await? && !passes(at, "eve").await?);
    let reset = node.run_json(&["counters", "reset", key, "--release", "--yes"])?;
    ensure!(reset["released"][0]["id"] == *alias, "{reset}");
    let (status, response) = post_from(ONE, at, "/v1/reserve", None, hits_body("eve", 100)).await?;
    ensure!(status == 200, "all of it is free: {response}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_bounds_addresses_and_releases_anywhere() -> anyhow::Result<()> {
    let cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let [a, b, c] = cluster.nodes() else { anyhow::bail!("three nodes") };
    let created = a.run_json(&TOKEN)?;
    let token = created["token"].as_str().context("no token")?;
    expect_bounded(a.addresses().http, token).await?;
    expect_released([b.addresses().http, c.addresses().http], |arguments| c.run_json(arguments))
        .await
}

#[tokio::test]
async fn anonymous_extensions_are_bounded() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).start().await?;
    let client = Client::builder().endpoint(format!("http://{}", node.decide_addr()));
    let client = client.timeout(PROPAGATION_TIMEOUT).build()?;
    let (check, hour) = (Check::limit("hundred").value("user", "ann"), Duration::from_secs(3_600));
    let (first, second) = (client.reserve(&check).await?, client.reserve(&check).await?);
    // An hour counts as six reservations.
    ensure!(first.extend(hour).await? == hour);
    ensure!(second.extend(hour).await.is_err_and(|error| error.word() == "address_full"));
    let id = second.ticket().context("no ticket")?.id();
    let extend = |body| post_from(ONE, node.http_addr(), "/v1/extend", None, body);
    ensure!(extend(json!({ "reservation": id, "hold_for_seconds": 3_600 })).await?.0 == 429);
    ensure!(extend(json!({ "reservation": id })).await?.1["ends_after_seconds"] == 25.0);
    Ok(())
}

#[tokio::test]
async fn json_reports_slots_and_large_limits() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(SECTIONS).http("permissions: [inline_limits]");
    let node = node.start().await?;
    let reserve = async |inline: Value| {
        let body = json!({ "subject": { "inline": inline } }).to_string();
        let response = http::post(node.http_addr(), "/v1/reserve", &[], body).await?;
        let body: Value = serde_json::from_slice(&response.body)?;
        let policy = response.headers.get("ratelimit-policy").cloned();
        anyhow::Ok((body["decision"]["statuses"][0].clone(), policy))
    };
    let (status, policy) =
        reserve(json!({ "name": "a", "limit": 2, "algorithm": "concurrent" })).await?;
    ensure!(status["limit"]["algorithm"] == "concurrent" && policy.is_none(), "{status}");
    ensure!(status["remaining"] == 1 && status.get("remaining_64").is_none(), "{status}");
    let large = 5_000_000_000_u64;
    let inline = json!({ "name": "a", "limit": u32::MAX, "limit_64": large, "window_seconds": 60 });
    let (status, policy) = reserve(inline).await?;
    ensure!(status["remaining"] == u32::MAX && status["remaining_64"] == large - 1, "{status}");
    ensure!(policy.context("no policy")? == r#""a";q=5000000000;w=60"#);
    Ok(())
}
