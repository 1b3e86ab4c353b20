//! An operator looks after customers in the dashboard. `tests/browser/customers.cjs` has the steps.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::dashboard::Browser;

/// A client's name that would run as HTML, and that must be encoded in a path.
const HOSTILE: &str = "<img src=x onerror=1>/é";

/// The window is a year, so that it hardly ever ends during the test.
const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  yearly: {by: [client], limit: 2, window: year, time_zone: Europe/Berlin, metered: true}
  tokens: {by: [client], limit: 0, window: never, status: 402}
tiers: {free: {}, pro: {yearly: 1000}}
routes:
  - {id: orders, match: {path: /orders}, auth: keys, limits: [yearly], upstream: shop}
  - {id: chat, match: {path: /chat}, auth: keys, limits: [tokens], upstream: shop}
  - {id: reports, match: {path: /reports}, auth: keys, scopes: ['reports:read'], upstream: shop}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask interop` runs it"]
async fn operator_upgrades_limited_customer() -> anyhow::Result<()> {
    let name = "admin::dashboard_customers::operator_upgrades_limited_customer";
    let Some(browser) = Browser::or_skip(name) else { return Ok(()) };
    let shop = Upstream::start().await?;
    let upstreams = format!("upstreams: {{shop: {{endpoints: ['{}']}}}}", shop.address());
    let node = Tollgate::builder().node("data_dir: data").edge("");
    let node = node.sections(SECTIONS).sections(&upstreams).start().await?;
    node.run_json(&["clients", "create", "acme", "--tier", "free", "--label", "account=cus_1042"])?;
    node.run_json(&["clients", "create", "acme-labs"])?;
    let create_key = |client: &str| {
        let more = ["--label", "env=ci", "--allow-from", "127.0.0.0/8"];
        node.run_json(&[&["keys", "create", "--client", client][..], &more].concat())
    };
    let scenario = json!({
        "link": node.run_json(&["dashboard", "--role", "operator"])?["url"],
        "viewerLink": node.run_json(&["dashboard"])?["url"],
        "edge": node.edge_addr()?,
        "key": create_key("acme")?["key"],
        "hostile": {"name": HOSTILE, "key": create_key(HOSTILE)?["key"]},
    });
    browser.run("customers.cjs", &scenario).await?;

    let acme = node.run_json(&["clients", "show", "acme"])?;
    ensure!(acme["tier"] == "pro" && acme["labels"] == json!({"region": "eu"}), "{acme}");
    Ok(())
}

const PLANS: &str = "providers: {keys: {api_key: {}}}
limits:
  yearly: {by: [client], limit: 2, window: year, metered: true, thresholds: [50%, 1]}
  tokens: {by: [client], limit: 0, window: never}
  brief: {by: [client], limit: 100, window: 1s, metered: true, rollover: 40}
  models: {by: [client, 'query:model'], limit: 50, window: year, metered: true, max_values: 1}
  logins: {by: [client], limit: 1, window: 365d, penalty: {min: 1h}}
  streams: {by: [client], concurrent: 8, wait: 2s}
routes:
  - {id: login, match: {path: /login}, auth: keys, limits: [logins], direct_response: {body: ok}}
  - {id: chat, auth: keys, limits: [{name: yearly, else: tokens}, brief, models, streams], direct_response: {body: ok}}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask interop` runs it"]
async fn client_page_shows_the_whole_plan() -> anyhow::Result<()> {
    let name = "admin::dashboard_customers::client_page_shows_the_whole_plan";
    let Some(browser) = Browser::or_skip(name) else { return Ok(()) };
    let node = Tollgate::builder().node("data_dir: data").edge("").sections(PLANS).start().await?;
    node.run_json(&["clients", "create", "acme"])?;
    let scenario = json!({
        "link": node.run_json(&["dashboard", "--role", "operator"])?["url"],
        "edge": node.edge_addr()?,
        "key": node.run_json(&["keys", "create", "--client", "acme"])?["key"],
    });
    browser.run("plans.cjs", &scenario).await
}
