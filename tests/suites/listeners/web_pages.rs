//! Requests that a web page makes a browser on the node's machine send.

use anyhow::ensure;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

use super::closed::create_token;

const SECTIONS: &str = "limits: {plan: {limit: 100, window: 365d}}
routes: [{id: all, auth: none, limits: [plan]}]
";
const CHECK: &str = r#"{"subject": {"limit": {"name": "plan"}}}"#;
const ORIGIN: (&str, &str) = ("origin", "https://site.example");
const KEEP_ALIVE: (&str, &str) = ("connection", "keep-alive");
const REBOUND: (&str, &str) = ("host", "site.example:8080");

#[tokio::test]
async fn pages_spend_and_read_nothing() -> anyhow::Result<()> {
    let node = Tollgate::builder().http("forward_auth: {proxies: [127.0.0.1]}");
    let node = node.sections(SECTIONS).start().await?;
    let at = node.http_addr();
    for path in ["/json", "/v1/check", "/auth/envoy/a"] {
        let headers = [ORIGIN, ("authorization", "Bearer guess")];
        ensure!(http::post(at, path, &headers, CHECK).await?.status == 403, "{path}");
    }
    ensure!(http::get(at, "/auth/envoy/a", &[KEEP_ALIVE]).await?.status == 403);
    let described =
        [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", "/")];
    for (own, status) in [([REBOUND, KEEP_ALIVE], 403), ([REBOUND, ORIGIN], 200)] {
        let response = http::get(at, "/auth/forward", &[&described[..], &own].concat()).await?;
        ensure!(response.status == status, "{own:?}: {response:?}");
    }
    for (headers, status) in [(&[REBOUND, KEEP_ALIVE][..], 403), (&[REBOUND], 200)] {
        ensure!(http::get(node.admin_addr(), "/metrics", headers).await?.status == status);
    }

    let token = format!("Bearer {}", create_token(&node, "caller")?.text);
    let response = http::post(at, "/v1/check", &[ORIGIN, ("authorization", &token)], CHECK).await?;
    ensure!(response.text().contains(r#""remaining":98"#), "{response:?}");
    Ok(())
}
