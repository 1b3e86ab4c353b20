//! Rollouts as the configuration has them. How far each is, only the cluster knows.

use std::sync::Arc;

use tollgate_core::traffic::Plan;

/// A new version that may take over.
#[derive(Clone, Debug, PartialEq)]
pub struct Rollout {
    /// Its name.
    pub name: Arc<str>,
    /// Its course.
    pub plan: Plan,
    /// The service that answers now.
    pub from: Arc<str>,
    /// The service of the new version.
    pub to: Arc<str>,
}
