//! Refuses the starts that would leave intact data unused, and serve as if it had never existed.

use std::fmt::Display;
use std::path::Path;

use super::inner::NodeInner;
use crate::durable::{self, SalvagedGroup, Tolerance};
use crate::machine::StateView;
use crate::meta::{ClusterId, GROUPS_MAX};

impl NodeInner {
    /// Refuses to drop balances and totals because the durability has become `memory`.
    pub(super) async fn check_disposable(&self, groups: &Path) -> Result<(), String> {
        for dir in
            (1..=GROUPS_MAX).map(|group| groups.join(group.to_string())).filter(|it| it.exists())
        {
            let salvaged =
                durable::salvage(&dir, &self.clock, self.executor, Tolerance::Damage).await;
            if let Ok(Some(SalvagedGroup { view: StateView::Counters(view), .. })) = salvaged
                && view.totals().durable > 0
            {
                return Err(needs_disk(dir.display()));
            }
        }
        Ok(())
    }

    /// Refuses to bootstrap an empty cluster beside the data of a member that was renamed.
    pub(super) fn check_renamed(&self) -> Result<(), String> {
        // With `auto_join`, members have names that no file lists.
        let applies = self.options.auto_join.is_none() && self.state.lock().inherited.is_none();
        let Some(files) = self.data_dir.as_ref().filter(|_| applies) else { return Ok(()) };
        let mut others = files.sibling_members(&self.options.name).into_iter();
        let Some((name, dir)) = others.find(|(name, _)| !self.options.peers.contains_key(name))
        else {
            return Ok(());
        };
        Err(format!(
            "{0} has the data of member `{name}`, which `cluster.members` does not list; restore \
             that name, take the data over with `--recover-from {0}`, or move it away",
            dir.display()
        ))
    }

    /// Refuses to give up stored counters for another cluster, which may come from an old backup.
    /// An unlisted member follows the listed ones.
    pub(super) fn check_same_cluster(&self, cluster: ClusterId, peer: &str) -> Result<(), String> {
        let stored = self.stored_logs();
        let is_bound = stored.has_counters && !self.options.is_unlisted(&self.options.name);
        match stored.logs.iter().find(|log| log.last.is_some() && log.cluster != cluster) {
            Some(own) if is_bound => Err(two_clusters(peer, cluster, own.cluster)),
            _ => Ok(()),
        }
    }
}

/// Explains why `durability: memory` cannot take the counters of `source`.
pub(super) fn needs_disk(source: impl Display) -> String {
    format!(
        "{source} has credits, quotas or usage totals, which `durability: memory` would discard; set \
         `cluster.durability` to `os` or `disk`, and run `tollgate counters purge` first if you no \
         longer need them"
    )
}

/// Asks the operator to choose between a peer's cluster and this node's.
pub(super) fn two_clusters(peer: &str, other: ClusterId, own: ClusterId) -> String {
    format!(
        "member `{peer}` belongs to cluster {other}, but this node belongs to cluster {own}; move \
         away the data directories of the cluster that you no longer need (the member that was \
         started with `--recover-from` has the restored data)"
    )
}
