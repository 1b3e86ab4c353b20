//! Waits for a test cluster to be healthy and to agree on its members.

use anyhow::Context as _;

use crate::cluster::{Cluster, HEALTHY_TIMEOUT};
use crate::wait::{self, Probe};

impl Cluster {
    /// Waits until every node sees exactly these voters in every group.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_members(&self, names: &[&str]) -> anyhow::Result<()> {
        for node in self.nodes() {
            wait::until("members", HEALTHY_TIMEOUT, async || {
                let status = match node.status() {
                    Ok(status) => status,
                    Err(error) => return Probe::NotYet(format!("{error:#}")),
                };
                let members = status["members"].as_array().into_iter().flatten();
                let members: Vec<_> = members.filter_map(|one| one["name"].as_str()).collect();
                let is_match = members == names && status["is_whole"] == true;
                if is_match { Probe::Ready(()) } else { Probe::NotYet(status.to_string()) }
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until every group has a leader that every node knows.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_healthy(&self) -> anyhow::Result<()> {
        for node in self.nodes() {
            let healthy =
                wait::until("a whole cluster", HEALTHY_TIMEOUT, async || match node.status() {
                    Ok(status) if status["is_whole"] == true => Probe::Ready(()),
                    Ok(status) => Probe::NotYet(status.to_string()),
                    Err(error) => Probe::NotYet(format!("{error:#}")),
                });
            healthy.await.with_context(|| node.process.log_tail())?;
        }
        Ok(())
    }
}
