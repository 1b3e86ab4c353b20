//! Sends one encoded message to a collector: OTLP/HTTP over HTTP/1.1, or gRPC over HTTP/2.

use std::error::Error;
use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HOST, TE, USER_AGENT};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;
use tokio_util::task::AbortOnDropHandle;

use crate::target::Target;

/// Bytes of a response, which is empty or has a short reason.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// gRPC's codes that the specification calls retryable: CANCELLED, DEADLINE_EXCEEDED, ABORTED,
/// OUT_OF_RANGE, UNAVAILABLE and DATA_LOSS.
const RETRYABLE_CODES: [u16; 6] = [1, 4, 10, 11, 14, 15];

type BoxError = Box<dyn Error + Send + Sync>;

/// Why a message was not taken.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{0}")]
    Transport(#[from] BoxError),
    #[error("no answer within {0} ms")]
    Timeout(u128),
    #[error("the collector answered {0}")]
    Http(StatusCode),
    #[error("the collector answered with gRPC status {0}")]
    Grpc(u16),
}

impl ExportError {
    /// Whether the same message may be taken later.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Transport(_) | Self::Timeout(_) => true,
            Self::Http(status) => matches!(status.as_u16(), 429 | 502..=504),
            Self::Grpc(code) => RETRYABLE_CODES.contains(code),
        }
    }
}

/// The client of one target. It connects when it has something to send.
pub(crate) struct Client {
    pub(crate) target: Target,
    connection: Option<Connection>,
}

struct Connection {
    sender: Sender,
    _task: AbortOnDropHandle<()>,
}

enum Sender {
    Http(http1::SendRequest<Full<Bytes>>),
    Grpc(http2::SendRequest<Full<Bytes>>),
}

impl Client {
    pub(crate) const fn new(target: Target) -> Self {
        Self { target, connection: None }
    }

    /// Sends `message` once, within the target's timeout.
    pub(crate) async fn export(&mut self, message: &[u8]) -> Result<(), ExportError> {
        let timeout = self.target.timeout;
        let exported = tokio::time::timeout(timeout, self.exchange(message)).await;
        exported.unwrap_or_else(|_| Err(ExportError::Timeout(timeout.as_millis())))
    }

    async fn exchange(&mut self, message: &[u8]) -> Result<(), ExportError> {
        // Only a connection whose exchange has ended goes back.
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(open) => open,
            None => connect(&self.target).await?,
        };
        let (head, body) = connection.send(request(&self.target, message)?).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
        self.connection = Some(connection);
        if !head.status.is_success() {
            return Err(ExportError::Http(head.status));
        }
        let code = |headers: &HeaderMap| headers.get("grpc-status")?.to_str().ok()?.parse().ok();
        match body.trailers().and_then(code).or_else(|| code(&head.headers)) {
            _ if !self.target.is_grpc => Ok(()),
            Some(0) => Ok(()),
            // A response without a status counts as UNKNOWN.
            code => Err(ExportError::Grpc(code.unwrap_or(2))),
        }
    }
}

impl Connection {
    fn is_open(&self) -> bool {
        match &self.sender {
            Sender::Http(sender) => !sender.is_closed(),
            Sender::Grpc(sender) => !sender.is_closed(),
        }
    }

    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, BoxError> {
        match &mut self.sender {
            Sender::Http(sender) => {
                sender.ready().await?;
                Ok(sender.send_request(request).await?)
            }
            Sender::Grpc(sender) => Ok(sender.send_request(request).await?),
        }
    }
}

/// Certificates are read for each connection, so that renewed ones need no restart.
async fn connect(target: &Target) -> Result<Connection, BoxError> {
    let host = target.uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = target.uri.port_u16().unwrap_or(if target.is_tls() { 443 } else { 80 });
    let tcp = TcpStream::connect((host, port)).await?;
    tcp.set_nodelay(true)?;
    let stream = if target.is_tls() {
        let mut config = Arc::unwrap_or_clone(target.tls.load()?);
        if !target.is_grpc {
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
        }
        let name = ServerName::try_from(host.to_owned())?;
        Either::Right(Box::new(TlsConnector::from(Arc::new(config)).connect(name, tcp).await?))
    } else {
        Either::Left(tcp)
    };
    // A connection's error shows in the call that it fails.
    let (sender, task) = if target.is_grpc {
        let (sender, task) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        (Sender::Grpc(sender), tokio::spawn(async { drop(task.await) }))
    } else {
        let (sender, task) = http1::handshake(TokioIo::new(stream)).await?;
        (Sender::Http(sender), tokio::spawn(async { drop(task.await) }))
    };
    Ok(Connection { sender, _task: AbortOnDropHandle::new(task) })
}

fn request(target: &Target, message: &[u8]) -> Result<Request<Full<Bytes>>, BoxError> {
    let mut body = message.to_vec();
    if target.is_gzip {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(message)?;
        body = encoder.finish()?;
    }
    let agent = concat!("tollgate/", env!("CARGO_PKG_VERSION"));
    let (mut request, encoding) = if target.is_grpc {
        let length = u32::try_from(body.len())?.to_be_bytes();
        body = [&[u8::from(target.is_gzip)], &length[..], &body].concat();
        let request = Request::post(&target.uri).header(CONTENT_TYPE, "application/grpc");
        (request.header(TE, "trailers"), "grpc-encoding")
    } else {
        let path = target.uri.path_and_query().map_or("/", |path| path.as_str());
        let host = target.uri.authority().map_or("", |authority| authority.as_str());
        let request = Request::post(path).header(CONTENT_TYPE, "application/x-protobuf");
        (request.header(HOST, host), CONTENT_ENCODING.as_str())
    };
    if target.is_gzip {
        request = request.header(encoding, "gzip");
    }
    let mut request = request.header(USER_AGENT, agent).body(Full::from(body))?;
    request.headers_mut().extend(target.headers.clone());
    Ok(request)
}
