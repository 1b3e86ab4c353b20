//! This process's part in keeping edges and nodes on one version of the routes.

use std::sync::Arc;

use tollgate_config::Config;
use tollgate_edge_host::DecidedBy;
use tollgate_reload::{Origin, Reload, Role};
use tollgate_service::authorize::SharedAuthState;
use tollgate_service::decide::Decider;
use tollgate_service::route_sync::{RouteGate, VersionFile};

use super::data_dir;
use super::rollouts::RolloutRole;

/// How a process takes part.
pub(super) enum RouteSync {
    /// A standalone edge waits for its nodes.
    Edge(Arc<RouteGate>),
    /// A node with a data directory saves its versions.
    Node(VersionFile),
    None,
}

impl RouteSync {
    /// Restores a node's versions, so it must come before `file` is published.
    pub(super) fn new(
        file: &Config,
        origin: &Origin,
        role: Role,
        name: &str,
        decider: &Arc<Decider>,
        sources: &SharedAuthState,
    ) -> Self {
        if let DecidedBy::Nodes(credentials) = RolloutRole::new(file, None, role).decided_by() {
            return Self::Edge(
                RouteGate::new(Arc::clone(decider), name.into(), credentials).into(),
            );
        }
        let Some(data_dir) = data_dir::of_process(file, role, name) else { return Self::None };
        let Some(base_dir) = origin.base_dir() else { return Self::None };
        let current = &file.authorization.version;
        Self::Node(VersionFile::restore(&data_dir, base_dir, current, decider, sources))
    }

    /// Fails unless this edge can serve all of its routes in place of the running one.
    pub(super) async fn confirm_take_over(&self) -> anyhow::Result<()> {
        let Self::Edge(gate) = self else { return Ok(()) };
        tokio::select! {
            result = gate.confirm() => result.map_err(|reason| anyhow::anyhow!("cannot take over: {reason}")),
            () = gate.run() => Ok(()),
        }
    }

    /// Calls `on_ready`: at once, or in an edge when a node has its routes. Returns the task that
    /// reloads the files, which never ends.
    pub(super) fn start(self, mut reload: Reload, on_ready: impl Fn()) -> impl Future<Output = ()> {
        match &self {
            Self::Edge(gate) => reload.wait_at(Arc::clone(gate)),
            Self::Node(_) | Self::None => on_ready(),
        }
        async move {
            match self {
                Self::Edge(gate) => {
                    let ready = async {
                        gate.ready().await;
                        on_ready();
                    };
                    tokio::join!(reload.run(), gate.run(), ready);
                }
                Self::Node(file) => {
                    tokio::join!(reload.run(), file.keep_current());
                }
                Self::None => reload.run().await,
            }
        }
    }
}
