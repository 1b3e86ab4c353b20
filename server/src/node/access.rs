//! Who may do what at a node, and with whom it shares its tokens.

use std::sync::Arc;

use anyhow::Context as _;
use tollgate_cluster::Joined;
use tollgate_config::Config;
use tollgate_registry::Registry;
use tollgate_registry::access::{Access, ClusterTokens};
use tollgate_service::decide::Decider;

/// Knows who may do what, before anything listens: a file of tokens that is wrong starts nothing.
pub(super) fn open_access(
    config: &Config,
    decider: &Arc<Decider>,
    joined: Option<&Joined>,
    registry: &Arc<Registry>,
    runtime: &tokio::runtime::Runtime,
) -> anyhow::Result<Arc<Access>> {
    let at = &config.listeners;
    let clock = Arc::clone(decider.clock());
    let access = Access::open(at.tokens_file.clone(), at.admin_roles.clone(), clock);
    let mut access = access.context("listeners.admin.tokens_file")?;
    if joined.is_some() {
        let decider = Arc::clone(decider);
        let staleness_max = move || decider.active().authorization.staleness_max;
        access = access.sharing(ClusterTokens::new(Arc::clone(registry), staleness_max));
    }
    let access = Arc::new(access);
    // Ends with the runtime.
    runtime.spawn(Arc::clone(&access).keep_tokens());
    Ok(access)
}
