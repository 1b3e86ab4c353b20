//! A lazily opened connection to an endpoint, replaced when it becomes unusable.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tollgate_proto::v1::PeekRequest;
use tollgate_proto::v1::decisions_client::DecisionsClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use super::failure::{Failure, Signal};
use super::stream::CheckStream;

/// The probe timeout; any healthy node responds within it.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// An endpoint's connection settings and its current connection.
#[derive(Debug)]
pub(super) struct Connector {
    address: Arc<str>,
    target: tonic::transport::Endpoint,
    authorization: Option<MetadataValue<Ascii>>,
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
    ) -> Self {
        let address = address.into();
        Self { address, target, authorization, current: Mutex::default() }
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
        let channel = self.target.connect_lazy();
        let client = DecisionsClient::new(channel.clone());
        let (address, authorization) = (Arc::clone(&self.address), self.authorization.clone());
        let stream = CheckStream::new(address, client.clone(), authorization);
        Connection { channel, client, stream, runtime: tokio::spawn(std::future::pending()) }
    }

    /// Probes the endpoint. On a timeout, re-resolves the name and tries a new connection, which
    /// replaces the old one if it works.
    pub(super) async fn probe(&self, peek: PeekRequest) -> Signal {
        let signal = self.send_probe(&self.current(), peek.clone()).await;
        if signal != Signal::Timeout {
            return signal;
        }
        let new = self.connect();
        let signal = self.send_probe(&new, peek).await;
        if signal == Signal::Healthy {
            // Calls that still wait on the old one keep it until they end.
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(new));
        }
        signal
    }

    async fn send_probe(&self, connection: &Connection, peek: PeekRequest) -> Signal {
        let mut request = with_authorization(peek, self.authorization());
        request.set_timeout(PROBE_TIMEOUT);
        let mut client = connection.client.clone();
        match tokio::time::timeout(PROBE_TIMEOUT, client.peek(request)).await {
            Ok(Ok(_)) => Signal::Healthy,
            Ok(Err(status)) => Failure::from_status(&status, &self.address, PROBE_TIMEOUT).signal,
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
