//! The statuses that are retried, and those that count for a circuit breaker.

use ::http::Method;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use super::compression::headers;

/// A node whose only upstream has one endpoint and these keys.
async fn start(keys: &str) -> anyhow::Result<(Tollgate, Upstream)> {
    let api = Upstream::start().await?;
    let sections = format!(
        "upstreams: {{api: {{endpoints: ['{}'], {keys}}}}}\nroutes: [{{id: api, auth: none, upstream: api}}]",
        api.address()
    );
    Ok((Tollgate::builder().edge("").sections(&sections).start().await?, api))
}

#[tokio::test]
async fn listed_statuses_are_retried_at_one_endpoint() -> anyhow::Result<()> {
    for (keys, method, status, retry_after, attempts) in [
        ("retries: 2", Method::GET, 503, "0", 1),
        ("retry_on: [409, 5xx]", Method::GET, 500, "0", 3),
        ("retry_on: [409, 5xx]", Method::PUT, 409, "0", 3),
        ("retry_on: [409]", Method::GET, 503, "0", 1),
        ("retry_on: [429]", Method::GET, 429, "60", 1),
        ("retry_on: [5xx]", Method::POST, 503, "0", 1),
        ("retry_on: [non_idempotent]", Method::POST, 503, "0", 3),
        ("retry_on: [5xx, non_idempotent], retries: 1", Method::POST, 503, "0", 2),
    ] {
        let (node, api) = start(keys).await?;
        api.fail(100, status);
        api.set_headers(headers(&[("retry-after", retry_after)]));
        let response = http::send(node.edge_addr()?, method, "/", &[], "body".into()).await?;
        assert_eq!((response.status.as_u16(), api.received()), (status, attempts), "{keys}");
        assert_eq!(api.take_last_with_body()?.1, "body");
    }
    Ok(())
}

#[tokio::test]
async fn listed_grpc_codes_are_retried() -> anyhow::Result<()> {
    let grpc = ("content-type", "application/grpc");
    for (code, attempts) in [("14", 3), ("5", 1)] {
        let (node, api) = start("retry_on: [unavailable]").await?;
        api.set_headers(headers(&[grpc, ("grpc-status", code)]));
        api.set_body("");
        let response = http::post(node.edge_addr()?, "/a.B/C", &[grpc], "call").await?;
        assert_eq!((response.header("grpc-status"), api.received()), (Some(code), attempts));
    }
    Ok(())
}

#[tokio::test]
async fn only_listed_statuses_open_a_breaker() -> anyhow::Result<()> {
    let keys = "circuit_breaker: {consecutive_failures: 3, open_time: 5m, failure_statuses: [429]}";
    let (node, api) = start(keys).await?;
    for (status, received) in [(503, 10), (429, 13)] {
        api.fail(100, status);
        for _ in 0..10 {
            http::get(node.edge_addr()?, "/", &[]).await?;
        }
        assert_eq!(api.received(), received, "{status}");
    }
    Ok(())
}
