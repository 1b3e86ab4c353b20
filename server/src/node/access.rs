//! Sets up a node's access control and token sharing.

use std::sync::Arc;

use anyhow::Context as _;
use tollgate_config::Config;
use tollgate_registry::Registry;
use tollgate_registry::access::{AccessControl, ClusterTokens};
use tollgate_reload::Role;
use tollgate_service::decide::Decider;

/// Opens access control before anything listens, so that an invalid token file fails startup.
pub(super) fn open_access(
    config: &Config,
    decider: &Arc<Decider>,
    role: Role,
    registry: &Arc<Registry>,
    runtime: &tokio::runtime::Runtime,
) -> anyhow::Result<Arc<AccessControl>> {
    let at = &config.listeners;
    let clock = Arc::clone(decider.clock());
    let access = AccessControl::open(at.tokens_file.clone(), at.admin_roles.clone(), clock);
    let mut access = access.context("listeners.admin.tokens_file")?;
    if role == Role::Node && config.cluster.is_some() {
        let decider = Arc::clone(decider);
        let staleness_max = move || decider.active().authorization.staleness_max;
        access = access.with_cluster(ClusterTokens::new(Arc::clone(registry), staleness_max));
    } else if role == Role::Node && registry.is_durable() {
        access = access.with_cluster(ClusterTokens::single(Arc::clone(registry)));
    }
    let access = Arc::new(access);
    // Ends with the runtime.
    runtime.spawn(Arc::clone(&access).run_token_sync());
    Ok(access)
}
