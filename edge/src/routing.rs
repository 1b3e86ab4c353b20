//! Route lookup, and a request together with the route that it matched.

use std::net::IpAddr;
use std::ops::Deref;

use http::header::ORIGIN;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method};
use tollgate_core::path::{NormalizedPath, PathError};
use tollgate_core::route::{Match, RouteRequest};

use crate::client::Downstream;
use crate::failure::EdgeError;
use crate::headers::HeaderLines;
use crate::preflight;
use crate::proxies::TrustedProxies;
use crate::request_context::{NO_ROUTE, RequestContext, ambiguous_path, method_not_allowed};
use crate::route_table::{Route, RouteTable};

/// A request and its route. Routes contain templates that read the request, so the request itself
/// only has the route's id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoutedRequest<'a> {
    pub(crate) request: RequestContext<'a>,
    pub(crate) route: &'a Route,
    /// The host that the route has matched.
    pub(crate) normalized_host: &'a str,
    /// The path and query as received, unless normalizing has changed them.
    pub(crate) unchanged_target: Option<&'a PathAndQuery>,
}

impl<'a> Deref for RoutedRequest<'a> {
    type Target = RequestContext<'a>;

    fn deref(&self) -> &Self::Target {
        &self.request
    }
}

/// Finds a request's route. A preflight uses the route of the announced request, if that has CORS
/// rules.
pub(crate) fn find_route<'t>(
    table: &'t RouteTable,
    host: &str,
    path: &NormalizedPath<'_>,
    method: &Method,
    headers: &HeaderMap,
    client: Option<IpAddr>,
) -> Result<(&'t Match, &'t Route), EdgeError> {
    let query = RouteRequest {
        host,
        path: path.matched(),
        method: method.as_str(),
        query: path.query.unwrap_or_default(),
        headers: &HeaderLines(headers),
        source: client,
    };
    if let Some(method) = preflight::method(method, headers).and_then(|method| method.to_str().ok())
        && let Some(found) = preflight::find(table, &RouteRequest { method, ..query }, headers)
    {
        return Ok(found);
    }
    let readings = path.alternatives().map_err(ambiguous_path)?;
    let found = table.routes.find_unambiguous(&query, &readings).map_err(ambiguous_path)?;
    found.ok_or_else(|| unmatched(table, &query, headers.get(ORIGIN)))
}

/// The error for a request without a route. A 405 follows the CORS policy of the routes for the
/// other methods, so that a script can read it.
#[cold]
fn unmatched(
    table: &RouteTable,
    query: &RouteRequest<'_>,
    origin: Option<&HeaderValue>,
) -> EdgeError {
    let methods: Vec<_> = table.routes.methods(query).into_iter().collect();
    if methods.is_empty() {
        return NO_ROUTE;
    }
    let mut error = method_not_allowed(&methods.join(", "));
    let policies = methods.iter().filter_map(|&method| {
        let (_, route) = table.routes.find(&RouteRequest { method, ..*query })?;
        route.cors.as_ref()
    });
    if let Some(cors) = policies.min_by_key(|cors| !cors.allows(origin)) {
        cors.apply_headers(error.headers_mut(), origin, None);
    }
    error
}

impl RouteTable {
    /// Normalizes a request's target, with the path forms that its route tolerates.
    ///
    /// # Errors
    /// [`PathError`] if upstreams could read the path in several ways.
    #[inline]
    pub fn normalize<'t>(
        &self,
        target: &'t str,
        host: &str,
        method: &Method,
        headers: &HeaderMap,
        client: Option<IpAddr>,
    ) -> Result<NormalizedPath<'t>, PathError> {
        let lines = HeaderLines(headers);
        self.routes
            .normalize(target, self.tolerated, || {
                let request = RouteRequest::new(host, "", method.as_str());
                RouteRequest { headers: &lines, source: client, ..request }
            })
            .or_else(|error| {
                self.normalize_preflight(target, host, method, headers, client).ok_or(error)
            })
    }

    /// A preflight may use the forms of the announced request's route, if it ends at the edge.
    #[cold]
    fn normalize_preflight<'t>(
        &self,
        target: &'t str,
        host: &str,
        method: &Method,
        headers: &HeaderMap,
        client: Option<IpAddr>,
    ) -> Option<NormalizedPath<'t>> {
        let announced = preflight::method(method, headers)?.to_str().ok()?;
        let request = || RouteRequest { source: client, ..RouteRequest::new(host, "", announced) };
        let path = self.routes.normalize(target, self.tolerated, request).ok()?;
        let (_, route) = find_route(self, host, &path, method, headers, client).ok()?;
        route.cors.is_some().then_some(path)
    }
}

impl Downstream {
    /// The trusted proxies.
    pub(crate) fn trusted_proxies<'a>(&'a self, table: &'a RouteTable) -> &'a TrustedProxies {
        self.trusted_proxies.as_deref().unwrap_or(&table.proxies)
    }

    /// Whether the peer is a trusted proxy.
    pub fn is_trusted_proxy(&self, table: &RouteTable) -> bool {
        self.peer.is_some_and(|peer| self.trusted_proxies(table).contains(peer))
    }
}
