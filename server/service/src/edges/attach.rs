//! An edge's end of the channel.
//!
//! Whatever happens to the nodes, the edge goes on as the last records wanted it. It may take a broken version away by
//! itself, and never gives one more requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use http::{HeaderValue, Uri};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::time::Monotonic;
use tollgate_edge::{Service, Table};
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::edges_client::EdgesClient;
use tollgate_proto::edge::node_message::Kind as FromNode;
use tollgate_proto::edge::{EdgeMessage, Hello, NodeMessage, Report, Reports};
use tollgate_registry::{Recorded, Seen, write_stats};
use tollgate_runtime::seldom::Seldom;
use tollgate_telemetry::metrics;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::proof::prove;
use crate::decide::Decider;
use crate::rollouts::{Follower, seen};

/// To connect and to be let in.
const ATTACH_MAX: Duration = Duration::from_secs(5);

/// Before another stream, if one was lost.
const AGAIN: Duration = Duration::from_secs(1);

/// The same where the file has no rollouts, and the edge only wants to know whether it lacks some.
const SELDOM: Duration = Duration::from_secs(30);

/// How often it looks at its rollouts, and at least reports.
const REPORT: Duration = Duration::from_millis(500);
const REPORT_MAX: Duration = Duration::from_secs(10);

/// How often a node has to show that it is there, and how long it may take for that.
const PING: Duration = Duration::from_secs(2);

/// Messages that wait to be sent: a node that reads none gets no further ones.
const MESSAGES_MAX: usize = 4;

/// Bytes of a message of a node: as many records as it may have.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Keeps an edge attached to a node.
pub struct Attach {
    decider: Arc<Decider>,
    name: Arc<str>,
    instance: u64,
    /// Of the cluster that its file names.
    secret: Option<PeerSecret>,
    /// What it shows instead.
    token: Option<HeaderValue>,
    /// Those of a node; nothing, before one has sent any.
    records: Option<Vec<Recorded>>,
    follower: Follower,
    /// What it said last, and when.
    reported: (Vec<Seen>, Option<Monotonic>),
}

impl Attach {
    /// Creates the edge's end of the stream, not yet connected.
    pub fn new(
        decider: Arc<Decider>,
        name: Arc<str>,
        secret: Option<PeerSecret>,
        token: Option<HeaderValue>,
    ) -> Self {
        let mut instance = [0; 8];
        // Without random bytes, the zero of one edge is that of others: their figures stand in for each other.
        let _ = getrandom::fill(&mut instance);
        Self {
            decider,
            name,
            instance: u64::from_ne_bytes(instance),
            secret,
            token,
            records: None,
            follower: Follower::default(),
            reported: (Vec::new(), None),
        }
    }

    /// Never ends.
    pub async fn run(mut self) {
        let lost = Seldom::default();
        loop {
            let table = self.table();
            let Some(nodes) = table.decided_by.clone() else {
                self.wait(AGAIN).await;
                continue;
            };
            // Without rollouts, it asks only what its file lacks, and only if it has something to show: nodes log
            // whoever may not be here, and those of an earlier version have no such service.
            let has_rollouts = !table.rollouts.is_empty();
            if has_rollouts || self.secret.is_some() || self.token.is_some() {
                let Err(why) = self.attach(&nodes).await;
                metrics::set_attached(false);
                if let Some(number) = has_rollouts.then(|| lost.count()).flatten() {
                    tracing::warn!(
                        event = "edge_detached",
                        number,
                        error = why.message(),
                        "rollouts stay as they are here until a node answers"
                    );
                }
            }
            let mut waited = Duration::ZERO;
            while waited < self.pause() {
                self.wait(AGAIN).await;
                waited += AGAIN;
            }
        }
    }

    /// Before another stream. A new configuration may have rollouts.
    fn pause(&self) -> Duration {
        if self.table().rollouts.is_empty() { SELDOM } else { AGAIN }
    }

    fn table(&self) -> Arc<Table> {
        Arc::clone(&self.decider.active().authorization.table)
    }

    /// Goes on looking after rollouts without a node.
    async fn wait(&mut self, length: Duration) {
        drop(self.look());
        sleep(length).await;
    }

    /// Follows the records, also in a configuration that is new, and gives what there is to see of them.
    fn look(&mut self) -> Vec<Seen> {
        let table = self.table();
        let Some(records) = &self.records else { return Vec::new() };
        self.follower.follow(&table, records);
        seen(&self.name, &table, records, self.decider.clock().monotonic())
    }

    /// One stream; gives why it ended.
    async fn attach(&mut self, nodes: &Arc<Service>) -> Result<std::convert::Infallible, Status> {
        let (messages, mut waiting) = mpsc::channel::<EdgeMessage>(MESSAGES_MAX);
        let send = |kind| {
            let sent = messages.try_send(EdgeMessage { kind: Some(kind) });
            sent.map_err(|_| Status::unavailable("the node does not read what it is sent"))
        };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let (name, instance) = (self.name.to_string(), self.instance);
        send(FromEdge::Hello(Hello { name, version, instance }))?;
        let outgoing = stream::poll_fn(move |context| waiting.poll_recv(context));
        let mut call = tonic::Request::new(outgoing);
        if let Some(token) = &self.token {
            let metadata = call.metadata_mut().as_mut();
            metadata.insert(http::header::AUTHORIZATION, token.clone());
        }
        let greeting = async {
            let client = EdgesClient::new(connect(nodes).await?);
            let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
            let mut incoming = client.attach(call).await?.into_inner();
            let mut first = incoming.message().await?;
            if let Some(NodeMessage { kind: Some(FromNode::Challenge(challenge)) }) = &first {
                let secret = self.secret.as_ref().ok_or_else(|| self.unknown())?;
                send(FromEdge::Proof(prove(secret.as_bytes(), challenge)))?;
                first = incoming.message().await?;
            }
            Ok::<_, Status>((incoming, first))
        };
        let greeted = timeout(ATTACH_MAX, greeting).await;
        let (mut incoming, mut message) =
            greeted.map_err(|_| Status::deadline_exceeded("no node has answered in time"))??;
        metrics::set_attached(true);
        tracing::info!(event = "edge_attached", "receiving rollout state from a node");
        self.reported = (Vec::new(), None);
        loop {
            match message.take() {
                Some(NodeMessage { kind: Some(FromNode::Records(records)) }) => {
                    let read = |record: &tollgate_proto::edge::Record| {
                        Recorded::read(&record.key, &record.value, 0)
                    };
                    let records: Vec<_> = records.records.iter().filter_map(read).collect();
                    self.follower.follow(&self.table(), &records);
                    self.records = Some(records);
                }
                // Of a later version.
                Some(_) => {}
                None => return Err(Status::unavailable("the node ended the stream")),
            }
            while message.is_none() {
                tokio::select! {
                    next = incoming.message() => {
                        message = next?;
                        break;
                    }
                    () = sleep(REPORT) => {}
                }
                let now = self.table().decided_by.as_ref().map(|now| now.endpoints.clone());
                if now.as_ref() != Some(&nodes.endpoints) {
                    return Err(Status::cancelled("other nodes decide now"));
                }
                if let Some(reports) = self.report() {
                    send(FromEdge::Reports(reports))?;
                }
            }
        }
    }

    /// Why a node wants to know more of an edge that has no secret.
    fn unknown(&self) -> Status {
        Status::unauthenticated(match self.token {
            Some(_) => "the token in listeners.edge.decided_by_token lacks the permission `edge`",
            None => "nodes require a token: set listeners.edge.decided_by_token",
        })
    }

    /// What is to be said now, if anything is.
    fn report(&mut self) -> Option<Reports> {
        let seen = self.look();
        let now = self.decider.clock().monotonic();
        let is_due = self.reported.1.is_none_or(|last| now.since(last) >= REPORT_MAX);
        if !is_due && self.reported.0 == seen {
            return None;
        }
        let report = |seen: &Seen| Report {
            rollout: seen.rollout.to_string(),
            epoch: seen.epoch,
            stats: write_stats(&seen.stats),
            braked: seen.is_braked,
        };
        let reports = seen.iter().map(report).collect();
        self.reported = (seen, Some(now));
        Some(Reports { reports })
    }
}

/// A connection to a node that is well.
async fn connect(nodes: &Arc<Service>) -> Result<Channel, Status> {
    let unavailable = |error: &dyn std::error::Error| Status::unavailable(error.to_string());
    let nodes = Arc::clone(nodes);
    let dial = tower::service_fn(move |_: Uri| {
        let nodes = Arc::clone(&nodes);
        async move { nodes.dial().await.map(TokioIo::new) }
    });
    // The name means nothing: `dial` knows where to go.
    let endpoint = Endpoint::from_static("http://nodes");
    // A node that hangs is left: another one knows how rollouts stand.
    let endpoint = endpoint
        .http2_keep_alive_interval(PING)
        .keep_alive_timeout(PING)
        .keep_alive_while_idle(true);
    endpoint.connect_with_connector(dial).await.map_err(|error| unavailable(&error))
}
