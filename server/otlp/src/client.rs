//! Sends one encoded message to a collector: OTLP/HTTP over HTTP/1.1, or gRPC over HTTP/2.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::Request;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HOST, TE, USER_AGENT};
use tollgate_core::time::Clock;
use tollgate_http::{Connection, FetchError, Origin, read_body};
use tollgate_runtime::connect::Connector;

use crate::response::{Accepted, BoxError, CollectorResponse, ExportError, RESPONSE_BYTES_MAX};
use crate::target::Target;

/// Redirects that one export follows (RFC 9110 §15.4).
const REDIRECTS_MAX: usize = 5;

/// The client of one target. It connects when it has something to send.
pub(crate) struct Client {
    pub(crate) target: Target,
    connection: Option<Connection>,
}

impl Client {
    pub(crate) const fn new(target: Target) -> Self {
        Self { target, connection: None }
    }

    /// Sends `message` once, within the target's timeout and `time_max`.
    pub(crate) async fn export(
        &mut self,
        message: &[u8],
        time_max: Duration,
        clock: &dyn Clock,
    ) -> Result<Accepted, ExportError> {
        let timeout = self.target.timeout.min(time_max);
        let response = tokio::time::timeout(timeout, self.follow_redirects(message)).await;
        let response = response.map_err(|_| ExportError::Timeout(timeout.as_millis()))??;
        if self.target.is_grpc {
            response.grpc_result(clock.wall())
        } else {
            response.http_result(clock.wall())
        }
    }

    async fn follow_redirects(&mut self, message: &[u8]) -> Result<CollectorResponse, ExportError> {
        let mut target = self.target.clone();
        let mut response = self.exchange(&target, message).await?;
        for _ in 0..REDIRECTS_MAX {
            let location = response.redirect().filter(|_| !target.is_grpc);
            let Some(next) = location.and_then(|location| target.redirected(location)) else {
                break;
            };
            target = next;
            response = self.exchange(&target, message).await?;
        }
        Ok(response)
    }

    async fn exchange(
        &mut self,
        target: &Target,
        message: &[u8],
    ) -> Result<CollectorResponse, ExportError> {
        // Only a connection to the configured origin is kept, and only after a whole exchange.
        let is_kept = target.has_origin_of(&self.target);
        let kept = self.connection.take_if(|_| is_kept);
        let mut connection = match kept.filter(|kept| !kept.is_closed()) {
            Some(open) => open,
            None => connect(target).await?,
        };
        let sent = connection.send(request(target, message)?);
        let (head, body) = sent.await.map_err(BoxError::from)?.into_parts();
        let mut response =
            CollectorResponse { status: head.status, fields: head.headers, body: Vec::new() };
        match read_body(body, RESPONSE_BYTES_MAX).await {
            Ok(body) => {
                response.fields.extend(body.trailers().cloned().unwrap_or_default());
                response.body = body.to_bytes().into();
                if is_kept {
                    self.connection = Some(connection);
                }
            }
            Err(FetchError::TooLarge(_)) => return Err(ExportError::TooLarge),
            Err(error) if target.is_grpc => return Err(ExportError::Transport(error.into())),
            // The status has arrived, and a retry after a success would duplicate the data.
            Err(_) => {}
        }
        Ok(response)
    }
}

/// Certificates are read for each connection, so that renewed ones need no restart.
async fn connect(target: &Target) -> Result<Connection, BoxError> {
    let Origin { is_tls, host, port } = Origin::from_url(&target.uri);
    let mut connector = Connector::default();
    if is_tls {
        let mut config = Arc::unwrap_or_clone(target.tls.load()?);
        if !target.is_grpc {
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
        }
        connector.tls = Some(Arc::new(config));
    }
    Ok(Connection::open(connector.connect(&host, port).await?, target.is_grpc).await?)
}

fn request(target: &Target, message: &[u8]) -> Result<Request<Bytes>, BoxError> {
    let mut body = message.to_vec();
    if target.is_gzip {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(message)?;
        body = encoder.finish()?;
    }
    let (mut request, encoding) = if target.is_grpc {
        let length = u32::try_from(body.len())?.to_be_bytes();
        body = [&[u8::from(target.is_gzip)], &length[..], &body].concat();
        let request = Request::post(&target.uri).header(CONTENT_TYPE, "application/grpc");
        (request.header(TE, "trailers").header("grpc-accept-encoding", "gzip"), "grpc-encoding")
    } else {
        let path = target.uri.path_and_query().map_or("/", |path| path.as_str());
        let host = target.uri.authority().map_or("", |authority| authority.as_str());
        let request = Request::post(path).header(CONTENT_TYPE, "application/x-protobuf");
        (request.header(HOST, host), CONTENT_ENCODING.as_str())
    };
    if target.is_gzip {
        request = request.header(encoding, "gzip");
    }
    let mut request =
        request.header(USER_AGENT, tollgate_http::USER_AGENT).body(Bytes::from(body))?;
    request.headers_mut().extend(target.headers.clone());
    Ok(request)
}
