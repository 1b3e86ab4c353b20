//! Agents and standalone edges send concurrent decisions over streams.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;
use tollgate_client::{Check, Decide as _};
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::http;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::client::lease_fixture::builder;
use crate::cluster::LIMITS;
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const CALLERS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(sections: &str) -> anyhow::Result<Cluster> {
    Cluster::start_with_options(ClusterOptions {
        limits: LIMITS,
        sections,
        decide_keys: ", permissions: [agent, edge]",
        ..ClusterOptions::default()
    })
    .await
}

/// Calls from all callers until `meanwhile` ends, and returns the number of calls.
async fn under_load(
    call: impl AsyncFn(usize) -> anyhow::Result<()>,
    meanwhile: impl AsyncFnOnce(&AtomicUsize) -> anyhow::Result<()>,
) -> anyhow::Result<usize> {
    let (calls, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    let caller = async |_| {
        while !is_done.load(Ordering::Relaxed) {
            call(calls.fetch_add(1, Ordering::Relaxed)).await?;
        }
        anyhow::Ok(())
    };
    let events = async {
        meanwhile(&calls).await?;
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    tokio::try_join!(try_join_all((0..CALLERS).map(caller)), events)?;
    Ok(calls.into_inner())
}

async fn wait_calls(calls: &AtomicUsize, more: usize) -> anyhow::Result<()> {
    let wanted = calls.load(Ordering::Relaxed) + more;
    wait::until("calls", TIMEOUT, async || match calls.load(Ordering::Relaxed) {
        seen if seen >= wanted => Probe::Ready(()),
        seen => Probe::NotYet(format!("{seen} of {wanted}")),
    })
    .await
}

/// Restarts each node under load.
async fn restart_all(cluster: &mut Cluster, calls: &AtomicUsize) -> anyhow::Result<()> {
    for name in NAMES {
        wait_calls(calls, 300).await?;
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
    }
    Ok(())
}

async fn expect_hits(cluster: &Cluster, calls: usize) -> anyhow::Result<()> {
    wait::until(&format!("{calls} hits"), TIMEOUT, async || {
        let found = cluster.run_json("a", &["counters", "find", "plan"]).unwrap_or_default();
        let counters = found["counters"].as_array().into_iter().flatten();
        match counters.filter_map(|it| it["hits"].as_u64()).sum::<u64>() {
            hits if hits == calls as u64 => Probe::Ready(()),
            hits => Probe::NotYet(hits.to_string()),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_agent_finds_the_leaders_and_counts_exactly() -> anyhow::Result<()> {
    let sections = "limits: {plan: {by: [client], limit: 100000000, window: 365d}}\n";
    let mut cluster = start(sections).await?;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.addresses().decide).collect();
    let agent = Agent::start(cluster.dir(), "agent", &nodes, "", sections).await?;
    let client = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
    let call = async |number: usize| {
        let check = Check::limit("plan").value("client", (number % 50).to_string());
        ensure!(client.check(&check).await?.allowed(), "call {number} is denied");
        Ok(())
    };
    let calls = under_load(call, async |calls| {
        for node in cluster.nodes() {
            cluster.transfer(1, node.name()).await?;
            wait::until("calls at every leader", TIMEOUT, async || match node.status() {
                Ok(status) if status["asked"]["calls"].as_u64() > Some(100) => Probe::Ready(()),
                seen => Probe::NotYet(format!("{seen:?}")),
            })
            .await?;
        }
        restart_all(&mut cluster, calls).await
    });
    let calls = calls.await?;
    expect_hits(&cluster, calls).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_edge_counts_exactly_while_nodes_restart() -> anyhow::Result<()> {
    let upstream = Upstream::start().await?;
    let sections = format!(
        "limits: {{plan: {{by: [ip], limit: 100000000, window: 365d}}}}
routes: [{{id: all, auth: none, limits: [plan], upstream: {{service: shop}}}}]
upstreams:
  shop: {{endpoints: ['{}']}}
",
        upstream.address()
    );
    let mut cluster = start(&sections).await?;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.addresses().decide).collect();
    let dir = config_dir_with(nodes[0], &sections)?;
    let (file, all) = (dir.path().join("edge.yaml"), nodes.iter().map(ToString::to_string));
    let (first, all) = (format!("[\"{}\"]", nodes[0]), format!("{:?}", Vec::from_iter(all)));
    fs::write(&file, fs::read_to_string(&file)?.replace(&first, &all))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let call = async |_| {
        let response = http::get(edge.address, "/", &[]).await?;
        ensure!(response.status == 200, "{response:?}");
        Ok(())
    };
    let calls = under_load(call, async |calls| restart_all(&mut cluster, calls).await).await?;
    expect_hits(&cluster, calls).await
}
