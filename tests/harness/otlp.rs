//! An OTLP receiver for gRPC and HTTP on one port. It decodes with OpenTelemetry's own messages.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
pub use opentelemetry_proto::tonic::metrics::v1 as metrics;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::wait::{self, Probe};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A span, with ids as hexadecimal digits and attributes as text.
#[derive(Clone, Debug)]
pub struct Span {
    /// The span's trace.
    pub trace_id: String,
    /// The span's id.
    pub id: String,
    /// The parent's id; empty for a root.
    pub parent_id: String,
    /// The span's trace flags, and whether its parent is remote.
    pub flags: u32,
    /// The span's trace state.
    pub state: String,
    /// The span's name.
    pub name: String,
    /// The start and end times, in nanoseconds.
    pub time: [u64; 2],
    /// Whether its status is an error.
    pub is_error: bool,
    /// The span's attributes, and those of its resource.
    pub attributes: BTreeMap<String, String>,
}

impl Span {
    /// An attribute; empty if it is absent.
    #[must_use]
    pub fn get(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }
}

/// How the receiver answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Behaviour {
    /// Accepts everything.
    #[default]
    Accept,
    /// Returns 503 or UNAVAILABLE, which may be retried.
    Unavailable,
    /// Returns 400 or INVALID_ARGUMENT, which may not.
    Invalid,
    /// Returns 429 or RESOURCE_EXHAUSTED, and a request to pause for so many seconds.
    Throttle(u64),
    /// Returns a success that rejects one item, for the reason "over quota".
    RejectOne,
    /// Returns a success whose body is larger than 4 MiB.
    Oversized,
    /// Returns a 307 to the same path and a query, where it takes everything.
    Redirect,
    /// Never.
    Hang,
}

/// The data received so far.
#[derive(Clone, Debug, Default)]
pub struct Received {
    /// The spans that were taken.
    pub spans: Vec<Span>,
    /// The metrics that were taken, the oldest first.
    pub metrics: Vec<metrics::Metric>,
    /// The headers of every export, also of those that were not taken.
    pub headers: Vec<HeaderMap>,
    behaviour: Behaviour,
}

/// A running receiver; dropping it closes its connections.
#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    received: Arc<Mutex<Received>>,
    _task: JoinSet<()>,
}

impl Receiver {
    /// Starts one on loopback, with TLS if there is an acceptor.
    ///
    /// # Errors
    /// When no port can be had.
    pub async fn start(tls: Option<TlsAcceptor>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, received) = (listener.local_addr()?, Arc::<Mutex<Received>>::default());
        let (shared, mut task) = (Arc::clone(&received), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((tcp, _)) = listener.accept().await {
                let (shared, tls) = (Arc::clone(&shared), tls.clone());
                connections.spawn(async move {
                    let io: Box<dyn Io> = match tls {
                        Some(tls) => Box::new(tls.accept(tcp).await.ok()?),
                        None => Box::new(tcp),
                    };
                    let service = service_fn(|request| export(request, Arc::clone(&shared)));
                    let builder = auto::Builder::new(TokioExecutor::new());
                    builder.serve_connection(TokioIo::new(io), service).await.ok()
                });
            }
        });
        Ok(Self { address, received, _task: task })
    }

    /// The receiver's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets how the receiver answers from now on.
    pub fn behave(&self, behaviour: Behaviour) {
        self.received.lock().behaviour = behaviour;
    }

    /// Waits until `find` finds something in what has arrived.
    ///
    /// # Errors
    /// When it does not in time.
    pub async fn wait<T>(
        &self,
        what: &str,
        find: impl Fn(&Received) -> Option<T>,
    ) -> anyhow::Result<T> {
        wait::until(what, TIMEOUT, async || {
            let received = self.received.lock();
            let not_yet = || {
                Probe::NotYet(format!("{} exports, {:#?}", received.headers.len(), received.spans))
            };
            find(&received).map_or_else(not_yet, Probe::Ready)
        })
        .await
    }
}

trait Io: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> Io for T {}

async fn export(
    request: Request<Incoming>,
    received: Arc<Mutex<Received>>,
) -> anyhow::Result<Response<BoxBody<Bytes, Infallible>>> {
    let (head, body) = request.into_parts();
    let (mut body, is_grpc) =
        (body.collect().await?.to_bytes().to_vec(), head.version == Version::HTTP_2);
    let is_gzip = match is_grpc {
        true => body.drain(..5).next() == Some(1),
        false => head.headers.contains_key("content-encoding"),
    };
    if is_gzip {
        let packed = std::mem::take(&mut body);
        flate2::read::GzDecoder::new(&*packed).read_to_end(&mut body)?;
    }
    let behaviour = {
        let mut received = received.lock();
        received.headers.push(head.headers);
        let behaviour = head.uri.query().map_or(received.behaviour, |_| Behaviour::Accept);
        if behaviour == Behaviour::Accept {
            received.add(head.uri.path(), &body)?;
        }
        behaviour
    };
    respond(behaviour, head.uri.path(), is_grpc).await
}

async fn respond(
    behaviour: Behaviour,
    path: &str,
    is_grpc: bool,
) -> anyhow::Result<Response<BoxBody<Bytes, Infallible>>> {
    let (response, ok) = (Response::builder(), Status::ok(""));
    let (response, status, body) = match behaviour {
        Behaviour::Accept => (response, ok, Vec::new()),
        Behaviour::Unavailable => (response.status(503), Status::unavailable(""), Vec::new()),
        Behaviour::Invalid => (response.status(400), Status::invalid_argument(""), Vec::new()),
        Behaviour::Throttle(seconds) => {
            let details = ErrorDetails::with_retry_info(Some(Duration::from_secs(seconds)));
            let status = Status::with_error_details(Code::ResourceExhausted, "", details);
            (response.status(429).header("retry-after", seconds), status, Vec::new())
        }
        Behaviour::RejectOne => {
            let partial =
                ExportTracePartialSuccess { rejected_spans: 1, error_message: "over quota".into() };
            (
                response,
                ok,
                ExportTraceServiceResponse { partial_success: Some(partial) }.encode_to_vec(),
            )
        }
        Behaviour::Oversized => (response, ok, vec![0; (4 << 20) + 1]),
        Behaviour::Redirect => {
            (response.status(307).header("location", format!("{path}?moved")), ok, Vec::new())
        }
        Behaviour::Hang => std::future::pending().await,
    };
    if !is_grpc {
        return Ok(response.body(Full::from(body).boxed())?);
    }
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    let frame = [&[0], &u32::try_from(body.len())?.to_be_bytes()[..], &body].concat();
    let body = Full::from(frame).with_trailers(std::future::ready(Some(Ok(trailers))));
    Ok(Response::builder().header("content-type", "application/grpc").body(body.boxed())?)
}

impl Received {
    fn add(&mut self, path: &str, body: &[u8]) -> anyhow::Result<()> {
        match path {
            "/v1/metrics" | "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" => {
                let resources = ExportMetricsServiceRequest::decode(body)?.resource_metrics;
                let scopes = resources.into_iter().flat_map(|resource| resource.scope_metrics);
                self.metrics.extend(scopes.flat_map(|scope| scope.metrics));
                return Ok(());
            }
            "/v1/traces" | "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => {}
            _ => anyhow::bail!("no such path: {path}"),
        }
        let hex = |id: &[u8]| id.iter().map(|byte| format!("{byte:02x}")).collect();
        for resource in ExportTraceServiceRequest::decode(body)?.resource_spans {
            let shared = resource.resource.unwrap_or_default().attributes;
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            self.spans.extend(spans.map(|span| Span {
                trace_id: hex(&span.trace_id),
                id: hex(&span.span_id),
                parent_id: hex(&span.parent_span_id),
                time: [span.start_time_unix_nano, span.end_time_unix_nano],
                is_error: span.status.is_some_and(|status| status.code == 2),
                attributes: attributes(&[shared.clone(), span.attributes].concat()),
                flags: span.flags,
                state: span.trace_state,
                name: span.name,
            }));
        }
        Ok(())
    }
}

/// Attributes as text.
#[must_use]
pub fn attributes(pairs: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |pair: &KeyValue| match pair.value.clone().and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    pairs.iter().map(|pair| (pair.key.clone(), text(pair))).collect()
}
