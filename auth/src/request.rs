//! A request as its proxy reports it.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::OnceLock;

use tollgate_core::pairs::Pairs;
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::{HeaderLookup, RouteRequest};

/// The context key for a standalone edge's name, used in logs and metrics.
pub const EDGE_KEY: &str = "tollgate.edge";

/// The context key that marks a call of `Authorize`.
pub const FROM_CODE_KEY: &str = "tollgate.from_code";

/// The context key that marks a request which is only explained, and so uses no API key.
pub const PREVIEW_KEY: &str = "tollgate.preview";

/// The context key that asks only for the checks that need no body. A request that passes them gets
/// the denial [`SCREENED`](crate::reasons::SCREENED), so the key can never allow one.
pub const SCREENING_KEY: &str = "tollgate.screening";

/// The context key of a request that has passed those checks, and so has paid the limits before
/// authentication.
pub const SCREENED_KEY: &str = "tollgate.screened";

/// A request to authorize. All fields are as the client sent them, borrowed from the proxy's
/// message.
#[derive(Clone, Debug, Default)]
pub struct AuthRequest<'a> {
    /// Case-sensitive: `get` is not `GET`.
    pub method: &'a str,
    /// `http` or `https`; empty if unknown.
    pub scheme: &'a str,
    /// The authority, maybe with a port.
    pub host: &'a str,
    /// The path, and the query behind a `?`. Neither is decoded.
    pub target: &'a str,
    /// The request's headers.
    pub headers: Headers<'a>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// The peer of the proxy's connection, if that is a trusted proxy which has named `source`.
    pub trusted_peer: Option<IpAddr>,
    /// The client certificate's identity, verified by the proxy: a URI, a DNS name or a subject.
    pub principal: Option<&'a str>,
    /// The certificate of the client's connection, in a form that
    /// [`Fingerprint::parse`](crate::Fingerprint::parse) reads. It has the other names, and binds tokens.
    pub certificate: Option<&'a str>,
    /// Route context set by the proxy's operator, never by the client; unordered.
    pub context: Vec<(&'a str, &'a str)>,
    /// The result of routing, if the proxy is this process's edge.
    pub normalized: Option<NormalizedTarget<'a>>,
    /// The parameters of `target`, once a rule has read them.
    pub parameters: ParsedOnce,
}

impl<'a> AuthRequest<'a> {
    /// Whether the proxy is Tollgate's edge, in this process or standalone.
    pub(crate) fn is_at_edge(&self) -> bool {
        self.normalized.is_some() || self.context_value(EDGE_KEY).is_some()
    }

    /// Whether a caller of `Authorize` describes the request as it is here.
    pub(crate) fn is_from_code(&self) -> bool {
        self.normalized.is_none() && self.context_value(FROM_CODE_KEY).is_some()
    }

    /// Whether an operator only asks what would happen to the request.
    pub(crate) fn is_preview(&self) -> bool {
        self.context_value(PREVIEW_KEY).is_some()
    }

    /// Whether only the checks that need no body are asked for.
    #[inline]
    pub(crate) fn is_screening(&self) -> bool {
        self.context_value(SCREENING_KEY).is_some()
    }

    /// The text after `?`, or empty.
    pub fn query(&self) -> &'a str {
        self.target.split_once('?').map_or("", |(_, query)| query)
    }

    /// The query's parameters.
    pub(crate) fn parameters(&self) -> &Pairs {
        self.parameters.0.get_or_init(|| Box::new(Pairs::from_query(self.query())))
    }

    /// The request as routes match it, with its normalized host and path.
    #[inline]
    pub(crate) fn to_route_request<'r>(
        &'r self,
        host: &'r str,
        path: &'r NormalizedPath<'_>,
    ) -> RouteRequest<'r> {
        RouteRequest {
            host,
            path: path.matched(),
            method: self.method,
            query: path.query.unwrap_or_default(),
            headers: &self.headers,
            source: self.source,
        }
    }

    /// The context's value for a key.
    pub fn context_value(&self, key: &str) -> Option<&'a str> {
        self.context.iter().find(|(name, _)| *name == key).map(|(_, value)| *value)
    }
}

/// A part of a request that is parsed when the first rule reads it. A clone is unparsed, because a
/// request is cloned to change it.
#[derive(Default)]
pub struct ParsedOnce(OnceLock<Box<Pairs>>);

impl Clone for ParsedOnce {
    fn clone(&self) -> Self {
        Self::default()
    }
}

// Omits the values, which may be secret.
tollgate_core::partial_debug!(ParsedOnce { .. });

/// A request's host and path as routes and policies match them, and the route that matched.
#[derive(Clone, Copy, Debug)]
pub struct NormalizedTarget<'a> {
    /// The host; empty if an HTTP/1.0 client named none.
    pub host: &'a str,
    /// The path that is forwarded.
    pub path: &'a NormalizedPath<'a>,
    /// The position, among the authorizer's routes, of the route that the context names.
    pub route_index: usize,
}

/// Headers in the order in which they came, names in lower case.
#[derive(Clone, Debug, Default)]
pub struct Headers<'a> {
    lines: Vec<(&'a str, &'a [u8])>,
    is_merged: bool,
    cookies: ParsedOnce,
}

impl<'a> Headers<'a> {
    /// Headers of which each line has an entry of its own.
    pub fn by_line(lines: Vec<(&'a str, &'a [u8])>) -> Self {
        Self { lines, is_merged: false, cookies: ParsedOnce::default() }
    }

    /// Headers whose repeated lines were joined with commas.
    pub fn merged(lines: Vec<(&'a str, &'a [u8])>) -> Self {
        Self { lines, is_merged: true, cookies: ParsedOnce::default() }
    }

    /// The values of a header, each as it came; `name` is in lower case.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &'a [u8]> {
        self.lines.iter().filter(move |(header, _)| *header == name).map(|(_, value)| *value)
    }

    /// Every line.
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        self.lines.iter().copied()
    }

    /// The cookies of all lines.
    pub(crate) fn cookies(&self) -> &Pairs {
        self.cookies.0.get_or_init(|| Box::new(Pairs::from_cookies(self.all("cookie"))))
    }

    /// Whether one value may be that of several lines.
    pub fn is_merged(&self) -> bool {
        self.is_merged
    }
}

impl HeaderLookup for Headers<'_> {
    fn header_value(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut lines = self.all(name).map(String::from_utf8_lossy);
        let first = lines.next()?;
        Some(lines.fold(first, |all, line| Cow::Owned(format!("{all},{line}"))))
    }
}
