//! Opens an edge's control stream, to the node that has the newest records.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use http::HeaderValue;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tollgate_config::cluster::PeerSecret;
use tollgate_nodes::Node;
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::edges_client::EdgesClient;
use tollgate_proto::edge::node_message::Kind as FromNode;
use tollgate_proto::edge::{EdgeMessage, Hello, NodeMessage, Record};
use tollgate_registry::RolloutRecord;
use tonic::{Status, Streaming};

use super::challenge::{edge_credentials, prove};

/// Timeout for connecting, authenticating and the first records, on a fast network.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);

/// Round trips of those steps: TCP, TLS, the challenge, the records and one retransmission.
const ATTACH_ROUND_TRIPS: u32 = 5;

/// How long other nodes may take after the first has answered. That one may be behind its cluster.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(500);

/// Messages that wait to be sent: a node that reads none gets no further ones.
const MESSAGES_MAX: usize = 4;

/// Bytes of a message of a node: as many records as it may have.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// An edge's identity and credentials.
#[derive(Clone)]
pub(super) struct EdgeIdentity {
    pub(super) name: Arc<str>,
    pub(super) instance: u64,
    /// The secret of the configured cluster.
    pub(super) secret: Option<PeerSecret>,
    /// The token presented instead.
    pub(super) token: Option<HeaderValue>,
}

/// An authenticated stream to a node.
pub(super) struct NodeStream {
    pub(super) node: Node,
    /// The [`progress`] of the last records.
    pub(super) progress: u128,
    /// The last records as they came.
    pub(super) received: Vec<Record>,
    outgoing: mpsc::Sender<EdgeMessage>,
    incoming: Streaming<NodeMessage>,
}

/// A new stream, and the first records on it.
pub(super) type Opened = (NodeStream, Vec<RolloutRecord>);

impl NodeStream {
    /// Tries these nodes at once. Among nodes with equal records, the earliest in the list wins.
    ///
    /// # Errors
    /// The last node's error, if none has sent its records.
    pub(super) async fn open_newest(edge: &EdgeIdentity, nodes: &[Node]) -> Result<Opened, Status> {
        let mut attempts = FuturesUnordered::new();
        let mut straggler_timeout = STRAGGLER_TIMEOUT;
        for node in nodes {
            attempts.push(Self::open(edge.clone(), node.clone()));
            straggler_timeout =
                straggler_timeout.max(node.health().timeout(STRAGGLER_TIMEOUT, ATTACH_ROUND_TRIPS));
        }
        let rank = |it: &Self| (it.progress, nodes.iter().rev().position(|node| *node == it.node));
        let mut failure = Status::unavailable("cannot resolve the address of any node");
        let mut newest = loop {
            match attempts.next().await {
                Some(Ok(opened)) => break opened,
                Some(Err(status)) => failure = status,
                None => return Err(failure),
            }
        };
        let stragglers = async {
            while let Some(result) = attempts.next().await {
                match result {
                    Ok(opened) if rank(&opened.0) > rank(&newest.0) => newest = opened,
                    Ok(_) | Err(_) => {}
                }
            }
        };
        let _ = timeout(straggler_timeout, stragglers).await;
        Ok(newest)
    }

    /// Opens a stream to one node.
    pub(super) async fn open(edge: EdgeIdentity, node: Node) -> Result<Opened, Status> {
        let time_max = node.health().timeout(ATTACH_TIMEOUT, ATTACH_ROUND_TRIPS);
        let opened = timeout(time_max, Self::attach(&edge, node)).await;
        opened.map_err(|_| {
            Status::deadline_exceeded("timed out opening the control stream to the node")
        })?
    }

    async fn attach(edge: &EdgeIdentity, node: Node) -> Result<Opened, Status> {
        let (outgoing, mut queue) = mpsc::channel::<EdgeMessage>(MESSAGES_MAX);
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let hello = Hello { name: edge.name.to_string(), version, instance: edge.instance };
        send(&outgoing, FromEdge::Hello(hello))?;
        let mut call =
            tonic::Request::new(stream::poll_fn(move |context| queue.poll_recv(context)));
        *call.metadata_mut().as_mut() = edge_credentials(edge.token.clone(), edge.secret.as_ref());
        if let Some(token) = &edge.token {
            call.metadata_mut().as_mut().insert(http::header::AUTHORIZATION, token.clone());
        }
        let client = EdgesClient::new(node.dedicated_channel());
        let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
        let incoming = client.attach(call).await?.into_inner();
        let mut stream = Self { node, progress: 0, received: Vec::new(), outgoing, incoming };
        let records = stream.next_records(edge).await?;
        Ok((stream, records))
    }

    /// Waits for the node's next records, and answers its challenge. Safe to cancel.
    pub(super) async fn next_records(
        &mut self,
        edge: &EdgeIdentity,
    ) -> Result<Vec<RolloutRecord>, Status> {
        loop {
            let message = self.incoming.message().await?;
            match message
                .ok_or_else(|| Status::unavailable("the node closed the control stream"))?
                .kind
            {
                Some(FromNode::Records(records)) => {
                    let read = |one: &Record| RolloutRecord::read(&one.key, &one.value, 0);
                    self.received = records.records;
                    let records: Vec<_> = self.received.iter().filter_map(read).collect();
                    self.progress = progress(&records);
                    return Ok(records);
                }
                Some(FromNode::Challenge(challenge)) => {
                    let secret = edge.secret.as_ref().ok_or_else(|| edge.auth_error())?;
                    self.send(FromEdge::Proof(prove(secret.as_bytes(), &challenge)))?;
                }
                // A message from a newer version.
                None => {}
            }
        }
    }

    pub(super) fn send(&self, kind: FromEdge) -> Result<(), Status> {
        send(&self.outgoing, kind)
    }
}

impl EdgeIdentity {
    /// The error when a node challenges an edge that has no secret.
    fn auth_error(&self) -> Status {
        Status::unauthenticated(match self.token {
            Some(_) => "the token in `listeners.edge.decision_token` lacks the permission `edge`",
            None => "the node requires a token; set `listeners.edge.decision_token`",
        })
    }
}

/// A number that grows with each change to a rollout.
fn progress(records: &[RolloutRecord]) -> u128 {
    records.iter().map(|record| u128::from(record.state.epoch)).sum()
}

fn send(outgoing: &mpsc::Sender<EdgeMessage>, kind: FromEdge) -> Result<(), Status> {
    let sent = outgoing.try_send(EdgeMessage { kind: Some(kind) });
    sent.map_err(|_| Status::unavailable("the node has stopped reading the control stream"))
}
