//! An HTTP/1.1 connection to an external server, for sequential requests.

use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::{Request, Response, StatusCode, response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;
use tollgate_runtime::connect::BoxIo;

use super::FetchError;

/// Maximum size of a response head.
const HEAD_BYTES_MAX: usize = 32 * 1024;

/// The most of an unwanted body that is read to keep the connection.
const DISCARDED_BYTES_MAX: usize = 64 << 10;

/// How long such a body may take.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(200);

/// Marks requests as absolute-form, for a forward proxy (RFC 9112 §3.2.2).
#[derive(Clone, Debug)]
pub(super) struct ForwardProxy {
    /// The value of `Proxy-Authorization`.
    pub(super) credentials: Option<HeaderValue>,
}

/// What a caller takes as a response, and how many connections it keeps.
#[derive(Clone, Copy)]
pub(super) struct Expected {
    pub(super) bytes_max: usize,
    pub(super) is_any_status: bool,
    pub(super) pooled_max: usize,
}

/// A connection. It closes when this is dropped.
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    proxied: Option<ForwardProxy>,
    _driver: AbortOnDropHandle<()>,
}

impl Connection {
    /// Performs the HTTP/1.1 handshake.
    pub(super) async fn new(
        stream: BoxIo,
        proxied: Option<ForwardProxy>,
    ) -> Result<Self, FetchError> {
        let (sender, connection) = http1::Builder::new()
            .max_buf_size(HEAD_BYTES_MAX)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(FetchError::Http)?;
        // Connection errors reach the caller through the response future.
        let driver = tokio::spawn(async move {
            let _ = connection.await;
        });
        Ok(Self { sender, proxied, _driver: AbortOnDropHandle::new(driver) })
    }

    /// Sends one request. The connection is unusable after an error.
    pub(super) async fn send(
        &mut self,
        request: &Request<Bytes>,
        Expected { bytes_max, is_any_status, .. }: Expected,
    ) -> Result<Response<Bytes>, FetchError> {
        let response = self.request(request).await?;
        match response.status() {
            status if is_any_status || status == StatusCode::OK => {
                read_body(response, bytes_max).await
            }
            StatusCode::NOT_MODIFIED if request.headers().contains_key(header::IF_NONE_MATCH) => {
                Ok(response.map(|_| Bytes::new()))
            }
            other => Err(FetchError::Status(other.as_u16())),
        }
    }

    /// Sends one request and discards the response's body. Also returns whether the connection can
    /// be used again.
    pub(super) async fn exchange(
        &mut self,
        request: &Request<Bytes>,
    ) -> Result<(response::Parts, bool), FetchError> {
        let (head, body) = self.request(request).await?.into_parts();
        // The status is the answer, even if the body never ends.
        let body = Limited::new(body, DISCARDED_BYTES_MAX).collect();
        let is_read = matches!(tokio::time::timeout(DISCARD_TIMEOUT, body).await, Ok(Ok(_)));
        Ok((head, is_read))
    }

    async fn request(
        &mut self,
        request: &Request<Bytes>,
    ) -> Result<Response<Incoming>, FetchError> {
        self.sender.ready().await.map_err(FetchError::Http)?;
        let sent = self.sender.send_request(build_request(request, self.proxied.as_ref())?);
        sent.await.map_err(FetchError::Http)
    }

    /// Whether the server has closed it already.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

fn build_request(
    request: &Request<Bytes>,
    proxied: Option<&ForwardProxy>,
) -> http::Result<Request<Full<Bytes>>> {
    let url = request.uri();
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let mut builder = Request::builder()
        .method(request.method())
        .uri(if proxied.is_some() { url.clone() } else { path.parse()? })
        .header(header::HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(header::USER_AGENT, concat!("tollgate/", env!("CARGO_PKG_VERSION")))
        .header(header::ACCEPT_ENCODING, "identity");
    for (name, value) in request.headers() {
        builder = builder.header(name, value);
    }
    if let Some(credentials) = proxied.and_then(|proxied| proxied.credentials.as_ref()) {
        builder = builder.header(header::PROXY_AUTHORIZATION, credentials);
    }
    builder.body(Full::new(request.body().clone()))
}

async fn read_body(
    response: Response<Incoming>,
    bytes_max: usize,
) -> Result<Response<Bytes>, FetchError> {
    let (head, body) = response.into_parts();
    if head.headers.get_all(header::CONTENT_ENCODING).iter().any(|coding| coding != "identity") {
        return Err(FetchError::Encoded);
    }
    let body = Limited::new(body, bytes_max).collect().await;
    let body = body.map_err(|error| match error.downcast() {
        Ok(error) => FetchError::Http(*error),
        Err(_) => FetchError::TooLarge(bytes_max),
    })?;
    Ok(Response::from_parts(head, body.to_bytes()))
}
