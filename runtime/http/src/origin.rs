//! The scheme, host and port of a URL.

use std::fmt;

use http::Uri;

/// A server, as URLs name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Whether the scheme is `https`.
    pub is_tls: bool,
    /// A name, or an address without brackets.
    pub host: Box<str>,
    /// The URL's port, or else the scheme's.
    pub port: u16,
}

impl Origin {
    /// The server of an absolute URL.
    pub fn from_url(url: &Uri) -> Self {
        let is_tls = url.scheme_str() == Some("https");
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).into();
        Self { is_tls, host, port: url.port_u16().unwrap_or(if is_tls { 443 } else { 80 }) }
    }

    /// The host and the port, as they stand in a URL.
    pub fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.authority())
    }
}
