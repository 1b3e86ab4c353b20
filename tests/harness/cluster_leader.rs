//! Finds and transfers group leadership in a test cluster.

use anyhow::Context as _;

use crate::cluster::{Cluster, HEALTHY_TIMEOUT};
use crate::wait::{self, Probe};

impl Cluster {
    /// The leader of a group, as seen by the first node other than `except`.
    ///
    /// # Errors
    /// When there is none in time.
    pub async fn leader(&self, group: u64, except: &str) -> anyhow::Result<String> {
        let node = self.nodes().iter().find(|node| node.name != except).context("no node")?;
        wait::until(&format!("a leader of group {group}"), HEALTHY_TIMEOUT, async || {
            let leader = node.leader(group).ok().flatten().filter(|leader| leader != except);
            leader.map_or_else(|| Probe::NotYet("none".to_owned()), Probe::Ready)
        })
        .await
    }

    /// Transfers a group's leadership. Retries as an operator would: on a busy machine an election
    /// may be in progress.
    ///
    /// # Errors
    /// When another one leads for too long.
    pub async fn transfer(&self, group: u64, name: &str) -> anyhow::Result<()> {
        let node = self.nodes().first().context("no node")?;
        let command = ["cluster", "transfer", &group.to_string(), name];
        wait::until(
            &format!("{name} as the leader of group {group}"),
            HEALTHY_TIMEOUT,
            async || {
                if node.leader(group).ok().flatten().as_deref() == Some(name) {
                    return Probe::Ready(());
                }
                let run = node.run_json(&command);
                Probe::NotYet(
                    run.map_or_else(|error| format!("{error:#}"), |output| output.to_string()),
                )
            },
        )
        .await
    }
}
