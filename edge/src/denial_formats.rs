//! Applies routes' error formats and SDKs' error forms to denials that another proxy sends, by the
//! edge's own rules.

use std::collections::HashMap;
use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::{HeaderLookup, RouteRequest, normalize_host};

use crate::caching;
use crate::error_form::{ErrorForm, FormattedDenial, RetryAdvice};
use crate::proxied_request::{ProxiedRequest, RoutePaths};
use crate::route_table::RouteTable;
use crate::template::TemplateVars;
use crate::transform::{ErrorFormat, error_vars};

/// The error formats of a table's routes.
#[derive(Debug, Default)]
pub struct DenialFormats {
    table: Arc<RouteTable>,
    by_id: HashMap<Arc<str>, RouteFormat>,
    /// The routes of language models that have no format of their own.
    forms: HashMap<Arc<str>, ErrorForm>,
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
    pub body: &'a [u8],
    /// The denial's advice on retries.
    pub retry: RetryAdvice<'a>,
}

impl DenialFormats {
    /// Indexes the formats of `table`.
    pub fn new(table: &Arc<RouteTable>) -> Self {
        let mut by_id = HashMap::new();
        let mut forms = HashMap::new();
        for (matches, route) in table.routes.iter() {
            if let Some(form) = route.error_form() {
                forms.insert(Arc::clone(&route.id), form);
            }
            let Some(format) = route.errors.as_deref() else { continue };
            let entry = by_id.entry(Arc::clone(&route.id)).or_insert_with(|| RouteFormat {
                format: format.clone(),
                is_private: route.caching.has_personal_errors,
                paths: RoutePaths::default(),
            });
            entry.paths.add(matches);
        }
        Self { table: Arc::clone(table), by_id, forms }
    }

    /// A quick test of whether a denial of this request may need [`Self::render`].
    #[inline]
    pub fn may_apply(&self, method: &str, headers: &dyn HeaderLookup) -> bool {
        !self.by_id.is_empty()
            || !self.forms.is_empty()
            || ErrorForm::of_request(method, headers).is_some()
    }

    /// Formats a denial; `None` if it stays as it is. It finds the route itself, because blocks and
    /// limits can deny a request before that is done.
    pub fn render(&self, denied: &DeniedRequest<'_>) -> Option<FormattedDenial> {
        // A redirect is no error.
        if denied.status < 400 {
            return None;
        }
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
        if let Some((id, format)) = self.by_id.get_key_value(id) {
            return format.render(denied, &path, id);
        }
        let form =
            self.forms.get(id).copied().or_else(|| ErrorForm::of_request(method, headers))?;
        form.render(denied.status, denied.body, denied.retry)
    }
}

impl RouteFormat {
    fn render(
        &self,
        denied: &DeniedRequest<'_>,
        path: &NormalizedPath<'_>,
        route_id: &Arc<str>,
    ) -> Option<FormattedDenial> {
        let status = StatusCode::from_u16(denied.status).ok()?;
        let error = error_vars(status, denied.body, denied.retry.after);
        let mut headers = HeaderMap::new();
        let body = denied.request.with_context(path, route_id, &self.paths, |ctx| {
            let vars = TemplateVars { error: Some(&error), ..TemplateVars::new(ctx) };
            self.format.render(&vars, &mut headers)
        })?;
        if self.is_private {
            caching::make_private(&mut headers);
        }
        Some(FormattedDenial { headers, body })
    }
}
