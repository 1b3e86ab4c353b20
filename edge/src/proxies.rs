//! Trusted proxies, and the source of a request's client address.
//!
//! The forwarding headers are parsed and written in `headers::forwarded`.

use std::net::IpAddr;

use http::HeaderName;
use ipnet::IpNet;

/// Proxies in front of the edge, or of another proxy, that are trusted to report the client address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies {
    /// The proxies' networks.
    pub trusted: Vec<IpNet>,
    /// The header in which the proxies report the client's address.
    pub client_from: ClientFrom,
}

/// The headers in which trusted proxies report the client address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientFrom {
    /// `X-Forwarded-For`, or `Forwarded` where that is not there.
    #[default]
    Any,
    /// `X-Forwarded-For` alone.
    XForwardedFor,
    /// `Forwarded` alone: whatever `X-Forwarded-…` says, a client has written.
    Forwarded,
    /// A header that holds one address, such as `CF-Connecting-IP`.
    Header(HeaderName),
}

/// Where the client address was taken from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClientSource {
    /// The connection's peer, which is not a trusted proxy.
    Connection,
    /// A trusted proxy, in `X-Forwarded-For`.
    XForwardedFor,
    /// A trusted proxy, in `Forwarded`.
    Forwarded {
        /// The proxy's element of `Forwarded`.
        element: Element,
        /// Whether the proxy writes no `X-Forwarded-*` header.
        is_exclusive: bool,
    },
}

/// One proxy's element of `Forwarded` (RFC 7239 §4).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Element {
    /// The proxy's client; `None` if `unknown` or obfuscated.
    pub(crate) client: Option<IpAddr>,
    /// `http` or `https`.
    pub(crate) proto: Option<String>,
    /// The requested host.
    pub(crate) host: Option<String>,
}
