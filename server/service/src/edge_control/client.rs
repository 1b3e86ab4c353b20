//! The edge's side of the control channel.
//!
//! If the nodes fail, the edge keeps following the last records. It may roll back a broken version
//! on its own, but never sends one more traffic.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use http::{HeaderValue, Uri};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::Monotonic;
use tollgate_edge::{RouteTable, Service};
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::edges_client::EdgesClient;
use tollgate_proto::edge::node_message::Kind as FromNode;
use tollgate_proto::edge::{EdgeMessage, Hello, NodeMessage, Report, Reports};
use tollgate_registry::{EdgeReport, RolloutRecord, encode_stats};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::challenge::prove;
use crate::decide::Decider;
use crate::rollouts::{RolloutFollower, collect_reports};
use crate::upstream_status;

/// Timeout for connecting and authenticating.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay before reopening a lost stream.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// The delay when the file has no rollouts, and no node has taken the edge for a while.
const IDLE_RECONNECT_DELAY: Duration = Duration::from_secs(30);

/// How often the edge checks its rollouts, and the longest gap between reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// How often the edge sends the state of its upstreams, and the most bytes of it: less than a node
/// takes in one message.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const STATUS_BYTES_MAX: usize = 96 << 10;

/// Keep-alive interval and timeout.
const KEEPALIVE: Duration = Duration::from_secs(2);

/// Messages that wait to be sent: a node that reads none gets no further ones.
const MESSAGES_MAX: usize = 4;

/// Bytes of a message of a node: as many records as it may have.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Keeps an edge attached to a node.
pub struct ControlClient {
    decider: Arc<Decider>,
    name: Arc<str>,
    instance: u64,
    /// The secret of the configured cluster.
    secret: Option<PeerSecret>,
    /// The token presented instead.
    token: Option<HeaderValue>,
    /// The last records from a node; `None` until one arrives.
    records: Option<Vec<RolloutRecord>>,
    follower: RolloutFollower,
    /// The last report and its time.
    reported: (Vec<EdgeReport>, Option<Monotonic>),
    /// When a node was last sent the status.
    status_sent: Option<Monotonic>,
}

impl ControlClient {
    /// Creates the edge's end of the stream, not yet connected.
    pub fn new(
        decider: Arc<Decider>,
        name: Arc<str>,
        secret: Option<PeerSecret>,
        token: Option<HeaderValue>,
    ) -> Self {
        let mut instance = [0; 8];
        // Without randomness edges share instance zero, and their stats overwrite each other.
        let _ = getrandom::fill(&mut instance);
        Self {
            decider,
            name,
            instance: u64::from_ne_bytes(instance),
            secret,
            token,
            records: None,
            follower: RolloutFollower::default(),
            reported: (Vec::new(), None),
            status_sent: None,
        }
    }

    /// Never ends.
    pub async fn run(mut self) {
        let detach_log = LogThrottle::default();
        loop {
            let table = self.table();
            let Some(nodes) = table.decided_by.clone() else {
                self.wait(RECONNECT_DELAY).await;
                continue;
            };
            // Without rollouts, attach only with credentials: nodes log unauthorized edges, and
            // older nodes lack this service.
            let has_rollouts = !table.rollouts.is_empty();
            if has_rollouts || self.secret.is_some() || self.token.is_some() {
                let Err(reason) = self.attach(&nodes).await;
                metrics::set_attached(false);
                if let Some(number) = has_rollouts.then(|| detach_log.count()).flatten() {
                    // Event: A standalone edge has no control stream to a node, so its rollouts
                    // keep their weights. Action: Check the nodes, and the edge's credential:
                    // `listeners.edge.decided_by_token` or `cluster.secret`.
                    tracing::warn!(
                        event = "edge_detached",
                        number,
                        error = reason.message(),
                        "rollouts stay as they are here until a node answers"
                    );
                }
            }
            let mut waited = Duration::ZERO;
            while waited < self.reconnect_delay() {
                self.wait(RECONNECT_DELAY).await;
                waited += RECONNECT_DELAY;
            }
        }
    }

    /// The delay before reconnecting. A new configuration may add rollouts.
    fn reconnect_delay(&self) -> Duration {
        let now = self.decider.clock().monotonic();
        let was_attached = self.status_sent.is_some_and(|at| now.since(at) < IDLE_RECONNECT_DELAY);
        let is_idle = self.table().rollouts.is_empty() && !was_attached;
        if is_idle { IDLE_RECONNECT_DELAY } else { RECONNECT_DELAY }
    }

    fn table(&self) -> Arc<RouteTable> {
        Arc::clone(&self.decider.active().authorization.table)
    }

    /// Sleeps, and keeps applying rollouts without a node.
    async fn wait(&mut self, delay: Duration) {
        drop(self.sync_rollouts());
        sleep(delay).await;
    }

    /// Applies the records, also to a reloaded configuration, and returns the rollouts' stats.
    fn sync_rollouts(&mut self) -> Vec<EdgeReport> {
        let table = self.table();
        let Some(records) = &self.records else { return Vec::new() };
        self.follower.follow(&table, records);
        collect_reports(&self.name, &table, records, self.decider.clock().monotonic())
    }

    /// Runs one stream and returns why it ended.
    async fn attach(&mut self, nodes: &Arc<Service>) -> Result<std::convert::Infallible, Status> {
        let (messages, mut queue) = mpsc::channel::<EdgeMessage>(MESSAGES_MAX);
        let send = |kind| {
            let sent = messages.try_send(EdgeMessage { kind: Some(kind) });
            sent.map_err(|_| Status::unavailable("the node does not read what it is sent"))
        };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let (name, instance) = (self.name.to_string(), self.instance);
        send(FromEdge::Hello(Hello { name, version, instance }))?;
        let outgoing = stream::poll_fn(move |context| queue.poll_recv(context));
        let mut call = tonic::Request::new(outgoing);
        if let Some(token) = &self.token {
            let metadata = call.metadata_mut().as_mut();
            metadata.insert(http::header::AUTHORIZATION, token.clone());
        }
        let handshake = async {
            let client = EdgesClient::new(connect(nodes).await?);
            let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
            let mut incoming = client.attach(call).await?.into_inner();
            let mut first = incoming.message().await?;
            if let Some(NodeMessage { kind: Some(FromNode::Challenge(challenge)) }) = &first {
                let secret = self.secret.as_ref().ok_or_else(|| self.auth_error())?;
                send(FromEdge::Proof(prove(secret.as_bytes(), challenge)))?;
                first = incoming.message().await?;
            }
            Ok::<_, Status>((incoming, first))
        };
        let result = timeout(ATTACH_TIMEOUT, handshake).await;
        let (mut incoming, mut message) =
            result.map_err(|_| Status::deadline_exceeded("no node has answered in time"))??;
        metrics::set_attached(true);
        // Event: A standalone edge opened its control stream to a node. Both sides log it.
        tracing::info!(event = "edge_attached", "receiving rollout state from a node");
        self.reported = (Vec::new(), None);
        loop {
            match message.take() {
                Some(NodeMessage { kind: Some(FromNode::Records(records)) }) => {
                    let read = |record: &tollgate_proto::edge::Record| {
                        RolloutRecord::read(&record.key, &record.value, 0)
                    };
                    let records: Vec<_> = records.records.iter().filter_map(read).collect();
                    self.follower.follow(&self.table(), &records);
                    self.records = Some(records);
                }
                // A message from a newer version.
                Some(_) => {}
                None => return Err(Status::unavailable("the node ended the stream")),
            }
            while message.is_none() {
                tokio::select! {
                    next = incoming.message() => {
                        message = next?;
                        break;
                    }
                    () = sleep(REPORT_INTERVAL) => {}
                }
                let now = self.table().decided_by.as_ref().map(|now| now.endpoints.clone());
                if now.as_ref() != Some(&nodes.endpoints) {
                    return Err(Status::cancelled("other nodes decide now"));
                }
                self.report().map(FromEdge::Reports).into_iter().try_for_each(send)?;
                self.status().map(FromEdge::Status).into_iter().try_for_each(send)?;
            }
        }
    }

    /// The error when a node challenges an edge that has no secret.
    fn auth_error(&self) -> Status {
        Status::unauthenticated(match self.token {
            Some(_) => "the token in listeners.edge.decided_by_token lacks the permission `edge`",
            None => "nodes require a token: set listeners.edge.decided_by_token",
        })
    }

    /// The next status, if one is due.
    fn status(&mut self) -> Option<Vec<u8>> {
        let now = self.decider.clock().monotonic();
        if self.status_sent.is_some_and(|last| now.since(last) < STATUS_INTERVAL) {
            return None;
        }
        self.status_sent = Some(now);
        Some(upstream_status::encode(&self.table(), now, STATUS_BYTES_MAX))
    }

    /// The next report, if one is due.
    fn report(&mut self) -> Option<Reports> {
        let seen = self.sync_rollouts();
        let now = self.decider.clock().monotonic();
        let is_due = self.reported.1.is_none_or(|last| now.since(last) >= REPORT_INTERVAL_MAX);
        if !is_due && self.reported.0 == seen {
            return None;
        }
        let report = |seen: &EdgeReport| Report {
            rollout: seen.rollout.to_string(),
            epoch: seen.epoch,
            stats: encode_stats(&seen.stats),
            braked: seen.is_braked,
        };
        let reports = seen.iter().map(report).collect();
        self.reported = (seen, Some(now));
        Some(Reports { reports })
    }
}

/// Connects to a healthy node.
async fn connect(nodes: &Arc<Service>) -> Result<Channel, Status> {
    let unavailable = |error: &dyn std::error::Error| Status::unavailable(error.to_string());
    let nodes = Arc::clone(nodes);
    let dial = tower::service_fn(move |_: Uri| {
        let nodes = Arc::clone(&nodes);
        async move { nodes.dial().await.map(TokioIo::new) }
    });
    // The name means nothing: `dial` knows where to go.
    let endpoint = Endpoint::from_static("http://nodes");
    // Abandon a hung node: another one has the rollout state.
    let endpoint = endpoint
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true);
    endpoint.connect_with_connector(dial).await.map_err(|error| unavailable(&error))
}
