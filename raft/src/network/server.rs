//! The peer gRPC service. It validates every message's route before openraft sees it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::{self, BoxFuture, Either};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use openraft::vote::RaftLeaderId as _;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tollgate_proto::grpc::reject_non_grpc;
use tollgate_proto::peer as message;
use tollgate_proto::peer::beat_request::Kind as RequestKind;
use tollgate_proto::peer::peer_server::{self, PeerServer};
use tollgate_proto::peer::snapshot_request::Part;
use tonic::body::Body;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};
use tower::Service as _;

use super::connections::{
    CONNECTION_WINDOW, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MESSAGE_BYTES_MAX, STREAM_WINDOW,
};
use super::group_calls::{handle_beat, install_snapshot, read_frames};
use super::handler::PeerHandler;
use super::interceptor::AuthInterceptor;
use super::member_calls::read_selection;
use super::pool::PeerPool;
use super::refusals::{NOT_A_MEMBER, RefusalStats};
use super::transport::{ConnectionInfo, Incoming, bounded};
use super::{convert, forward_server, link};
use crate::codec::{self, MalformedError};
use crate::events::{self, log};
use crate::group::Group;
use crate::meta::ClusterId;
use crate::snapshot::{BlockingExecutor, GroupRef};
use crate::types::NodeId;

/// Streams of one connection, at most: a few for each group.
const STREAMS_MAX: u32 = 256;

/// Maximum calls reset before this node accepted them; beyond it the connection is closed. A
/// briefly stalled node finds one per heartbeat and group. The default of 20 would close its
/// connection, and a busy node's repeatedly.
const RESET_STREAMS_MAX: usize = 4_096;

/// Reads that other members make at once. Each takes a thread.
const READERS_MAX: usize = 8;
/// Timeout for a unary call, or for a stream's first message.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves until `shutdown`, then drains in-flight calls; streams end at once. Boxed and never
/// inlined, so that this crate compiles it.
#[inline(never)]
pub(crate) fn serve(
    handler: Arc<dyn PeerHandler>,
    peers: Arc<PeerPool>,
    executor: BlockingExecutor,
    incoming: Incoming,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let refusals = Arc::clone(&peers.refusals);
    let old_handshake = peers.old_handshake().clone();
    let auth = AuthInterceptor { old_handshake, refusals: Arc::clone(&refusals) };
    let incoming = bounded(incoming, Arc::clone(&refusals));
    let incoming = link::serve(Arc::clone(&handler), peers, incoming);
    let service = PeerServer::new(PeerService {
        handler,
        refusals,
        executor,
        readers: Arc::new(Semaphore::new(READERS_MAX)),
        shutdown: shutdown.clone(),
    })
    .max_decoding_message_size(MESSAGE_BYTES_MAX)
    .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let mut service = tonic::service::interceptor::InterceptedService::new(service, auth);
    let service = tower::service_fn(move |request: http::Request<Body>| {
        match reject_non_grpc(request.method(), request.headers()) {
            Some(response) => Either::Left(future::ok(response)),
            // The generated server is always ready.
            None => Either::Right(service.call(request).map_ok(|response| response.map(Body::new))),
        }
    });
    let served = Server::builder()
        // The caller's pings keep the link working. These only free what a lost caller has left.
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL * 5))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .serve_with_incoming_shutdown(service, incoming, shutdown.cancelled_owned());
    Box::pin(async move {
        if let Err(error) = served.await {
            log!(
                events::PEER_LISTENER_ENDED,
                %error,
                "the listener for cluster members failed; restart this node"
            );
        }
    })
}

/// The error for a message that is meant for another node.
pub(crate) fn misrouted(reason: &'static str) -> Status {
    Status::failed_precondition(reason)
}

impl From<MalformedError> for Status {
    fn from(malformed: MalformedError) -> Self {
        Self::invalid_argument(malformed.to_string())
    }
}

struct PeerService {
    handler: Arc<dyn PeerHandler>,
    refusals: Arc<RefusalStats>,
    executor: BlockingExecutor,
    readers: Arc<Semaphore>,
    shutdown: CancellationToken,
}

type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

impl PeerService {
    /// The first message of a stream.
    async fn first<T>(requests: &mut Streaming<T>) -> Result<T, Status> {
        let first = tokio::time::timeout(CALL_TIMEOUT, requests.message()).await;
        let first = first.map_err(|_| {
            Status::deadline_exceeded("timed out waiting for the first message of the stream")
        })?;
        first?.ok_or_else(|| MalformedError("the stream closed before its first message").into())
    }

    /// Ends with the node.
    fn until_shutdown<T: 'static>(
        &self,
        responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> Response<ResponseStream<T>> {
        let shutdown = self.shutdown.clone();
        Response::new(responses.take_until(shutdown.cancelled_owned()).boxed())
    }

    /// Refuses a non-member's vote request while there is a leader. The usual rule lasts only
    /// for the leader's lease, and exempts candidates that claim a leadership transfer.
    fn check_candidate(
        &self,
        group: &Group,
        from: NodeId,
        kind: Option<&RequestKind>,
    ) -> Result<(), Status> {
        let is_vote = matches!(kind, Some(RequestKind::Vote(_) | RequestKind::PreVote(_)));
        if !is_vote || self.handler.is_member(Some(group.id()), from) || !group.has_leader() {
            return Ok(());
        }
        Err(self.refuse_non_member(from))
    }

    /// Requires a message for this node from a member.
    fn require_member(&self, route: &message::Route) -> Result<(), Status> {
        self.handler.check_route(route)?;
        let is_member = self.handler.is_member(None, route.from);
        if is_member { Ok(()) } else { Err(self.refuse_non_member(route.from)) }
    }

    fn refuse_non_member(&self, from: NodeId) -> Status {
        self.refusals.count_non_member(from);
        Status::permission_denied(NOT_A_MEMBER)
    }
}

#[tonic::async_trait]
impl peer_server::Peer for PeerService {
    type AppendStream = ResponseStream<message::AppendResponse>;
    type ReadStream = ResponseStream<message::SnapshotRequest>;
    type ForwardStream = ResponseStream<message::ForwardResponse>;

    async fn append(
        &self,
        request: Request<Streaming<message::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let mut requests = request.into_inner();
        let first = Self::first(&mut requests).await?;
        let route = first.route.clone().ok_or(MalformedError("missing field `route`"))?;
        let group = self.handler.group(&route)?;
        let follower = Arc::clone(&group);
        let requests = stream::unfold((Some(first), requests), move |(first, mut requests)| {
            let follower = Arc::clone(&follower);
            async move {
                let request = match first {
                    Some(first) => first,
                    None => requests.message().await.ok()??,
                };
                match convert::read_append(route.from, request) {
                    Ok(request) => {
                        follower.record_contact(&request);
                        Some((request, (None, requests)))
                    }
                    Err(malformed) => {
                        log!(
                            events::PEER_MESSAGE_REFUSED,
                            %malformed,
                            group = route.group,
                            "rejected a malformed replication message from a member"
                        );
                        None
                    }
                }
            }
        });
        let responses = group.raft().stream_append(requests).map(|result| match result {
            Ok(result) => Ok(convert::append_response(&result)),
            Err(fatal) => Err(Status::unavailable(fatal.to_string())),
        });
        Ok(self.until_shutdown(responses))
    }

    async fn beat(
        &self,
        request: Request<message::BeatRequest>,
    ) -> Result<Response<message::BeatResponse>, Status> {
        let message::BeatRequest { route, kind } = request.into_inner();
        let route = route.ok_or(MalformedError("missing field `route`"))?;
        let group = self.handler.group(&route)?;
        self.check_candidate(&group, route.from, kind.as_ref())?;
        let handled = handle_beat(&*self.handler, &group, route.from, kind);
        let result = tokio::time::timeout(CALL_TIMEOUT, handled).await;
        let kind = result.map_err(|_| {
            Status::deadline_exceeded("timed out waiting for the Raft group to handle the request")
        })??;
        Ok(Response::new(message::BeatResponse { kind: Some(kind) }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<message::SnapshotRequest>>,
    ) -> Result<Response<message::SnapshotResponse>, Status> {
        let mut requests = request.into_inner();
        let Some(Part::Begin(begin)) = Self::first(&mut requests).await?.part else {
            return Err(MalformedError(
                "the snapshot stream does not start with a `begin` message",
            )
            .into());
        };
        let message::SnapshotBegin { route, vote } = begin;
        let route = route.ok_or(MalformedError("missing field `route`"))?;
        let group = self.handler.group(&route)?;
        let vote = codec::read_vote(vote)?;
        if !vote.committed || *vote.leader_id.node_id() != route.from {
            return Err(MalformedError("the sender of the snapshot is not the leader").into());
        }
        let Ok(_receiving) = Arc::clone(&group.receiving).try_acquire_owned() else {
            return Err(Status::resource_exhausted(
                "the member is already receiving another snapshot",
            ));
        };
        let cluster =
            ClusterId::from_bytes(&route.cluster).ok_or(MalformedError("invalid cluster ID"))?;
        let owner = GroupRef { cluster, group: route.group };
        let received = install_snapshot(&group, vote, requests, owner, self.executor);
        let installed = tokio::select! {
            () = self.shutdown.cancelled() => return Err(Status::unavailable("the node is shutting down")),
            installed = received => installed?,
        };
        let vote = Some(codec::vote(&installed));
        Ok(Response::new(message::SnapshotResponse { vote }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<message::ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let mut requests = request.into_inner();
        let route = Self::first(&mut requests)
            .await?
            .route
            .ok_or(MalformedError("missing field `route`"))?;
        self.require_member(&route)?;
        let (handler, refusals) = (Arc::clone(&self.handler), Arc::clone(&self.refusals));
        let responses = forward_server::response_stream(handler, refusals, route.from, requests);
        Ok(self.until_shutdown(responses.map(Ok)))
    }

    async fn heartbeats(
        &self,
        request: Request<Streaming<message::Heartbeat>>,
    ) -> Result<Response<message::Blank>, Status> {
        let mut heartbeats = request.into_inner();
        let route = Self::first(&mut heartbeats).await?.route;
        let sink =
            self.handler.heartbeats(&route.ok_or(MalformedError("missing field `route`"))?)?;
        let receive = async move {
            while let Ok(Some(heartbeat)) = heartbeats.message().await {
                sink(heartbeat);
            }
        };
        self.shutdown.run_until_cancelled(receive).await;
        Ok(Response::new(message::Blank {}))
    }

    async fn read(
        &self,
        request: Request<message::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let message::ReadRequest { route, index, selection, at_log_end } = request.into_inner();
        let route = route.ok_or(MalformedError("missing field `route`"))?;
        let group = match at_log_end && self.handler.is_member(None, route.from) {
            true => self.handler.stored_group(&route)?,
            false => self.require_member(&route).and_then(|()| self.handler.group(&route))?,
        };
        let (index, selection) = ((!at_log_end).then_some(index), read_selection(selection)?);
        let read = async {
            let permit = Arc::clone(&self.readers).acquire_owned().await;
            let frames = read_frames(&group, &route, index, selection, self.executor).await?;
            Ok::<_, Status>(frames.inspect(move |_| {
                let _held_until_the_end = &permit;
            }))
        };
        let frames = tokio::time::timeout(CALL_TIMEOUT, read).await;
        let frames = frames.map_err(|_| Status::deadline_exceeded("timed out reading the replica"));
        Ok(self.until_shutdown(frames??.map(Ok)))
    }

    async fn hello(
        &self,
        request: Request<message::HelloRequest>,
    ) -> Result<Response<message::HelloResponse>, Status> {
        Ok(Response::new(self.handler.hello(request.into_inner())))
    }

    async fn ping(
        &self,
        request: Request<message::PingRequest>,
    ) -> Result<Response<message::PingResponse>, Status> {
        let source = request.extensions().get::<ConnectionInfo>().and_then(|info| info.source);
        self.handler.ping(request.into_inner(), source).map(Response::new)
    }

    async fn found(
        &self,
        request: Request<message::BootstrapRequest>,
    ) -> Result<Response<message::BootstrapResponse>, Status> {
        let pending = self.handler.bootstrap(request.into_inner());
        let result = tokio::time::timeout(CALL_TIMEOUT, pending).await;
        result
            .map(Response::new)
            .map_err(|_| Status::deadline_exceeded("timed out bootstrapping the cluster"))
    }

    async fn join(
        &self,
        request: Request<message::JoinRequest>,
    ) -> Result<Response<message::JoinResponse>, Status> {
        let joined = tokio::time::timeout(CALL_TIMEOUT, self.handler.join(request.into_inner()));
        let joined =
            joined.await.map_err(|_| Status::deadline_exceeded("timed out joining the cluster"))?;
        joined.map(Response::new)
    }

    async fn change(
        &self,
        request: Request<message::ChangeRequest>,
    ) -> Result<Response<message::ChangeResponse>, Status> {
        let changed = tokio::time::timeout(CALL_TIMEOUT, self.handler.change(request.into_inner()));
        let changed = changed
            .await
            .map_err(|_| Status::deadline_exceeded("timed out applying the cluster change"))?;
        changed.map(Response::new)
    }

    async fn inspect(
        &self,
        request: Request<message::InspectRequest>,
    ) -> Result<Response<message::InspectResponse>, Status> {
        let message::InspectRequest { route, query } = request.into_inner();
        self.require_member(&route.ok_or(MalformedError("missing field `route`"))?)?;
        let answer = tokio::time::timeout(CALL_TIMEOUT, self.handler.inspect(query)).await;
        let activity = answer.map_err(|_| {
            Status::deadline_exceeded("timed out collecting the member's traffic statistics")
        })??;
        Ok(Response::new(message::InspectResponse { activity }))
    }
}
