//! Finds the route for a CORS preflight (Fetch, "CORS-preflight fetch").
//!
//! A preflight names the request's method and headers but has no header values or cookies, so
//! several routes may be candidates.

use http::header::{ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use http::{HeaderMap, HeaderValue, Method};
use tollgate_core::route::{Match, Mismatch, RouteRequest};

use crate::route_table::{Route, RouteTable};

/// Headers that a script may set and a preflight does not name (Fetch, "CORS-safelisted
/// request-header").
const SAFELISTED: [&str; 5] =
    ["accept", "accept-language", "content-language", "content-type", "range"];

/// The announced method, if this is a preflight.
pub(crate) fn method<'a>(method: &Method, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    let is_preflight = method == Method::OPTIONS && headers.contains_key(ORIGIN);
    headers.get(ACCESS_CONTROL_REQUEST_METHOD).filter(|_| is_preflight)
}

/// The route whose `cors` answers a preflight: the first candidate that allows the origin, or else
/// the first. `None` if a candidate leaves CORS to its upstream.
///
/// The route query has the request's method, and the preflight's headers.
pub(crate) fn find<'t>(
    table: &'t RouteTable,
    query: &RouteRequest<'_>,
    headers: &HeaderMap,
) -> Option<(&'t Match, &'t Route)> {
    let named = headers.get_all(ACCESS_CONTROL_REQUEST_HEADERS).iter();
    let named: Vec<_> = named.filter_map(|names| names.to_str().ok()).collect();
    let named = |name: &str| {
        let mut names = named.iter().flat_map(|names| names.split(','));
        names.any(|one| one.trim().eq_ignore_ascii_case(name))
    };
    let is_possible = |unmet: &Mismatch<'_>| match unmet {
        Mismatch::Header(name) => named(name) || SAFELISTED.contains(name),
        Mismatch::Other => true,
    };
    let (mut likely, mut others) = (Vec::new(), Vec::new());
    for found in table.routes.candidates(query) {
        let unmet = found.0.mismatches(query);
        let list = if unmet.iter().all(is_possible) { &mut likely } else { &mut others };
        list.push(found);
        // No request gets past a route without further conditions.
        if unmet.is_empty() {
            break;
        }
    }
    let routes = if likely.is_empty() { others } else { likely };
    let allows_origin = |(_, route): &&(_, &Route)| {
        route.cors.as_ref().is_some_and(|cors| cors.allows(headers.get(ORIGIN)))
    };
    let all_have_cors = routes.iter().all(|(_, route)| route.cors.is_some());
    let first = routes.first().filter(|_| all_have_cors);
    routes.iter().find(allows_origin).or(first).copied()
}
