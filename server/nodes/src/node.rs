//! One node: what this process knows about it, and each core's connection to it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use parking_lot::Mutex;
use prost::Message;
use thread_local::ThreadLocal;
use tokio::runtime::{self, Handle};
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::NodeHealth;
use tollgate_proto::agent::{DecideRequest, DecideResponse};
use tollgate_proto::authorization::CheckResponse;
use tollgate_proto::edge::Check;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::error::NodeError;
use crate::events::{self, log};
use crate::stream::{self, CallStreams};
use crate::transport::{self, Connector};

const CHECK: &str = "/envoy.service.auth.v3.Authorization/Check";
const DECIDE: &str = "/tollgate.agent.v1.Agents/Decide";

/// The least age at which a failure replaces a connection, so that failing calls open few.
const LINK_AGE_MIN: Duration = Duration::from_secs(1);

/// Single calls on one connection. Beyond the 256 streams of a node of 0.1.4, slow calls would delay all others.
const CALLS_MAX: usize = 200;

/// Further connections of one core to one node.
const OVERFLOW_MAX: usize = 32;

/// The interval between the pings of a dedicated channel, and their timeout on a fast network.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The precision of the time of the last response. Cores would contend for a finer one.
const RESPONSE_TIME_STEP: Duration = Duration::from_millis(5);

/// One address of the nodes. A clone is another handle to the same.
#[derive(Clone)]
pub struct Node(Arc<Shared>);

struct Shared {
    connector: Arc<Connector>,
    links: ThreadLocal<Mutex<Option<Arc<Link>>>>,
    is_too_old: AtomicBool,
    responded_at: AtomicU64,
    /// Connections from before this time may be dead.
    suspected_at: AtomicU64,
}

/// One core's connection. Its tasks run on that core, so no call wakes another thread.
struct Link {
    /// The channel of the streams, and of single calls while it has room.
    channel: Arc<Channel>,
    /// Further channels. Each call in flight has a clone of its `Arc`.
    overflow: Mutex<Vec<Arc<Channel>>>,
    checks: CallStreams<Check>,
    decisions: CallStreams<DecideRequest>,
    runtime: runtime::Id,
    opened_at: Monotonic,
    expires_at: Monotonic,
}

impl Node {
    /// Why a node that is too old is refused, and what to do.
    pub const TOO_OLD: &str = "the node is too old; upgrade all nodes to Tollgate 0.1.4 or later, and \
                               remove any `cluster.max_feature_level` below 21";

    pub(crate) fn new(connector: Connector) -> Self {
        Self(Arc::new(Shared {
            connector: Arc::new(connector),
            links: ThreadLocal::new(),
            is_too_old: AtomicBool::new(false),
            responded_at: AtomicU64::new(0),
            suspected_at: AtomicU64::new(0),
        }))
    }

    /// The node's `HOST:PORT`.
    pub fn address(&self) -> &str {
        self.connector().endpoint.address()
    }

    /// The node's state and distance.
    pub fn health(&self) -> &NodeHealth {
        &self.connector().health
    }

    /// Notes whether the node's version is too old to decide for this process. It then gets only polls.
    pub fn set_too_old(&self, is_too_old: bool) {
        if self.0.is_too_old.swap(is_too_old, Relaxed) != is_too_old && is_too_old {
            let node = self.address();
            log!(events::NODE_TOO_OLD, node, "a node gets no requests: {}", Self::TOO_OLD);
        }
    }

    /// See [`Self::set_too_old`].
    pub fn is_too_old(&self) -> bool {
        self.0.is_too_old.load(Relaxed)
    }

    /// The timeout of one attempt at this node.
    pub fn attempt_timeout(&self) -> Duration {
        self.connector().settings.load().attempt_timeout(self.health())
    }

    /// Makes a unary call to this node alone. The result does not change the node's state.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn call<R: Message + Default>(
        &self,
        path: &'static str,
        metadata: &HeaderMap,
        message: &impl Message,
        timeout: Duration,
    ) -> Result<R, NodeError> {
        let sends = async {
            loop {
                match self.send(path, metadata, message.encode_to_vec()).await {
                    Err(error @ NodeError::Unprocessed(_)) if !error.is_connect_failure() => {}
                    result => return result,
                }
                tokio::time::sleep(timeout / 64).await;
            }
        };
        tokio::time::timeout(timeout, sends).await.unwrap_or_else(|_| Err(NodeError::timed_out()))
    }

    /// Sends an encoded message once, without a timeout.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn send<R: Message + Default>(
        &self,
        path: &'static str,
        metadata: &HeaderMap,
        message: Vec<u8>,
    ) -> Result<R, NodeError> {
        decode(self.send_bytes(path, metadata, message.into()).await?)
    }

    pub(crate) async fn send_bytes(
        &self,
        path: &'static str,
        metadata: &HeaderMap,
        message: Bytes,
    ) -> Result<Bytes, NodeError> {
        let in_use = self.channel_with_room();
        let channel = Channel::clone(&in_use);
        // Boxed, so that the future of a call over a stream stays small.
        let response = Box::pin(transport::unary(channel, path, metadata, message)).await?;
        Ok(response.into_inner())
    }

    /// Like [`Self::send`] for an ext_authz request. Concurrent ones share a stream, unless they
    /// have `own_metadata` in place of the credentials.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn check(
        self,
        credentials: &HeaderMap,
        own_metadata: Option<&HeaderMap>,
        message: Vec<u8>,
    ) -> Result<CheckResponse, NodeError> {
        if let Some(metadata) = own_metadata {
            return self.send(CHECK, metadata, message).await;
        }
        let link = self.link();
        let _call = link.checks.enter(|all| stream::open(&link.channel, credentials, all));
        let check = Check { id: 0, message };
        match link.checks.call(&check).await.transpose()? {
            Some(response) if !response.message.is_empty() => decode(response.message.into()),
            _ => self.send(CHECK, credentials, check.message).await,
        }
    }

    /// Like [`Self::send`] for an agent's decision. Concurrent ones share a stream.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn decide(
        self,
        credentials: &HeaderMap,
        message: DecideRequest,
    ) -> Result<DecideResponse, NodeError> {
        let link = self.link();
        let _call = link.decisions.enter(|all| stream::open(&link.channel, credentials, all));
        match link.decisions.call(&message).await.transpose()? {
            Some(response) => Ok(response),
            None => self.send(DECIDE, credentials, message.encode_to_vec()).await,
        }
    }

    /// A channel with a connection of its own, which breaks if the node hangs.
    pub fn dedicated_channel(&self) -> Channel {
        let options = self
            .options()
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(self.health().timeout(PING_INTERVAL, 2))
            .keep_alive_while_idle(true);
        self.connector().channel(&options, true)
    }

    /// Notes that the node did not respond. Calls avoid it for a while, and then reconnect.
    pub fn mark_silent(&self) {
        self.health().set_failing(true);
        self.suspect_connections();
    }

    pub(crate) fn suspect_connections(&self) {
        self.0.suspected_at.store(self.connector().clock.monotonic().as_nanos(), Relaxed);
    }

    /// The time since the node last responded to any call.
    pub(crate) fn silence(&self, now: Monotonic) -> Duration {
        now.since(Monotonic::from_nanos(self.0.responded_at.load(Relaxed)))
    }

    pub(crate) fn record_response(&self, now: Monotonic) {
        if self.silence(now) >= RESPONSE_TIME_STEP {
            self.0.responded_at.store(now.as_nanos(), Relaxed);
        }
    }

    pub(crate) fn connector(&self) -> &Arc<Connector> {
        &self.0.connector
    }

    fn options(&self) -> Endpoint {
        self.connector().options(&self.connector().settings.load().service.name)
    }

    fn new_channel(&self) -> Arc<Channel> {
        Arc::new(self.connector().channel(&self.options(), true))
    }

    fn channel_with_room(&self) -> Arc<Channel> {
        let link = self.link();
        let mut overflow = link.overflow.lock();
        let mut all = std::iter::once(&link.channel).chain(&*overflow);
        if let Some(channel) = all.find(|channel| Arc::strong_count(channel) <= CALLS_MAX) {
            return Arc::clone(channel);
        }
        if overflow.len() < OVERFLOW_MAX {
            overflow.push(self.new_channel());
        }
        Arc::clone(overflow.last().unwrap_or(&link.channel))
    }

    /// This core's connection. Calls in flight keep one that is replaced.
    fn link(&self) -> Arc<Link> {
        let now = self.connector().clock.monotonic();
        let runtime = Handle::current().id();
        let mut current = self.0.links.get_or_default().lock();
        if let Some(link) = &*current {
            let is_suspect = link.opened_at.as_nanos() < self.0.suspected_at.load(Relaxed)
                && now.since(link.opened_at) >= LINK_AGE_MIN;
            if link.runtime == runtime && now < link.expires_at && !is_suspect {
                return Arc::clone(link);
            }
        }
        Arc::clone(current.insert(Arc::new(Link {
            channel: self.new_channel(),
            overflow: Mutex::default(),
            checks: CallStreams::new(),
            decisions: CallStreams::new(),
            runtime,
            opened_at: now,
            expires_at: self.connector().settings.load().service.connection_expiry(now),
        })))
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

pub(crate) fn decode<R: Message + Default>(message: Bytes) -> Result<R, NodeError> {
    R::decode(message).map_err(|_| NodeError::Lost(Status::internal("its response is malformed")))
}
