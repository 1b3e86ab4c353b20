//! The normalized request and its route match.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use http::header::{ALLOW, HOST};
use http::{HeaderMap, HeaderValue, Method, Uri, Version};
use tollgate_core::path::{NormalizedPath, PathError};
use tollgate_core::route::{self, Match};

use crate::client::Downstream;
use crate::codes;
use crate::failure::{EdgeError, INVALID_HOST};
use crate::header_value::value;
use crate::proxies::ClientSource;

/// A request, and the route that it is on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestContext<'a> {
    pub(crate) method: &'a Method,
    pub(crate) path: &'a NormalizedPath<'a>,
    /// The host as received, maybe with a port. Empty if an HTTP/1.0 client sent none.
    pub(crate) host: &'a str,
    /// The host as a header value.
    pub(crate) authority: &'a HeaderValue,
    pub(crate) matches: &'a Match,
    pub(crate) route_id: &'a Arc<str>,
    /// The client address, resolved through trusted proxies.
    pub(crate) client: Option<IpAddr>,
    pub(crate) downstream: &'a Downstream,
    /// Where `client` was taken from.
    pub(crate) source: &'a ClientSource,
    /// The request ID.
    pub(crate) id: &'a HeaderValue,
}

pub(crate) const NO_HOST: EdgeError = EdgeError::new(codes::HOST, INVALID_HOST);

pub(crate) const NO_ROUTE: EdgeError =
    EdgeError::new(codes::NO_ROUTE, "no route matches this request");

pub(crate) fn method_not_allowed(allow: &str) -> EdgeError {
    let message = "method not allowed; see the Allow header";
    let mut error = EdgeError::new(codes::METHOD, message);
    error.headers_mut().insert(ALLOW, value(allow));
    error
}

/// A path that is refused, and why.
pub(crate) fn ambiguous_path(ambiguous: PathError) -> EdgeError {
    EdgeError::new(ambiguous.error_code(), ambiguous.message())
}

/// The request's authority. One in the target takes precedence over `Host` and must agree with it.
/// Empty if an HTTP/1.0 request has none (RFC 9112 §3.2).
pub(crate) fn authority(
    uri: &Uri,
    headers: &HeaderMap,
    version: Version,
) -> Result<HeaderValue, EdgeError> {
    let mut hosts = headers.get_all(HOST).iter();
    match (uri.authority(), hosts.next(), hosts.next()) {
        (None, None, _) if version == Version::HTTP_10 => Ok(value("")),
        (_, _, Some(_)) | (None, None, _) => Err(NO_HOST),
        (None, Some(host), _) => Ok(host.clone()),
        (Some(named), host, _) => {
            let is_same = |host: &HeaderValue| {
                host.as_bytes().eq_ignore_ascii_case(named.as_str().as_bytes())
            };
            if host.is_none_or(is_same) { Ok(value(named.as_str())) } else { Err(NO_HOST) }
        }
    }
}

/// Refuses the methods that no route serves.
#[inline]
pub(crate) fn check_method(method: &Method) -> Result<(), EdgeError> {
    if *method == Method::CONNECT || *method == Method::TRACE {
        return Err(method_not_allowed("GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"));
    }
    Ok(())
}

/// The normalized host that routes are matched against.
#[inline]
pub(crate) fn routing_host(raw_host: &str, version: Version) -> Result<Cow<'_, str>, EdgeError> {
    match raw_host {
        // A request without a host matches only routes for all hosts.
        "" if version == Version::HTTP_10 => Ok("".into()),
        _ => route::normalize_host(raw_host).ok_or(NO_HOST),
    }
}
