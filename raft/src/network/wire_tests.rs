//! Peer refusals, over real connections within one process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use openraft::alias::VoteOf;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_proto::peer as message;
use tonic::{Code, Status};

use super::convert;
use super::*;
use crate::codec;
use crate::group::{Committed, Group, ProposeError};
use crate::machine::{ClusterMembership, GroupState, SharedState};
use crate::meta::{ClusterSpec, META_GROUP};
use crate::network::refusals::RefusalStats;
use crate::snapshot::BlockingExecutor;
use crate::types::TypeConfig;

/// A node that belongs to no cluster, and answers batches in the reverse order.
struct FakeHandler;

impl PeerHandler for FakeHandler {
    fn group(&self, _route: &message::Route) -> Result<Arc<Group>, Status> {
        Err(misrouted("another cluster"))
    }

    fn check_route(&self, route: &message::Route) -> Result<(), Status> {
        if route.to == 2 { Ok(()) } else { Err(misrouted("another incarnation of this node")) }
    }

    fn sender(&self, route: &message::Route) -> Option<crate::types::Member> {
        ((route.from, route.to) == (1, 2)).then(Default::default)
    }

    fn is_member(&self, _group: Option<u32>, id: u64) -> bool {
        id == 1
    }

    fn heartbeats(&self, _route: &message::Route) -> Result<super::HeartbeatSink, Status> {
        Err(misrouted("another cluster"))
    }

    fn hello(&self, _request: message::HelloRequest) -> message::HelloResponse {
        message::HelloResponse::default()
    }

    fn ping(
        &self,
        _: message::PingRequest,
        _: Option<std::net::IpAddr>,
    ) -> Result<message::PingResponse, Status> {
        Ok(message::PingResponse::default())
    }

    fn forwarder(&self) -> Option<Arc<Forwarder>> {
        None
    }

    fn bootstrap(
        &self,
        _request: message::BootstrapRequest,
    ) -> BoxFuture<'static, message::BootstrapResponse> {
        Box::pin(async { message::BootstrapResponse::default() })
    }

    fn join(
        &self,
        _: message::JoinRequest,
    ) -> BoxFuture<'static, Result<message::JoinResponse, Status>> {
        Box::pin(async { Err(misrouted("nobody")) })
    }

    fn change(
        &self,
        _: message::ChangeRequest,
    ) -> BoxFuture<'static, Result<message::ChangeResponse, Status>> {
        Box::pin(async { Err(misrouted("nobody")) })
    }

    fn inspect(&self, query: String) -> BoxFuture<'static, Result<Bytes, Status>> {
        Box::pin(async { Ok(query.into()) })
    }

    fn forwarded(
        &self,
        from: u64,
        group: u32,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        Box::pin(async move {
            match group {
                1 => Ok(Committed { index: from, reply: batch }),
                2 => Err(ProposeError::NotLeader(Some(3))),
                3 => Err(ProposeError::NotLeader(None)),
                4 => Err(ProposeError::Unknown),
                _ => std::future::pending().await,
            }
        })
    }
}

/// These connections have no TLS, so their calls carry the secret.
pub(super) fn secret(fill: u8) -> OldHandshake {
    OldHandshake::new(&[fill; SECRET_BYTES_MIN], None, true)
}

pub(super) fn peers(fill: u8) -> Arc<PeerPool> {
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    Arc::new(PeerPool::new(Arc::new(TcpDial), clock, secret(fill), Arc::default()))
}

/// The address of a node that serves until the token is dropped.
pub(super) async fn start_server() -> (String, Arc<RefusalStats>, tokio_util::sync::DropGuard) {
    let peers = peers(1);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let shutdown = CancellationToken::new();
    let refusals = Arc::clone(&peers.refusals);
    let incoming = incoming_with(listener, |stream, _, _| Box::new(stream));
    tokio::spawn(serve(
        Arc::new(FakeHandler),
        peers,
        BlockingExecutor::Inline,
        incoming,
        shutdown.clone(),
    ));
    (address, refusals, shutdown.drop_guard())
}

/// How often a refusal was counted.
pub(super) fn count(refusals: &RefusalStats, refusal: Refusal) -> u64 {
    refusals.totals().into_iter().find(|(of, _)| *of == refusal).unwrap().1
}

fn beat() -> message::BeatRequest {
    let vote = message::VoteRequest::default();
    let kind = Some(message::beat_request::Kind::Vote(vote));
    message::BeatRequest { route: Some(message::Route::default()), kind }
}

#[tokio::test]
async fn wrong_secret_or_cluster_is_refused() {
    let (address, refusals, _shutdown) = start_server().await;
    let stranger = peers(2);
    let refused =
        stranger.named("a", &address).connections().control.clone().beat(beat()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let refused = stranger
        .named("a", &address)
        .connections()
        .control
        .clone()
        .hello(message::HelloRequest::default())
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(count(&refusals, Refusal::WrongSecret), 2);

    let peers = peers(1);
    let refused =
        peers.named("a", &address).connections().control.clone().beat(beat()).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let append = message::AppendRequest {
        route: Some(message::Route::default()),
        ..message::AppendRequest::default()
    };
    let refused =
        peers.named("a", &address).connections().bulk.clone().append(stream::iter([append])).await;
    assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
    let begin = message::SnapshotBegin { route: Some(message::Route::default()), vote: None };
    let part = Some(message::snapshot_request::Part::Begin(begin));
    let snapshot = stream::iter([message::SnapshotRequest { part }]);
    let refused =
        peers.named("a", &address).connections().snapshot.clone().snapshot(snapshot).await;
    assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(peers.dial_stats().dialed.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn only_members_may_inspect_activity() {
    let (address, _refusals, _shutdown) = start_server().await;
    let peer = peers(1).named("a", &address).connections();
    for (from, to, expected) in [
        (1, 2, Ok(Bytes::from_static(b"show=limits"))),
        (3, 2, Err(Code::PermissionDenied)),
        (1, 4, Err(Code::FailedPrecondition)),
    ] {
        let route = Some(message::Route { from, to, ..message::Route::default() });
        let request = message::InspectRequest { route, query: "show=limits".to_owned() };
        let answer = peer.snapshot.clone().inspect(request).await;
        let answer = answer.map(|answer| answer.into_inner().activity);
        assert_eq!(answer.map_err(|status| status.code()), expected);
    }
}

fn forwarder(address: &str, other: u64) -> Forwarder {
    forwarder_of(1, address, other)
}

/// A forwarder that sends as the incarnation `from`.
fn forwarder_of(from: u64, address: &str, other: u64) -> Forwarder {
    let incarnation = |id, name: &str, address: &str| crate::meta::Incarnation {
        id,
        member: crate::types::Member { name: name.into(), address: address.into() },
    };
    let bounds =
        tollgate_core::command::GroupBounds { keys_max: 1, bytes_max: 1, reservations_max: 1 };
    let members = vec![incarnation(from, "a", "127.0.0.1:1"), incarnation(other, "b", address)];
    let spec = ClusterSpec::new(crate::meta::ClusterId(1), [0; 16], 1, bounds, members).unwrap();
    let membership =
        ClusterMembership::new(Arc::new(spec), SharedState::new(GroupState::for_group(META_GROUP)));
    Forwarder::new(peers(1), membership, from, TaskTracker::new(), CancellationToken::new())
}

#[tokio::test]
async fn forwarded_batches_complete_independently() {
    let (address, _refusals, shutdown) = start_server().await;
    let forwarder = forwarder(&address, 2);
    let batch = Bytes::from_static(b"batch");
    let never = forwarder.forward(2, 9, batch.clone());
    let responses = [1, 2, 3, 4].map(|group| forwarder.forward(2, group, batch.clone()));
    let responses = futures_util::future::join_all(responses).await;
    assert_eq!(
        responses,
        [
            Ok(Committed { index: 1, reply: batch.clone() }),
            Err(ProposeError::NotLeader(Some(3))),
            Err(ProposeError::NotLeader(None)),
            Err(ProposeError::Unknown),
        ]
    );
    // Batches on a closed stream are in doubt.
    drop(shutdown);
    assert_eq!(never.await, Err(ProposeError::Unknown));
}

#[tokio::test]
async fn unsent_batch_reports_not_proposed() {
    let batch = Bytes::from_static(b"batch");
    let not_sent = Err(ProposeError::NotLeader(None));
    let unreachable = forwarder("127.0.0.1:1", 2);
    assert_eq!(unreachable.forward(2, 1, batch.clone()).await, not_sent);
    assert_eq!(unreachable.forward(7, 1, batch.clone()).await, not_sent);
    let (address, refusals, _shutdown) = start_server().await;
    let other_incarnation = forwarder(&address, 3);
    assert_eq!(other_incarnation.forward(3, 1, batch.clone()).await, not_sent);
    assert_eq!(count(&refusals, Refusal::NotMember), 0);
    let removed = forwarder_of(5, &address, 2);
    assert_eq!(removed.forward(2, 1, batch.clone()).await, not_sent);
    assert_eq!(count(&refusals, Refusal::NotMember), 1);
    assert!(forwarder(&address, 2).forward(2, 1, batch).await.is_ok(), "a member is not refused");
}

#[test]
fn malformed_append_requests_are_refused() {
    let vote = |term, node| codec::vote(&VoteOf::<TypeConfig>::new_committed(term, node));
    let entry = |term, index| message::Entry {
        id: Some(message::LogId { term, index }),
        payload: Some(message::entry::Payload::Blank(message::Blank {})),
    };
    let append = |entries| message::AppendRequest {
        route: None,
        vote: Some(vote(3, 1)),
        previous: Some(message::LogId { term: 2, index: 7 }),
        entries,
        committed: None,
    };
    let read = |request| convert::read_append(1, request).is_ok();
    assert!(read(append(vec![entry(2, 8), entry(3, 9)])));
    assert!(!read(append(vec![entry(2, 9)])), "a hole");
    assert!(!read(append(vec![entry(3, 8), entry(2, 9)])), "a term that goes back");
    assert!(!read(append(vec![entry(4, 8)])), "a term beyond the leader's");
    assert!(convert::read_append(2, append(Vec::new())).is_err(), "not the leader's");
    let nameless = message::AppendRequest { vote: None, ..append(Vec::new()) };
    assert!(!read(nameless));
    let empty = message::Membership::default();
    let mut membership = entry(3, 8);
    membership.payload = Some(message::entry::Payload::Membership(empty));
    assert!(!read(append(vec![membership])), "an empty membership");
}

#[tokio::test]
async fn one_way_partition_report_is_delayed() {
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    let peers =
        PeerPool::new(Arc::new(TcpDial), Arc::clone(&clock) as _, secret(1), Arc::default());
    assert!(!peers.note_one_way("a", true), "this node may have started since");
    clock.advance(Duration::from_secs(5));
    assert!(peers.note_one_way("a", true));
    assert!(!peers.note_one_way("a", false));
    assert!(!peers.note_one_way("a", true), "from then on anew");
}

#[tokio::test]
async fn plain_http2_gets_415() {
    let (address, _, _shutdown) = start_server().await;
    let uri = format!("http://{address}/healthz");
    let request = http::Request::get(&uri).body(tonic::body::Body::empty()).unwrap();
    let channel = tonic::transport::Endpoint::from_shared(uri).unwrap().connect().await.unwrap();
    assert_eq!(tower::ServiceExt::oneshot(channel, request).await.unwrap().status(), 415);
}
