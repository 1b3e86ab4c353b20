//! Processes that cannot reach the lowest feature level of this build are refused, and told why.
//!
//! The predecessor stands in for an older release, by a `max_feature_level` below that level.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_proto::agent::agents_client::AgentsClient;
use tollgate_proto::agent::{DecideRequest, ReadRecordsRequest};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::printed::has_values;
use tollgate_tests::released::predecessor;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};
use tonic::Code;

use crate::cluster::callers::Callers;
use crate::cluster::faults::hits;
use crate::cluster::feature_levels::{FLOOR, NEW, wait_level};
use crate::cluster::rejoin::durability_keys;
use crate::cluster::{LIMITS, SECTIONS};

const HELD: &str = "  max_feature_level: 12\n";

const TIMEOUT: Duration = Duration::from_secs(30);

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

async fn start_old_cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_with_options(ClusterOptions {
        keys: &(durability_keys("disk") + HELD),
        limits: LIMITS,
        sections: SECTIONS,
        decide_keys: ", permissions: [agent]",
        binary: Some(&predecessor()?.binary()),
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, 12).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn new_node_leaves_old_cluster_alone() -> anyhow::Result<()> {
    let mut cluster = start_old_cluster().await?;
    let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    cluster.stop("a").await?;
    cluster.edit_config("a", HELD, "")?;
    cluster.set_binary(None);
    let refused = cluster.start_again("a").await.err().context("it has joined")?;
    let values = ["`b`", "12", &FLOOR.to_string(), "cluster.max_feature_level"];
    ensure!(has_values(&format!("{refused:#}"), &values), "{refused:#}");

    cluster.set_binary(Some(&predecessor()?.binary()));
    cluster.start_again("a").await?;
    wait_level(&cluster, 12).await?;
    history.calls.extend(Callers::new(&cluster, 2)?.run(check, 20).await?.calls);
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn returning_old_member_is_named() -> anyhow::Result<()> {
    let mut cluster = start_old_cluster().await?;
    let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    for name in NAMES {
        cluster.kill(name)?;
    }
    cluster.edit_config("a", HELD, "")?;
    cluster.edit_config("b", HELD, "")?;
    cluster.set_binary(None);
    cluster.start_all_again(&["a", "b"]).await?;
    wait_level(&cluster, FLOOR).await?;

    cluster.set_binary(Some(&predecessor()?.binary()));
    let old = cluster.launch("c")?;
    wait::until("the refusal", TIMEOUT, async || match cluster.run_json("a", &["status"]) {
        Ok(status) if has_values(&status["troubles"].to_string(), &["`c`", "12", "upgrade"]) => {
            Probe::Ready(())
        }
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    history.calls.extend(Callers::new(&cluster, 2)?.run(check, 20).await?.calls);
    drop(old);

    cluster.edit_config("c", HELD, "")?;
    cluster.set_binary(None);
    cluster.start_again("c").await?;
    wait_level(&cluster, NEW).await?;
    history.expect_counted(hits(&cluster, "costly")?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cargo xtask released` runs it"]
async fn new_agent_closes_routes_of_old_nodes() -> anyhow::Result<()> {
    let cluster = start_old_cluster().await?;
    let dir = tempfile::tempdir()?;
    let keys = ", http: {address: '127.0.0.1:0', forward_auth: {proxies: [127.0.0.1]}}";
    let routes = "routes: [{id: open, auth: none}]\n";
    let node = cluster.nodes()[0].addresses().decide;
    let agent = Agent::start(dir.path(), "agent", &[node], keys, routes).await?;
    wait::until("the refusal", TIMEOUT, async || match agent.run_json(&["status"]) {
        Ok(status) if has_values(&status["troubles"].to_string(), &["0.1.4", "rejected"]) => {
            Probe::Ready(())
        }
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn old_agent_gets_records_but_no_decisions() -> anyhow::Result<()> {
    let node = Tollgate::builder().decide("permissions: [agent]").start().await?;
    let mut agents = AgentsClient::new(node.channel().await?);
    let read = ReadRecordsRequest { feature_level: 11, ..ReadRecordsRequest::default() };
    wait::until("the agent in the status", TIMEOUT, async || {
        let records = agents.clone().read_records(read.clone()).await;
        let status = node.run_json(&["status"]).map(|status| status["troubles"].to_string());
        match (records, status) {
            (Ok(_), Ok(text)) if has_values(&text, &["127.0.0.1", "0.1.4"]) => Probe::Ready(()),
            (Ok(_), other) => Probe::NotYet(format!("{other:?}")),
            (Err(refused), _) => Probe::Never(refused.to_string()),
        }
    })
    .await?;
    let unnumbered = DecideRequest { is_route: true, ..DecideRequest::default() };
    let refused = agents.decide(unnumbered).await.err().context("it got a decision")?;
    ensure!(refused.code() == Code::InvalidArgument, "{refused:?}");
    ensure!(has_values(refused.message(), &["0.1.4"]), "{refused:?}");
    Ok(())
}
