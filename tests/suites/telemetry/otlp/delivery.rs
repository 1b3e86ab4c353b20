//! Exports to a collector that fails, throttles, redirects or rejects a part.

use anyhow::ensure;
use tollgate_tests::otlp::{Behaviour, Receiver};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{PROTOCOLS, decide, node, spans};

async fn wait_dropped(node: &Tollgate, kind: &str, least: u64) -> anyhow::Result<()> {
    let series = format!("tollgate_telemetry_dropped_total{{kind=\"{kind}\"}}");
    wait::until(&series, std::time::Duration::from_secs(30), async || {
        let page = node.admin_get("/metrics").await.ok();
        match page.and_then(|page| page.metric(&series)) {
            Some(dropped) if dropped >= least => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test]
async fn failing_collector_costs_only_spans() -> anyhow::Result<()> {
    for protocol in PROTOCOLS {
        let receiver = Receiver::start(None).await?;
        let node = node(&receiver, protocol).env("OTEL_METRICS_EXPORTER", "none");
        let mut node = node.env("OTEL_BSP_MAX_QUEUE_SIZE", "8").start().await?;
        receiver.behave(Behaviour::Invalid);
        decide(&node, 1).await?;
        wait_dropped(&node, "spans", 1).await?;
        receiver.behave(Behaviour::Unavailable);
        decide(&node, 1).await?;
        receiver
            .wait("a refused export", |received| (received.headers.len() > 1).then_some(()))
            .await?;
        receiver.behave(Behaviour::Accept);
        let retried = spans(&receiver, 1, |_| true).await?;
        ensure!(retried[0].get("tollgate.verdict") == "deny", "{retried:?}");
        node.wait_events("otlp_export_recovered", 1).await?;
        ensure!(node.wait_events("otlp_export_failed", 1).await?.len() == 1);
        receiver.behave(Behaviour::Hang);
        decide(&node, 40).await?;
        // At most one batch is on its way, and one more is in the queue.
        wait_dropped(&node, "spans", 1 + 40 - 2 * 8).await?;
        node.stop().await?;
        node.wait_events("otlp_not_flushed", 1).await?;
    }
    Ok(())
}

async fn exports(receiver: &Receiver, least: usize) -> anyhow::Result<usize> {
    receiver.wait("exports", |all| Some(all.headers.len()).filter(|count| *count >= least)).await
}

async fn throttle(protocol: &str) -> anyhow::Result<()> {
    let receiver = Receiver::start(None).await?;
    let mut node = node(&receiver, protocol).env("OTEL_METRICS_EXPORTER", "none").start().await?;
    receiver.behave(Behaviour::Throttle(1));
    decide(&node, 1).await?;
    exports(&receiver, 1).await?;
    receiver.behave(Behaviour::Accept);
    spans(&receiver, 1, |_| true).await?;
    let before = exports(&receiver, 2).await?;
    receiver.behave(Behaviour::Throttle(600));
    decide(&node, 1).await?;
    exports(&receiver, before + 1).await?;
    // Neither a retry, nor new spans, nor the flush at shutdown break the pause.
    decide(&node, 1).await?;
    node.stop().await?;
    node.wait_events("otlp_not_flushed", 1).await?;
    ensure!(exports(&receiver, 0).await? == before + 1, "{protocol}");
    Ok(())
}

#[tokio::test]
async fn throttled_exporter_pauses_and_resumes() -> anyhow::Result<()> {
    tokio::try_join!(throttle(PROTOCOLS[0]), throttle(PROTOCOLS[1])).map(drop)
}

#[tokio::test]
async fn rejected_items_are_counted_and_logged() -> anyhow::Result<()> {
    for protocol in PROTOCOLS {
        let receiver = Receiver::start(None).await?;
        receiver.behave(Behaviour::RejectOne);
        let node =
            node(&receiver, protocol).env("OTEL_METRIC_EXPORT_INTERVAL", "100").start().await?;
        decide(&node, 1).await?;
        wait_dropped(&node, "spans", 1).await?;
        wait_dropped(&node, "data_points", 1).await?;
        let events = node.wait_events("otlp_partial_success", 2).await?;
        ensure!(events.iter().all(|event| event["reason"] == "over quota"), "{events:?}");
    }
    Ok(())
}

#[tokio::test]
async fn only_redirects_are_sent_again() -> anyhow::Result<()> {
    let receiver = Receiver::start(None).await?;
    let node =
        node(&receiver, "http/protobuf").env("OTEL_METRICS_EXPORTER", "none").start().await?;
    for (behaviour, count) in [(Behaviour::Oversized, 1), (Behaviour::RejectOne, 2)] {
        receiver.behave(behaviour);
        decide(&node, 1).await?;
        wait_dropped(&node, "spans", count).await?;
    }
    receiver.behave(Behaviour::Redirect);
    decide(&node, 1).await?;
    spans(&receiver, 1, |_| true).await?;
    ensure!(exports(&receiver, 0).await? == 4);
    Ok(())
}

#[tokio::test]
async fn batch_timeout_ends_a_hung_export() -> anyhow::Result<()> {
    let receiver = Receiver::start(None).await?;
    receiver.behave(Behaviour::Hang);
    let node = node(&receiver, "grpc").env("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
    let node = node.env("OTEL_BSP_EXPORT_TIMEOUT", "50").start().await?;
    decide(&node, 1).await?;
    wait_dropped(&node, "spans", 1).await
}
