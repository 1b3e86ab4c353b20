//! Runs the process's [backlog](tollgate_service::backlog) of costs.

use std::path::PathBuf;

use tollgate_edge_host::DecidedBy;
use tollgate_service::decide::Decider;

/// The way of late costs to the ledger, or else to the next process.
pub(super) struct LateCosts {
    pub(super) file: Option<PathBuf>,
    pub(super) decided_by: DecidedBy,
}

impl LateCosts {
    /// Sends costs as they become late. Never returns.
    pub(super) async fn run(&self, decider: &Decider) {
        let send = async |ends| self.decided_by.update_holds(decider, ends).await;
        decider.backlog().run(self.file.as_deref(), &send).await;
    }

    /// Sends or saves the last ones.
    pub(super) async fn stop(&self, decider: &Decider) {
        let send = async |ends| self.decided_by.update_holds(decider, ends).await;
        decider.backlog().stop(self.file.as_deref(), &send).await;
    }
}
