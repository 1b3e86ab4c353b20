//! A fake ADS server that behaves like go-control-plane, on which most real ones are built: it
//! responds at once to a request whose version differs from its snapshot's, even a NACK, and parks
//! the others.
//!
//! It runs on a runtime of its own, so that stopping it is what a crash looks like: every
//! connection breaks.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use anyhow::Context as _;
use envoy_types::pb::envoy::service::discovery::v3::aggregated_discovery_service_server::{
    AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
};
use envoy_types::pb::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
pub use envoy_types::pb::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
pub use envoy_types::pb::google::protobuf::Any;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_rustls::TlsAcceptor;
use tollgate_proto::message;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status, Streaming};

use crate::held_port::HeldPort;

/// The type URL of rate-limit resources.
pub const RATE_LIMIT_CONFIG: &str =
    "type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig";

/// The resources that the server offers, with their version.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The version; while it is empty, requests are parked.
    pub version: String,
    /// The encoded resources.
    pub resources: Vec<Any>,
    /// Counted up to end every stream.
    ended: usize,
}

/// A received request.
#[derive(Clone, Debug)]
pub struct RecordedRequest {
    /// On which stream, from 0.
    pub stream: usize,
    /// The request.
    pub request: DiscoveryRequest,
    /// The call's metadata.
    pub metadata: MetadataMap,
}

/// A running server. Dropped, it breaks every connection.
#[derive(Debug)]
pub struct FakeAds {
    address: SocketAddr,
    port: Arc<HeldPort>,
    snapshot: watch::Sender<Snapshot>,
    recorded: watch::Receiver<Vec<RecordedRequest>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl FakeAds {
    /// Starts one that offers `resources` as `version`; in TLS, if there is a configuration for it.
    ///
    /// # Errors
    /// When no port can be had.
    pub fn start(
        version: &str,
        resources: Vec<Any>,
        tls: Option<ServerConfig>,
    ) -> anyhow::Result<Self> {
        Self::start_at(Arc::new(HeldPort::any()?), version, resources, tls)
    }

    /// Starts another server, without TLS, on the port of this stopped one.
    ///
    /// # Errors
    /// When this one still runs.
    pub fn start_again(&self, version: &str, resources: Vec<Any>) -> anyhow::Result<Self> {
        Self::start_at(Arc::clone(&self.port), version, resources, None)
    }

    fn start_at(
        port: Arc<HeldPort>,
        version: &str,
        resources: Vec<Any>,
        tls: Option<ServerConfig>,
    ) -> anyhow::Result<Self> {
        let first = Snapshot { version: version.to_owned(), resources, ended: 0 };
        let (snapshot, offered) = watch::channel(first);
        let (recorder, recorded) = watch::channel(Vec::new());
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let address = port.address()?;
        let listener = std::net::TcpListener::bind(address).context("ads")?;
        listener.set_nonblocking(true)?;
        let service = Service {
            offered,
            recorder: Arc::new(recorder),
            streams: Arc::new(AtomicUsize::new(0)),
        };
        let acceptor = tls.map(|config| TlsAcceptor::from(Arc::new(config)));
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = serve(listener, acceptor, service) => {}
                    _ = stopped => {}
                }
            });
            // Dropped with it: every task and every connection.
        });
        Ok(Self { address, port, snapshot, recorded, stop: Some(stop), thread: Some(thread) })
    }

    /// The server's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Offers other resources.
    pub fn set_snapshot(&self, version: &str, resources: Vec<Any>) {
        self.snapshot.send_modify(|snapshot| {
            version.clone_into(&mut snapshot.version);
            snapshot.resources = resources;
        });
    }

    /// Ends every stream with success while the client still sends, which HTTP/2 says with
    /// RST_STREAM and NO_ERROR.
    pub fn end_streams(&self) {
        self.snapshot.send_modify(|snapshot| snapshot.ended += 1);
    }

    /// The requests so far.
    #[must_use]
    pub fn recorded(&self) -> Vec<RecordedRequest> {
        self.recorded.borrow().clone()
    }

    /// Breaks every connection and stops listening.
    pub fn stop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A server that panicked has reported it on standard error.
            let _ = thread.join();
        }
    }
}

impl Drop for FakeAds {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn serve(listener: std::net::TcpListener, tls: Option<TlsAcceptor>, service: Service) {
    let Ok(listener) = TcpListener::from_std(listener) else { return };
    let (accepted, incoming) = mpsc::channel(16);
    let accept = async move {
        loop {
            let Ok((tcp, _)) = listener.accept().await else { return };
            let stream: Box<dyn Io> = match &tls {
                // One at a time is enough here.
                Some(acceptor) => match acceptor.accept(tcp).await {
                    Ok(stream) => Box::new(stream),
                    Err(_) => continue,
                },
                None => Box::new(tcp),
            };
            if accepted.send(Ok::<_, std::io::Error>(Connection(stream))).await.is_err() {
                return;
            }
        }
    };
    let server = tonic::transport::Server::builder()
        .add_service(AggregatedDiscoveryServiceServer::new(service))
        .serve_with_incoming(ReceiverStream::new(incoming));
    let ((), _ended) = tokio::join!(accept, server);
}

#[derive(Clone)]
struct Service {
    offered: watch::Receiver<Snapshot>,
    recorder: Arc<watch::Sender<Vec<RecordedRequest>>>,
    streams: Arc<AtomicUsize>,
}

#[tonic::async_trait]
impl AggregatedDiscoveryService for Service {
    type StreamAggregatedResourcesStream = ReceiverStream<Result<DiscoveryResponse, Status>>;
    type DeltaAggregatedResourcesStream = ReceiverStream<Result<DeltaDiscoveryResponse, Status>>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        let (responses, outgoing) = mpsc::channel(16);
        let stream = self.streams.fetch_add(1, Ordering::SeqCst);
        let metadata = request.metadata().clone();
        tokio::spawn(self.clone().serve_stream(stream, metadata, request.into_inner(), responses));
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }

    async fn delta_aggregated_resources(
        &self,
        _: Request<Streaming<DeltaDiscoveryRequest>>,
    ) -> Result<Response<Self::DeltaAggregatedResourcesStream>, Status> {
        Err(Status::unimplemented("state of the world only"))
    }
}

impl Service {
    async fn serve_stream(
        mut self,
        stream: usize,
        metadata: MetadataMap,
        mut requests: Streaming<DiscoveryRequest>,
        responses: mpsc::Sender<Result<DiscoveryResponse, Status>>,
    ) {
        let ended = self.offered.borrow().ended;
        let mut nonce = 0_u32;
        let mut parked: Option<DiscoveryRequest> = None;
        loop {
            let offered = self.offered.borrow_and_update().clone();
            if offered.ended != ended {
                return;
            }
            let is_stale = |request: &DiscoveryRequest| request.version_info != offered.version;
            if parked.as_ref().is_some_and(is_stale) && !offered.version.is_empty() {
                parked = None;
                nonce += 1;
                let response = message!(DiscoveryResponse {
                    version_info: offered.version,
                    resources: offered.resources,
                    type_url: RATE_LIMIT_CONFIG.to_owned(),
                    nonce: format!("{stream}-{nonce}")
                });
                if responses.send(Ok(response)).await.is_err() {
                    return;
                }
            }
            tokio::select! {
                request = requests.message() => {
                    let Ok(Some(request)) = request else { return };
                    let recorded = RecordedRequest { stream, request: request.clone(), metadata: metadata.clone() };
                    self.recorder.send_modify(|recorder| recorder.push(recorded));
                    parked = Some(request);
                }
                changed = self.offered.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
        }
    }
}

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Io for S {}

/// A connection of either kind, as tonic wants one.
struct Connection(Box<dyn Io>);

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
