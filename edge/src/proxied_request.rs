//! A request that another proxy forwards, as the edge's templates and rewrites read it.

use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderValue, Method};
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::{HeaderLookup, Match};

use crate::client::Downstream;
use crate::header_value::value;
use crate::headers::request_id::{REQUEST_ID, is_valid_id};
use crate::proxies::ClientSource;
use crate::request_context::RequestContext;

/// A request as its proxy describes it.
pub struct ProxiedRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// The scheme; empty if only `X-Forwarded-Proto` has it.
    pub scheme: &'a str,
    /// The authority.
    pub host: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// The request's headers.
    pub headers: &'a dyn HeaderLookup,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// Replaces a missing or invalid `X-Request-Id`.
    pub decision_id: &'a str,
}

/// A route's paths, whose parameters its templates can name.
#[derive(Debug, Default)]
pub(crate) struct RoutePaths(Vec<Match>);

impl RoutePaths {
    pub(crate) fn add(&mut self, matches: &Match) {
        if self.0.iter().all(|known| known.path != matches.path) {
            self.0.push(Match { path: matches.path.clone(), ..Match::default() });
        }
    }
}

impl ProxiedRequest<'_> {
    /// Calls `read` with the request on this route; `None` if its method is invalid.
    pub(crate) fn with_context<R>(
        &self,
        path: &NormalizedPath<'_>,
        route_id: &Arc<str>,
        paths: &RoutePaths,
        read: impl FnOnce(&RequestContext<'_>) -> R,
    ) -> Option<R> {
        let matches = paths.0.iter().find(|it| it.path.matches(path.matched()));
        let request_id = self
            .headers
            .header_value(REQUEST_ID.as_str())
            .and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok());
        let is_secure = match self.scheme {
            "" => self.headers.header_value("x-forwarded-proto").is_some_and(|it| it == "https"),
            scheme => scheme == "https",
        };
        let any_path = Match::default();
        Some(read(&RequestContext {
            method: &Method::try_from(self.method).ok()?,
            path,
            host: self.host,
            authority: &value(self.host),
            matches: matches.unwrap_or(&any_path),
            route_id,
            client: self.client,
            downstream: &Downstream { is_secure, ..Downstream::default() },
            source: &ClientSource::Connection,
            id: &request_id.filter(is_valid_id).unwrap_or_else(|| value(self.decision_id)),
        }))
    }
}
