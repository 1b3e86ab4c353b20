//! The edge's trace context and sampling, and the semantic conventions for its spans.

use anyhow::ensure;
use bytes::Bytes;
use tollgate_tests::http;
use tollgate_tests::otlp::{Receiver, Span};
use tollgate_tests::upstream::Upstream;

use super::{CLIENT_SPAN, SECRET, TRACE, node, spans};

fn sections(upstream: &Upstream) -> String {
    format!(
        "routes:
  - {{id: item, match: {{path: '/items/:id'}}, auth: none, upstream: {{service: shop}}}}
  - id: page
    match: {{path: /page}}
    auth: none
    compose: {{requests: [{{name: a, service: shop, path: /a}}, {{name: b, service: shop, path: /b}}]}}
upstreams: {{shop: {{endpoints: ['{}']}}}}
",
        upstream.address()
    )
}

fn check_attributes(span: &Span, expected: &[(&str, &str)]) -> anyhow::Result<()> {
    for (key, value) in expected {
        ensure!(span.get(key) == *value, "{key} is not {value:?}: {span:#?}");
    }
    Ok(())
}

#[tokio::test]
async fn spans_follow_the_http_conventions() -> anyhow::Result<()> {
    let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
    let node = node(&receiver, "grpc")
        .edge("trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for");
    let node = node.sections(&sections(&upstream)).start().await?;
    let (edge, headers) = (node.edge_addr()?, [("x-forwarded-proto", "https")]);
    http::get(edge, &format!("/items/1?key={SECRET}"), &headers).await?;
    let server = spans(&receiver, 1, |span| span.name == "GET /items/:id").await?.remove(0);
    let port = edge.port().to_string();
    check_attributes(
        &server,
        &[
            ("http.route", "/items/:id"),
            ("url.scheme", "https"),
            ("url.path", "/items/1"),
            ("url.query", "key=REDACTED"),
            ("server.address", "127.0.0.1"),
            ("server.port", &port),
            ("http.request.method_original", ""),
            ("error.type", ""),
        ],
    )?;
    let client = spans(&receiver, 1, |span| span.name == "GET shop").await?.remove(0);
    let url = format!("http://{}/items/1?key=REDACTED", upstream.address());
    check_attributes(&client, &[("url.full", &url), ("http.request.resend_count", "")])?;

    upstream.fail(100, 500);
    http::send(edge, "PURGE".parse()?, "/items/1", &[], Bytes::new()).await?;
    for span in spans(&receiver, 2, |span| span.name.starts_with("HTTP ")).await? {
        let method = [("http.request.method", "_OTHER"), ("http.request.method_original", "PURGE")];
        check_attributes(&span, &method)?;
        ensure!(span.is_error && span.get("error.type") == "500", "{span:?}");
    }

    http::get(edge, "/other", &[]).await?;
    let unrouted = spans(&receiver, 1, |span| span.name == "GET").await?.remove(0);
    check_attributes(&unrouted, &[("url.scheme", "http"), ("http.route", ""), ("error.type", "")])
}

#[tokio::test]
async fn flags_and_state_reach_every_leg() -> anyhow::Result<()> {
    let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
    upstream.set_body("{}");
    let node = node(&receiver, "grpc").edge("").sections(&sections(&upstream)).start().await?;
    // A later version, with an undefined flag. The client cannot opt out by its sampled flag.
    let parent = format!("cc-{TRACE}-{CLIENT_SPAN}-82-later");
    let headers = [("traceparent", &*parent), ("tracestate", "ot=th:c ,"), ("tracestate", "b=2")];
    http::get(node.edge_addr()?, "/page", &headers).await?;
    let all = spans(&receiver, 4, |span| span.trace_id == TRACE).await?;
    for span in &all {
        let flags = if span.parent_id == CLIENT_SPAN { 0x303 } else { 0x103 };
        ensure!((span.flags, &*span.state) == (flags, "ot=th:c,b=2"), "{span:?}");
    }
    let sent = upstream.take_last()?.headers;
    let is_parent = |span: &Span| sent["traceparent"] == format!("00-{TRACE}-{}-03", span.id);
    ensure!(all.iter().any(is_parent) && sent["tracestate"] == "ot=th:c,b=2", "{sent:?}");

    for (parent, state, is_continued) in [(&*parent, "a=1,B=2", true), ("00-1-2-01", "a=1", false)]
    {
        let headers = [("traceparent", parent), ("tracestate", state)];
        http::get(node.edge_addr()?, "/items/1", &headers).await?;
        let sent = upstream.take_last()?.headers;
        ensure!(sent["traceparent"].to_str()?.contains(TRACE) == is_continued, "{sent:?}");
        ensure!(!sent.contains_key("tracestate"), "{sent:?}");
    }
    Ok(())
}

#[tokio::test]
async fn only_trusted_flags_start_traces() -> anyhow::Result<()> {
    for (edge, trusts_clients, is_sampled) in [
        ("", "", false),
        ("trusted_proxies: [127.0.0.1], client_address_from: x_forwarded_for", "", true),
        ("", "true", true),
    ] {
        let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
        let node = node(&receiver, "grpc").env("OTEL_TRACES_SAMPLER", "parentbased_always_off");
        let node = node.env("TOLLGATE_TRUST_CLIENT_SAMPLING", trusts_clients).edge(edge);
        let mut node = node.sections(&sections(&upstream)).start().await?;
        let parent = format!("00-{TRACE}-{CLIENT_SPAN}-01");
        http::get(node.edge_addr()?, "/items/1", &[("traceparent", &parent)]).await?;
        let sent = upstream.take_last()?.headers["traceparent"].to_str()?.to_owned();
        ensure!(sent.contains(TRACE) && sent.ends_with("-01") == is_sampled, "{sent}");
        node.stop().await?;
        spans(&receiver, if is_sampled { 3 } else { 0 }, |_| true).await?;
    }
    Ok(())
}
