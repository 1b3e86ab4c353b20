//! Trusted proxies, and the source of a request's client address.
//!
//! The forwarding headers are parsed and written in `headers::forwarded`.

use std::net::IpAddr;

use ipnet::IpNet;

/// Proxies before the edge that say whom requests come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxies {
    /// Where they are.
    pub trusted: Vec<IpNet>,
    /// Where they say it.
    pub client_from: ClientFrom,
}

/// The headers in which trusted proxies say whom a request comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientFrom {
    /// `X-Forwarded-For`, or `Forwarded` where that is not there.
    #[default]
    Any,
    /// `X-Forwarded-For` alone.
    XForwardedFor,
    /// `Forwarded` alone: whatever `X-Forwarded-…` says, a client has written.
    Forwarded,
}

/// Who has said whom a request comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Nobody who is trusted: it comes from the other end of the connection.
    Connection,
    /// A trusted proxy, in `X-Forwarded-For`.
    XForwardedFor,
    /// A trusted proxy, in `Forwarded`.
    Forwarded {
        /// What it says.
        said: Element,
        /// Whether it writes no header `X-Forwarded-…`.
        is_alone: bool,
    },
}

/// What one proxy says of the request that it got.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Element {
    /// Whom it got it from; nothing if that is `unknown` or a name that the proxy made up.
    pub(crate) client: Option<IpAddr>,
    /// `http` or `https`.
    pub(crate) proto: Option<String>,
    /// The host that was asked for.
    pub(crate) host: Option<String>,
}
