//! Previews the legs' requests without sending them.

use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderValue, Method};
use tollgate_core::path::normalize;
use tollgate_core::route::Match;

use crate::client::Downstream;
use crate::header_value::value;
use crate::proxies::ClientSource;
use crate::request_context::RequestContext;
use crate::route_table::{Composition, Leg, Route, RouteTable};
use crate::template::TemplateVars;

/// A hypothetical request.
#[derive(Clone, Copy, Debug)]
pub struct Preview<'a> {
    /// The method.
    pub method: &'a str,
    /// The host.
    pub host: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// The available values of [`Route::identity`].
    pub identity: &'a [(Arc<str>, Box<str>)],
}

impl Composition {
    /// Each leg with its target; the raw template if that needs a response or a missing value.
    pub fn preview<'s>(
        &'s self,
        table: &RouteTable,
        matches: &Match,
        route: &Route,
        request: &Preview<'_>,
    ) -> Vec<(&'s Leg, String)> {
        let tolerated = table.tolerated.union(matches.path_forms);
        let path = normalize(request.target, tolerated).ok();
        let (method, downstream) =
            (Method::try_from(request.method).unwrap_or_default(), Downstream::default());
        let (authority, id) = (value(request.host), HeaderValue::from_static(""));
        let target = |leg: &Leg| {
            let ctx = RequestContext {
                method: &method,
                path: path.as_ref()?,
                host: request.host,
                authority: &authority,
                matches,
                route_id: &route.id,
                client: request.client,
                downstream: &downstream,
                source: &ClientSource::Connection,
                id: &id,
            };
            let vars = TemplateVars { identity: request.identity, ..TemplateVars::new(&ctx) };
            leg.target.render(&vars, tolerated).ok()
        };
        self.legs
            .iter()
            .map(|leg| (leg, target(leg).unwrap_or_else(|| leg.target.to_string())))
            .collect()
    }
}

impl Leg {
    /// Readable descriptions of its response changes.
    pub fn changes(&self) -> Vec<String> {
        let all = [("status", self.statuses.describe()), ("body", self.response.describe())];
        let all = all.into_iter().filter(|(_, text)| !text.is_empty());
        all.map(|(what, text)| format!("{what}: {text}")).collect()
    }
}
