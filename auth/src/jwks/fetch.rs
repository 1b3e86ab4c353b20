//! Conditional requests for JWKS and discovery documents.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, ETAG, IF_NONE_MATCH};
use http::{Request, StatusCode, Uri};

use super::{DiscoveryError, Freshness, KeySetError};
use crate::http::{FetchError, HttpFetcher};

/// A longer entity tag is not kept: it would be sent with each request.
const ETAG_BYTES_MAX: usize = 256;

/// Fetches documents. A trait so that tests can count calls and fake responses.
pub trait Fetch: Send + Sync {
    /// Fetches one document, once. The caller applies the timeout.
    fn get<'a>(
        &'a self,
        request: FetchRequest<'a>,
    ) -> BoxFuture<'a, Result<FetchResponse, FetchError>>;
}

/// A request for a document.
#[derive(Clone, Copy, Debug)]
pub struct FetchRequest<'a> {
    /// The document's URL.
    pub url: &'a Uri,
    /// The entity tag of the cached document (RFC 9110 §13.1.2).
    pub etag: Option<&'a str>,
    /// Maximum body size.
    pub bytes_max: usize,
}

/// The response to a fetch.
#[derive(Clone, Debug)]
pub struct FetchResponse {
    /// The document; `None` if it is still the one of [`FetchRequest::etag`].
    pub body: Option<Bytes>,
    /// The document's entity tag.
    pub etag: Option<Box<str>>,
    /// The response's cache headers.
    pub freshness: Freshness,
}

/// Why refreshing a key set failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RefreshError {
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The overall timeout elapsed.
    #[error("the JWKS fetch timed out")]
    Timeout,
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    /// The fetched key set is unusable.
    #[error(transparent)]
    Keys(#[from] KeySetError),
}

impl Fetch for HttpFetcher {
    fn get<'a>(
        &'a self,
        fetch: FetchRequest<'a>,
    ) -> BoxFuture<'a, Result<FetchResponse, FetchError>> {
        Box::pin(async move {
            let mut request = Request::get(fetch.url)
                .header(ACCEPT, "application/json, application/jwk-set+json");
            if let Some(etag) = fetch.etag {
                request = request.header(IF_NONE_MATCH, etag);
            }
            let (head, body) =
                self.send(&request.body(Bytes::new())?, fetch.bytes_max).await?.into_parts();
            let freshness = Freshness::from_headers(&head.headers);
            if head.status == StatusCode::NOT_MODIFIED {
                return Ok(FetchResponse {
                    body: None,
                    etag: fetch.etag.map(Box::from),
                    freshness,
                });
            }
            let etag = head.headers.get(ETAG).and_then(|etag| etag.to_str().ok());
            let etag = etag.filter(|etag| etag.len() <= ETAG_BYTES_MAX).map(Box::from);
            Ok(FetchResponse { body: Some(body), etag, freshness })
        })
    }
}

impl RefreshError {
    /// The metric label.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Fetch(error) | Self::Discovery(DiscoveryError::Fetch(error)) => error.name(),
            Self::Timeout => "late",
            Self::Discovery(_) => "discovery",
            Self::Keys(_) => "keys",
        }
    }
}
