//! Applies the guards of the routes that an allowed request resembles.
//!
//! The request keeps its route, and so its upstream. It must pass each other route's checks, and
//! spends that route's limits too. If a guard cannot be added, the request is refused.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::path::{NormalizedPath, PathOptions, normalize};
use tollgate_core::route::{RouteRequest, normalize_host};
use tollgate_core::time::Wall;

use super::readings::{Cause, Reading};
use super::table::Route;
use super::{AuthVerdict, Authorizer, OTHER_PATH_KEY, ROUTE_KEY};
use crate::limit::{Surcharge, merge_limits};
use crate::{
    Assumptions, AuthRequest, Denial, DenialKind, LimitInput, NormalizedTarget, RouteLimit, reasons,
};

impl Authorizer {
    /// The readings that an allowed request must also pass, if there are any. Denies a request
    /// that has one without a route.
    #[inline]
    pub(super) fn readings<'a>(
        &'a self,
        request: &AuthRequest<'a>,
        verdict: &mut AuthVerdict<'a>,
    ) -> Option<Vec<Reading<'a>>> {
        let route = verdict.outcome.as_ref().ok()?.route;
        let other_path = match request.normalized {
            Some(_) => None,
            None => request.context_value(OTHER_PATH_KEY),
        };
        if !route.has_readings && other_path.is_none() {
            return None;
        }
        let found = self.find_readings(route, request).and_then(|mut readings| {
            if let Some(target) = other_path {
                readings.extend(self.readings_of_other_path(route, request, target)?);
            }
            Ok(readings)
        });
        found.map_err(|denial| verdict.deny(denial)).ok().filter(|readings| !readings.is_empty())
    }

    #[inline(never)]
    pub(super) fn find_readings<'a>(
        &'a self,
        route: &'a Route,
        request: &AuthRequest<'a>,
    ) -> Result<Vec<Reading<'a>>, Denial> {
        let parsed;
        let (host, path) = match request.normalized {
            Some(NormalizedTarget { host, path, .. }) => (host, path),
            None => {
                parsed = self.normalize(request)?;
                (&*parsed.0, &parsed.1)
            }
        };
        let sent = request.to_route_request(host, path);
        let mut readings = self.table.readings(route, request, &sent)?;
        for path in &path.alternatives().unwrap_or_default() {
            readings.extend(self.table.readings(route, request, &RouteRequest { path, ..sent })?);
        }
        if route.matcher.path_forms != PathOptions::default() {
            readings.extend(self.readings_of_forms(route, request, path, &sent)?);
        }
        Ok(readings)
    }

    /// The readings of an upstream that does not take the route's `allow_path_forms` literally.
    fn readings_of_forms<'a>(
        &'a self,
        route: &'a Route,
        request: &AuthRequest<'a>,
        path: &NormalizedPath<'_>,
        sent: &RouteRequest<'_>,
    ) -> Result<Vec<Reading<'a>>, Denial> {
        let method = request.method;
        let own = |path: &str, cause| Reading {
            route,
            method,
            target: format!("{path}?{}", sent.query),
            cause,
        };
        let mut readings = Vec::new();
        for path in
            path.other_splits(self.tolerated).iter().filter(|it| route.matcher.path.matches(it))
        {
            readings.extend(route.terms.has_spellings().then(|| own(path, Cause::Spelling)));
            let found = self.table.readings(route, request, &RouteRequest { path, ..*sent })?;
            // The parameter `a%2Fb` must not spend the counter of `a`.
            let is_counter = |it: &Reading<'_>| {
                it.route.id == route.id && it.method == method && it.cause == Cause::Ordinary
            };
            readings.extend(found.into_iter().filter(|it| !is_counter(it)));
        }
        if route.limits.iter().any(RouteLimit::counts_by_path) {
            let mut others =
                path.other_splits(PathOptions { encoded_slash: true, ..self.tolerated });
            others.extend(path.alternatives().unwrap_or_default());
            readings.extend(others.iter().map(|path| own(path, Cause::Ordinary)));
        }
        Ok(readings)
    }

    /// Authorizes each reading as a request of its own, and adds the results to `verdict`.
    pub(super) async fn check_readings<'a>(
        &'a self,
        newer: &'a Self,
        request: &AuthRequest<'a>,
        readings: Vec<Reading<'a>>,
        assumed: Option<&Assumptions>,
        now: Wall,
        verdict: &mut AuthVerdict<'a>,
    ) {
        let host = &*normalize_host(request.host).unwrap_or_default();
        for Reading { route, method, target, cause } in readings {
            let Ok(path) = &normalize(&target, PathOptions::ALL) else {
                return verdict.deny(cause.refusal());
            };
            let normalized = Some(NormalizedTarget { host, path, route_index: route.index });
            let mut read = AuthRequest { method, target: &target, normalized, ..request.clone() };
            read.context.retain(|(key, _)| *key != ROUTE_KEY);
            read.context.push((ROUTE_KEY, &route.id));
            let mut other = AuthVerdict::undecided();
            let outcome = self.run_checks(newer, &read, assumed, now, &mut other).await;
            let mut result = outcome.map(|allowed| allowed.identity);
            verdict.cookies.merge(other.cookies);
            if let (Ok(identity), Ok(own)) = (&result, &mut verdict.outcome)
                && !identity.is_anonymous
                && !identity.is_same_caller(&own.identity)
            {
                // Blocks, limits and caches know one caller for each request.
                if own.identity.is_anonymous {
                    own.identity = Arc::clone(verdict.identity.insert(Arc::clone(identity)));
                    own.fails_open = false;
                    let cookies = &mut verdict.cookies;
                    let credentials =
                        self.authenticate(route, newer, request, assumed, now, cookies).await;
                    own.stripped.extend(credentials.into_iter().flat_map(|(_, carriers)| carriers));
                } else {
                    result = Err(cause.refusal());
                }
            }
            if let Err(denial) =
                result.and_then(|_| add_guards(verdict, request, route, &read, cause, now))
            {
                // The log then names the route whose guard has failed.
                verdict.route = Some(&route.id);
                let is_guess = cause == Cause::UnreadForm && denial.kind != DenialKind::Unavailable;
                // Only the rules of its own route get the body.
                let is_unread = denial.reason == reasons::VALUE_UNAVAILABLE.name()
                    && (cause != Cause::Ordinary || request.method == "HEAD");
                return verdict.deny(if is_guess && !denial.is_wrong_key || is_unread {
                    cause.refusal()
                } else {
                    denial
                });
            }
        }
    }
}

/// Adds the limits of `route`, on which an upstream may take `request` for `read`.
fn add_guards(
    verdict: &mut AuthVerdict<'_>,
    request: &AuthRequest<'_>,
    route: &Route,
    read: &AuthRequest<'_>,
    cause: Cause,
    now: Wall,
) -> Result<(), Denial> {
    let Ok(allowed) = &mut verdict.outcome else { return Ok(()) };
    let guards = &allowed.rule.edge_guards;
    if route.edge_guards.rejects && !guards.rejects {
        return Err(Denial::new(reasons::ROUTE));
    }
    if cause >= Cause::Spelling && route.edge_guards.has_edit_beyond(guards) {
        return Err(cause.refusal());
    }
    // Otherwise an unreadable body would skip the limits of the other route.
    for limit in route.limits.iter().filter(|it| !it.is_shadow && request.method != "HEAD") {
        limit.all_expressions().try_for_each(|it| it.check_request(read)).map_err(|it| *it)?;
    }
    let surcharge = match cause {
        Cause::Ordinary => Surcharge::Unbilled,
        Cause::Spelling if request.method == "HEAD" && read.method == "GET" => Surcharge::Unbilled,
        Cause::Spelling | Cause::Mount => Surcharge::All,
        Cause::MountedRoute => Surcharge::WholeBill,
        Cause::UnreadForm => Surcharge::None,
    };
    let own = LimitInput { request, identity: &allowed.identity, route: &allowed.rule.id, now };
    let other = LimitInput { request: read, route: &route.id, ..own };
    let is_complete = merge_limits(&mut verdict.limits, &own, &route.limits, &other, surcharge);
    allowed.fails_open &= route.fails_open || matches!(verdict.limits, Cow::Borrowed(_));
    if is_complete || cause == Cause::Ordinary { Ok(()) } else { Err(cause.refusal()) }
}
