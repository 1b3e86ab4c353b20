//! Spans and metrics of real nodes, edges and Envoy at an OTLP receiver, which may also fail.

mod collector;
mod context;
mod delivery;

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tollgate_tests::certificates::TestCa;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, request_header};
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::otlp::metrics::metric::Data;
use tollgate_tests::otlp::metrics::number_data_point::Value;
use tollgate_tests::otlp::{Received, Receiver, Span, attributes};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Builder, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::{binary, http, rls};

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const LIMITS: &str = "domain: api\ndescriptors: [{key: user, detailed_metric: true, rate_limit: {unit: year, requests_per_unit: 1}}]";

/// Stands in descriptors, headers and queries, and must stand in no span.
const SECRET: &str = "hunter2";

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CLIENT_SPAN: &str = "00f067aa0ba902b7";
const PROTOCOLS: [&str; 2] = ["http/protobuf", "grpc"];

/// A node that exports at once.
fn node(receiver: &Receiver, protocol: &str) -> Builder {
    Tollgate::builder()
        .limits("api.yaml", LIMITS)
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("http://{}", receiver.address()))
        .env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
        .env("OTEL_BSP_SCHEDULE_DELAY", "10")
}

async fn decide(node: &Tollgate, calls: usize) -> anyhow::Result<()> {
    let mut client = node.rls().await?;
    for _ in 0..calls {
        client.should_rate_limit(rls::request("api", &[("user", SECRET)])).await?;
    }
    Ok(())
}

/// The spans for which `is_wanted` holds, once there are so many.
async fn spans(
    receiver: &Receiver,
    count: usize,
    is_wanted: impl Fn(&Span) -> bool,
) -> anyhow::Result<Vec<Span>> {
    let find = |received: &Received| {
        let found: Vec<_> = received.spans.iter().filter(|span| is_wanted(span)).cloned().collect();
        (found.len() >= count).then_some(found)
    };
    let mut found = receiver.wait(&format!("{count} spans"), find).await?;
    found.sort_by_key(|span| span.time[0]);
    ensure!(found.len() == count, "{found:#?}");
    Ok(found)
}

#[tokio::test]
async fn envoys_call_is_the_parent() -> anyhow::Result<()> {
    let Some(binary) = envoy::binary_or_skip("telemetry::otlp::envoys_call_is_the_parent")? else {
        return Ok(());
    };
    let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
    let node = node(&receiver, "grpc").sections("routes: [{id: all, auth: none}]").start().await?;
    let route = Route::new("/").descriptor(&[request_header("x-user", "user")]);
    let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "api");
    let bootstrap = Bootstrap { collector: Some(receiver.address()), ..bootstrap };
    let bootstrap = bootstrap.with_timeout(std::time::Duration::from_secs(5));
    let envoy =
        Envoy::start(&binary, &bootstrap.ext_authz(ExtAuthz::default()).route(route)).await?;
    for status in [200, 429] {
        ensure!(envoy.get("/", &[("x-user", SECRET)]).await?.status == status);
    }
    let ours = spans(&receiver, 4, |span| span.get("service.name") == "tollgate").await?;
    let seen = ours.iter().map(|span| {
        ["tollgate.api", "tollgate.verdict", "tollgate.limit", "tollgate.route"]
            .map(|key| span.get(key))
    });
    let authorized = ["ext_authz", "allow", "", "all"];
    let expected =
        [authorized, ["rls", "allow", "api.user", ""], authorized, ["rls", "deny", "api.user", ""]];
    ensure!(seen.eq(expected) && !format!("{ours:?}").contains(SECRET), "{ours:#?}");
    for span in &ours {
        let parent = spans(&receiver, 1, |other| other.id == span.parent_id).await?.remove(0);
        ensure!(
            parent.trace_id == span.trace_id && parent.get("service.name") == "envoy",
            "{parent:?}"
        );
        ensure!(parent.name.contains("egress") && !span.is_error, "{parent:?} {span:?}");
        ensure!(span.get("rpc.status_code") == "OK", "{span:?}");
    }
    Ok(())
}

fn edge_sections(servers: &str) -> String {
    format!(
        "authorization: {{allow_path_forms: [semicolon]}}
limits: {{plan: {{by: [ip], limit: 2, window: 1h, algorithm: sliding_window}}}}
routes: [{{id: orders, auth: none, limits: [plan], upstream: {{service: shop}}}}]
upstreams:
  shop: {{endpoints: [{servers}], load_balancing: round_robin}}
"
    )
}

#[tokio::test]
async fn edge_span_has_every_attempt() -> anyhow::Result<()> {
    let (receiver, upstream, gone) =
        (Receiver::start(None).await?, Upstream::start().await?, HeldPort::any()?);
    let sections = edge_sections(&format!("'{}', '{}'", gone.address()?, upstream.address()));
    let node = node(&receiver, "http/protobuf").edge("").sections(&sections).start().await?;
    let (edge, mut upstream_parents) = (node.edge_addr()?, Vec::new());
    let parent = format!("00-{TRACE}-{CLIENT_SPAN}-01");
    for status in [200, 200, 429] {
        let headers = [("traceparent", &*parent), ("authorization", SECRET)];
        ensure!(
            http::get(edge, &format!("/a;{SECRET}?key={SECRET}"), &headers).await?.status == status
        );
        upstream_parents
            .extend(upstream.take_last().ok().map(|head| head.headers["traceparent"].clone()));
    }
    let servers = spans(&receiver, 3, |span| span.name == "GET orders").await?;
    for (server, expected) in
        servers.iter().zip([["allow", "200"], ["allow", "200"], ["deny", "429"]])
    {
        ensure!((&*server.trace_id, &*server.parent_id) == (TRACE, CLIENT_SPAN), "{server:?}");
        ensure!(
            ["tollgate.verdict", "http.response.status_code"].map(|key| server.get(key))
                == expected
        );
        ensure!(
            server.get("tollgate.route") == "orders"
                && server.get("tollgate.limit").contains("plan")
        );
        spans(&receiver, 1, |span| {
            span.parent_id == server.id && span.name == "tollgate.authorize"
        })
        .await?;
    }
    let all = receiver.wait("all spans", |received| Some(received.spans.clone())).await?;
    ensure!(!format!("{all:?}").contains(SECRET), "{all:#?}");
    let (failed, answered): (Vec<_>, Vec<_>) =
        all.iter().filter(|span| span.name == "GET shop").partition(|span| span.is_error);
    let sent = answered.iter().map(|span| format!("00-{TRACE}-{}-01", span.id));
    ensure!(upstream_parents == sent.collect::<Vec<_>>(), "{upstream_parents:?} {answered:#?}");
    let failed = failed.first().context("no attempt went to the server that is gone")?;
    let retry =
        answered.iter().find(|span| span.parent_id == failed.parent_id).context("no retry")?;
    ensure!(
        failed.get("error.type") == "connect_failure"
            && retry.get("http.request.resend_count") == "1"
    );
    ensure!(
        failed.time[1] <= retry.time[0] && servers.iter().any(|span| span.id == retry.parent_id)
    );
    Ok(())
}

#[tokio::test]
async fn unsampled_request_passes_its_context_on() -> anyhow::Result<()> {
    let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
    let sections = edge_sections(&format!("'{}'", upstream.address()));
    let node = node(&receiver, "grpc").env("OTEL_TRACES_SAMPLER", "parentbased_always_off");
    let mut node = node.edge("").sections(&sections).start().await?;
    let parent = format!("00-{TRACE}-{CLIENT_SPAN}-00");
    for headers in [&[("traceparent", &*parent)][..], &[]] {
        http::get(node.edge_addr()?, "/", headers).await?;
        let sent = upstream.take_last()?.headers;
        ensure!(
            sent.get("traceparent").map(|it| it.as_bytes())
                == headers.first().map(|it| it.1.as_bytes())
        );
    }
    decide(&node, 1).await?;
    node.stop().await?;
    spans(&receiver, 0, |_| true).await.map(drop)
}

#[tokio::test]
async fn standalone_edge_and_node_share_trace() -> anyhow::Result<()> {
    let (receiver, upstream) = (Receiver::start(None).await?, Upstream::start().await?);
    let sections = edge_sections(&format!("'{}'", upstream.address()));
    // The node follows the edge's decision, although it would sample nothing itself.
    let node = node(&receiver, "grpc").env("OTEL_TRACES_SAMPLER", "parentbased_always_off");
    let node = node.sections(&sections).start().await?;
    let (dir, mut command) = (config_dir_with(node.decide_addr(), &sections)?, binary::command()?);
    command.args(["edge", "--config"]).arg(dir.path().join("edge.yaml"));
    command
        .env(ADMIN_SOCKET_VARIABLE, dir.path().join("admin.sock"))
        .env("OTEL_BSP_SCHEDULE_DELAY", "10");
    // As Envoy Gateway configures its rate limit service.
    command.env("TRACING_ENABLED", "true").env("TRACING_SERVICE_NAME", "front");
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", receiver.address()));
    let edge = StandaloneEdge::start_with(command).await?;
    ensure!(http::get(edge.address, "/", &[]).await?.status == 200);
    let [root, decision, attempt] = &spans(&receiver, 3, |_| true).await?[..] else {
        anyhow::bail!("three")
    };
    ensure!(root.parent_id.is_empty() && root.get("service.name") == "front", "{root:?}");
    ensure!(
        decision.parent_id == root.id && decision.get("tollgate.limit").contains("plan"),
        "{decision:?}"
    );
    ensure!(
        attempt.parent_id == root.id
            && upstream.take_last()?.headers["x-trace-id"] == root.trace_id
    );
    Ok(())
}

#[tokio::test]
async fn shutdown_flushes_both_signals_over_tls() -> anyhow::Result<()> {
    let (ca, dir) = (TestCa::new()?, tempfile::tempdir()?);
    let (issued, roots) = (ca.issue("localhost")?, dir.path().join("ca.pem"));
    std::fs::write(&roots, ca.pem())?;
    let chain = vec![CertificateDer::from_pem_slice(issued.cert.as_bytes())?];
    let provider = rustls::crypto::aws_lc_rs::default_provider().into();
    let tls = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth();
    let tls = Arc::new(
        tls.with_single_cert(chain, PrivateKeyDer::from_pem_slice(issued.key.as_bytes())?)?,
    );
    for protocol in PROTOCOLS {
        let receiver = Receiver::start(Some(Arc::clone(&tls).into())).await?;
        let node = node(&receiver, protocol)
            .env(
                "OTEL_EXPORTER_OTLP_ENDPOINT",
                &format!("https://localhost:{}", receiver.address().port()),
            )
            .env("OTEL_EXPORTER_OTLP_CERTIFICATE", &roots.to_string_lossy())
            .env("OTEL_EXPORTER_OTLP_HEADERS", "x-team=a%20b")
            .env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
            .env("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test,service.name=other")
            .env("OTEL_SERVICE_NAME", "gate")
            .env("OTEL_BSP_SCHEDULE_DELAY", "3600000");
        let mut node = node.start().await?;
        decide(&node, 3).await?;
        node.stop().await?;
        let span = spans(&receiver, 3, |_| true).await?.remove(0);
        ensure!(
            (span.get("service.name"), span.get("deployment.environment.name")) == ("gate", "test")
        );
        let received = receiver.wait("all", |received| Some(received.clone())).await?;
        ensure!(received.headers.iter().all(|headers| headers["x-team"] == "a b"));
        check_metrics(&received).with_context(|| protocol)?;
    }
    Ok(())
}

/// After one allowed call of RLS and two that were denied.
fn check_metrics(received: &Received) -> anyhow::Result<()> {
    let find = |name: &str| {
        received.metrics.iter().rfind(|metric| metric.name == name).context(name.to_owned())
    };
    let Some(Data::Sum(sum)) = &find("tollgate_decisions_total")?.data else {
        anyhow::bail!("no sum")
    };
    let is_denied = |labels: &[_]| attributes(labels).values().eq(["rls", "deny"]);
    let denied = sum.data_points.iter().find(|point| is_denied(&point.attributes));
    ensure!(
        sum.is_monotonic && denied.and_then(|point| point.value) == Some(Value::AsDouble(2.0)),
        "{sum:?}"
    );
    let latency = find("tollgate_answer_seconds")?;
    let Some(Data::Histogram(histogram)) = &latency.data else { anyhow::bail!("no histogram") };
    let point =
        histogram.data_points.iter().find(|point| attributes(&point.attributes)["api"] == "rls");
    let point = point.context("no point")?;
    ensure!(
        latency.unit == "s" && point.count == 3 && point.bucket_counts.iter().sum::<u64>() == 3
    );
    ensure!(point.bucket_counts.len() == point.explicit_bounds.len() + 1, "{point:?}");
    Ok(())
}
