//! The node's side of the control channel.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::edges_server::Edges;
use tollgate_proto::edge::node_message::Kind as FromNode;
use tollgate_proto::edge::{EdgeMessage, NodeMessage, Record, Records, Reports};
use tollgate_registry::access::AccessControl;
use tollgate_registry::{EdgeReport, Registry, RolloutsVersion, decode_stats};
use tollgate_runtime::drain::DrainSignal;
use tonic::{Request, Response, Status, Streaming};

use super::challenge;
use crate::edge_control::attached_edges::{AttachedEdges, EdgeInfo, EdgeSlot};
use crate::events::{self, log};

/// Timeout for an edge's hello, and for its challenge response.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long an edge may be silent; it reports at least every ten seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a stream's validity is rechecked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A node cut off from its cluster this long may have missed an abort that other nodes know of.
pub(super) const STALENESS_MAX: Duration = Duration::from_secs(5);

/// Rollouts that one edge reports: as many as a configuration has.
const REPORTS_MAX: usize = 100;

/// Characters of a name.
const NAME_CHARS_MAX: usize = 256;

/// The service.
#[derive(Clone)]
pub struct ControlService(Arc<ControlState>);

/// State shared by all streams.
pub struct ControlState {
    /// Holds the rollout records that edges receive.
    pub registry: Arc<Registry>,
    /// The edges attached to this node.
    pub attached: Arc<AttachedEdges>,
    /// Authenticates edges that present a token.
    pub access: Arc<AccessControl>,
    /// The permissions of the listener's anonymous callers.
    pub listener: ListenerPermissions,
    /// The cluster secrets that admit an edge; none without a cluster.
    pub secrets: Vec<PeerSecret>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// Ends the streams at shutdown.
    pub draining: DrainSignal,
}

/// The stream of one edge.
struct Session {
    state: Arc<ControlState>,
    incoming: Streaming<EdgeMessage>,
    /// The credential that admitted the edge; it may be revoked.
    presented: Option<Credential>,
    stage: Stage,
}

/// Admits an edge without a challenge: a token, or none if the listener allows everyone.
struct Credential(Option<HeaderValue>);

enum Stage {
    AwaitingHello,
    /// Awaiting the response to this challenge.
    Challenged(EdgeInfo, [u8; challenge::CHALLENGE_BYTES]),
    Attached {
        slot: EdgeSlot,
        edge: Arc<str>,
        /// The latest rollouts version, and the one last sent.
        rollouts: watch::Receiver<Option<RolloutsVersion>>,
        sent: Option<RolloutsVersion>,
        /// Time of the edge's last message.
        last_seen: Monotonic,
        last_check: Monotonic,
    },
}

impl ControlService {
    /// Creates the node's end of the streams.
    pub fn new(state: ControlState) -> Self {
        Self(Arc::new(state))
    }
}

type Responses = BoxStream<'static, Result<NodeMessage, Status>>;

crate::grpc_service! {
    impl Edges for ControlService {
        type AttachStream = Responses;
        fn attach(Streaming<EdgeMessage>) -> Responses;
    }
}

impl ControlService {
    async fn attach(
        &self,
        request: Request<Streaming<EdgeMessage>>,
    ) -> Result<Response<Responses>, Status> {
        let state = Arc::clone(&self.0);
        let presented = Credential(request.metadata().as_ref().get(AUTHORIZATION).cloned());
        let is_permitted = state.permits(&presented)?;
        if !is_permitted && state.secrets.is_empty() {
            let message = "a standalone edge requires a token with the permission `edge`";
            return Err(Status::unauthenticated(message));
        }
        let drained = state.draining.started();
        let (incoming, presented) = (request.into_inner(), is_permitted.then_some(presented));
        let session = Session { state, incoming, presented, stage: Stage::AwaitingHello };
        let messages = stream::unfold(Some(session), |session| async move {
            let mut session = session?;
            match session.next().await {
                Ok(Some(kind)) => Some((Ok(NodeMessage { kind: Some(kind) }), Some(session))),
                Ok(None) => None,
                Err(status) => Some((Err(status), None)),
            }
        });
        // Edges look for another node then.
        Ok(Response::new(messages.take_until(drained).boxed()))
    }
}

impl ControlState {
    /// Whether this credential admits an edge.
    fn permits(&self, Credential(credential): &Credential) -> Result<bool, Status> {
        let caller = self.access.authenticate(credential.as_ref(), self.listener);
        let caller = caller.map_err(|rejected| Status::unauthenticated(rejected.to_string()))?;
        Ok(caller.permissions.contains(Permission::Edge))
    }

    /// Whether a stream may go on.
    fn check(&self, presented: Option<&Credential>) -> Result<(), Status> {
        if self.registry.is_stale(STALENESS_MAX) {
            return Err(Status::unavailable("this node has lost contact with its cluster"));
        }
        match presented.map(|presented| self.permits(presented)).transpose()? {
            Some(false) => Err(Status::unauthenticated("the edge is no longer authorized")),
            Some(true) | None => Ok(()),
        }
    }
}

impl Session {
    /// The next message for the edge; `None` if it disconnected.
    async fn next(&mut self) -> Result<Option<FromNode>, Status> {
        loop {
            match &self.stage {
                Stage::AwaitingHello => {
                    let Some(FromEdge::Hello(hello)) = self.recv_handshake().await? else {
                        return Err(Status::invalid_argument(
                            "the edge's first message must be `Hello`",
                        ));
                    };
                    let since = self.state.clock.wall();
                    let (name, version) = (printable(&hello.name), printable(&hello.version));
                    let info = EdgeInfo { instance: hello.instance, name, version, since };
                    if self.presented.is_some() {
                        self.attach(info)?;
                        continue;
                    }
                    let challenge = challenge::generate().map_err(|error| {
                        Status::unavailable(format!(
                            "cannot generate an authentication challenge: {error}"
                        ))
                    })?;
                    self.stage = Stage::Challenged(info, challenge);
                    return Ok(Some(FromNode::Challenge(challenge.to_vec())));
                }
                Stage::Challenged(info, challenge) => {
                    let (info, challenge) = (info.clone(), *challenge);
                    let proof = self.recv_handshake().await?;
                    let is_proven = self.state.secrets.iter().any(|secret| match &proof {
                        Some(FromEdge::Proof(proof)) => {
                            challenge::verify(secret.as_bytes(), &challenge, proof)
                        }
                        _ => false,
                    });
                    if !is_proven {
                        let reason = "the edge's `cluster.secret` does not match this node's";
                        let listener = self.state.listener.listener;
                        self.state.access.log_forbidden(None, listener, &reason);
                        return Err(Status::unauthenticated(reason));
                    }
                    self.attach(info)?;
                }
                Stage::Attached { .. } => return self.follow().await,
            }
        }
    }

    fn attach(&mut self, info: EdgeInfo) -> Result<(), Status> {
        let EdgeInfo { instance, name, version, .. } = info.clone();
        let slot = self.state.attached.add(info, Arc::clone(&self.state.clock));
        let slot = slot.ok_or_else(|| {
            Status::resource_exhausted("too many standalone edges are connected to this node")
        })?;
        log!(events::EDGE_ATTACHED, edge = name, version, "standalone edge connected");
        let edge = format!("{instance:016x}").into();
        let now = self.state.clock.monotonic();
        self.state.check(None)?;
        let rollouts = self.state.registry.watch_rollouts();
        self.stage =
            Stage::Attached { slot, edge, rollouts, sent: None, last_seen: now, last_check: now };
        Ok(())
    }

    async fn recv_handshake(&mut self) -> Result<Option<FromEdge>, Status> {
        let message = timeout(HANDSHAKE_TIMEOUT, self.incoming.message()).await;
        let message = message
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the edge's handshake"))?;
        Ok(message?.and_then(|message| message.kind))
    }

    /// Receives the edge's reports until there are new records to send.
    async fn follow(&mut self) -> Result<Option<FromNode>, Status> {
        let Stage::Attached { slot, edge, rollouts, sent, last_seen, last_check } = &mut self.stage
        else {
            return Ok(None);
        };
        loop {
            let now = self.state.clock.monotonic();
            if now.since(*last_seen) > IDLE_TIMEOUT {
                return Err(Status::deadline_exceeded(
                    "timed out waiting for a message from the edge",
                ));
            }
            if now.since(*last_check) > CHECK_INTERVAL {
                *last_check = now;
                self.state.check(self.presented.as_ref())?;
            }
            let latest = *rollouts.borrow_and_update();
            if latest.is_some() && *sent != latest {
                let mut records = self.state.registry.rollout_records();
                records.extend(self.state.registry.acme_record());
                if self.state.registry.records_age().is_none() {
                    return Err(Status::unavailable("this node is rejoining its cluster"));
                }
                let record = |(key, value): &(Bytes, Bytes)| Record {
                    key: key.to_vec(),
                    value: value.to_vec(),
                };
                let message = Records { records: records.iter().map(record).collect() };
                *sent = latest;
                return Ok(Some(FromNode::Records(message)));
            }
            let message = tokio::select! {
                message = self.incoming.message() => message?,
                _ = rollouts.changed() => continue,
                () = sleep(CHECK_INTERVAL) => continue,
            };
            *last_seen = now;
            match message.map(|message| message.kind) {
                Some(Some(FromEdge::Reports(reports))) => {
                    slot.report(decode_reports(edge, reports));
                }
                Some(Some(FromEdge::Status(status))) => slot.set_status(status.into()),
                // A message from a newer version.
                Some(_) => {}
                None => return Ok(None),
            }
        }
    }
}

fn decode_reports(edge: &Arc<str>, Reports { reports }: Reports) -> Vec<EdgeReport> {
    let read = |report: tollgate_proto::edge::Report| {
        let stats = decode_stats(&report.stats)?;
        let (rollout, epoch) = (report.rollout.into(), report.epoch);
        let edge = Arc::clone(edge);
        Some(EdgeReport { edge, rollout, epoch, stats, is_braked: report.braked })
    };
    reports.into_iter().take(REPORTS_MAX).filter_map(read).collect()
}

fn printable(text: &str) -> String {
    text.chars().take(NAME_CHARS_MAX).filter(|char| !is_unprintable(*char)).collect()
}
