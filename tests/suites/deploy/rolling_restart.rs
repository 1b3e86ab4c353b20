//! A rolling restart under load of two nodes behind a health-checking Envoy.

use anyhow::ensure;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, generic_key};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;

use crate::listeners::envoy_load::{DECISION_TIMEOUT, Load};

const LIMITS: &str = "
domain: edge
descriptors:
  - {key: generic_key, value: many, rate_limit: {unit: year, requests_per_unit: 1000000}}
";

/// Responses awaited before and after each event.
const STEADY: usize = 60;

/// Covers two of Envoy's health checks on a busy machine.
const NOTICE: &str = "5s";

#[tokio::test]
async fn rolling_restart_fails_no_calls() -> anyhow::Result<()> {
    let name = "deploy::rolling_restart::rolling_restart_fails_no_calls";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let node = || Tollgate::builder().limits("edge.yaml", LIMITS).shutdown_delay(NOTICE).start();
    let (mut first, mut second) = tokio::try_join!(node(), node())?;
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(first.decide_addr(), upstream.address(), "edge")
        .add_endpoint(second.decide_addr())
        .failure_mode_deny()
        .with_timeout(DECISION_TIMEOUT)
        .route(Route::new("/").descriptor(&[generic_key("many")]));
    let envoy = Envoy::start(&binary, &bootstrap).await?;
    let load = Load::new(&envoy, "/");
    load.expect_no_failures(async {
        load.wait_responses(STEADY).await?;
        // One after the other, as an orchestrator replaces them.
        for node in [&mut first, &mut second] {
            node.stop().await?;
            load.wait_responses(STEADY).await?;
            node.start_again().await?;
            wait_healthy(&envoy, 2).await?;
            load.wait_responses(STEADY).await?;
        }
        Ok(())
    })
    .await?;
    let decided = decisions(&first).await? + decisions(&second).await?;
    ensure!(decided > 0, "nobody decided");
    Ok(())
}

/// Waits until Envoy sees this many nodes that serve.
pub(super) async fn wait_healthy(envoy: &Envoy, nodes: u64) -> anyhow::Result<()> {
    use tollgate_tests::wait::{self, Probe};

    let bound = std::time::Duration::from_secs(20);
    wait::until("healthy nodes", bound, async || {
        match envoy.counter("cluster.tollgate.membership_healthy").await {
            Ok(seen) if seen == nodes => Probe::Ready(()),
            seen => Probe::NotYet(format!("{seen:?}")),
        }
    })
    .await
}

async fn decisions(node: &Tollgate) -> anyhow::Result<u64> {
    let metrics = node.admin_get("/metrics").await?.text().to_string();
    let lines = metrics.lines().filter(|line| line.starts_with("tollgate_decisions_total"));
    Ok(lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum())
}
