//! The sending side of batch forwarding: one stream per peer, shared by all groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_proto::peer as message;
use tollgate_proto::peer::forward_response::Outcome;
use tonic::Streaming;

use super::append_stream::SETUP_TIMEOUT;
use super::forward_server::IN_FLIGHT_MAX;
use super::peer::{Client, PeerPool};
use crate::group::{Committed, ProposeError};
use crate::machine::ClusterMembership;
use crate::task::spawn_until;
use crate::types::NodeId;

/// Batches that wait for a peer's stream, at most.
const QUEUE_MAX: usize = 64;

/// Timeout for any response while batches are pending; longer than the leader's own.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);

type ForwardResult = Result<Committed, ProposeError>;

/// Forwards batches to their groups' leaders.
pub struct Forwarder {
    peers: Arc<PeerPool>,
    membership: ClusterMembership,
    from: NodeId,
    tasks: TaskTracker,
    shutdown: CancellationToken,
    open: Mutex<BTreeMap<NodeId, mpsc::Sender<ForwardJob>>>,
}

struct ForwardJob {
    group: u32,
    batch: Bytes,
    responder: oneshot::Sender<ForwardResult>,
}

impl Forwarder {
    pub(crate) fn new(
        peers: Arc<PeerPool>,
        membership: ClusterMembership,
        from: NodeId,
        tasks: TaskTracker,
        shutdown: CancellationToken,
    ) -> Self {
        Self { peers, membership, from, tasks, shutdown, open: Mutex::default() }
    }

    /// Forwards a batch to its group's leader. Batches to one node arrive in call order, as long as
    /// its stream lasts.
    pub fn forward(
        &self,
        to: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let (responder, receiver) = oneshot::channel();
        let sent =
            self.queue(to).map(|queue| queue.try_send(ForwardJob { group, batch, responder }));
        Box::pin(async move {
            match sent {
                Some(Ok(())) => receiver.await.unwrap_or(Err(ProposeError::Unknown)),
                // It did not leave this node.
                Some(Err(_)) | None => Err(ProposeError::NotLeader(None)),
            }
        })
    }

    fn queue(&self, to: NodeId) -> Option<mpsc::Sender<ForwardJob>> {
        let mut open = self.open.lock();
        if let Some(queue) = open.get(&to) {
            return Some(queue.clone());
        }
        let spec = self.membership.spec();
        let member = spec.member(to).filter(|_| to != self.from)?;
        // Dropping a former member's queue ends its stream.
        open.retain(|id, _| spec.member(*id).is_some());
        let (queue, jobs) = mpsc::channel(QUEUE_MAX);
        let cluster = spec.cluster().to_bytes().to_vec().into();
        let route = message::Route { cluster, group: 0, from: self.from, to };
        let stream =
            PeerStream { client: self.peers.at(&member.address).bulk.clone(), route, jobs };
        let shutdown = self.shutdown.clone();
        spawn_until(&self.tasks, shutdown, Box::pin(stream.run()));
        open.insert(to, queue.clone());
        Some(queue)
    }
}

/// The stream to one peer, as long as the node lives.
struct PeerStream {
    client: Client,
    route: message::Route,
    jobs: mpsc::Receiver<ForwardJob>,
}

/// A stream that the peer has accepted.
struct OpenStream {
    requests: mpsc::Sender<message::ForwardRequest>,
    responses: Streaming<message::ForwardResponse>,
    pending: BTreeMap<u64, oneshot::Sender<ForwardResult>>,
    last_id: u64,
}

impl PeerStream {
    async fn run(mut self) {
        while let Some(first) = self.jobs.recv().await {
            match self.open().await {
                Some(mut open) => {
                    open.send(first);
                    open.run(&mut self.jobs).await;
                    // Dropping it fails all pending batches with an unknown outcome.
                }
                None => self.refuse(first),
            }
        }
    }

    /// Fails all queued batches as never sent.
    fn refuse(&mut self, first: ForwardJob) {
        let _ = first.responder.send(Err(ProposeError::NotLeader(None)));
        while let Ok(job) = self.jobs.try_recv() {
            let _ = job.responder.send(Err(ProposeError::NotLeader(None)));
        }
    }

    /// Opens the stream. The peer accepts the route before any batch is sent, so a failure here
    /// means nothing was executed. The connection limits the dial rate.
    async fn open(&mut self) -> Option<OpenStream> {
        let (requests, mut to_send) = mpsc::channel(IN_FLIGHT_MAX);
        let route = Some(self.route.clone());
        let first = message::ForwardRequest { route, ..message::ForwardRequest::default() };
        let _ = requests.try_send(first);
        let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
        let accepted = tokio::time::timeout(SETUP_TIMEOUT, self.client.forward(body)).await;
        let responses = accepted.ok()?.ok()?.into_inner();
        Some(OpenStream { requests, responses, pending: BTreeMap::new(), last_id: 0 })
    }
}

impl OpenStream {
    /// The channel has capacity: it holds only pending batches, and the connection drains it at
    /// most slightly after their responses.
    fn send(&mut self, job: ForwardJob) {
        self.last_id += 1;
        let ForwardJob { group, batch, responder } = job;
        let request = message::ForwardRequest { route: None, id: self.last_id, group, batch };
        match self.requests.try_send(request) {
            Ok(()) => drop(self.pending.insert(self.last_id, responder)),
            Err(_) => drop(responder.send(Err(ProposeError::NotLeader(None)))),
        }
    }

    async fn run(&mut self, jobs: &mut mpsc::Receiver<ForwardJob>) {
        loop {
            let may_send = self.pending.len() < IN_FLIGHT_MAX;
            tokio::select! {
                biased;
                received = self.responses.message() => match received {
                    Ok(Some(response)) => self.on_response(response),
                    Ok(None) | Err(_) => return,
                },
                next = jobs.recv(), if may_send => match next {
                    Some(next) => self.send(next),
                    None => return,
                },
                () = tokio::time::sleep(RESPONSE_TIMEOUT), if !self.pending.is_empty() => return,
            }
        }
    }

    fn on_response(&mut self, response: message::ForwardResponse) {
        let Some(responder) = self.pending.remove(&response.id) else { return };
        let result = match response.outcome {
            Some(Outcome::Committed(message::Committed { index, reply })) => {
                Ok(Committed { index, reply })
            }
            Some(Outcome::NotLeader(message::NotLeader { leader })) => {
                Err(ProposeError::NotLeader((leader != 0).then_some(leader)))
            }
            Some(Outcome::Unknown(_)) | None => Err(ProposeError::Unknown),
        };
        let _ = responder.send(result);
    }
}
