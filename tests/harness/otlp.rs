//! An OTLP receiver for gRPC and HTTP on one port. It decodes with OpenTelemetry's own messages.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, Version};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
pub use opentelemetry_proto::tonic::metrics::v1 as metrics;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::wait::{self, Probe};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A span, with ids as hexadecimal digits and attributes as text.
#[derive(Clone, Debug)]
pub struct Span {
    /// Its trace.
    pub trace_id: String,
    /// Its own id.
    pub id: String,
    /// Its parent's; empty for a root.
    pub parent_id: String,
    /// Its name.
    pub name: String,
    /// Its start and its end, in nanoseconds.
    pub time: [u64; 2],
    /// Whether its status is an error.
    pub is_error: bool,
    /// Its attributes, and those of its resource.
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
    /// It takes everything.
    #[default]
    Accept,
    /// With 503 or UNAVAILABLE, which may be retried.
    Unavailable,
    /// With 400 or INVALID_ARGUMENT, which may not.
    Invalid,
    /// Never.
    Hang,
}

/// What has arrived.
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

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets how it answers from now on.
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
        if received.behaviour == Behaviour::Accept {
            received.add(head.uri.path(), &body)?;
        }
        received.behaviour
    };
    let (status, code) = match behaviour {
        Behaviour::Accept => (200, 0),
        Behaviour::Unavailable => (503, 14),
        Behaviour::Invalid => (400, 3),
        Behaviour::Hang => std::future::pending().await,
    };
    if !is_grpc {
        return Ok(Response::builder().status(status).body(Full::default().boxed())?);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse()?, HeaderValue::from(code))]);
    let body = Full::from(&[0; 5][..]).with_trailers(std::future::ready(Some(Ok(trailers))));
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
