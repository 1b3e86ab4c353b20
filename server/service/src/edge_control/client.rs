//! The edge's side of the control channel.
//!
//! If the nodes fail, the edge keeps following the last records. It may roll back a broken version
//! on its own, but never sends one more traffic.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use tokio::time::{sleep, timeout};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::NodeState;
use tollgate_edge::{RouteTable, Service};
use tollgate_nodes::Node;
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::{Report, Reports};
use tollgate_registry::{EdgeReport, RolloutRecord, encode_stats};
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_telemetry::metrics;
use tonic::Status;

use super::known_records::KnownRecords;
use super::node_stream::{EdgeIdentity, NodeStream, Opened};
use crate::decide::Decider;
use crate::edge_control::rollouts::{RolloutFollower, collect_reports};
use crate::edge_control::upstream_status;
use crate::events::{self, log};

/// Delay before reopening a lost stream.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// The delay when the file has no rollouts, and no node has taken the edge for a while.
const IDLE_RECONNECT_DELAY: Duration = Duration::from_secs(30);

/// How long a stream stays at a serving node before it moves to a better one, so that it does not
/// alternate between two.
const STAY_MIN: Duration = Duration::from_secs(10);

/// How often the edge checks its rollouts, and the longest gap between reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// How often the edge sends the state of its upstreams, and the most bytes of it: less than a node
/// takes in one message.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
const STATUS_BYTES_MAX: usize = 96 << 10;

/// Bytes of all stats in one report: less than a node takes in one message.
const REPORT_BYTES_MAX: usize = 96 << 10;

/// Keeps an edge attached to a node.
pub struct ControlClient {
    decider: Arc<Decider>,
    edge: EdgeIdentity,
    /// The result of [`Self::load`], until [`Self::run`] takes it.
    loaded: Option<(Arc<Service>, Result<NodeStream, Status>)>,
    records: KnownRecords,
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
            edge: EdgeIdentity { name, instance: u64::from_ne_bytes(instance), secret, token },
            loaded: None,
            records: KnownRecords::default(),
            follower: RolloutFollower::default(),
            reported: (Vec::new(), None),
            status_sent: None,
        }
    }

    /// Returns once the edge has the state of its rollouts, or has tried every node.
    pub async fn load(&mut self) {
        let table = self.table();
        let Some(nodes) = table.decided_by.clone().filter(|_| self.needs_records()) else {
            return;
        };
        let tried = self.node_count();
        let mut result = self.attach().await;
        // A name has been resolved to several addresses meanwhile.
        if result.is_err() && self.node_count() > tried {
            result = self.attach().await;
        }
        self.loaded = Some((nodes, result));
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
            // Without a need, attach only with credentials, because nodes log unauthorized edges.
            let needs_records = self.needs_records();
            if needs_records || self.edge.secret.is_some() || self.edge.token.is_some() {
                let Err(reason) = self.exchange(nodes).await;
                self.records.detach();
                metrics::set_attached(false);
                if let Some(number) = needs_records.then(|| detach_log.count()).flatten() {
                    log!(
                        events::EDGE_DETACHED,
                        number,
                        error = reason.message(),
                        "cannot get rollout or certificate state from any node; this edge keeps its \
                         current state until it reconnects"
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
        let is_idle = !self.needs_records() && !was_attached;
        if is_idle { IDLE_RECONNECT_DELAY } else { RECONNECT_DELAY }
    }

    /// Whether the edge has rollouts or an ACME certificate.
    fn needs_records(&self) -> bool {
        !self.table().rollouts.is_empty() || self.decider.active().authorization.acme.is_some()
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
        let now = self.decider.clock().monotonic();
        let Some(records) = self.records.current(now) else { return Vec::new() };
        self.follower.follow(&table, records);
        collect_reports(&self.edge.name, &table, records, now)
    }

    fn node_count(&self) -> usize {
        self.decider.called_nodes().all().len().max(1)
    }

    /// Opens a stream and applies its first records. An edge with rollouts tries all nodes at once.
    async fn attach(&mut self) -> Result<NodeStream, Status> {
        let count = if self.needs_records() { self.node_count() } else { 1 };
        let edge = self.edge.clone();
        let ranked = self.decider.called_nodes().ranked(edge.instance);
        let mut opening = pin!(async {
            let mut result = Err(Status::unavailable("cannot resolve the address of any node"));
            for nodes in ranked.chunks(count) {
                result = NodeStream::open_newest(&edge, nodes).await;
                if result.is_ok() {
                    break;
                }
            }
            result
        });
        let (stream, records) = loop {
            match timeout(REPORT_INTERVAL, &mut opening).await {
                Ok(opened) => break opened?,
                // The emergency brake works while the nodes are silent.
                Err(_) => drop(self.sync_rollouts()),
            }
        };
        self.on_attached(&stream, records);
        Ok(stream)
    }

    fn on_attached(&mut self, stream: &NodeStream, records: Vec<RolloutRecord>) {
        self.receive(stream, records);
        let node = &stream.node;
        metrics::set_attached(true);
        log!(events::EDGE_ATTACHED, node = node.address(), "receiving rollout state from a node");
        self.reported = (Vec::new(), None);
    }

    fn receive(&mut self, stream: &NodeStream, records: Vec<RolloutRecord>) {
        if let Some(registry) = &self.decider.active().authorization.clients {
            stream.received.iter().for_each(|it| registry.receive_acme(&it.key, &it.value));
        }
        let (table, now) = (self.table(), self.decider.clock().monotonic());
        self.records.receive(records, now);
        self.follower.follow(&table, self.records.current(now).unwrap_or_default());
    }

    /// Runs a stream, moves it to better nodes, and returns why it ended.
    async fn exchange(&mut self, nodes: Arc<Service>) -> Result<Infallible, Status> {
        let (mut stream, nodes) = match self.loaded.take() {
            Some((nodes, stream)) => (stream?, nodes),
            None => (self.attach().await?, nodes),
        };
        let (decider, edge) = (Arc::clone(&self.decider), self.edge.clone());
        let mut better = Box::pin(open_better(&decider, &edge, stream.node.clone()));
        loop {
            tokio::select! {
                records = stream.next_records(&edge) => {
                    self.receive(&stream, records?);
                    continue;
                }
                (next, records) = &mut better => {
                    // A node that is behind its cluster could undo a rollback.
                    if next.progress >= stream.progress {
                        stream = next;
                        self.on_attached(&stream, records);
                    }
                    better.set(open_better(&decider, &edge, stream.node.clone()));
                }
                () = sleep(REPORT_INTERVAL) => {}
            }
            let now = self.table().decided_by.as_ref().map(|now| now.endpoints.clone());
            if now.as_ref() != Some(&nodes.endpoints) {
                return Err(Status::cancelled(
                    "reconnecting because the endpoints of `listeners.edge.decision_service` \
                     changed",
                ));
            }
            let (reports, status) = (self.report().map(FromEdge::Reports), self.status());
            for message in reports.into_iter().chain(status.map(FromEdge::Status)) {
                stream.send(message)?;
            }
        }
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
        let bytes_max = REPORT_BYTES_MAX / seen.len().max(1);
        let report = |seen: &EdgeReport| Report {
            rollout: seen.rollout.to_string(),
            epoch: seen.epoch,
            stats: encode_stats(&seen.stats, bytes_max),
            braked: seen.is_braked,
        };
        let reports = seen.iter().map(report).collect();
        self.reported = (seen, Some(now));
        Some(Reports { reports })
    }
}

/// Waits until a better node than `current` accepts a stream.
async fn open_better(decider: &Decider, edge: &EdgeIdentity, current: Node) -> Opened {
    let mut tried_at = decider.clock().monotonic();
    loop {
        sleep(REPORT_INTERVAL).await;
        let now = decider.clock().monotonic();
        let is_leaving = current.health().state() >= NodeState::NotServing;
        let best = decider.called_nodes().ranked(edge.instance).into_iter().next();
        if let Some(best) = best
            && best != current
            && best.health().state() == NodeState::Serving
            && (is_leaving || now.since(tried_at) >= STAY_MIN)
        {
            tried_at = now;
            if let Ok(opened) = NodeStream::open(edge.clone(), best).await {
                return opened;
            }
        }
    }
}
