//! Waits for a test cluster to be healthy and to agree on its members.

use anyhow::Context as _;
use serde_json::Value;

use crate::cluster::{Cluster, HEALTHY_TIMEOUT};
use crate::wait::{self, Probe};

/// Far above the time that every replica needs to move.
const BALANCE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(90);

impl Cluster {
    /// Adds these spare nodes to the cluster, and waits until the replicas are spread over them.
    ///
    /// # Errors
    /// When that is refused, or takes too long.
    pub async fn grow(&mut self, names: &[&'static str]) -> anyhow::Result<()> {
        for name in names {
            self.nodes().first().context("no node")?.run_json(&["cluster", "add", name])?;
        }
        self.start_all_again(names).await?;
        self.wait_balanced().await
    }

    /// Waits until every node sees three replicas of each group, all on running nodes, and no moves.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_balanced(&self) -> anyhow::Result<()> {
        let is_running = |name: &Value| self.nodes().iter().any(|node| name == node.name());
        let is_balanced = |status: &Value| {
            let mut groups = status["groups"].as_array().into_iter().flatten().skip(1);
            let is_placed = |all: &Vec<Value>| all.len() == 3 && all.iter().all(is_running);
            let is_whole = status["members"].as_array().map(Vec::len) == Some(self.nodes().len());
            status["layout"]["moving"] == 0
                && (status["layout"]["moves_left"] == 0 || !is_whole)
                && groups.all(|group| group["replicas"].as_array().is_some_and(is_placed))
        };
        for node in self.nodes() {
            wait::until("balanced replicas", BALANCE_TIMEOUT, async || match node.status() {
                Ok(status) if is_balanced(&status) => Probe::Ready(()),
                Ok(status) => Probe::NotYet(status.to_string()),
                Err(error) => Probe::NotYet(format!("{error:#}")),
            })
            .await?;
        }
        self.wait_healthy().await
    }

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
