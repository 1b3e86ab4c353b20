//! The edge's side of `tollgate.edge.v1.Checks`: concurrent ext_authz calls over a stream.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_edge::{GrpcError, Node, Service};
use tollgate_proto::edge::Check;
use tollgate_proto::edge::checks_client::ChecksClient;
use tonic::transport::Channel;

use crate::call_stream::{CallStreams, StreamCall, channel_to};

/// How long a core sends to one node. Cores and edges then spread over the nodes in time, and each
/// stream has all the calls that it can batch.
const TURN: Duration = Duration::from_secs(10);

impl StreamCall for Check {
    type Response = Self;

    const IN_FLIGHT_MAX: usize = 256;

    const BYTES_MAX: usize = 8 * 1_024;

    fn with_id(self, id: u64) -> Self {
        Self { id, ..self }
    }

    fn id_of(response: &Self) -> u64 {
        response.id
    }
}

/// One core's stream to one of the nodes.
pub struct CheckStreams {
    clock: Arc<dyn Clock>,
    credentials: Arc<HeaderMap>,
    current: Mutex<Option<Arc<Target>>>,
}

struct Target {
    node: Node,
    channel: Channel,
    streams: CallStreams<Check>,
    since: Monotonic,
}

impl CheckStreams {
    /// Connects once calls overlap.
    pub fn new(clock: Arc<dyn Clock>, credentials: Arc<HeaderMap>) -> Self {
        Self { clock, credentials, current: Mutex::default() }
    }

    /// Makes a call over the stream, or else awaits `single`. The other arguments and the errors are
    /// those of [`GrpcClient::call`](tollgate_edge::GrpcClient::call).
    ///
    /// # Errors
    /// [`GrpcError`].
    pub async fn call<R>(
        &self,
        service: &Arc<Service>,
        message: &[u8],
        decode: impl FnOnce(bytes::Bytes) -> Option<R>,
        is_failure: impl FnOnce(&R) -> bool,
        single: impl Future<Output = Result<R, GrpcError>>,
    ) -> Result<R, GrpcError> {
        let started = self.clock.monotonic();
        let Some(target) = self.target(service, started) else { return single.await };
        let _call = target.streams.enter(|checks| {
            let mut client = ChecksClient::new(target.channel.clone());
            let mut request = tonic::Request::new(checks);
            request.metadata_mut().as_mut().clone_from(&self.credentials);
            async move { client.exchange(request).await }
        });
        let check = Check { id: 0, message: message.to_vec() };
        let response =
            tokio::time::timeout(service.decision_timeout(), target.streams.call(&check));
        let result = match response.await {
            Ok(Some(Ok(check))) if !check.message.is_empty() => {
                decode(check.message.into()).ok_or(GrpcError::Unreadable)
            }
            Ok(None | Some(Ok(_))) => return single.await,
            Ok(Some(Err(_))) | Err(_) => Err(GrpcError::Unavailable),
        };
        match result.as_ref().map(is_failure) {
            Ok(false) => target.node.health().record_call(self.clock.monotonic().since(started)),
            Ok(true) | Err(_) => target.node.health().set_failing(true),
        }
        result
    }

    /// The node whose turn it is; `None` if the service has a balancing policy of its own.
    fn target(&self, service: &Arc<Service>, now: Monotonic) -> Option<Arc<Target>> {
        let mut current = service.has_default_balance().then(|| self.current.lock())?;
        let stays =
            |it: &Arc<Target>| now.since(it.since) < TURN && it.node.is_preferred_in(service);
        if !current.as_ref().is_some_and(stays) {
            let seed = getrandom::u64().unwrap_or_default();
            let node =
                service.ranked_nodes(seed).into_iter().find(|it| it.is_preferred_in(service));
            *current = node.map(|node| {
                let (channel, streams) = (channel_to(node.clone()), CallStreams::new());
                Arc::new(Target { node, channel, streams, since: now })
            });
        }
        current.clone()
    }
}
