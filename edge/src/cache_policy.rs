//! What a route's responses depend on. `caching` derives this from a route and applies it.

use http::HeaderValue;

/// What a route's responses depend on besides the URL. Computed once per configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CachePolicy {
    /// Whether the upstream's cache headers stay as they are.
    pub(crate) is_passthrough: bool,
    pub(crate) scope: ResponseScope,
    /// Whether the error format inserts the caller's address.
    pub(crate) has_personal_errors: bool,
    /// The request headers that select the route.
    pub(crate) vary: Option<HeaderValue>,
    /// The request headers that the route's edits give a value.
    pub(crate) written: Box<[Box<str>]>,
}

/// Who may get the same response, from the widest group to the narrowest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ResponseScope {
    /// The upstream's cache headers decide.
    #[default]
    Shared,
    /// The route tells callers apart, by their address, their credential or a policy.
    Restricted,
    /// The edge writes the caller's identity into the upstream's request or a response header.
    Caller,
    /// The edge writes it into the response body, which the upstream's validators do not cover.
    CallerBody,
}
