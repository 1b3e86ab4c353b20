//! The sending side of batch forwarding: a link or one stream per peer, shared by all groups.
//!
//! While a leader is silent, batches go through a member that reaches it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_proto::peer as message;
use tollgate_proto::peer::forward_response::Outcome;
use tonic::Streaming;

use super::forward_server::IN_FLIGHT_MAX;
use super::peer::Peer;
use super::pool::PeerPool;
use crate::group::{Committed, ProposeError};
use crate::machine::ClusterMembership;
use crate::meta::{META_GROUP, NO_INCARNATION};
use crate::task::spawn_until;
use crate::timing::Timing;
use crate::types::NodeId;

/// Batches that wait for a peer's stream, at most.
const QUEUE_MAX: usize = 256;

/// Timeout for the peer to accept the stream, on a fast network.
const SETUP_TIMEOUT: Duration = Duration::from_secs(1);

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
    open: Mutex<BTreeMap<NodeId, Arc<PeerQueue>>>,
}

struct PeerQueue {
    route: message::Route,
    peer: Arc<Peer>,
    jobs: mpsc::Sender<ForwardJob>,
    preconnect: Arc<Notify>,
}

struct ForwardJob {
    group: u32,
    batch: Bytes,
    /// The leader, if the peer only passes the batch on.
    relay_to: NodeId,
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
        let queue = self.queue(to);
        if queue.as_ref().is_some_and(|queue| queue.peer.is_silent())
            && let Some(relay) = self.find_relay(to)
        {
            return enqueue(self.queue(relay), to, group, batch);
        }
        enqueue(queue, NO_INCARNATION, group, batch)
    }

    /// Passes another member's batch on. It takes no second detour, so it cannot loop.
    pub(super) fn relay(
        &self,
        to: NodeId,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, ForwardResult> {
        enqueue(self.queue(to), NO_INCARNATION, group, batch)
    }

    /// Opens the stream to each responsive member, so that no batch waits two round trips for that.
    pub(crate) fn preconnect(&self) {
        for member in self.membership.spec().members() {
            let Some(queue) = self.queue(member.id) else { continue };
            if queue.peer.report().is_some_and(|report| report.id == member.id) {
                queue.preconnect.notify_one();
            }
        }
    }

    /// Whether batches have a way to this member.
    pub(crate) fn can_reach(&self, to: NodeId) -> bool {
        self.queue(to).is_some_and(|queue| !queue.peer.is_silent()) || self.find_relay(to).is_some()
    }

    /// Whether batches to this member go through another one.
    pub(crate) fn is_relayed(&self, to: NodeId) -> bool {
        self.queue(to).is_some_and(|queue| queue.peer.is_silent()) && self.find_relay(to).is_some()
    }

    /// The nearest member that this node reaches, and that reaches `to`.
    fn find_relay(&self, to: NodeId) -> Option<NodeId> {
        let spec = self.membership.spec();
        let name = &spec.member(to)?.name;
        let others = spec.members().iter().filter(|other| other.id != self.from && other.id != to);
        let relays = others.filter_map(|other| {
            let peer = self.peers.member(&other.member);
            let report = peer.report()?;
            (report.id == other.id && !report.silent.contains(name))
                .then(|| (peer.round_trip(), other.id))
        });
        relays.min().map(|(_, id)| id)
    }

    fn queue(&self, to: NodeId) -> Option<Arc<PeerQueue>> {
        let mut open = self.open.lock();
        if let Some(queue) = open.get(&to) {
            return Some(Arc::clone(queue));
        }
        let spec = self.membership.spec();
        let member = spec.member(to).filter(|_| to != self.from)?;
        // Dropping a former member's queue ends its stream.
        open.retain(|id, _| spec.member(*id).is_some());
        let (sender, jobs) = mpsc::channel(QUEUE_MAX);
        let cluster = spec.cluster().to_bytes().to_vec().into();
        let route = message::Route { cluster, group: 0, from: self.from, to };
        let (peer, timing) = (self.peers.member(member), Arc::clone(self.peers.timing()));
        let queue = Arc::new(PeerQueue {
            route: route.clone(),
            peer: Arc::clone(&peer),
            jobs: sender,
            preconnect: Arc::default(),
        });
        let stream =
            PeerStream { peer, timing, route, jobs, preconnect: Arc::clone(&queue.preconnect) };
        let shutdown = self.shutdown.clone();
        spawn_until(&self.tasks, shutdown, Box::pin(stream.run()));
        open.insert(to, Arc::clone(&queue));
        Some(queue)
    }
}

fn enqueue(
    queue: Option<Arc<PeerQueue>>,
    relay_to: NodeId,
    group: u32,
    batch: Bytes,
) -> BoxFuture<'static, ForwardResult> {
    if let Some(link) = queue.as_ref().and_then(|queue| queue.peer.link(&queue.route, group)) {
        let request = message::ForwardRequest { route: None, id: 0, group, batch, relay_to };
        let sent = link.forward(request).ok_or(ProposeError::NotLeader(None));
        return Box::pin(async { sent?.await.map_or(Err(ProposeError::Unknown), read_response) });
    }
    let (responder, receiver) = oneshot::channel();
    let job = ForwardJob { group, batch, relay_to, responder };
    let is_queued = queue.is_some_and(|queue| queue.jobs.try_send(job).is_ok());
    Box::pin(async move {
        match is_queued {
            true => receiver.await.unwrap_or(Err(ProposeError::Unknown)),
            false => Err(ProposeError::NotLeader(None)),
        }
    })
}

/// The stream to one peer, as long as the node lives.
struct PeerStream {
    peer: Arc<Peer>,
    timing: Arc<Timing>,
    route: message::Route,
    jobs: mpsc::Receiver<ForwardJob>,
    /// Opens the stream without a batch.
    preconnect: Arc<Notify>,
}

/// A stream that the peer has accepted.
struct OpenStream {
    requests: mpsc::Sender<message::ForwardRequest>,
    responses: Streaming<message::ForwardResponse>,
    /// The group and the waiter of each batch that was sent.
    pending: BTreeMap<u64, (u32, oneshot::Sender<ForwardResult>)>,
    last_id: u64,
}

impl PeerStream {
    async fn run(mut self) {
        loop {
            let first = tokio::select! {
                biased;
                job = self.jobs.recv() => if job.is_some() { job } else { return },
                () = self.preconnect.notified() => None,
            };
            match self.open().await {
                Some(mut open) => {
                    first.into_iter().for_each(|job| open.send(job));
                    open.run(&mut self.jobs, &self.peer).await;
                    // Dropping it fails all pending batches with an unknown outcome.
                }
                None => self.refuse(first),
            }
        }
    }

    /// Fails all queued batches as never sent.
    fn refuse(&mut self, first: Option<ForwardJob>) {
        for job in first.into_iter().chain(std::iter::from_fn(|| self.jobs.try_recv().ok())) {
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
        let (mut client, timeout) = (self.peer.bulk(), self.timing.timeout(SETUP_TIMEOUT));
        let accepted = tokio::select! {
            biased;
            accepted = tokio::time::timeout(timeout, client.forward(body)) => accepted,
            () = self.peer.fell_silent() => return None,
        };
        let responses = accepted.ok()?.ok()?.into_inner();
        Some(OpenStream { requests, responses, pending: BTreeMap::new(), last_id: 0 })
    }
}

impl OpenStream {
    /// The channel has capacity: it holds only pending batches, and the connection drains it at
    /// most slightly after their responses.
    fn send(&mut self, job: ForwardJob) {
        self.last_id += 1;
        let ForwardJob { group, batch, relay_to, responder } = job;
        let request =
            message::ForwardRequest { route: None, id: self.last_id, group, batch, relay_to };
        match self.requests.try_send(request) {
            Ok(()) => drop(self.pending.insert(self.last_id, (group, responder))),
            Err(_) => drop(responder.send(Err(ProposeError::NotLeader(None)))),
        }
    }

    async fn run(&mut self, jobs: &mut mpsc::Receiver<ForwardJob>, peer: &Peer) {
        let mut fell_silent = pin!(peer.fell_silent());
        loop {
            let may_send = self.pending.len() < IN_FLIGHT_MAX;
            tokio::select! {
                biased;
                received = self.responses.message() => match received {
                    Ok(Some(response)) => self.on_response(response),
                    Ok(None) | Err(_) => return,
                },
                () = &mut fell_silent => {
                    fell_silent.set(peer.fell_silent());
                    // Their senders try another way. Writes of records are not deduplicated, so
                    // those keep waiting.
                    self.pending.retain(|_, (group, _)| *group == META_GROUP);
                }
                next = jobs.recv(), if may_send => match next {
                    Some(next) => self.send(next),
                    None => return,
                },
                () = tokio::time::sleep(RESPONSE_TIMEOUT), if !self.pending.is_empty() => return,
            }
        }
    }

    fn on_response(&mut self, response: message::ForwardResponse) {
        let Some((_, responder)) = self.pending.remove(&response.id) else { return };
        let _ = responder.send(read_response(response));
    }
}

fn read_response(response: message::ForwardResponse) -> ForwardResult {
    match response.outcome {
        Some(Outcome::Committed(message::Committed { index, reply })) => {
            Ok(Committed { index, reply })
        }
        Some(Outcome::NotLeader(message::NotLeader { leader })) => {
            Err(ProposeError::NotLeader((leader != 0).then_some(leader)))
        }
        Some(Outcome::Unknown(_)) | None => Err(ProposeError::Unknown),
    }
}
