//! Applies routes' error formats to denials that another proxy sends, by the edge's own rules.

use std::collections::HashMap;
use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use tollgate_core::route::{RouteRequest, normalize_host};

use crate::caching;
use crate::proxied_request::{ProxiedRequest, RoutePaths};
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
    paths: RoutePaths,
}

/// A request as its proxy describes it, and its denial.
pub struct DeniedRequest<'a> {
    /// The route's ID, if the proxy names it.
    pub route: Option<&'a str>,
    /// The request.
    pub request: ProxiedRequest<'a>,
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
                paths: RoutePaths::default(),
            });
            entry.paths.add(matches);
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
        let ProxiedRequest { method, host, target, headers, client, .. } = denied.request;
        let RouteTable { routes, tolerated, .. } = &*self.table;
        let routed_host = normalize_host(host).unwrap_or_default();
        let request =
            RouteRequest { headers, source: client, ..RouteRequest::new(&routed_host, "", method) };
        let path = routes.normalize(target, *tolerated, || request).ok()?;
        let id = denied.route.or_else(|| {
            let query = path.query.unwrap_or_default();
            let found = routes.find(&RouteRequest { path: path.matched(), query, ..request });
            found.map(|(_, route)| &*route.id)
        })?;
        let (route_id, route) = self.by_id.get_key_value(id)?;
        let status = StatusCode::from_u16(denied.status).ok()?;
        let error = error_vars(status, denied.body.as_bytes(), denied.retry_after);
        let mut headers = HeaderMap::new();
        let body = denied.request.with_context(&path, route_id, &route.paths, |ctx| {
            let vars = TemplateVars { error: Some(&error), ..TemplateVars::new(ctx) };
            route.format.render(&vars, &mut headers)
        })?;
        if route.is_private {
            caching::make_private(&mut headers);
        }
        Some(FormattedDenial { headers, body })
    }
}
