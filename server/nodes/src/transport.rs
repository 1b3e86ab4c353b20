//! The one transport to a node: tonic's channel, over a connection of the nodes' upstream.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::TryFutureExt as _;
use http::uri::PathAndQuery;
use http::{HeaderMap, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_core::traffic::NodeHealth;
use tollgate_edge::EndpointHandle;
use tollgate_runtime::connect;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

use crate::error::HandshakeRefused;
use crate::settings::Settings;

/// How long a connect timeout also fails the calls behind it. A channel would try again for each.
const SHARED_FAILURE: Duration = Duration::from_millis(50);

/// Connects to one address.
pub(crate) struct Connector {
    pub(crate) endpoint: EndpointHandle,
    pub(crate) settings: ArcSwap<Settings>,
    pub(crate) health: NodeHealth,
    pub(crate) clock: Arc<dyn Clock>,
    timed_out_at: Mutex<Option<Monotonic>>,
}

impl Connector {
    pub(crate) fn new(
        endpoint: EndpointHandle,
        settings: Arc<Settings>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            endpoint,
            settings: ArcSwap::new(settings),
            health: NodeHealth::default(),
            clock,
            timed_out_at: Mutex::default(),
        }
    }

    /// The options of a channel whose calls name this authority.
    pub(crate) fn options(&self, authority: &str) -> Endpoint {
        let scheme = if self.settings.load().service.tls.is_some() { "https" } else { "http" };
        // The name means nothing: `dial` knows where to go.
        let options = Endpoint::from_static("http://nodes");
        match format!("{scheme}://{authority}").parse() {
            Ok(origin) => options.origin(origin),
            Err(_) => options,
        }
    }

    /// A channel on the current runtime, which connects with its first call.
    pub(crate) fn channel(self: &Arc<Self>, options: &Endpoint, has_timeout: bool) -> Channel {
        let this = Arc::clone(self);
        let dial = tower::service_fn(move |_: Uri| Arc::clone(&this).dial(has_timeout));
        options.connect_with_connector_lazy(dial)
    }

    async fn dial(
        self: Arc<Self>,
        has_timeout: bool,
    ) -> io::Result<TokioIo<impl AsyncRead + AsyncWrite + Send + Unpin + use<>>> {
        let settings = self.settings.load_full();
        let connect = self.endpoint.connect(&settings.service).map_err(|error| {
            if connect::is_access_denied(&error) {
                return io::Error::new(io::ErrorKind::PermissionDenied, HandshakeRefused);
            }
            error
        });
        if !has_timeout {
            return connect.await.map(TokioIo::new);
        }
        let now = self.clock.monotonic();
        if self.timed_out_at.lock().is_none_or(|at| now.since(at) >= SHARED_FAILURE) {
            if let Ok(result) = timeout(settings.connect_timeout(&self.health), connect).await {
                return result.map(TokioIo::new);
            }
            *self.timed_out_at.lock() = Some(self.clock.monotonic());
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "timed out connecting to the node"))
    }
}

/// Makes a unary call with an encoded message.
pub(crate) async fn unary(
    channel: Channel,
    path: &'static str,
    metadata: &HeaderMap,
    message: Bytes,
) -> Result<Response<Bytes>, Status> {
    let path = PathAndQuery::from_static(path);
    ready(channel).await?.unary(request(message, metadata), path, BytesCodec).await
}

pub(crate) async fn ready(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    Ok(client)
}

pub(crate) fn request<M>(message: M, metadata: &HeaderMap) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().as_mut().clone_from(metadata);
    request
}

/// Leaves messages encoded, so that tonic's client is compiled once for all unary calls.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
