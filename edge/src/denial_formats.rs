//! Applies routes' error formats to denials that another proxy sends, by the edge's own rules.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, StatusCode};
use tollgate_core::route::{HeaderLookup, Match, RouteRequest, normalize_host};

use crate::caching;
use crate::client::Downstream;
use crate::header_value::value;
use crate::headers::request_id::{REQUEST_ID, is_valid_id};
use crate::proxies::ClientSource;
use crate::request_context::RequestContext;
use crate::route_table::RouteTable;
use crate::template::TemplateVars;
use crate::transform::{ErrorFormat, error_vars};

/// The error formats of a table's routes.
#[derive(Debug, Default)]
pub struct DenialFormats {
    table: Arc<RouteTable>,
    by_id: HashMap<Arc<str>, RouteFormat>,
}

#[derive(Debug)]
struct RouteFormat {
    format: ErrorFormat,
    is_private: bool,
    /// The route's paths, whose parameters the format can name.
    paths: Vec<Match>,
}

/// A request as its proxy describes it, and its denial.
pub struct DeniedRequest<'a> {
    /// The route's ID, if the proxy names it.
    pub route: Option<&'a str>,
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
    /// The denial's status.
    pub status: u16,
    /// The denial's usual body.
    pub body: &'a str,
    /// The denial's `Retry-After`.
    pub retry_after: Option<&'a str>,
}

/// A denial in its route's format.
#[derive(Debug)]
pub struct FormattedDenial {
    /// The headers that describe the body.
    pub headers: HeaderMap,
    /// The body.
    pub body: String,
}

impl DenialFormats {
    /// Indexes the formats of `table`.
    pub fn new(table: &Arc<RouteTable>) -> Self {
        let mut by_id = HashMap::new();
        for (matches, route) in table.routes.iter() {
            let Some(format) = route.errors.as_deref() else { continue };
            let entry = by_id.entry(Arc::clone(&route.id)).or_insert_with(|| RouteFormat {
                format: format.clone(),
                is_private: route.caching.has_personal_errors,
                paths: Vec::with_capacity(1),
            });
            if entry.paths.iter().all(|known| known.path != matches.path) {
                entry.paths.push(Match { path: matches.path.clone(), ..Match::default() });
            }
        }
        Self { table: Arc::clone(table), by_id }
    }

    /// Whether no route has a format.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Formats a denial; `None` if the request has no route with a format. It finds the route
    /// itself, because blocks and limits can deny a request before that is done.
    pub fn render(&self, denied: &DeniedRequest<'_>) -> Option<FormattedDenial> {
        let &DeniedRequest { method, host, headers, client, .. } = denied;
        let RouteTable { routes, tolerated, .. } = &*self.table;
        let routed_host = normalize_host(host).unwrap_or_default();
        let request =
            RouteRequest { headers, source: client, ..RouteRequest::new(&routed_host, "", method) };
        let path = routes.normalize(denied.target, *tolerated, || request).ok()?;
        let id = denied.route.or_else(|| {
            let query = path.query.unwrap_or_default();
            let found = routes.find(&RouteRequest { path: path.matched(), query, ..request });
            found.map(|(_, route)| &*route.id)
        })?;
        let (route_id, route) = self.by_id.get_key_value(id)?;
        let matches = route.paths.iter().find(|it| it.path.matches(path.matched()));
        let request_id = headers
            .header_value(REQUEST_ID.as_str())
            .and_then(|id| HeaderValue::from_bytes(id.as_bytes()).ok());
        let is_secure = match denied.scheme {
            "" => headers.header_value("x-forwarded-proto").is_some_and(|it| it == "https"),
            scheme => scheme == "https",
        };
        let any_path = Match::default();
        let ctx = RequestContext {
            method: &Method::try_from(method).ok()?,
            path: &path,
            host,
            authority: &value(host),
            matches: matches.unwrap_or(&any_path),
            route_id,
            client,
            downstream: &Downstream { is_secure, ..Downstream::default() },
            source: &ClientSource::Connection,
            id: &request_id.filter(is_valid_id).unwrap_or_else(|| value(denied.decision_id)),
        };
        let status = StatusCode::from_u16(denied.status).ok()?;
        let error = error_vars(status, denied.body.as_bytes(), denied.retry_after);
        let vars = TemplateVars { error: Some(&error), ..TemplateVars::new(&ctx) };
        let mut headers = HeaderMap::new();
        let body = route.format.render(&vars, &mut headers);
        if route.is_private {
            caching::make_private(&mut headers);
        }
        Some(FormattedDenial { headers, body })
    }
}
