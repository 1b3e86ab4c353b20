//! What the edge would do with a request apart from its decision, for `explain`.
//!
//! It uses the edge's own route lookup. Steps that depend on a listener are not previewed.

use std::net::IpAddr;

use http::{HeaderMap, Method};
use tollgate_core::path::NormalizedPath;
use tollgate_core::route::{Match, RouteRequest};

use crate::compose::check_composed_method;
use crate::failure::{BODY_TOO_LONG, EdgeError};
use crate::headers::{HeaderLines, cdn_loop};
use crate::preflight;
use crate::request_context::check_method;
use crate::route_table::{Action, Route, RouteTable};
use crate::routing::find_route;

/// The edge's handling of a request.
#[derive(Clone, Copy, Debug)]
pub struct RoutePreview<'t> {
    /// The route, unless the request is refused without one.
    pub route: Option<&'t Route>,
    /// What follows the routing.
    pub outcome: PreviewOutcome,
}

/// What the edge does with a request after routing it.
#[derive(Clone, Copy, Debug)]
pub enum PreviewOutcome {
    /// The decision determines the response.
    Decided,
    /// The edge answers a CORS preflight without a decision.
    Preflight,
    /// The edge refuses the request without a decision.
    Refused(Refusal),
    /// The edge refuses the request even if the decision allows it.
    RefusedIfAllowed(Refusal),
}

/// An error of the edge itself.
#[derive(Clone, Copy, Debug)]
pub struct Refusal {
    /// The response's status.
    pub status: u16,
    /// The error code.
    pub reason: &'static str,
}

/// A request to preview.
#[derive(Clone, Copy, Debug)]
pub struct PreviewRequest<'a> {
    /// The method.
    pub method: &'a Method,
    /// The normalized host.
    pub host: &'a str,
    /// The path and query.
    pub path: &'a NormalizedPath<'a>,
    /// The headers.
    pub headers: &'a HeaderMap,
    /// The client's address.
    pub client: Option<IpAddr>,
    /// The body's size.
    pub body_bytes: u64,
}

impl<'t> RoutePreview<'t> {
    /// `None` if the request is one for another proxy, whose routes have no action.
    pub fn new(table: &'t RouteTable, request: &PreviewRequest<'_>) -> Option<Self> {
        let PreviewRequest { method, host, path, headers, client, .. } = *request;
        let found = find_route(table, host, path, method, headers, client);
        let is_for_edge = match &found {
            Ok((_, route)) => has_action(route),
            Err(_) => serves_unmatched(table, request),
        };
        if !is_for_edge {
            return None;
        }
        let head = table.protected_headers.check(headers).and(check_method(method));
        Some(match head.and(found) {
            Ok((matches, route)) => {
                Self { route: Some(route), outcome: outcome(matches, route, request) }
            }
            Err(error) => Self { route: None, outcome: PreviewOutcome::Refused(refusal(&error)) },
        })
    }
}

/// Whether the edge serves the path with another method; or any route, if none has the path.
fn serves_unmatched(table: &RouteTable, request: &PreviewRequest<'_>) -> bool {
    let query = RouteRequest {
        host: request.host,
        path: request.path.matched(),
        method: request.method.as_str(),
        query: request.path.query.unwrap_or_default(),
        headers: &HeaderLines(request.headers),
        source: request.client,
    };
    let methods = table.routes.methods(&query);
    if methods.is_empty() {
        // `auth: deny` has such a response behind every proxy.
        let denies = |route: &Route| matches!(&route.action, Action::Reply(it) if it.status == 403);
        return table.routes.iter().any(|(_, route)| has_action(route) && !denies(route));
    }
    let find = |method| table.routes.find(&RouteRequest { method, ..query });
    methods.into_iter().filter_map(find).any(|(_, route)| has_action(route))
}

const fn has_action(route: &Route) -> bool {
    !matches!(route.action, Action::None)
}

fn outcome(matches: &Match, route: &Route, request: &PreviewRequest<'_>) -> PreviewOutcome {
    if route.cors.is_some() && preflight::method(request.method, request.headers).is_some() {
        return PreviewOutcome::Preflight;
    }
    if route.action.refuses_length(request.body_bytes, request.method, request.headers) {
        return PreviewOutcome::Refused(refusal(&BODY_TOO_LONG));
    }
    if let Err(error) = cdn_loop::check(request.headers) {
        return PreviewOutcome::Refused(refusal(&error));
    }
    if let Action::Compose(compose) = &route.action
        && let Err(error) = check_composed_method(compose, matches, request.method)
    {
        return PreviewOutcome::RefusedIfAllowed(refusal(&error));
    }
    PreviewOutcome::Decided
}

fn refusal(error: &EdgeError) -> Refusal {
    Refusal { status: error.status.as_u16(), reason: error.reason }
}
