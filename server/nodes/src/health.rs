//! Checks the health of the nodes, and measures their round trips.
//!
//! Unlike a `health_check`, these checks need no setting, keep their connection, and act on
//! the first result: a node's drain notice is short.

use std::error::Error as _;
use std::time::Duration;

use http::HeaderMap;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tollgate_core::traffic::{NodeCheck, NodeState};
use tollgate_runtime::backoff;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::events::{self, log};
use crate::node::Node;
use crate::nodes::Nodes;
use crate::transport;

/// A header in a node's health response. Without it, the edges and agents of 0.1.4 would take a
/// repeated decision to count twice.
pub const DEDUPLICATES_HEADER: &str = "tollgate-deduplicates";

/// How often nodes are looked for that DNS or a reload has added.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);

const PATH: &str = "/grpc.health.v1.Health/Check";

/// Unlike the empty name, this also fails while a node waits for its configuration.
const SERVICE: &str = "ratelimit";

impl Nodes {
    /// Checks each node. Never returns.
    pub async fn check_health(&self) {
        let mut tasks = Vec::new();
        loop {
            let nodes = self.all();
            tasks.retain(|(checked, _)| nodes.contains(checked));
            for node in nodes {
                if !tasks.iter().any(|(checked, _)| *checked == node) {
                    tasks.push((node.clone(), AbortOnDropHandle::new(tokio::spawn(watch(node)))));
                }
            }
            sleep(DISCOVERY_INTERVAL).await;
        }
    }
}

async fn watch(node: Node) {
    let connector = node.connector();
    // Without the connect timeout: to report that it is too short needs a measurement.
    let connect = || connector.channel(&connector.options(connector.endpoint.name()), false);
    let mut channel = connect();
    let mut before = NodeState::Serving;
    loop {
        let checks = async {
            match check(&node, &channel).await {
                // A healthy node closes connections too, at their maximum age.
                Err(_) if before != NodeState::Unreachable => check(&node, &channel).await,
                result => result,
            }
        };
        let (result, error) = match timeout(node.health().check_timeout(), checks).await {
            Ok(Ok(result)) => (result, None),
            Ok(Err(status)) => (NodeCheck::Failed, Some(status.message().to_owned())),
            Err(_) => (NodeCheck::TimedOut, Some("the health check timed out".to_owned())),
        };
        if error.is_some() {
            channel = connect();
            node.suspect_connections();
            connector.endpoint.request_lookup();
        }
        let pause = node.health().record_check(result);
        let state = node.health().state();
        if std::mem::replace(&mut before, state) != state {
            let node = node.address();
            let state = state.name();
            log!(events::NODE_HEALTH, node, state, error, "the health of a Tollgate node changed");
        }
        sleep(backoff::around(pause)).await;
    }
}

async fn check(node: &Node, channel: &Channel) -> Result<NodeCheck, Status> {
    let clock = &node.connector().clock;
    let message = HealthCheckRequest { service: SERVICE.to_owned() }.encode_to_vec();
    let started = clock.monotonic();
    let result = transport::unary(channel.clone(), PATH, &HeaderMap::new(), message.into()).await;
    let elapsed = clock.monotonic().since(started);
    let (is_serving, metadata) = match &result {
        Ok(response) => {
            let status = HealthCheckResponse::decode(&**response.get_ref()).map(|it| it.status());
            (status == Ok(ServingStatus::Serving), response.metadata())
        }
        Err(status) if status.source().is_some() => return Err(status.clone()),
        // A proxy that forwards no health checks may still forward calls (gRFC A17).
        Err(status) => {
            (!matches!(status.code(), Code::Unavailable | Code::Unknown), status.metadata())
        }
    };
    node.health().set_leader(metadata.contains_key(NodeCheck::LEADER_HEADER));
    let is_cut_off = metadata.contains_key(NodeCheck::CUT_OFF_HEADER);
    Ok(NodeCheck::Responded { state: NodeState::reported(is_serving, is_cut_off), elapsed })
}
