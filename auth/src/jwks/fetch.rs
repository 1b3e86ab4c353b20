//! Conditional requests for JWKS and discovery documents.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{ACCEPT, ETAG, IF_NONE_MATCH};
use http::{Request, StatusCode, Uri};
use tollgate_http::{FetchError, HttpFetcher};

use super::{DiscoveryError, Freshness, KeySetError};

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

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use rustls::{ClientConfig, RootCertStore};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::jwks::testing::jwks;
    use crate::jwks::{FetchPolicy, JwksLocation, KeyStore as _, RemoteKeys, Settings};

    /// The URL of a server that responds once, and keeps the connection open.
    async fn serve(response: String) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            stream.read_u8().await?;
            stream.write_all(response.as_bytes()).await?;
            stream.read_to_end(&mut Vec::new()).await
        });
        url
    }

    fn fetcher() -> HttpFetcher {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        HttpFetcher::new(&tls, FetchPolicy { private_networks: true, insecure_http: true })
    }

    #[tokio::test]
    async fn fetch_reports_tag_and_freshness() {
        for (status, rest, body, etag) in [
            (200, "etag: \"2\"\r\ncontent-length: 2\r\n\r\n{}", Some("{}"), "\"2\""),
            (304, "\r\n", None, "\"1\""),
        ] {
            let text = format!("HTTP/1.1 {status}\r\ncache-control: public, Max-Age=60\r\n{rest}");
            let url = serve(text).await.parse().unwrap();
            let request = FetchRequest { url: &url, etag: Some("\"1\""), bytes_max: 2 };
            let response = fetcher().get(request).await.unwrap();
            assert_eq!(response.body, body.map(Bytes::from));
            assert_eq!(response.etag.as_deref(), Some(etag));
            assert_eq!(response.freshness.remaining(UNIX_EPOCH), Some(Duration::from_secs(60)));
        }
    }

    #[tokio::test]
    async fn stalled_key_server_times_out() {
        let keys = jwks(&["a"]);
        for (length, timeout, is_valid) in [(keys.len(), 30_000, true), (900, 200, false)] {
            let url = serve(format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{keys}"));
            let source = JwksLocation::url(&url.await, &"https://idp.test".into()).unwrap();
            let timeout = Duration::from_millis(timeout);
            let settings = Settings { timeout, ..Settings::new("idp".into(), source) };
            let (remote, refresh) = RemoteKeys::new(settings, fetcher());
            tokio::spawn(refresh.run());
            remote.first_attempt().await;
            assert_eq!(remote.current().is_ok_and(|keys| keys.has_kid("a")), is_valid);
        }
    }
}
