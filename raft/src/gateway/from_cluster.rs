//! Builds the gateway of a cluster member.

use std::sync::Arc;

use tollgate_core::time::Clock;

use super::group_handle::RaftGroupHandle;
use super::traits::GroupHandle;
use super::{DenialCache, Gateway, GatewayOptions, GatewayParts, GatewayTasks};
use crate::node::Cluster;

impl Gateway {
    /// Builds a member's gateway and starts accepting forwarded batches; `None` if the node is not
    /// a member yet. `denials` is the cache that the node's watchers invalidate.
    pub fn from_cluster(
        cluster: &Cluster,
        clock: Arc<dyn Clock>,
        denials: Arc<DenialCache>,
        options: GatewayOptions,
    ) -> Option<(Arc<Self>, GatewayTasks)> {
        let spec = cluster.spec()?;
        let handle =
            |id| Some(Arc::new(RaftGroupHandle(cluster.slot(id)?)) as Arc<dyn GroupHandle>);
        let parts = GatewayParts {
            me: cluster.id(),
            session: cluster.session(),
            groups: (1..=spec.groups()).map(handle).collect::<Option<_>>()?,
            forward: cluster.forwarder()?,
            clock,
            clocks: cluster.clocks(),
            timing: cluster.timing(),
            capacity: cluster.capacity()?,
            secret: spec.key_secret(),
            denials,
        };
        let (gateway, tasks) = Self::new(parts, options);
        cluster.set_forward_handler(Arc::clone(&gateway) as _);
        Some((gateway, tasks))
    }
}
