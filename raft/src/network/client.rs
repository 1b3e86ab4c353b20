//! The openraft network client.

use std::fmt::Display;
use std::sync::Arc;
use std::task::{Poll, ready};

use futures_util::TryFutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio_util::sync::CancellationToken;
use tollgate_proto::peer as message;
use tollgate_proto::peer::beat_request::Kind as RequestKind;
use tollgate_proto::peer::beat_response::Kind as ResponseKind;
use tollgate_proto::peer::snapshot_request::Part;

use super::append_stream::{AppendStream, RESPONSE_TIMEOUT};
use super::backoff::BACKOFF;
use super::convert;
use super::followers::Followers;
use super::heartbeat_stream::HeartbeatStream;
use super::log_probe::LogProbe;
use super::pacing::Paced;
use super::peer::Peer;
use super::pool::PeerPool;
use crate::codec::{self, MalformedError};
use crate::machine::SharedState;
use crate::meta::{ClusterId, META_GROUP};
use crate::snapshot::{self, BlockingExecutor, GroupRef, SnapshotData};
use crate::snapshot_progress::SnapshotProgress;
use crate::timing::Timing;
use crate::types::{Member, NodeId, TypeConfig};

/// Creates one group's per-peer clients.
#[derive(Clone)]
pub(crate) struct NetworkFactory {
    pub(crate) peers: Arc<PeerPool>,
    pub(crate) cluster: ClusterId,
    pub(crate) group: u32,
    pub(crate) from: NodeId,
    pub(crate) executor: BlockingExecutor,
}

impl NetworkFactory {
    /// The same factory for another group of this node.
    pub(crate) fn for_group(&self, group: u32) -> Self {
        Self { group, ..self.clone() }
    }

    /// The route of this group's messages to a member.
    pub(crate) fn route(&self, to: NodeId) -> message::Route {
        let cluster = self.cluster.to_bytes().to_vec().into();
        message::Route { cluster, group: self.group, from: self.from, to }
    }

    /// This group's client for a member.
    pub(crate) fn network(&self, to: NodeId, member: &Member) -> PeerNetwork {
        PeerNetwork {
            peer: self.peers.member(member),
            timing: Arc::clone(self.peers.timing()),
            route: self.route(to),
            owner: GroupRef { cluster: self.cluster, group: self.group },
            executor: self.executor,
            snapshots: self.peers.snapshots(self.group),
            heartbeats: None,
            followers: None,
            probe: LogProbe::Done,
        }
    }
}

/// Creates the clients that openraft replicates with.
pub(crate) struct ReplicationFactory {
    factory: NetworkFactory,
    /// Shows what is committed. A new leader's requests do not, until it has committed an entry.
    state: SharedState,
    followers: Option<Arc<Followers>>,
}

impl ReplicationFactory {
    pub(crate) fn new(factory: NetworkFactory, state: SharedState) -> Self {
        let (timing, applied) = (Arc::clone(factory.peers.timing()), state.clone());
        let followers =
            Followers::new(factory.from, timing, Box::new(move || applied.position().1));
        // Records, such as revocations, take effect on every node at once.
        Self { followers: (factory.group != META_GROUP).then_some(followers), factory, state }
    }
}

impl RaftNetworkFactory<TypeConfig> for ReplicationFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> PeerNetwork {
        let probe = self.state.applied().map_or(LogProbe::Done, LogProbe::Pending);
        PeerNetwork {
            probe,
            followers: self.followers.clone(),
            ..self.factory.network(target, node)
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> PeerNetwork {
        PeerNetwork {
            heartbeats: Some(HeartbeatStream::default()),
            ..self.factory.network(target, node)
        }
    }
}

/// One group's client for one peer.
pub(crate) struct PeerNetwork {
    peer: Arc<Peer>,
    timing: Arc<Timing>,
    route: message::Route,
    owner: GroupRef,
    executor: BlockingExecutor,
    snapshots: Arc<SnapshotProgress>,
    /// Set in the client for heartbeats, which must not wait behind entries.
    heartbeats: Option<HeartbeatStream>,
    /// Set if requests may wait for others.
    followers: Option<Arc<Followers>>,
    probe: LogProbe,
}

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Maps every transport failure to "unreachable". A peer with another cluster or incarnation counts
/// as gone.
pub(super) fn unreachable(reason: &dyn Display) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

impl PeerNetwork {
    fn require_support(&self) -> Rpc<()> {
        if self.peer.is_supported() {
            return Ok(());
        }
        Err(unreachable(&"the member has not shown that it supports the cluster's feature level"))
    }

    async fn beat(&self, kind: RequestKind, option: &RPCOption) -> Rpc<ResponseKind> {
        self.require_support()?;
        let mut client = self.peer.control();
        let request = message::BeatRequest { route: Some(self.route.clone()), kind: Some(kind) };
        let timeout = option.hard_ttl().min(self.timing.timeout(RESPONSE_TIMEOUT));
        let result = tokio::time::timeout(timeout, client.beat(request)).await;
        let result =
            result.map_err(|_| unreachable(&"timed out waiting for the member's response"))?;
        let reply = result.map_err(|status| unreachable(&status))?.into_inner().kind;
        reply.ok_or_else(|| unreachable(&MalformedError("the response has no field `kind`")))
    }

    /// Streams `input` to the peer, unless the peer is known to have its first entries.
    async fn append_stream<S>(
        &mut self,
        mut input: S,
        option: RPCOption,
    ) -> Rpc<BoxStream<'static, Rpc<AppendResult<TypeConfig>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
        if let Some(query) = self.probe.query(&first)
            && self.append_entries(query, option).await?.is_ok()
        {
            self.probe.confirm();
        }
        if let Some(matching) = self.probe.matching(&first) {
            return Ok(stream::iter([Ok(Ok(Some(matching)))]).boxed());
        }
        let (peer, route) = (Arc::clone(&self.peer), self.route.clone());
        let input = Paced::new(input, self.followers.as_ref().map(|all| all.follower(route.to)));
        Ok(AppendStream::open(peer, &self.timing, route, &first, input).boxed())
    }

    async fn send_snapshot(
        &self,
        vote: &VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.require_support()?;
        let begin = message::SnapshotBegin {
            route: Some(self.route.clone()),
            vote: Some(codec::vote(vote)),
        };
        let mut frames =
            snapshot::send(self.owner, &snapshot.meta, snapshot.snapshot, self.executor);
        let progress = Arc::clone(&self.snapshots);
        let to = self.route.to;
        progress.forget(to);
        let frames = stream::poll_fn(move |cx| {
            let frame = ready!(frames.poll_next_unpin(cx));
            progress.record(to, frame.as_ref().map(bytes::Bytes::len));
            Poll::Ready(frame)
        });
        // The connection's task may poll the body after this call was given up.
        let cancel = CancellationToken::new();
        let _guard = cancel.clone().drop_guard();
        let parts = stream::iter([Part::Begin(begin)])
            .chain(frames.map(Part::Frame))
            .map(|part| message::SnapshotRequest { part: Some(part) })
            .take_until(cancel.cancelled_owned());
        let mut client = self.peer.connections().snapshot.clone();
        let result = client.snapshot(parts).await.map_err(|status| unreachable(&status))?;
        let vote = codec::read_vote(result.into_inner().vote);
        Ok(SnapshotResponse::new(vote.map_err(|malformed| unreachable(&malformed))?))
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let ResponseKind::Append(response) =
            self.beat(RequestKind::Append(convert::append(&rpc)), &option).await?
        else {
            return Err(unreachable(&MalformedError(
                "unexpected response type for a Raft append request",
            )));
        };
        convert::read_append_response(response).map_err(|reason| unreachable(&reason))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if let Err(error) = self.require_support() {
            return Box::pin(std::future::ready(Err(error)));
        }
        if let Some(ref mut heartbeats) = self.heartbeats {
            let (peer, timing, route) = (&*self.peer, &*self.timing, &self.route);
            let next = move |(mut input, heartbeats): (S, &'s mut HeartbeatStream)| async move {
                let heartbeat = input.next().await?;
                Some((heartbeats.send(peer, timing, route, &heartbeat).await, (input, heartbeats)))
            };
            return Box::pin(async move { Ok(stream::unfold((input, heartbeats), next).boxed()) });
        }
        // openraft can cancel a stream, but not this future.
        Box::pin(async move { Ok(self.append_stream(input, option).try_flatten_stream().boxed()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let request = RequestKind::Vote(convert::vote_request(&rpc));
        parse_vote(self.beat(request, &option).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let request = RequestKind::PreVote(convert::vote_request(&rpc));
        parse_vote(self.beat(request, &option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sent = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(&vote, snapshot) => sent,
            () = self.snapshots.stalled(self.route.to) => {
                Err(unreachable(&"the snapshot transfer to the member makes no progress"))
            }
        };
        if sent.is_err() {
            self.snapshots.forget(self.route.to);
        }
        sent.map_err(StreamingError::from)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let request = RequestKind::Transfer(convert::transfer(&req));
        let ResponseKind::Transfer(response) = self.beat(request, &option).await? else {
            return Err(unreachable(&MalformedError(
                "unexpected response type for a leadership transfer",
            )));
        };
        convert::read_transfer_response(response).map_err(|malformed| unreachable(&malformed))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new((0..=u32::MAX).map(|retries| BACKOFF.delay(retries))))
    }
}

fn parse_vote(reply: ResponseKind) -> Rpc<VoteResponse<TypeConfig>> {
    let ResponseKind::Vote(response) = reply else {
        return Err(unreachable(&MalformedError(
            "unexpected response type for a Raft vote request",
        )));
    };
    convert::read_vote_response(response).map_err(|malformed| unreachable(&malformed))
}
