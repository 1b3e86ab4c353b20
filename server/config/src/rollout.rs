//! Configured rollouts. Their progress is stored in the cluster.

use std::sync::Arc;

use tollgate_core::traffic::Plan;

/// The rollout of a new service version.
#[derive(Clone, Debug, PartialEq)]
pub struct Rollout {
    /// Its name.
    pub name: Arc<str>,
    /// Its plan.
    pub plan: Plan,
    /// The stable service.
    pub from: Arc<str>,
    /// The service of the new version.
    pub to: Arc<str>,
}
