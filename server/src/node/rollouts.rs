//! This process's role in rollouts.

use std::sync::Arc;

use http::HeaderValue;
use tollgate_config::cluster::PeerSecret;
use tollgate_config::{Config, EdgeToken};
use tollgate_registry::Registry;
use tollgate_reload::Role;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::{AttachedEdges, ControlClient};
use tollgate_service::rollouts::RolloutController;

/// How a process takes part in rollouts.
pub(super) enum RolloutRole {
    /// As a node, of this name.
    Node(String),
    /// As a standalone edge, with its credentials for the nodes.
    Edge(Option<PeerSecret>, Option<HeaderValue>),
}

impl RolloutRole {
    pub(super) fn new(file: &Config, member: Option<&str>, role: Role) -> Self {
        if role == Role::Node {
            return Self::Node(member.unwrap_or("alone").to_owned());
        }
        let token = file.listeners.edge_token.as_ref().map(EdgeToken::header);
        Self::Edge(file.cluster.as_ref().map(|cluster| cluster.secret.clone()), token)
    }

    /// Never ends.
    pub(super) async fn run(
        self,
        decider: &Arc<Decider>,
        registry: &Arc<Registry>,
        attached: &Arc<AttachedEdges>,
    ) {
        let decider = Arc::clone(decider);
        match self {
            Self::Node(name) => {
                let (registry, attached) = (Arc::clone(registry), Arc::clone(attached));
                RolloutController::new(registry, decider, attached, &name).run().await;
            }
            Self::Edge(secret, token) => {
                ControlClient::new(decider, tollgate_proxy::host_name(), secret, token).run().await;
            }
        }
    }
}
