//! Limits that change while a cluster counts.

use std::time::Duration;

use anyhow::ensure;
use tollgate_client::{Check, Decide as _};
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;
use crate::cluster::callers::node_client;
use crate::cluster::feature_levels::{NEW, wait_level};

const FEW: &str = "limit: 2,";

/// One hit each millisecond: what a reload takes is time enough.
const MANY: &str = "limit: 3600000,";

const TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raised_limit_applies_immediately() -> anyhow::Result<()> {
    let sections = format!(
        "limits:\n  orders: {{by: [client], {FEW} window: 1h, algorithm: token_bucket, burst: 2}}\n"
    );
    let cluster = Cluster::start(LIMITS, &sections).await?;
    wait_level(&cluster, NEW).await?;
    let clients: Vec<_> = cluster.nodes().iter().map(node_client).collect::<Result<_, _>>()?;
    let check = Check::limit("orders").value("client", "a");
    for (client, is_allowed) in clients.iter().zip([true, true, false]) {
        ensure!(client.check(&check).await?.allowed() == is_allowed, "before the change");
    }
    for name in NAMES {
        cluster.edit_config(name, FEW, MANY)?;
    }
    for node in cluster.nodes() {
        wait::until("the raised limit", TIMEOUT, async || {
            match node.run_json(&["limits", "list"]) {
                Ok(listed) if listed.to_string().contains("3600000") => Probe::Ready(()),
                seen => Probe::NotYet(format!("{seen:?}")),
            }
        })
        .await?;
    }
    ensure!(clients[0].check(&check).await?.allowed(), "the first request after the change");
    Ok(())
}
