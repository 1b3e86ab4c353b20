//! Route lookup, and a request together with the route that it matched.

use std::net::IpAddr;
use std::ops::Deref;

use http::{HeaderMap, Method};
use tollgate_core::path::Canonical;
use tollgate_core::route::{Match, Wanted};

use crate::asked::{Asked, NO_ROUTE, not_allowed, unclear};
use crate::client::Client;
use crate::failure::Failure;
use crate::headers::Lines;
use crate::preflight;
use crate::proxies::Proxies;
use crate::table::{Route, Table};

/// A request and its route. Routes contain templates that read the request, so the request itself only has the
/// route's id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RoutedRequest<'a> {
    pub(crate) request: Asked<'a>,
    pub(crate) route: &'a Route,
}

impl<'a> Deref for RoutedRequest<'a> {
    type Target = Asked<'a>;

    fn deref(&self) -> &Self::Target {
        &self.request
    }
}

/// The route of a request. A preflight is on that of the request which it asks for, if that has rules for browsers.
pub(crate) fn find<'t>(
    table: &'t Table,
    host: &str,
    path: &Canonical<'_>,
    method: &Method,
    headers: &HeaderMap,
    client: Option<IpAddr>,
) -> Result<(&'t Match, &'t Route), Failure> {
    let wanted = Wanted {
        host,
        path: path.matched(),
        method: method.as_str(),
        query: path.query.unwrap_or_default(),
        headers: &Lines(headers),
        source: client,
    };
    if let Some(method) = preflight::method(method, headers).and_then(|method| method.to_str().ok())
        && let Some(found) = preflight::find(table, &Wanted { method, ..wanted }, headers)
    {
        return Ok(found);
    }
    let readings = path.other_readings().map_err(unclear)?;
    table.routes.find_for_all(&wanted, &readings).map_err(unclear)?.ok_or_else(|| {
        let methods: Vec<_> = table.routes.methods(&wanted).into_iter().collect();
        if methods.is_empty() { NO_ROUTE } else { not_allowed(Some(methods.join(", "))) }
    })
}

impl Client {
    /// Whose requests say whom they come from.
    pub(crate) fn trusted_proxies<'a>(&'a self, table: &'a Table) -> &'a Proxies {
        self.trusted_proxies.as_deref().unwrap_or(&table.proxies)
    }

    /// Whether it is one of those.
    pub(crate) fn is_trusted_proxy(&self, table: &Table) -> bool {
        self.peer.is_some_and(|peer| self.trusted_proxies(table).has(peer))
    }
}
