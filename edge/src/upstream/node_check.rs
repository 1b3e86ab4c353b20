//! Checks the health of an agent's or a standalone edge's nodes, and measures their round trips.
//!
//! Unlike a `health_check`, these checks need no setting, keep their connection, and act on
//! the first result: a node's drain notice is short.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tollgate_core::time::Clock;
use tollgate_core::traffic::{NodeCheck, NodeState};
use tollgate_runtime::backoff;

use super::{Node, Service, transport};
use crate::events::{self, log};
use crate::grpc::grpc_status;

/// How often nodes are looked for that DNS or a reload has added.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);

/// A framed `HealthCheckRequest`. Unlike the empty name, `ratelimit` also fails while a node waits
/// for its configuration.
const REQUEST: &[u8] = b"\0\0\0\0\x0b\x0a\x09ratelimit";

/// Maximum response size; a node sends seven bytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The gRPC status `UNAVAILABLE`.
const UNAVAILABLE: u16 = 14;

type CheckError = Box<dyn std::error::Error + Send + Sync>;

/// Checks each node of the current service. Never returns.
pub async fn check_nodes(service: impl Fn() -> Option<Arc<Service>>, clock: Arc<dyn Clock>) {
    let mut tasks = Vec::new();
    loop {
        let nodes = service().map(|service| service.nodes()).unwrap_or_default();
        tasks.retain(|(checked, _)| nodes.contains(checked));
        for node in nodes {
            if !tasks.iter().any(|(checked, _)| *checked == node) {
                let checker = Checker { node: node.clone(), clock: Arc::clone(&clock), open: None };
                tasks.push((node, AbortOnDropHandle::new(tokio::spawn(checker.run()))));
            }
        }
        sleep(DISCOVERY_INTERVAL).await;
    }
}

/// The task that checks one node.
struct Checker {
    node: Node,
    clock: Arc<dyn Clock>,
    /// The connection of the last check, if that got a response.
    open: Option<Connection>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

impl Checker {
    async fn run(mut self) {
        let endpoint = Arc::clone(&self.node.endpoint);
        let (health, mut before) = (&endpoint.node_health, NodeState::Serving);
        loop {
            let (check, error) = match timeout(health.check_timeout(), self.check()).await {
                Ok(Ok(check)) => (check, None),
                Ok(Err(error)) => (NodeCheck::Failed, Some(error.to_string())),
                Err(_) => (NodeCheck::TimedOut, Some("the health check timed out".to_owned())),
            };
            let (pause, state) = (health.record_check(check), health.state());
            if state == NodeState::Serving && before != state {
                // Otherwise the failures of its outage would keep calls away for much longer.
                endpoint.breaker.wake(self.clock.monotonic());
                endpoint.latency.reset();
                endpoint.track_record.reset();
            }
            if std::mem::replace(&mut before, state) != state {
                let (node, state) = (self.node.address(), state.name());
                log!(
                    events::NODE_HEALTH,
                    node,
                    state,
                    error,
                    "the health of a Tollgate node changed"
                );
            }
            sleep(backoff::around(pause)).await;
        }
    }

    async fn check(&mut self) -> Result<NodeCheck, CheckError> {
        // A healthy node closes connections too, at their maximum age.
        if let Some(connection) = self.open.take()
            && let Ok(check) = self.send(connection).await
        {
            return Ok(check);
        }
        // Without the connect timeout: to report that it is too short needs a measurement.
        let Node { service, endpoint } = &self.node;
        let stream = TokioIo::new(transport::open(&endpoint.addr, service.tls.as_ref()).await?);
        let (sender, task) = http2::handshake(TokioExecutor::new(), stream).await?;
        self.send(Connection { sender, _task: AbortOnDropHandle::new(tokio::spawn(task)) }).await
    }

    async fn send(&mut self, mut connection: Connection) -> Result<NodeCheck, CheckError> {
        let (scheme, host) = (self.node.service.scheme(), &self.node.endpoint.addr.name);
        let request = Request::post(format!("{scheme}://{host}/grpc.health.v1.Health/Check"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::new(Bytes::from_static(REQUEST)))?;
        let started = self.clock.monotonic();
        let (head, body) = connection.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
        let elapsed = self.clock.monotonic().since(started);
        self.open = Some(connection);
        let is_serving = match grpc_status(body.trailers().unwrap_or(&head.headers)) {
            // The message begins with field 1, whose value 1 is `SERVING`.
            Some(0) => matches!(*body.to_bytes(), [0, _, _, _, _, 8, 1, ..]),
            // A proxy that forwards no health checks may still forward calls (gRFC A17).
            Some(status) => status != UNAVAILABLE,
            None => !head.status.is_server_error(),
        };
        let is_cut_off = head.headers.contains_key(NodeCheck::CUT_OFF_HEADER);
        Ok(NodeCheck::Responded { state: NodeState::reported(is_serving, is_cut_off), elapsed })
    }
}
