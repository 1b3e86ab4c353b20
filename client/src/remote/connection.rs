//! A lazily opened connection to an endpoint, replaced when it becomes unusable.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tollgate_core::traffic::NodeHealth;
use tollgate_proto::v1::PeekRequest;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use super::failure::{Failure, Signal};
use super::stream::CheckStream;

/// The probe timeout on a fast network.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The time for one exchange of packets on a fast network: a TCP handshake, or a ping.
const EXCHANGE_TIMEOUT: Duration = Duration::from_millis(500);

/// The builder's settings for the timers of connections.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timers {
    pub(super) connect_timeout: Option<Duration>,
    pub(super) keep_alive: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        Self { connect_timeout: None, keep_alive: Duration::from_secs(10) }
    }
}

/// An endpoint's connection settings and its current connection.
#[derive(Debug)]
pub(super) struct Connector {
    address: Arc<str>,
    target: tonic::transport::Endpoint,
    authorization: Option<MetadataValue<Ascii>>,
    timers: Timers,
    pub(super) node: NodeHealth,
    current: Mutex<Option<Arc<Connection>>>,
}

/// A connection; its channel reconnects automatically.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) channel: Channel,
    pub(super) client: DecisionsClient<Channel>,
    pub(super) stream: CheckStream,
    /// Ends with the runtime that the channel's own task is in.
    runtime: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.runtime.abort();
    }
}

impl Connector {
    pub(super) fn new(
        address: &str,
        target: tonic::transport::Endpoint,
        authorization: Option<MetadataValue<Ascii>>,
        timers: Timers,
    ) -> Self {
        let (address, node) = (address.into(), NodeHealth::default());
        Self { address, target, authorization, timers, node, current: Mutex::default() }
    }

    /// The address as configured.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn authorization(&self) -> Option<&MetadataValue<Ascii>> {
        self.authorization.as_ref()
    }

    /// The connection for calls. Where the runtime of the last one has ended, it is made again in
    /// the caller's.
    pub(super) fn current(&self) -> Arc<Connection> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        match &*current {
            Some(connection) if !connection.runtime.is_finished() => Arc::clone(connection),
            _ => Arc::clone(current.insert(Arc::new(self.connect()))),
        }
    }

    fn connect(&self) -> Connection {
        let Timers { connect_timeout, keep_alive } = self.timers;
        let exchange = self.node.timeout(EXCHANGE_TIMEOUT, 2);
        let channel = self
            .target
            .clone()
            .connect_timeout(connect_timeout.unwrap_or(exchange))
            .http2_keep_alive_interval(keep_alive)
            .keep_alive_timeout(exchange.max(keep_alive / 2))
            .connect_lazy();
        let client = DecisionsClient::new(channel.clone());
        let (address, authorization) = (Arc::clone(&self.address), self.authorization.clone());
        let stream = CheckStream::new(address, client.clone(), authorization);
        Connection { channel, client, stream, runtime: tokio::spawn(std::future::pending()) }
    }

    /// The timeout of a probe, which the node's cluster decides.
    pub(super) fn probe_timeout(&self) -> Duration {
        self.node.call_timeout(PROBE_TIMEOUT)
    }

    /// Probes whether the endpoint can decide.
    pub(super) async fn probe(&self, peek: PeekRequest) -> Signal {
        self.reconnect_if_silent(|connection| self.send_probe(connection, peek.clone())).await
    }

    /// Runs `send`. On a timeout, re-resolves the name and tries a new connection, which replaces
    /// the old one if it works.
    pub(super) async fn reconnect_if_silent<F: Future<Output = Signal>>(
        &self,
        send: impl Fn(Arc<Connection>) -> F,
    ) -> Signal {
        let signal = send(self.current()).await;
        if signal != Signal::Timeout {
            return signal;
        }
        let new = Arc::new(self.connect());
        let signal = send(Arc::clone(&new)).await;
        if signal == Signal::Healthy {
            // Calls that still wait on the old one keep it until they end.
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some(new);
        }
        signal
    }

    async fn send_probe(&self, connection: Arc<Connection>, peek: PeekRequest) -> Signal {
        let mut request = with_authorization(peek, self.authorization());
        let timeout = self.probe_timeout();
        request.set_timeout(timeout);
        let mut client = connection.client.clone();
        match tokio::time::timeout(timeout, client.peek(request)).await {
            Ok(Ok(_)) => Signal::Healthy,
            Ok(Err(status)) => Failure::from_status(&status, &self.address, timeout).signal,
            Err(_) => Signal::Timeout,
        }
    }
}

pub(super) fn with_authorization<M>(
    message: M,
    authorization: Option<&MetadataValue<Ascii>>,
) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message);
    if let Some(value) = authorization {
        request.metadata_mut().insert("authorization", value.clone());
    }
    request
}
