//! Clients and standalone edges call the member that leads all groups, wherever that is.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client, Decide as _};
use tollgate_tests::cluster::{Cluster, Node};
use tollgate_tests::http;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;
use crate::cluster::callers::TIMEOUT;
use crate::edge::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = "limits: {all: {limit: 1000000, window: 365d}}
routes: [{id: all, match: {path: /}, auth: none, limits: [all], direct_response: {body: ok}}]
";

/// A member that a busy machine has slowed invites no calls for 30 s.
const WAIT_MAX: Duration = Duration::from_secs(120);

const CALLS: u64 = 6;

fn calls(node: &Node) -> anyhow::Result<u64> {
    node.status()?["asked"]["calls"].as_u64().context("no number of calls")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_and_edges_follow_the_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let [a, b, c] = [0, 1, 2].map(|at| cluster.nodes()[at].addresses().decide);
    let builder = Client::builder().timeout(TIMEOUT);
    let client =
        [c, b, a].iter().fold(builder, |it, at| it.endpoint(format!("http://{at}"))).build()?;
    let dir = config_dir_with(a, &format!("{SECTIONS}upstreams:\n"))?;
    let file = dir.path().join("edge.yaml");
    let all = format!("endpoints: [\"{c}\", \"{b}\", ");
    fs::write(&file, fs::read_to_string(&file)?.replace("endpoints: [", &all))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    for name in ["a", "b"] {
        let leader = &*cluster.node(name)?;
        let gets_all = async || {
            let before = calls(leader)?;
            for _ in 0..CALLS {
                ensure!(client.check(&Check::limit("all")).await?.allowed());
                ensure!(http::get(edge.address, "/", &[]).await?.status == 200);
            }
            let count = calls(leader)? - before;
            ensure!(count == 2 * CALLS, "it got {count} calls");
            Ok(())
        };
        let probe =
            async || gets_all().await.map_or_else(|it| Probe::NotYet(it.to_string()), Probe::Ready);
        wait::until(&format!("all calls at {name}"), WAIT_MAX, probe).await?;
        cluster.stop(name).await?;
    }
    Ok(())
}
