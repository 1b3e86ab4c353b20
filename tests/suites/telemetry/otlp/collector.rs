//! Exports to a real OpenTelemetry Collector, which `cargo xtask collector` builds from `collector/`.

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tollgate_tests::held_port::HeldPort;
use tollgate_tests::http;
use tollgate_tests::process::Process;
use tollgate_tests::skip::skip;
use tollgate_tests::tollgate::{Builder, Tollgate};
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use super::{CLIENT_SPAN, LIMITS, PROTOCOLS, TRACE, decide, edge_sections};

const VARIABLE: &str = "TOLLGATE_COLLECTOR";

fn binary_or_skip(test: &str) -> Option<OsString> {
    let binary = std::env::var_os(VARIABLE);
    if binary.is_none() {
        let reason = format!("no Collector: set {VARIABLE} or run `cargo xtask collector`");
        skip(&format!("telemetry::otlp::collector::{test}"), &reason);
    }
    binary
}

/// Starts a Collector that prints what it receives, and refuses data above `limit_mib` of memory.
async fn start(
    binary: &OsStr,
    protocol: &str,
    address: SocketAddr,
    limit_mib: u32,
) -> anyhow::Result<Process> {
    let receiver = protocol.trim_end_matches("/protobuf");
    let pipeline =
        json!({"receivers": ["otlp"], "processors": ["memory_limiter"], "exporters": ["debug"]});
    let config = json!({
        "receivers": {"otlp": {"protocols": {receiver: {"endpoint": address.to_string()}}}},
        "processors": {"memory_limiter": {"check_interval": "100ms", "limit_mib": limit_mib}},
        "exporters": {"debug": {"verbosity": "detailed"}},
        "service": {
            "telemetry": {"metrics": {"level": "none"}, "logs": {"sampling": {"enabled": false}}},
            "pipelines": {"traces": pipeline, "metrics": pipeline},
        },
    });
    let collector =
        Process::start("collector", Command::new(binary).arg(format!("--config=yaml:{config}")))?;
    wait_lines(&collector, &["Everything is ready"]).await?;
    Ok(collector)
}

/// Waits until the Collector has printed each of the texts.
async fn wait_lines(collector: &Process, texts: &[&str]) -> anyhow::Result<()> {
    wait::until("the Collector's output", Duration::from_secs(60), async || {
        let lines = collector.stderr().all();
        match texts.iter().find(|text| !lines.iter().any(|line| line.contains(**text))) {
            Some(text) => Probe::NotYet(format!("no {text:?} in {}", collector.log_tail())),
            None => Probe::Ready(()),
        }
    })
    .await
}

fn node(protocol: &str, address: SocketAddr) -> Builder {
    Tollgate::builder()
        .limits("api.yaml", LIMITS)
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("http://{address}"))
        .env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
        .env("OTEL_BSP_SCHEDULE_DELAY", "10")
}

#[tokio::test]
async fn collector_decodes_spans_and_metrics() -> anyhow::Result<()> {
    let Some(binary) = binary_or_skip("collector_decodes_spans_and_metrics") else { return Ok(()) };
    for (protocol, compression) in PROTOCOLS.into_iter().flat_map(|it| [(it, "none"), (it, "gzip")])
    {
        let (port, upstream) = (HeldPort::any()?, Upstream::start().await?);
        let collector = start(&binary, protocol, port.address()?, 1_024).await?;
        let node = node(protocol, port.address()?)
            .env("OTEL_EXPORTER_OTLP_COMPRESSION", compression)
            .env("OTEL_RESOURCE_ATTRIBUTES", "team=shop%2C%20payments");
        let sections = edge_sections(&format!("'{}'", upstream.address()));
        let mut node = node.edge("").sections(&sections).start().await?;
        let parent = format!("00-{TRACE}-{CLIENT_SPAN}-03");
        let headers = [("traceparent", &*parent), ("tracestate", "ot=th:c")];
        http::get(node.edge_addr()?, "/a", &headers).await?;
        decide(&node, 1).await?;
        node.stop().await?;
        let url = format!("url.full: Str(http://{}/a)", upstream.address());
        wait_lines(
            &collector,
            &[
                TRACE,
                CLIENT_SPAN,
                "ot=th:c",
                &url,
                "rpc.status_code: Str(OK)",
                "team: Str(shop, payments)",
                "Name: tollgate_decisions_total",
                "DataType: Histogram",
            ],
        )
        .await?;
        let log = node.log();
        ensure!(log.iter().all(|line| line["event"] != "otlp_export_failed"), "{log:?}");
    }
    Ok(())
}

#[tokio::test]
async fn spans_survive_refusal_and_restart() -> anyhow::Result<()> {
    let Some(binary) = binary_or_skip("spans_survive_refusal_and_restart") else { return Ok(()) };
    for protocol in PROTOCOLS {
        let port = HeldPort::any()?;
        let mut overloaded = start(&binary, protocol, port.address()?, 1).await?;
        wait_lines(&overloaded, &["Refusing data"]).await?;
        let node = node(protocol, port.address()?).start().await?;
        decide(&node, 1).await?;
        let failed = node.wait_events("otlp_export_failed", 1).await?;
        ensure!(failed[0]["error"].to_string().contains("high memory usage"), "{failed:?}");
        overloaded.kill()?;
        let collector = start(&binary, protocol, port.address()?, 1_024).await?;
        wait_lines(&collector, &["RateLimitService/ShouldRateLimit"]).await?;
        node.wait_events("otlp_export_recovered", 1).await?;
    }
    Ok(())
}
