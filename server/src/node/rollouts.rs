//! This process's role in rollouts.

use std::sync::Arc;

use http::HeaderValue;
use tollgate_config::cluster::PeerSecret;
use tollgate_config::{BearerToken, Config};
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
    /// Not at all: an agent forwards no requests.
    None,
}

impl RolloutRole {
    pub(super) fn new(file: &Config, member: Option<&str>, role: Role) -> Self {
        match role {
            Role::Node => Self::Node(member.unwrap_or("alone").to_owned()),
            Role::Edge { .. } => {
                let token = file.listeners.edge_token.as_ref().map(BearerToken::header);
                Self::Edge(file.cluster.as_ref().map(|cluster| cluster.secret.clone()), token)
            }
            Role::Agent => Self::None,
        }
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
            Self::None => std::future::pending().await,
        }
    }
}
