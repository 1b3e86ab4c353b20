//! This process's role in rollouts.

use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use http::HeaderValue;
use tollgate_config::cluster::PeerSecret;
use tollgate_config::{BearerToken, Config};
use tollgate_edge_host::DecidedBy;
use tollgate_registry::Registry;
use tollgate_reload::Role;
use tollgate_service::decide::Decider;
use tollgate_service::edge_control::rollouts::RolloutController;
use tollgate_service::edge_control::{AttachedEdges, ControlClient, edge_credentials};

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

    /// Where the edge of such a process gets its decisions.
    pub(super) fn decided_by(&self) -> DecidedBy {
        let Self::Edge(secret, token) = self else { return DecidedBy::Local };
        DecidedBy::Nodes(edge_credentials(token.clone(), secret.as_ref()).into())
    }

    /// Waits for the state of the rollouts, which the process needs before it takes requests.
    /// Returns the task that keeps it current, which never ends.
    pub(super) async fn load(
        self,
        decider: &Arc<Decider>,
        registry: &Arc<Registry>,
        attached: &Arc<AttachedEdges>,
    ) -> LocalBoxFuture<'static, ()> {
        let decider = Arc::clone(decider);
        match self {
            Self::Node(name) => {
                let (registry, attached) = (Arc::clone(registry), Arc::clone(attached));
                let mut controller = RolloutController::new(registry, decider, attached, &name);
                controller.load().await;
                Box::pin(controller.run())
            }
            Self::Edge(secret, token) => {
                let name = tollgate_runtime::os::host_name().into();
                let mut client = ControlClient::new(decider, name, secret, token);
                client.load().await;
                Box::pin(client.run())
            }
            Self::None => Box::pin(std::future::pending()),
        }
    }
}
