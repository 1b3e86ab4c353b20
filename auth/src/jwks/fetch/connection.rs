//! An HTTP/1.1 connection to an external server, for sequential requests.

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;
use tollgate_runtime::connect::BoxIo;

use super::{FetchError, FetchRequest, FetchResponse, Freshness};

/// What is read of a response before its body.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// A longer entity tag is not kept: it would be sent with each request.
const ETAG_BYTES_MAX: usize = 256;

/// Marks requests as absolute-form, for a forward proxy (RFC 9112 §3.2.2).
#[derive(Clone, Debug)]
pub(super) struct ForwardProxy {
    /// The value of `Proxy-Authorization`.
    pub(super) credentials: Option<HeaderValue>,
}

/// A connection. It closes when this is dropped.
pub(super) struct Connection {
    sender: SendRequest<Empty<Bytes>>,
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
    pub(super) async fn get(
        &mut self,
        fetch: FetchRequest<'_>,
    ) -> Result<FetchResponse, FetchError> {
        self.sender.ready().await.map_err(FetchError::Http)?;
        let request = build_request(fetch, self.proxied.as_ref())?;
        let response = self.sender.send_request(request).await.map_err(FetchError::Http)?;
        read_response(response, fetch).await
    }

    /// Whether the server has closed it already.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

fn build_request(
    fetch: FetchRequest<'_>,
    proxied: Option<&ForwardProxy>,
) -> Result<Request<Empty<Bytes>>, FetchError> {
    let path = || fetch.url.path_and_query().map_or("/", |path| path.as_str()).parse::<Uri>();
    let target = if proxied.is_some() { Ok(fetch.url.clone()) } else { path() };
    let target = target.map_err(|_| FetchError::Url("the URL cannot be sent"))?;
    let host = fetch.url.authority().map_or("", |authority| authority.as_str());
    let mut request = Request::get(target)
        .header(header::HOST, host)
        .header(header::USER_AGENT, concat!("tollgate/", env!("CARGO_PKG_VERSION")))
        .header(header::ACCEPT, "application/json, application/jwk-set+json")
        .header(header::ACCEPT_ENCODING, "identity");
    if let Some(etag) = fetch.etag {
        request = request.header(header::IF_NONE_MATCH, etag);
    }
    if let Some(credentials) = proxied.and_then(|proxied| proxied.credentials.as_ref()) {
        request = request.header(header::PROXY_AUTHORIZATION, credentials);
    }
    request.body(Empty::new()).map_err(|_| FetchError::Url("the URL cannot be sent"))
}

async fn read_response(
    response: Response<Incoming>,
    fetch: FetchRequest<'_>,
) -> Result<FetchResponse, FetchError> {
    let headers = response.headers();
    let freshness = Freshness::from_headers(headers);
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED if fetch.etag.is_some() => {
            return Ok(FetchResponse { body: None, etag: fetch.etag.map(Box::from), freshness });
        }
        other => return Err(FetchError::Status(other.as_u16())),
    }
    if headers.get_all(header::CONTENT_ENCODING).iter().any(|coding| coding != "identity") {
        return Err(FetchError::Encoded);
    }
    let etag =
        text(headers, &header::ETAG).filter(|etag| etag.len() <= ETAG_BYTES_MAX).map(Box::from);
    let body = Limited::new(response.into_body(), fetch.bytes_max).collect().await;
    let body = body.map_err(|error| match error.downcast() {
        Ok(error) => FetchError::Http(*error),
        Err(_) => FetchError::TooLarge(fetch.bytes_max),
    })?;
    Ok(FetchResponse { body: Some(body.to_bytes()), etag, freshness })
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}
