//! The errors of outbound requests.

use std::io;
use std::net::IpAddr;

use tollgate_runtime::connect::ConnectError;

/// Why a request got no usable response.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The URL is not permitted.
    #[error("{0}")]
    Url(&'static str),
    /// DNS resolution failed.
    #[error("cannot resolve the host name: {0}")]
    Dns(#[source] io::Error),
    /// The host resolves to a non-public address.
    #[error(
        "{0} is not a public address; set `keys.private_networks: true` to allow fetching from it"
    )]
    Address(IpAddr),
    /// No address answers.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The proxy failed to connect.
    #[error("cannot use the proxy in `{variable}`: {reason}")]
    Proxy {
        /// The variable of the environment that names it.
        variable: &'static str,
        /// The cause, without proxy credentials.
        reason: String,
    },
    /// The server's certificate is not the right one, or it does not speak TLS.
    #[error("TLS handshake failed: {0}")]
    Tls(#[source] io::Error),
    /// The response is invalid or truncated.
    #[error("invalid or incomplete HTTP response: {0}")]
    Http(#[from] hyper::Error),
    /// Anything but 200. Redirects lead where others want, so they are not followed.
    #[error("expected HTTP status 200, found {0}")]
    Status(u16),
    /// The body exceeds the bound.
    #[error("the response body is larger than {0} bytes")]
    TooLarge(usize),
    /// Unrequested compression, which could be a decompression bomb.
    #[error("the response body is compressed, which is not supported")]
    Encoded,
}

impl From<http::Error> for FetchError {
    fn from(_: http::Error) -> Self {
        Self::Url("cannot build an HTTP request for the URL")
    }
}

impl From<ConnectError> for FetchError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Forbidden(address) => Self::Address(address.ip()),
            ConnectError::Tcp(error) => Self::Connect(error),
            ConnectError::ServerName(_) => {
                Self::Url("the URL's host is not a valid TLS server name")
            }
            ConnectError::Tls(error) => Self::Tls(error),
        }
    }
}

impl FetchError {
    /// The message for a section that has the keys `private_networks` and `insecure_http` itself.
    pub fn describe(&self, section: &str) -> String {
        let message = self.to_string().replace("the JWKS or issuer URL", "the URL");
        message.replace("`keys.", &format!("`{section}."))
    }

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
