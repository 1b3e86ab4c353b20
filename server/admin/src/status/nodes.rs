//! The nodes that an agent or a standalone edge calls, as that process sees them.

use tollgate_admin_api::view::NodeView;
use tollgate_core::traffic::NodeState;
use tollgate_service::decide::Decider;

/// The nodes of an agent; none in a node.
pub(super) fn of_agent(decider: &Decider) -> Vec<String> {
    let endpoints = decider.nodes().into_iter().flat_map(|it| &it.service().endpoints);
    endpoints.map(ToString::to_string).collect()
}

/// The health of the nodes that this process calls.
pub(super) fn views(decider: &Decider) -> Vec<NodeView> {
    let nodes = decider.called_nodes().all();
    // A node can share its file with an edge, but checks no nodes.
    if nodes.iter().all(|node| node.health().state() == NodeState::Unknown) {
        return Vec::new();
    }
    let in_use = match decider.nodes() {
        Some(agent) => Vec::from_iter(agent.node()),
        None => decider.called_nodes().preferred(),
    };
    let views = nodes.iter().map(|node| NodeView {
        address: node.address().to_owned(),
        state: node.health().state().name().to_owned(),
        round_trip_seconds: node.health().round_trip().map(|time| time.as_secs_f64()),
        in_use: in_use.contains(node),
    });
    views.collect()
}

/// Problems between an agent or a standalone edge and its nodes.
pub(super) fn problems(decider: &Decider) -> Vec<String> {
    match decider.nodes() {
        Some(agent) => agent.problems(),
        None => decider.called_nodes().timeout_warnings(),
    }
}
