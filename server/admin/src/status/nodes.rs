//! The nodes that an agent or a standalone edge calls, as that process sees them.

use std::sync::Arc;

use tollgate_admin_api::view::NodeView;
use tollgate_core::traffic::NodeState;
use tollgate_edge::{Node, Service};
use tollgate_service::decide::Decider;

/// The nodes of an agent; none in a node.
pub(super) fn of_agent(decider: &Decider) -> Vec<String> {
    let endpoints = decider.nodes().into_iter().flat_map(|it| &it.service().endpoints);
    endpoints.map(ToString::to_string).collect()
}

/// The health of the nodes that this process calls.
pub(super) fn views(decider: &Decider) -> Vec<NodeView> {
    let agent = decider.nodes();
    let service = agent.map(|agent| Arc::clone(agent.service())).or_else(|| decided_by(decider));
    let nodes = service.map(|service| service.nodes()).unwrap_or_default();
    // A node can share its file with an edge, but checks no nodes.
    if nodes.iter().all(|node| node.health().state() == NodeState::Unknown) {
        return Vec::new();
    }
    let view = |node: &Node| NodeView {
        address: node.address().to_owned(),
        state: node.health().state().name().to_owned(),
        round_trip_seconds: node.health().round_trip().map(|time| time.as_secs_f64()),
        in_use: agent.map_or_else(|| node.is_preferred(), |it| it.node().as_ref() == Some(node)),
    };
    nodes.iter().map(view).collect()
}

/// Problems between an agent or a standalone edge and its nodes.
pub(super) fn problems(decider: &Decider) -> Vec<String> {
    match decider.nodes() {
        Some(agent) => agent.problems(),
        None => decided_by(decider).map(|nodes| nodes.timeout_warnings()).unwrap_or_default(),
    }
}

fn decided_by(decider: &Decider) -> Option<Arc<Service>> {
    decider.active().authorization.table.decided_by.clone()
}
