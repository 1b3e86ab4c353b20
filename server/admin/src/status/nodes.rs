//! The admin API of an agent, which has no counters or records of its own, and the view of the
//! nodes that it shares with a standalone edge.

use std::sync::Arc;

use tollgate_admin_api::view::NodeView;
use tollgate_core::traffic::NodeState;
use tollgate_edge::{Node, Service};

use crate::api::Api;
use crate::codes;
use crate::endpoints::AdminOp;
use crate::error::ApiError;

impl Api {
    /// Refuses a call that an agent would apply to its empty ledger or its cache: a reset or a
    /// revocation would seem to succeed there, and change nothing.
    pub(crate) fn refuse_at_agent(&self, op: AdminOp) -> Result<(), ApiError> {
        use AdminOp as Op;
        let is_local = matches!(op, Op::Status | Op::ListLimits | Op::Activity | Op::Whoami)
            || matches!(op, Op::ListTokens | Op::CreateToken | Op::RevokeToken)
            || op == Op::CreateDashboardLink;
        if is_local || self.decider.nodes().is_none() {
            return Ok(());
        }
        let message = "this is an agent, which has no counters, API keys or cluster of its own: \
                       call the admin listener of a node";
        Err(ApiError::new(codes::AGENT, message.to_owned()))
    }

    /// The nodes of an agent; none in a node.
    pub(crate) fn agent_nodes(&self) -> Vec<String> {
        let endpoints = self.decider.nodes().into_iter().flat_map(|it| &it.service().endpoints);
        endpoints.map(ToString::to_string).collect()
    }

    /// The health of the nodes that this process calls.
    pub(crate) fn node_views(&self) -> Vec<NodeView> {
        let agent = self.decider.nodes();
        let service = agent.map(|agent| Arc::clone(agent.service())).or_else(|| self.decided_by());
        let nodes = service.map(|service| service.nodes()).unwrap_or_default();
        // A node can share its file with an edge, but checks no nodes.
        if nodes.iter().all(|node| node.health().state() == NodeState::Unknown) {
            return Vec::new();
        }
        let view = |node: &Node| NodeView {
            address: node.address().to_owned(),
            state: node.health().state().name().to_owned(),
            round_trip_seconds: node.health().round_trip().map(|time| time.as_secs_f64()),
            in_use: agent
                .map_or_else(|| node.is_preferred(), |it| it.node().as_ref() == Some(node)),
        };
        nodes.iter().map(view).collect()
    }

    /// Problems between an agent or a standalone edge and its nodes.
    pub(crate) fn caller_problems(&self) -> Vec<String> {
        match self.decider.nodes() {
            Some(agent) => agent.problems(),
            None => self.decided_by().map(|nodes| nodes.timeout_warnings()).unwrap_or_default(),
        }
    }

    fn decided_by(&self) -> Option<Arc<Service>> {
        self.decider.active().authorization.table.decided_by.clone()
    }
}
