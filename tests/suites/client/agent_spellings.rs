//! Values count as the node's routes spell them, also through an agent that lacks those routes.

use std::time::Duration;

use anyhow::ensure;
use tollgate_client::{Check, Decide as _};
use tollgate_tests::agent::Agent;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::lease_fixture::builder;

const LIMITS: &str = "limits: {once: {by: [ip], limit: 1, window: 365d}}\n";

#[tokio::test]
async fn agent_without_routes_shares_the_counter() -> anyhow::Result<()> {
    let sections = format!("{LIMITS}routes: [{{id: all, auth: none, limits: [once]}}]\n");
    let node =
        Tollgate::builder().decide("permissions: [agent]").sections(&sections).start().await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", LIMITS).await?;
    let check = |ip: &str| Check::limit("once").value("ip", ip);
    ensure!(builder(&[node.decide_addr()]).build()?.check(&check("2001:db8::1")).await?.allowed());
    let client = builder(&[agent.address("decide")?]).build()?;
    let is_allowed = wait::until("a decision", Duration::from_secs(20), async || {
        match client.check(&check("2001:db8::2")).await {
            Ok(decision) => Probe::Ready(decision.allowed()),
            Err(error) => Probe::NotYet(error.to_string()),
        }
    })
    .await?;
    ensure!(!is_allowed, "the same /64 has a second counter");
    Ok(())
}
