//! The Tollgate nodes that an agent or a standalone edge calls: their order and their timeouts.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tollgate_core::traffic::{BestNodes, NodeHealth, NodeState};

use super::endpoint::Endpoint;
use super::{Balance, Service, maglev, transport};

/// Round trips of a new connection at worst: one for TCP and two for TLS 1.2.
const CONNECT_ROUND_TRIPS: u32 = 3;

/// One address of a service of nodes.
#[derive(Clone, Debug)]
pub struct Node {
    pub(super) service: Arc<Service>,
    pub(super) endpoint: Arc<Endpoint>,
}

/// The settings for nodes that the file states. The others adapt to the distance.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeSettings {
    /// Whether `connect_timeout` is set.
    pub has_connect_timeout: bool,
    /// Whether the upstream's `timeout` is set.
    pub has_answer_timeout: bool,
}

impl Node {
    /// The node's `HOST:PORT`.
    pub fn address(&self) -> &str {
        &self.endpoint.addr.address
    }

    /// The node's state and distance.
    pub fn health(&self) -> &NodeHealth {
        &self.endpoint.node_health
    }

    /// Whether the node is among those that should get calls.
    pub fn is_preferred(&self) -> bool {
        self.service.best_nodes(self.service.members().endpoints.iter()).contains(self.health())
    }

    /// Like [`Self::is_preferred`], but false once a reload or DNS has replaced the node, and while
    /// it is not serving.
    pub fn is_preferred_in(&self, service: &Arc<Service>) -> bool {
        Arc::ptr_eq(&self.service, service)
            && service.members().endpoints.iter().any(|it| Arc::ptr_eq(it, &self.endpoint))
            && !self.endpoint.is_down.load(Relaxed)
            && self.health().state() == NodeState::Serving
            && self.is_preferred()
    }

    /// Opens a dedicated connection.
    ///
    /// # Errors
    /// Why the node takes no connection.
    pub async fn dial(self) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        let open = transport::open(&self.endpoint.addr, self.service.tls.as_ref());
        timeout(self.service.connect_timeout_to(&self.endpoint), open).await?
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.endpoint, &other.endpoint)
    }
}

impl Service {
    /// The service's endpoints as nodes.
    pub fn nodes(self: &Arc<Self>) -> Vec<Node> {
        let node = |endpoint| Node { service: Arc::clone(self), endpoint };
        self.members().endpoints.iter().cloned().map(node).collect()
    }

    /// The nodes, best first, for a caller that uses one at a time. Its random `seed` orders equal
    /// nodes (rendezvous hashing), so callers spread out and return to a node that has restarted.
    pub fn ranked_nodes(self: &Arc<Self>, seed: u64) -> Vec<Node> {
        let mut nodes = self.nodes();
        let best = self.best_nodes(nodes.iter().map(|node| &node.endpoint));
        nodes.sort_by_cached_key(|node| {
            let (health, is_down) = (node.health(), node.endpoint.is_down.load(Relaxed));
            let distance = health.round_trip().filter(|_| !best.contains(health));
            let hash = maglev::hash(&[&seed.to_ne_bytes(), node.address().as_bytes()].concat());
            (is_down, health.state(), health.penalty(), distance, hash)
        });
        nodes
    }

    /// Whether the file leaves the choice of a node to Tollgate.
    pub fn has_default_balance(&self) -> bool {
        self.balance == Balance::Fastest
    }

    /// The best of these nodes. A balancing policy other than the default ignores distance.
    pub(super) fn best_nodes<'a>(
        &self,
        nodes: impl Iterator<Item = &'a Arc<Endpoint>>,
    ) -> BestNodes {
        let best = BestNodes::among(nodes.map(|node| &node.node_health));
        if self.balance == Balance::Fastest { best } else { best.at_any_distance() }
    }

    /// The connect timeout for one endpoint.
    pub(super) fn connect_timeout_to(&self, endpoint: &Endpoint) -> Duration {
        if self.node_settings.is_none_or(|settings| settings.has_connect_timeout) {
            return self.connect_timeout;
        }
        endpoint.node_health.timeout(self.connect_timeout, CONNECT_ROUND_TRIPS)
    }

    /// Attempts of an edge per decision. A node that died meanwhile may have charged the request;
    /// it is then charged twice, so no limit is exceeded.
    pub const DECISION_ATTEMPTS: u32 = 2;

    /// The timeout of the next attempt at a decision.
    pub fn decision_timeout(&self) -> Duration {
        let base = self.response_timeout / Self::DECISION_ATTEMPTS;
        if self.node_settings.is_none_or(|settings| settings.has_answer_timeout) {
            return base;
        }
        let members = self.members();
        let best = self.best_nodes(members.endpoints.iter());
        let nodes = members.endpoints.iter().map(|node| &node.node_health);
        let timeouts = nodes.filter(|node| best.contains(node)).map(|node| node.call_timeout(base));
        timeouts.max().unwrap_or(base)
    }

    /// A warning for each configured timeout that is too short for the farthest node.
    pub fn timeout_warnings(&self) -> Vec<String> {
        let members = self.members();
        let measured = members.endpoints.iter();
        let measured = measured.filter_map(|it| Some((it.node_health.round_trip()?, &it.addr)));
        let Some(((round_trip, node), settings)) = measured.max().zip(self.node_settings) else {
            return Vec::new();
        };
        let connect = 1 + u32::from(self.tls.is_some());
        let answer = Self::DECISION_ATTEMPTS * (connect + 1);
        let timeouts = [
            (
                "connect_timeout",
                settings.has_connect_timeout.then_some(self.connect_timeout),
                connect,
            ),
            ("timeout", settings.has_answer_timeout.then_some(self.response_timeout), answer),
            ("per_try_timeout", self.attempt_timeout, connect + 1),
            ("health_check.timeout", self.check.as_ref().map(|check| check.timeout), connect + 1),
        ];
        let warnings = timeouts.into_iter().filter_map(|(key, timeout, round_trips)| {
            let needed = round_trip * round_trips;
            let timeout = timeout.filter(|timeout| *timeout <= needed)?;
            Some(format!(
                "`upstreams.{}.{key}` is {timeout:?}, but the round trip to node {} takes \
                 {round_trip:.1?}; raise the timeout above {needed:.1?}",
                self.name, node.address
            ))
        });
        warnings.collect()
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::traffic::NodeCheck;

    use super::*;

    fn respond(node: &Node, is_serving: bool, millis: u64) {
        let elapsed = Duration::from_millis(millis);
        let state = NodeState::reported(is_serving, false);
        node.health().record_check(NodeCheck::Responded { state, elapsed });
    }

    fn measured(round_trips: &[u64]) -> Arc<Service> {
        let endpoints = (1..=round_trips.len()).map(|port| format!("127.0.0.1:{port}").into());
        let node_settings = Some(NodeSettings::default());
        let service = Arc::new(Service { node_settings, ..Service::new("nodes", endpoints) });
        service.nodes().iter().zip(round_trips).for_each(|(node, time)| respond(node, true, *time));
        service
    }

    #[test]
    fn callers_spread_again_after_restart() {
        let service = measured(&[1, 2, 1, 80]);
        let nodes = service.nodes();
        let shares = || {
            let callers =
                |node| (0..900).filter(|it| &service.ranked_nodes(*it)[0] == node).count();
            nodes.iter().map(callers).collect::<Vec<_>>()
        };
        let before = shares();
        assert!(before[..3].iter().all(|share| (250..350).contains(share)), "{before:?}");
        respond(&nodes[0], false, 1);
        assert!(matches!(shares()[..], [0, 400..500, 400..500, 0]), "{:?}", shares());
        respond(&nodes[0], true, 1);
        assert_eq!(shares(), before);
    }

    #[test]
    fn explicit_timeouts_win_and_warn() {
        let (connect_timeout, response_timeout) =
            (Duration::from_millis(200), Duration::from_secs(1));
        let mut service =
            Service { connect_timeout, response_timeout, ..Service::clone(&measured(&[300])) };
        let timeouts = |service: &Service| {
            let connect = service.connect_timeout_to(&service.members().endpoints[0]);
            [connect, service.decision_timeout()].map(|timeout| timeout.as_millis())
        };
        assert_eq!((timeouts(&service), service.timeout_warnings().len()), ([1_100, 1_700], 0));
        service.node_settings =
            Some(NodeSettings { has_connect_timeout: true, has_answer_timeout: true });
        assert_eq!((timeouts(&service), service.timeout_warnings().len()), ([200, 500], 2));
    }

    #[test]
    fn explicit_policy_ignores_distance() {
        let service = measured(&[1, 80]);
        assert!(!service.nodes()[1].is_preferred());
        let service =
            Arc::new(Service { balance: Balance::RoundRobin, ..Service::clone(&service) });
        assert!(service.nodes()[1].is_preferred());
    }
}
