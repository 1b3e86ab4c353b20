//! What a client asks for, once its path and its host have their one spelling.

use std::net::IpAddr;
use std::sync::Arc;

use http::header::HOST;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version};
use tollgate_core::path::{Ambiguous, Canonical};
use tollgate_core::route::Match;

use crate::client::Client;
use crate::failure::Failure;
use crate::header_value::value;
use crate::proxies::Source;

/// A request, and the route that it is on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked<'a> {
    pub(crate) method: &'a Method,
    pub(crate) path: &'a Canonical<'a>,
    /// As it was spelled, maybe with a port. Empty, if a client of HTTP/1.0 named none.
    pub(crate) host: &'a str,
    /// The same.
    pub(crate) authority: &'a HeaderValue,
    pub(crate) matches: &'a Match,
    pub(crate) route_id: &'a Arc<str>,
    /// Whom it comes from, behind all proxies that are believed.
    pub(crate) client: Option<IpAddr>,
    pub(crate) from: &'a Client,
    /// Who says that it comes from `client`.
    pub(crate) source: &'a Source,
    /// The request's name.
    pub(crate) id: &'a HeaderValue,
}

pub(crate) const NO_HOST: Failure =
    Failure::new(StatusCode::BAD_REQUEST, "host", "the request names no host, or several");

pub(crate) const NO_ROUTE: Failure =
    Failure::new(StatusCode::NOT_FOUND, "no_route", "there is nothing here");

pub(crate) fn not_allowed(allow: Option<String>) -> Failure {
    let message = "the route has no such method";
    Failure { allow, ..Failure::new(StatusCode::METHOD_NOT_ALLOWED, "method", message) }
}

/// A path that is refused, and why.
pub(crate) fn unclear(ambiguous: Ambiguous) -> Failure {
    let message = match ambiguous {
        Ambiguous::OtherRoute => {
            "decoded once more or without empty segments, the path is on another route"
        }
        _ => "the path can be read in several ways",
    };
    Failure::new(StatusCode::BAD_REQUEST, ambiguous.word(), message)
}

/// The authority that was asked for. A target that names one stands for the `Host` beside it, and has to say
/// the same. In HTTP/1.0, there may be none (RFC 9112 §3.2): then it is empty.
pub(crate) fn authority(
    uri: &Uri,
    headers: &HeaderMap,
    version: Version,
) -> Result<HeaderValue, Failure> {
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
