//! The admin API of an agent, which has no counters or records of its own.

use tollgate_service::decide::NodeClient;

use super::api::Api;
use super::endpoints::AdminOp;
use super::error::ApiError;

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
        // Error: The process is an agent, which has no counters, API keys or cluster. Call a node.
        Err(ApiError::not_found("agent", message.to_owned()))
    }

    /// The nodes of an agent; none in a node.
    pub(super) fn agent_nodes(&self) -> Vec<String> {
        let endpoints = self.decider.nodes().into_iter().flat_map(|it| &it.service().endpoints);
        endpoints.map(ToString::to_string).collect()
    }

    /// Why an agent reaches no node.
    pub(super) fn agent_problem(&self) -> Option<String> {
        self.decider.nodes().and_then(NodeClient::problem)
    }
}
