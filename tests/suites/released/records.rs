//! Keys and revocations, as the nodes of a cluster list them.

use std::time::Duration;

use serde_json::Value;
use tollgate_tests::cluster::{Cluster, Node};
use tollgate_tests::wait::{self, Probe};

/// Far longer than a record takes to replicate.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A record's id and status. Later versions may add other fields.
pub(super) fn summary(record: &Value) -> String {
    format!("{} {}", record["id"], record["status"])
}

/// Waits until every node lists these, and no others.
pub(super) async fn wait_everywhere(cluster: &Cluster, records: &[String]) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        wait::until("keys and revocations", TIMEOUT, async || match listed(node) {
            Ok(listed) if listed == records => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?} instead of {records:?}")),
        })
        .await?;
    }
    Ok(())
}

fn listed(node: &Node) -> anyhow::Result<Vec<String>> {
    let mut records = Vec::new();
    for kind in ["keys", "revocations"] {
        let response = node.run_json(&[kind, "list"])?;
        records.extend(response[kind].as_array().into_iter().flatten().map(summary));
    }
    Ok(records)
}
