//! The part of a rollout's record that lists the nodes whose configuration has had it.
//!
//! `rollout_ownership.rs` has the rules.

use tollgate_proto::records::{self as message, RolloutNode};

/// The configurations that a run of a rollout belongs to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Owners {
    /// The first one began the run. It is empty in a record that an older version wrote.
    pub(super) nodes: Vec<RolloutNode>,
    /// The canary's endpoints in the previous run, if this run has other ones.
    pub(super) replaced_endpoints: Vec<u32>,
    /// Whether a change of the configuration ended the run, so that the rollout has not begun.
    pub is_reset: bool,
}

impl Owners {
    pub(super) fn from_wire(read: &message::Rollout) -> Self {
        let (nodes, replaced_endpoints) = (read.nodes.clone(), read.replaced_endpoints.clone());
        Self { nodes, replaced_endpoints, is_reset: read.reset }
    }

    /// Whether at least half of the nodes that had the rollout have removed it.
    pub fn is_removed(&self) -> bool {
        let removed = self.nodes.iter().filter(|node| node.removed).count();
        removed > 0 && 2 * removed >= self.nodes.len()
    }

    /// Hashes of the canary's endpoints on the node that began the run.
    pub fn endpoints(&self) -> &[u32] {
        self.nodes.first().map_or(&[], |node| &node.endpoints)
    }

    /// Whether a configuration still has the previous run's version. `has_any` tells whether its
    /// canary has one of some endpoints.
    pub fn is_ahead_of(&self, has_any: impl Fn(&[u32]) -> bool) -> bool {
        has_any(&self.replaced_endpoints) && !has_any(self.endpoints())
    }
}
