//! The agent's HTTP listener words the JSON API's errors as a node does.

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::agent::Agent;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;

const SECTIONS: &str = "limits: {plan: {by: [client], limit: 2, window: 365d}}";

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

async fn start() -> anyhow::Result<(Tollgate, Agent)> {
    let node =
        Tollgate::builder().decide("permissions: [agent]").sections(SECTIONS).start().await?;
    let keys = ", http: {address: '127.0.0.1:0'}";
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], keys, SECTIONS).await?;
    Ok((node, agent))
}

#[tokio::test]
async fn agent_answers_json_like_node() -> anyhow::Result<()> {
    let (node, agent) = start().await?;
    let (node_http, agent_http) = (node.http_addr(), agent.address("http")?);
    let subject = json!({"limit": {"name": "plan", "values": {"client": "acme"}}});
    let check = json!({"subject": subject});
    for (address, status) in [(agent_http, 200), (node_http, 200), (agent_http, 429)] {
        let response = http::post(address, "/v1/check", &JSON, check.to_string()).await?;
        ensure!(response.status == status, "{response:?}");
    }
    // The agent relays these calls, and the node refuses them.
    for (path, body) in [
        ("/v1/check", json!({"subject": {"limit": {"name": "unknown"}}})),
        ("/v1/peek", json!({"subject": {"limit": {"name": "plan"}}})),
        ("/v1/reserve", json!({"subject": subject, "hold_for_seconds": 1e8})),
        ("/v1/extend", json!({"reservation": "0123456789abcdef".repeat(2)})),
        ("/v1/cancel", json!({"reservation": "0123456789abcdef".repeat(2)})),
        ("/v1/refund", check),
    ] {
        let expected = http::post(node_http, path, &JSON, body.to_string()).await?;
        let found = http::post(agent_http, path, &JSON, body.to_string()).await?;
        let [expected, found] = [&expected, &found].map(|it| {
            // The node names the listener that it was called on.
            (
                it.status,
                it.header("www-authenticate"),
                it.text().replace("listeners.grpc", "listeners.http"),
            )
        });
        ensure!(found == expected && found.0.is_client_error(), "{found:?}, not {expected:?}");
    }
    Ok(())
}
