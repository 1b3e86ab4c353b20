//! The HTTP client for identity providers, whose URLs and responses are not trusted.
//!
//! It restricts destinations, uses the environment's proxies, and bounds each response.

mod connection;
mod fetcher;
#[cfg(test)]
mod fetcher_tests;
mod proxy;
#[cfg(test)]
mod proxy_tests;
mod public_address;
mod tunnel;

use std::io;
use std::net::IpAddr;

use tollgate_runtime::connect::ConnectError;

pub use self::fetcher::{FetchPolicy, HttpFetcher};
pub use self::proxy::Proxies;

/// Why a request got no usable response.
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
}

impl From<http::Error> for FetchError {
    fn from(_: http::Error) -> Self {
        Self::Url("the URL cannot be sent")
    }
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
        }
    }
}
