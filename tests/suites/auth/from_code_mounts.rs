//! A request from code whose application has removed a prefix from its path.

use anyhow::ensure;
use serde_json::{Value, json};

use super::from_code::Fixture;

const SECTIONS: &str = r#"
providers:
  keys: {api_key: {}}
limits:
  plan: {by: [client], limit: 100, window: year, metered: true}
  other: {by: [client], limit: 100, window: year, metered: true}
  slots: {by: [client], concurrent: 1}
  items: {by: ["path:id"], limit: 100, window: 365d}
  areas: {by: ["cel:request.path.startsWith('/pro/') ? 'pro' : 'free'"], limit: 100, window: never}
authorization: {path_suffixes: false}
routes:
  - {id: area, match: {path: /area}, auth: keys, limits: [areas]}
  - {id: priced, match: {path: /priced}, auth: keys, limits: [{name: plan, cost: "response.status * (request.path.startsWith('/pro/') ? 10 : 1)", reserve: 1}]}
  - {id: admin, match: {path: /admin/*}, auth: keys, allow: "identity.client == 'root'"}
  - {id: staff, match: {path: /v1/staff/*}, auth: keys, allow: "identity.client == 'root'"}
  - {id: v2, match: {path: /v2/*}, auth: keys, limits: [plan]}
  - {id: search, match: {path: /search}, auth: keys, limits: [{name: plan, cost: 10}]}
  - {id: export, match: {path: /export}, auth: keys, limits: [other]}
  - {id: chat, match: {path: /chat}, auth: keys, limits: [plan, slots]}
  - {id: free, match: {path: /free}, auth: none}
  - {id: status, match: {path: /v1/status}, auth: keys}
  - {id: item, match: {path: "/items/{id}"}, auth: keys, limits: [items]}
  - {id: rest, match: {path: /*}, auth: keys, limits: [plan], allow: "!request.path.startsWith('/old/')"}
"#;

fn call(path: &str, other_path: &str) -> Value {
    json!({"method": "GET", "host": "a", "ip": "192.0.2.1", "can_hold": true,
        "path": path, "other_path": other_path})
}

#[tokio::test]
async fn mount_hides_no_guard() -> anyhow::Result<()> {
    let it = Fixture::start_with(SECTIONS).await?;
    for (route, path, other_path, reason) in [
        ("", "/en/admin/users", "/admin/users", "policy"),
        ("", "/en/Admin/users?a", "/Admin/users?a", "policy"),
        ("", "/en/%61dmin/users", "/%61dmin/users", "policy"),
        ("", "/staff/ann", "/v1/staff/ann", "policy"),
        ("", "/ann", "/v1/Staff/ann", "policy"),
        ("", "/ann", "/old/ann", "policy"),
        ("rest", "/ann", "/old/ann", "policy"),
        ("", "/free", "*", "ambiguous_route"),
        ("rest", "/ann", "*", "ambiguous_route"),
        ("priced", "/priced", "*", "ambiguous_route"),
        ("priced", "/priced", "/pro/priced", "ambiguous_route"),
        ("area", "/area", "*", "ambiguous_route"),
        ("", "/en/export", "/export", "ambiguous_route"),
        ("", "/status", "/v1/status", "ambiguous_route"),
        ("", "/en/chat", "/chat", "ambiguous_route"),
        ("", "/ann", "/a/../v1/staff/ann", "not_canonical"),
    ] {
        let response = it.authorize(route, call(path, other_path)).await?;
        ensure!(response["reason"] == reason, "{path} and {other_path}: {response}");
    }
    ensure!(it.post("", &call("/free", "/v2/free")).await?["response"]["status"] == 401);
    it.expect_bill(0)
}

#[tokio::test]
async fn mounted_request_has_one_bill() -> anyhow::Result<()> {
    let (it, mut billed) = (Fixture::start_with(SECTIONS).await?, 0);
    for (route, path, other_path, cost) in [
        ("", "/en/hello", "/hello", 1),
        ("", "/hello", "/en/hello", 1),
        ("", "/en/search", "/search", 10),
        ("", "/en/free", "/free", 1),
        ("", "/hello", "/v2/hello", 1),
        ("", "/search", "/v2/search", 10),
        ("", "/free", "/v2/free", 1),
        ("", "/en/old/ann", "/old/ann", 1),
        ("", "/v2/admin/users", "/admin/users", 1),
        ("item", "/items/7", "/en/items/7", 0),
        ("search", "/search", "*", 10),
    ] {
        let response = it.authorize(route, call(path, other_path)).await?;
        ensure!(response["verdict"] == "allowed", "{path} and {other_path}: {response}");
        billed += cost;
        it.expect_bill(billed)?;
    }
    Ok(())
}
