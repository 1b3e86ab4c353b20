//! Configured rollouts. Their progress is stored in the cluster.

use std::time::Duration;

use tollgate_core::traffic::Plan;
use tollgate_edge::EdgeRollout;

/// The rollout of a new service version.
#[derive(Clone, Debug)]
pub struct Rollout {
    /// The name and the versions, with this process's state.
    pub edge: EdgeRollout,
    /// The plan for the next start.
    pub plan: Plan,
    /// The longest time without an advance. It also applies to a rollout that is running.
    pub deadline: Option<Duration>,
}
