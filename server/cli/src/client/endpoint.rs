//! A node's admin endpoint: its socket, or its admin listener's address.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;
use tollgate_http::Origin;

const SYNTAX: &str = "expected `http://HOST:PORT`, `https://HOST:PORT` or `unix:/PATH`";

/// An admin endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// The admin socket.
    Socket(PathBuf),
    /// The admin listener.
    Tcp(Origin),
}

impl Endpoint {
    /// Reads a URL.
    ///
    /// # Errors
    /// A message that describes the valid forms.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("invalid endpoint `{}`: {SYNTAX}", text.escape_debug());
        if let Some(path) = text.strip_prefix("unix:") {
            return match path.strip_prefix("//").unwrap_or(path) {
                path if path.starts_with('/') => Ok(Self::Socket(PathBuf::from(path))),
                _ => Err(format!("{}; the socket path must be absolute", invalid())),
            };
        }
        let uri: Uri = text.parse().map_err(|_| invalid())?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err(invalid());
        }
        let authority = uri.authority().ok_or_else(invalid)?;
        let is_bare = matches!(uri.path(), "" | "/") && uri.query().is_none();
        if !is_bare || authority.as_str().contains('@') || text.contains('#') {
            return Err(format!("{}; remove the URL's user, path, query or fragment", invalid()));
        }
        if authority.port_u16().is_none_or(|port| port == 0) {
            return Err(format!("{}; a port from 1 to 65535 is required", invalid()));
        }
        let origin = Origin::from_url(&uri);
        if origin.host.is_empty() { Err(invalid()) } else { Ok(Self::Tcp(origin)) }
    }

    /// Whether what is sent there can be read on a network: in the clear, and to another machine.
    pub(super) fn is_exposed(&self) -> bool {
        matches!(self, Self::Tcp(origin) if !origin.is_tls && !is_loopback(&origin.host))
    }
}

/// Whether a host is this machine, whatever a name server says. `localhost` is resolved to loopback
/// only: RFC 6761, 6.3.
fn is_loopback(host: &str) -> bool {
    let address = host.parse::<IpAddr>();
    address.map_or(host == "localhost", |address| address.to_canonical().is_loopback())
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => path.display().fmt(f),
            Self::Tcp(origin) => origin.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_round_trips_through_display() {
        for text in
            ["http://127.0.0.1:8081", "https://node.example.com:8081", "http://[::1]:1", "/a/b"]
        {
            let url = if text.starts_with('/') { format!("unix:{text}") } else { text.to_owned() };
            assert_eq!(Endpoint::parse(&url).unwrap().to_string(), text);
        }
        assert_eq!(Endpoint::parse("unix:///a"), Endpoint::parse("unix:/a"));
        assert_eq!(Endpoint::parse("http://a:1/"), Endpoint::parse("http://a:1"));
    }

    #[test]
    fn invalid_endpoint_error_shows_syntax() {
        for text in [
            "",
            "node:8081",
            "127.0.0.1:8081",
            "ftp://a:1",
            "http://a",
            "http://a:0",
            "http://a:99999",
            "http://:1",
            "http://a:1/v1",
            "http://a:1?b",
            "http://a:1#b",
            "http://user:password@a:1",
            "unix:a",
            "unix:",
            "http://a b:1",
        ] {
            let message = Endpoint::parse(text).unwrap_err();
            assert!(message.contains(SYNTAX) && message.contains(text), "{text:?}: {message}");
        }
    }

    #[test]
    fn remote_plaintext_endpoint_is_exposed() {
        for (text, expected) in [
            ("unix:/a", false),
            ("https://10.0.0.1:1", false),
            ("http://127.0.0.1:1", false),
            ("http://127.9.9.9:1", false),
            ("http://[::1]:1", false),
            ("http://[::ffff:127.0.0.1]:1", false),
            ("http://localhost:1", false),
            ("http://10.0.0.1:1", true),
            ("http://[::ffff:10.0.0.1]:1", true),
            ("http://0.0.0.0:1", true),
            ("http://localhost.example.com:1", true),
            ("http://node:1", true),
        ] {
            assert_eq!(Endpoint::parse(text).unwrap().is_exposed(), expected, "{text}");
        }
    }
}
