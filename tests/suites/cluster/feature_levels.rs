//! Mixed-version clusters: a newer feature level is used once all nodes support it.

use anyhow::{Context as _, ensure};
use tollgate_client::Check;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::printed::has_values;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::callers::Callers;
use crate::cluster::faults::hits;
use crate::cluster::{LIMITS, SECTIONS};

/// The lowest level at which this version serves.
pub(crate) const FLOOR: u64 = 21;

/// Emulates a version that knows no higher level.
const OLD: &str = "  max_feature_level: 21\n";

/// The newest that this version knows.
pub(crate) const NEW: u64 = 24;

const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

fn check() -> Check {
    Check::limit("costly").value("client", "everybody")
}

pub(crate) async fn wait_level(cluster: &Cluster, level: u64) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        wait::until("a feature level", TIMEOUT, async || match node.status() {
            Ok(status) if status["feature_level"] == level => Probe::Ready(()),
            seen => Probe::NotYet(format!("{seen:?}")),
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_raises_feature_level() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(OLD, LIMITS, SECTIONS).await?;
    wait_level(&cluster, FLOOR).await?;
    let mut history = Callers::new(&cluster, 2)?.run(check, 20).await?;
    for name in NAMES {
        // Old and new nodes count as one.
        let status = cluster.nodes().first().context("no node")?.status()?;
        ensure!(status["feature_level"] == FLOOR, "{status}");
        cluster.edit_config(name, OLD, "")?;
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
        history.calls.extend(Callers::new(&cluster, 2)?.run(check, 20).await?.calls);
    }
    wait_level(&cluster, NEW).await?;
    history.expect_counted(hits(&cluster, "costly")?)?;
    // A downgrade is refused with an explanation.
    cluster.edit_config("a", "  members:\n", &format!("{OLD}  members:\n"))?;
    cluster.stop("a").await?;
    let refused = cluster.start_again("a").await.err().context("it came back")?;
    let values = ["cluster.max_feature_level", &NEW.to_string(), &FLOOR.to_string()];
    ensure!(has_values(&format!("{refused:#}"), &values), "{refused:#}");
    Ok(())
}
