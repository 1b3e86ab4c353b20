//! This node's current view of the cluster's membership.

use std::sync::Arc;

use super::SharedState;
use crate::meta::ClusterSpec;

/// Combines the spec received on joining with the one in group 0. A late joiner's spec is ahead of
/// the start of group 0's log, so the newer of the two wins. Clones share their state.
#[derive(Clone, Debug)]
pub struct ClusterMembership {
    initial: Arc<ClusterSpec>,
    meta: SharedState,
}

impl ClusterMembership {
    pub(crate) fn new(initial: Arc<ClusterSpec>, meta: SharedState) -> Self {
        Self { initial, meta }
    }

    /// The spec when this node became a member.
    pub(crate) fn initial(&self) -> &Arc<ClusterSpec> {
        &self.initial
    }

    /// The newest spec that this node has.
    pub fn spec(&self) -> Arc<ClusterSpec> {
        let applied = self.meta.read(|machine| machine.meta()?.spec().cloned());
        let newer = applied.filter(|applied| applied.revision() >= self.initial.revision());
        newer.unwrap_or_else(|| Arc::clone(&self.initial))
    }
}
