//! A node's end of the channel.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tollgate_api::role::{ListenerPermissions, Permission};
use tollgate_config::cluster::PeerSecret;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_proto::edge::edge_message::Kind as FromEdge;
use tollgate_proto::edge::edges_server::Edges;
use tollgate_proto::edge::node_message::Kind as FromNode;
use tollgate_proto::edge::{EdgeMessage, NodeMessage, Record, Records, Reports};
use tollgate_registry::access::Access;
use tollgate_registry::{Registry, RolloutsVersion, Seen, read_stats};
use tollgate_runtime::drain::Draining;
use tonic::{Request, Response, Status, Streaming};

use super::attached::{Attached, EdgeInfo, Place};
use super::proof;

/// How long an edge may take to say who it is, and to answer a challenge.
const GREETING_MAX: Duration = Duration::from_secs(5);

/// How long it may say nothing: it reports every ten seconds at least.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How often it is looked at whether a stream may go on.
const CHECK: Duration = Duration::from_secs(1);

/// A node that has heard nothing of its cluster for so long may not know of an abort: other nodes do.
const BEHIND_MAX: Duration = Duration::from_secs(5);

/// Rollouts that one edge reports: as many as a configuration has.
const REPORTS_MAX: usize = 100;

/// Characters of a name.
const NAME_CHARS_MAX: usize = 256;

/// The service.
#[derive(Clone)]
pub struct Service(Arc<Parts>);

/// What streams are served with.
pub struct Parts {
    /// Holds the rollout records that edges receive.
    pub registry: Arc<Registry>,
    /// The edges attached to this node.
    pub attached: Arc<Attached>,
    /// Authenticates edges that present a token.
    pub access: Arc<Access>,
    /// What anonymous callers may do on the listener.
    pub listener: ListenerPermissions,
    /// Of the cluster, where there is one.
    pub secret: Option<PeerSecret>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// Ends the streams at shutdown.
    pub draining: Draining,
}

/// The stream of one edge.
struct Session {
    parts: Arc<Parts>,
    incoming: Streaming<EdgeMessage>,
    /// What it shows, if that lets it in: it may be revoked.
    shown: Option<Shown>,
    stage: Stage,
}

/// What lets an edge in that proves nothing: a token, or nothing where everybody may.
struct Shown(Option<HeaderValue>);

enum Stage {
    Greeting,
    /// It has to answer this.
    Challenged(EdgeInfo, [u8; proof::CHALLENGE]),
    Attached {
        place: Place,
        edge: Arc<str>,
        /// The latest rollouts, and those that it has.
        rollouts: watch::Receiver<Option<RolloutsVersion>>,
        sent: Option<RolloutsVersion>,
        /// When it said something last.
        heard: Monotonic,
        checked: Monotonic,
    },
}

impl Service {
    /// Creates the node's end of the streams.
    pub fn new(parts: Parts) -> Self {
        Self(Arc::new(parts))
    }
}

#[tonic::async_trait]
impl Edges for Service {
    type AttachStream = BoxStream<'static, Result<NodeMessage, Status>>;

    async fn attach(
        &self,
        request: Request<Streaming<EdgeMessage>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        let parts = Arc::clone(&self.0);
        let shown = Shown(request.metadata().as_ref().get(AUTHORIZATION).cloned());
        let is_permitted = parts.permits(&shown)?;
        if !is_permitted && parts.secret.is_none() {
            let message = "an edge needs a token with the permission `edge`";
            return Err(Status::unauthenticated(message));
        }
        let drained = parts.draining.started();
        let (incoming, shown) = (request.into_inner(), is_permitted.then_some(shown));
        let session = Session { parts, incoming, shown, stage: Stage::Greeting };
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

impl Parts {
    /// Whether this lets an edge in.
    fn permits(&self, Shown(credential): &Shown) -> Result<bool, Status> {
        let caller = self.access.caller(credential.as_ref(), self.listener);
        let caller = caller.map_err(|rejected| Status::unauthenticated(rejected.to_string()))?;
        Ok(caller.permissions.contains(Permission::Edge))
    }

    /// Whether a stream may go on.
    fn check(&self, shown: Option<&Shown>) -> Result<(), Status> {
        if self.registry.is_behind(BEHIND_MAX) {
            return Err(Status::unavailable("this node has no contact with its cluster"));
        }
        match shown.map(|shown| self.permits(shown)).transpose()? {
            Some(false) => Err(Status::unauthenticated("the edge is no longer authorized")),
            Some(true) | None => Ok(()),
        }
    }
}

impl Session {
    /// What the edge is to hear next; nothing, if it has left.
    async fn next(&mut self) -> Result<Option<FromNode>, Status> {
        loop {
            match &self.stage {
                Stage::Greeting => {
                    let Some(FromEdge::Hello(hello)) = self.soon().await? else {
                        return Err(Status::invalid_argument("an edge must identify itself first"));
                    };
                    let since = self.parts.clock.wall();
                    let (name, version) = (printable(&hello.name), printable(&hello.version));
                    let info = EdgeInfo { instance: hello.instance, name, version, since };
                    if self.shown.is_some() {
                        self.attach(info)?;
                        continue;
                    }
                    let challenge = proof::challenge().map_err(|error| {
                        Status::unavailable(format!("no random bytes: {error}"))
                    })?;
                    self.stage = Stage::Challenged(info, challenge);
                    return Ok(Some(FromNode::Challenge(challenge.to_vec())));
                }
                Stage::Challenged(info, challenge) => {
                    let (info, challenge) = (info.clone(), *challenge);
                    let proof = self.soon().await?;
                    let secret = self.parts.secret.as_ref().map_or(&[][..], PeerSecret::as_bytes);
                    let is_proven = matches!(
                        &proof,
                        Some(FromEdge::Proof(proof))
                            if !secret.is_empty() && proof::is_proven(secret, &challenge, proof)
                    );
                    if !is_proven {
                        let why = "an edge has another `cluster.secret`";
                        let listener = self.parts.listener.listener;
                        self.parts.access.log_forbidden(None, listener, &why);
                        return Err(Status::unauthenticated(why));
                    }
                    self.attach(info)?;
                }
                Stage::Attached { .. } => return self.follow().await,
            }
        }
    }

    fn attach(&mut self, info: EdgeInfo) -> Result<(), Status> {
        let EdgeInfo { instance, name, version, .. } = info.clone();
        let place = self.parts.attached.add(info);
        let place =
            place.ok_or_else(|| Status::resource_exhausted("this node has too many edges"))?;
        tracing::info!(event = "edge_attached", edge = name, version);
        let edge = format!("{instance:016x}").into();
        let now = self.parts.clock.monotonic();
        self.parts.check(None)?;
        let rollouts = self.parts.registry.rollouts_changes();
        self.stage =
            Stage::Attached { place, edge, rollouts, sent: None, heard: now, checked: now };
        Ok(())
    }

    async fn soon(&mut self) -> Result<Option<FromEdge>, Status> {
        let message = timeout(GREETING_MAX, self.incoming.message()).await;
        let message = message.map_err(|_| Status::deadline_exceeded("the edge sends nothing"))?;
        Ok(message?.and_then(|message| message.kind))
    }

    /// Takes in what the edge reports, until there are other records for it.
    async fn follow(&mut self) -> Result<Option<FromNode>, Status> {
        let Stage::Attached { place, edge, rollouts, sent, heard, checked } = &mut self.stage
        else {
            return Ok(None);
        };
        loop {
            let now = self.parts.clock.monotonic();
            if now.since(*heard) > SILENCE_MAX {
                return Err(Status::deadline_exceeded("the edge sends nothing"));
            }
            if now.since(*checked) > CHECK {
                *checked = now;
                self.parts.check(self.shown.as_ref())?;
            }
            let latest = *rollouts.borrow_and_update();
            if latest.is_some() && *sent != latest {
                let records = self.parts.registry.rollout_records();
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
                () = sleep(CHECK) => continue,
            };
            *heard = now;
            match message.map(|message| message.kind) {
                Some(Some(FromEdge::Reports(reports))) => place.report(seen(edge, reports)),
                // Of a later version.
                Some(_) => {}
                None => return Ok(None),
            }
        }
    }
}

fn seen(edge: &Arc<str>, Reports { reports }: Reports) -> Vec<Seen> {
    let read = |report: tollgate_proto::edge::Report| {
        let stats = read_stats(&report.stats)?;
        let (rollout, epoch) = (report.rollout.into(), report.epoch);
        let edge = Arc::clone(edge);
        Some(Seen { edge, rollout, epoch, stats, is_braked: report.braked })
    };
    reports.into_iter().take(REPORTS_MAX).filter_map(read).collect()
}

fn printable(text: &str) -> String {
    text.chars().take(NAME_CHARS_MAX).filter(|char| !is_unprintable(*char)).collect()
}
