//! Fetching of JWKS and discovery documents.

mod connection;
mod freshness;
mod http_fetcher;
#[cfg(test)]
mod http_fetcher_tests;
mod proxy;
#[cfg(test)]
mod proxy_tests;
mod public_address;
mod tunnel;

use std::io;
use std::net::IpAddr;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Uri;
use tollgate_runtime::connect::ConnectError;

pub use self::freshness::Freshness;
pub use self::http_fetcher::{FetchPolicy, HttpFetcher, Resolve, SystemResolver};
pub use self::proxy::Proxies;
use super::KeySetError;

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
    /// Where it is.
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
    /// Its entity tag.
    pub etag: Option<Box<str>>,
    /// The response's cache headers.
    pub freshness: Freshness,
}

/// Why fetching a key set failed.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The URL is not permitted.
    #[error("{0}")]
    Url(&'static str),
    /// DNS resolution failed.
    #[error("the host's name has no address: {0}")]
    Dns(#[source] io::Error),
    /// The host resolves to a non-public address.
    #[error("{0} is no public address: `private_networks: true` would permit it")]
    Address(IpAddr),
    /// No address answers.
    #[error("no connection: {0}")]
    Connect(#[source] io::Error),
    /// The proxy failed to connect.
    #[error("{variable}: {reason}")]
    Proxy {
        /// The variable of the environment that names it.
        variable: &'static str,
        /// The cause, without proxy credentials.
        reason: String,
    },
    /// The server's certificate is not the right one, or it does not speak TLS.
    #[error("no TLS session: {0}")]
    Tls(#[source] io::Error),
    /// The response is invalid or truncated.
    #[error("no whole HTTP response: {0}")]
    Http(#[source] hyper::Error),
    /// Anything but 200. Redirects lead where others want, so they are not followed.
    #[error("status {0}, where only 200 counts")]
    Status(u16),
    /// The body exceeds the bound.
    #[error("the document has more than {0} bytes")]
    TooLarge(usize),
    /// Unrequested compression, which could be a decompression bomb.
    #[error("the document is compressed")]
    Encoded,
    /// The overall timeout elapsed.
    #[error("it took too long")]
    Timeout,
    /// The discovery document is invalid.
    #[error("the issuer's configuration {0}")]
    Discovery(&'static str),
    /// The discovery document names another issuer.
    #[error("the issuer's configuration is of {found:?}, and `issuer` is {expected:?}")]
    IssuerMismatch {
        /// The issuer in the document.
        found: Box<str>,
        /// As it is configured.
        expected: Box<str>,
    },
    /// The fetched key set is unusable.
    #[error(transparent)]
    Keys(#[from] KeySetError),
}

impl From<ConnectError> for FetchError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Forbidden(address) => Self::Address(address.ip()),
            ConnectError::Tcp(error) => Self::Connect(error),
            ConnectError::ServerName(_) => {
                Self::Url("the URL's host is no name that a certificate can have")
            }
            ConnectError::Tls(error) => Self::Tls(error),
        }
    }
}

impl FetchError {
    /// The metric label.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Url(_) => "url",
            Self::Dns(_) => "name",
            Self::Address(_) => "address",
            Self::Connect(_) => "connect",
            Self::Proxy { .. } => "proxy",
            Self::Tls(_) => "tls",
            Self::Http(_) => "http",
            Self::Status(_) => "status",
            Self::TooLarge(_) => "large",
            Self::Encoded => "encoded",
            Self::Timeout => "late",
            Self::Discovery(_) | Self::IssuerMismatch { .. } => "discovery",
            Self::Keys(_) => "keys",
        }
    }
}
