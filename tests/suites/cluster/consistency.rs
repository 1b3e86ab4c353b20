//! Compares replicas by each group's state hash at the same log index.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::wait::{self, Probe};

/// The timeout for seeing each group at the same entry on every node: leaders write some now and
/// then.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// By group and entry: the hash, and the nodes that have it.
type StateHashes = BTreeMap<(u64, u64), (String, BTreeSet<&'static str>)>;

/// Expects that all nodes which counted the same entries have the same state.
///
/// # Errors
/// With the group, the entry and the nodes that differ; or when the nodes do not catch up.
pub(crate) async fn expect_equal_replicas(cluster: &Cluster) -> anyhow::Result<()> {
    let mut hashes = StateHashes::new();
    wait::until("equal replicas", CATCH_UP_TIMEOUT, async || match sample(cluster, &mut hashes) {
        Ok(Some(differs)) => Probe::Never(differs),
        Ok(None) => {
            let groups: BTreeSet<_> = hashes.keys().map(|(group, _)| *group).collect();
            let caught_up =
                hashes.iter().filter(|(_, (_, nodes))| nodes.len() == cluster.nodes().len());
            let caught_up: BTreeSet<_> = caught_up.map(|((group, _), _)| *group).collect();
            if caught_up == groups {
                Probe::Ready(())
            } else {
                Probe::NotYet(format!("{hashes:?}"))
            }
        }
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await
}

/// Queries every node once and returns any difference.
fn sample(cluster: &Cluster, hashes: &mut StateHashes) -> anyhow::Result<Option<String>> {
    for node in cluster.nodes() {
        let status = node.run_json(&["cluster", "status", "--hashes"])?;
        for group in status["groups"].as_array().context("no groups")? {
            let number = |key: &str| group[key].as_u64().with_context(|| format!("no {key}"));
            let hash = group["state_hash"].as_str().context("no hash")?.to_owned();
            let at = (number("group")?, number("applied_index")?);
            let (first_hash, nodes) =
                hashes.entry(at).or_insert_with(|| (hash.clone(), BTreeSet::new()));
            if *first_hash != hash {
                let (group, index) = at;
                let name = node.name();
                return Ok(Some(format!(
                    "group {group} at {index}: {first_hash} on {nodes:?}, {hash} on {name}"
                )));
            }
            nodes.insert(node.name());
        }
    }
    Ok(None)
}
