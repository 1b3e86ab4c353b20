//! Lists the readings of a request whose application has removed a prefix from its path.
//!
//! Middleware cannot tell a mount from a rewrite, nor by which of the two paths the operator has
//! written the routes. So the other path only adds guards, as another spelling does.

use super::readings::{Cause, Reading};
use super::table::Route;
use super::{Authorizer, ROUTE_KEY, deny_ambiguous};
use crate::{AuthRequest, Denial, LimitAttribute, Location, RouteLimit, reasons};

/// The context key for the request's target with the prefix, or without it.
pub const OTHER_PATH_KEY: &str = "tollgate.other_path";

/// The other path of a request that has lost a prefix which its middleware cannot see.
const UNKNOWN: &str = "*";
const PATH: &str = "request.path";

impl Authorizer {
    /// The readings of `target`, for a request that the route `own` has allowed.
    pub(super) fn readings_of_other_path<'a>(
        &'a self,
        own: &'a Route,
        request: &AuthRequest<'a>,
        target: &'a str,
    ) -> Result<Vec<Reading<'a>>, Denial> {
        if target == UNKNOWN {
            let is_safe = request.context_value(ROUTE_KEY).is_some() && !names_path(own);
            return is_safe.then(Vec::new).ok_or_else(deny_shortened);
        }
        let other = AuthRequest { target, ..request.clone() };
        let (host, path) = self.normalize(&other)?;
        let lacks_prefix = depth(target) < depth(request.target);
        // A route that names the prefix was written for this mount.
        if lacks_prefix && !own.matcher.path.matches(path.matched()) {
            return Ok(Vec::new());
        }
        let alternatives = path.alternatives().map_err(deny_ambiguous)?;
        let route = match self.find_rule(&other, &host, &path, &alternatives) {
            Err(denial) if denial.reason == reasons::NO_ROUTE.name() => return Ok(Vec::new()),
            found => found?,
        };
        // A reading cannot change a price from the response, which would read the shorter path.
        if !lacks_prefix && prices_path(route) {
            return Err(deny_shortened());
        }
        let mut readings = self.find_readings(route, &other)?;
        let (method, target) = (request.method, target.to_owned());
        // A catch-all route must not bill a request whose route as sent costs less.
        let has_precedence =
            !lacks_prefix && route.id != own.id && own.matcher.path.matches(path.matched());
        let cause = if has_precedence { Cause::MountedRoute } else { Cause::Mount };
        readings.push(Reading { route, method, target, cause });
        // A route's own expressions are about the path as sent.
        if lacks_prefix || !names_path(own) {
            readings.retain(|reading| reading.route.id != own.id);
        }
        Ok(readings)
    }
}

fn depth(target: &str) -> usize {
    let path = target.split('?').next().unwrap_or_default();
    path.split('/').filter(|segment| !segment.is_empty()).count()
}

fn deny_shortened() -> Denial {
    let message = "a mount has removed a prefix from the path, on which the rules depend; pass the \
                   middleware the request with its whole path";
    Denial::with_message(reasons::AMBIGUOUS_ROUTE, message)
}

fn names_path(route: &Route) -> bool {
    let is_key_from_path = |attribute: &LimitAttribute| {
        matches!(attribute, LimitAttribute::Value(source)
            if matches!(&source.location, Location::Expression(key) if key.0.reads(PATH)))
    };
    route.expressions().any(|it| it.reads(PATH))
        || enforced(route).flat_map(|limit| &limit.by).any(|(_, by)| is_key_from_path(by))
        || prices_path(route)
}

fn prices_path(route: &Route) -> bool {
    enforced(route).filter_map(RouteLimit::response_cost).any(|it| it.expression.0.reads(PATH))
}

fn enforced(route: &Route) -> impl Iterator<Item = &RouteLimit> {
    route.limits.iter().filter(|limit| !limit.is_shadow)
}
