//! Builds each resource's handler from the node's parts, for JSON and gRPC alike.
//!
//! It trusts its caller: the endpoint's role is checked beforehand ([`crate::listener::Admin`]).

#[cfg(test)]
mod audit_tests;
mod counters;
pub(crate) mod json;
#[cfg(test)]
mod lists_tests;
mod node;

use std::sync::Arc;

use tokio::sync::Semaphore;
use tollgate_admin_api::endpoint::{Endpoint, EndpointOption};
use tollgate_admin_api::role::Role;
use tollgate_admin_api::view::Counters;
use tollgate_listen::state::HealthState;
use tollgate_proto::ratelimit;
use tollgate_registry::Registry;
use tollgate_registry::access::AccessControl;
use tollgate_reload::ConfigStatus;
use tollgate_service::decide::DecideError;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::AttachedEdges;

use crate::activity::{self, Feed};
use crate::blocks::BlockHandler;
use crate::clients::ClientHandler;
use crate::cluster::ClusterAdmin;
use crate::counters::{CounterHandler, Search};
use crate::error::{ApiError, ApiResult};
use crate::keys::KeyHandler;
use crate::revocations::RevocationHandler;
use crate::rollouts::RolloutHandler;
use crate::status::{ListenerRegistry, LocalNode};
use crate::{codes, dashboard_links, warnings};

/// The API's dependencies.
pub struct ApiParts {
    /// The node's name for operators: the member's, or else its host's.
    pub name: String,
    /// The source of limits and counters.
    pub decider: Arc<Decider>,
    /// The most that a request to explain may hold.
    pub bounds: ratelimit::RequestBounds,
    /// The most that the ledger may hold.
    pub ledger: tollgate_config::Ledger,
    /// Whether the node takes traffic.
    pub state: HealthState,
    /// The state of the configuration.
    pub config: ConfigStatus,
    /// The admin tokens.
    pub access: Arc<AccessControl>,
    /// API keys and revocations.
    pub registry: Arc<Registry>,
    /// The cluster; `None` on a single node.
    pub cluster: Option<Arc<dyn ClusterAdmin>>,
    /// The attached standalone edges.
    pub attached: Arc<AttachedEdges>,
}

/// The admin API.
pub struct Api {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) feed: Arc<Feed>,
    /// The permit of the one backup that may run.
    pub(crate) backup_turn: Arc<Semaphore>,
    access: Arc<AccessControl>,
    bounds: ratelimit::RequestBounds,
}

impl Api {
    /// An API whose node starts now.
    pub fn new(parts: ApiParts) -> Self {
        let node = Arc::new(LocalNode {
            name: parts.name,
            // Without randomness a reader misses a restarted node's first decisions.
            instance: getrandom::u64().unwrap_or_default(),
            started: parts.decider.clock().monotonic(),
            decider: parts.decider,
            ledger: parts.ledger,
            state: parts.state,
            config: parts.config,
            registry: parts.registry,
            cluster: parts.cluster,
            attached: parts.attached,
            listeners: ListenerRegistry::default(),
            access: Arc::clone(&parts.access),
        });
        let feed = Arc::new(Feed::new(Arc::clone(&node)));
        let backup_turn = Arc::new(Semaphore::new(1));
        Self { node, feed, backup_turn, access: parts.access, bounds: parts.bounds }
    }

    /// The listeners that the status reports.
    pub fn listeners(&self) -> &ListenerRegistry {
        &self.node.listeners
    }

    /// Answers other members' queries about activity from now on.
    pub fn serve_peers(&self) {
        activity::serve_peers(&self.node);
    }

    /// Waits until somebody has read the activity.
    pub async fn first_reader(&self) {
        self.feed.was_read.cancelled().await;
    }

    /// Makes a dashboard link for the admin socket's user `uid`, and returns its URL.
    ///
    /// # Errors
    /// If the system has no random bytes.
    pub fn dashboard_url(&self, uid: u32, role: Role) -> Result<String, getrandom::Error> {
        dashboard_links::url(&self.access, self.listeners(), uid, role)
    }

    pub(crate) fn counters(&self) -> CounterHandler<'_> {
        CounterHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    pub(crate) fn keys(&self) -> KeyHandler<'_> {
        KeyHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    pub(crate) fn clients(&self) -> ClientHandler<'_> {
        ClientHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    pub(crate) fn revocations(&self) -> RevocationHandler<'_> {
        RevocationHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    pub(crate) fn blocks(&self) -> BlockHandler<'_> {
        BlockHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    pub(crate) fn rollouts(&self) -> RolloutHandler<'_> {
        RolloutHandler { decider: &self.node.decider, registry: &self.node.registry }
    }

    fn cluster(&self) -> ApiResult<&dyn ClusterAdmin> {
        self.node.cluster.as_deref().ok_or_else(|| {
            let message = "this is a single node, not a cluster member: `cluster.members` is not \
                set; to save its data, run `tollgate backup FILE`";
            ApiError::new(codes::NO_CLUSTER, message)
        })
    }

    /// One page of matching counters. A search with `over` waits for the other members, because
    /// only the member that denied a request knows of it.
    pub(crate) async fn find_counters(&self, mut search: Search) -> Result<Counters, DecideError> {
        let warn = |domain| warnings::domain(&self.node.decider.active(), domain);
        let mut warnings = Vec::from_iter(search.domain.as_deref().and_then(warn));
        if search.over {
            search.add_denials(&activity::watched_counters(&self.node).await, &mut warnings);
        }
        Ok(Counters { warnings, ..self.counters().find(&search).await? })
    }

    /// Before a report of records, waits for every change that any member has acknowledged.
    pub(crate) async fn catch_up(&self, endpoint: &Endpoint) -> ApiResult<()> {
        let registry = &self.node.registry;
        let is_needed = endpoint.has(EndpointOption::CatchUp) && self.node.cluster.is_some();
        if !is_needed || registry.catch_up().await {
            return Ok(());
        }
        match registry.is_removed() {
            true => Err(DecideError::Removed.into()),
            false => Err(DecideError::Unreadable(0).into()),
        }
    }

    /// Refuses a call that an agent would apply to its empty ledger or its cache: a reset or a
    /// revocation would seem to succeed there, and change nothing.
    pub(crate) fn refuse_at_agent(&self, endpoint: &Endpoint) -> ApiResult<()> {
        if endpoint.has(EndpointOption::Local) || self.node.decider.nodes().is_none() {
            return Ok(());
        }
        let message = "this process is an agent, which stores no counters, API keys or cluster \
            state; send the request to the admin listener of a node";
        Err(ApiError::new(codes::AGENT, message))
    }
}
