//! Warns of limits that a client can evade, and of settings of limits that have no effect.

use std::collections::BTreeSet;

use tollgate_auth::{
    Cost, EstimateSource, LimitAttribute, Location, OnMissing, Policy, RouteLimit,
};

use super::Field;
use crate::authorization::{Provider, ProviderSettings};
use crate::raw::{RawConfig, RawRoute};
use crate::report::excerpt;

/// Headers that name an address, which a client can forge.
const ADDRESS_HEADERS: [&str; 5] =
    ["x-forwarded-for", "x-real-ip", "cf-connecting-ip", "true-client-ip", "forwarded"];

const USE_IDENTITY: &str = "read `identity` or `claims` instead, unless the upstream acts on the \
                            same value or a proxy overwrites it";

/// Warns of a condition with which a client can turn a limit off, or that selects a tier's limit for
/// callers without a tier.
pub(super) fn warn_of_condition(field: &Field<'_>, when: Option<&Policy>) {
    let source: String = when.map_or("", Policy::source).split_whitespace().collect();
    // For `!=`, a failure has the intended result.
    let needs_tier = source.split("identity.tier").skip(1).any(|rest| !rest.starts_with("!="));
    if needs_tier && !source.contains("has(identity.tier)") {
        field.warn(
            "`when` fails for callers without a tier, so the limit also applies to them",
            "test for the tier first, as in `has(identity.tier) && identity.tier == 'pro'`",
        );
    }
    if when.is_some_and(|when| when.inputs().has_parameters) {
        field.warn(
            "`when` reads a header, cookie or query parameter, so a client can choose whether the \
             limit applies",
            USE_IDENTITY,
        );
    }
}

/// Warns about the entry of a route's `limits` at `field`.
pub(super) fn warn_of_use(
    field: &Field<'_>,
    raw: &RawConfig,
    route: &RawRoute,
    limit: &RouteLimit,
) {
    let name = &limit.name;
    warn_of_condition(&field.key("when"), limit.route_when.as_deref());
    warn_of_cost(&field.key("cost"), limit, route);
    warn_of_holds(field, raw, limit);
    warn_of_address_headers(field, limit);
    refuse_identity_headers(field, raw, route, limit);
    if raw.authorization.limits.iter().any(|other| **other == **name) {
        let message = format!(
            "each request would count twice against the limit `{name}`, because both the route and \
             `authorization.limits` list the limit"
        );
        field.reject(message, "remove the limit from the route or from `authorization.limits`");
    }
    let has_body = raw.limits.get(&**name).is_some_and(|limit| !limit.body.is_empty());
    if has_body && route.error_format.is_some() {
        field.warn(
            format!("the route's `error_format` replaces the `body` of limit `{name}`"),
            "set the limit's `message`, which `error_format` has as `{message}`; or give the route \
             `error_format: null`",
        );
    }
    let (has_edge, has_forward_auth) = (raw.has_edge(), raw.has_forward_auth());
    if limit.hold.is_some() && route.auth != "deny" && has_forward_auth {
        field.warn(
            format!(
                "limit `{name}` must know when a request ends, which forward auth never reports; \
                 such requests get 503"
            ),
            "send them through Tollgate's edge or Envoy's ext_proc, or call `Authorize`",
        );
    }
    let is_at_edge = route.has_action() && has_edge;
    if limit.books_hits() && has_forward_auth && !is_at_edge && route.auth != "deny" {
        field.warn(
            format!("forward auth cannot queue; limit `{name}` denies such requests at once"),
            "use Tollgate's edge, or Envoy with ext_proc or ext_authz over gRPC",
        );
    }
}

/// Warns of keys for which no request, or none on some path, can have a value. `providers` are
/// those of the route.
pub(super) fn warn_of_absent_values(
    field: &Field<'_>,
    limit: &RouteLimit,
    providers: &[&Provider],
) {
    let has = |is_kind: fn(&ProviderSettings) -> bool| providers.iter().any(|it| is_kind(&it.kind));
    for (key, attribute) in &limit.by {
        let (cause, help) = match attribute {
            LimitAttribute::Key if !has(|kind| matches!(kind, ProviderSettings::ApiKey { .. })) => {
                ("the route accepts no API keys", "count by `client` or `user`")
            }
            LimitAttribute::Value(source) => match &source.location {
                Location::Claim(_)
                    if providers.iter().all(|it| it.claims().is_none())
                        && !has(|kind| matches!(kind, ProviderSettings::Http { .. })) =>
                {
                    ("the route accepts no JWTs", "count by `client`, or change the route's `auth`")
                }
                Location::Capture { name, patterns }
                    if limit.on_missing == OnMissing::Share
                        && !patterns.iter().all(|pattern| pattern.has_name(name)) =>
                {
                    ("some of the route's paths lack it", "set `on_missing`, or split the route")
                }
                _ => continue,
            },
            _ => continue,
        };
        field.warn(
            format!("limit `{}` counts by `{}`, but {cause}", limit.name, excerpt(key)),
            help,
        );
    }
}

/// Warns about an entry of `authorization.limits` or `authorization.failed_limits`.
pub(super) fn warn_of_early_use(field: &Field<'_>, limit: &RouteLimit) {
    warn_of_address_headers(field, limit);
    if limit.books_hits() {
        field.warn(
            format!("limit `{}` does not queue requests before authentication", limit.name),
            "move the limit to `route_defaults.limits`",
        );
    }
}

fn warn_of_cost(field: &Field<'_>, limit: &RouteLimit, route: &RawRoute) {
    let quota = limit.quota.filter(|it| !it.has_balance() && !limit.overflow.is_paired());
    let burst = quota.map(|quota| quota.ceiling().max(limit.tiers.global_ceiling()));
    let settled = limit.response_cost().map(|cost| Cost::Expression(cost.expression.clone()));
    match (settled.as_ref().unwrap_or(&limit.cost), burst) {
        (Cost::Expression(cost), _) if cost.inputs().has_parameters => field.warn(
            "`cost` reads a header, cookie or query parameter, so a client can choose what it pays",
            USE_IDENTITY,
        ),
        (Cost::Fixed(hits), Some(burst)) if *hits > burst && route.tiers.is_empty() => {
            field.warn(
                format!("no request can pass: limit `{}` allows {burst} hits at once", limit.name),
                "lower `cost`, or raise the limit's `burst`, `limit` or `concurrent`",
            );
        }
        _ => {}
    }
}

/// Warns of holds that deny requests long before their limit is reached.
fn warn_of_holds(field: &Field<'_>, raw: &RawConfig, limit: &RouteLimit) {
    let Some(quota) = limit
        .quota
        .filter(|it| limit.hold.is_some() && !it.has_balance() && !limit.overflow.is_paired())
    else {
        return;
    };
    let (name, size, room) =
        (&limit.name, quota.ceiling(), raw.counter_store.max_reservations.unchecked);
    match (limit.response_cost(), &limit.cost) {
        (None, Cost::One) if (1..size).contains(&room) => field.warn(
            format!(
                "limit `{name}` allows {size} requests in flight, but those beyond {room} get 503"
            ),
            "raise `counter_store.max_reservations`",
        ),
        // With `from_request` the number counts tokens, and another `cost` may scale them.
        (Some(cost), Cost::Fixed(hits))
            if (1..=*hits).contains(&size)
                && cost.estimate != EstimateSource::BodyIfReadable
                && (!cost.is_estimated_from_request()
                    || cost.expression.source() == "usage.total") =>
        {
            field.key("reserve").warn(
                format!(
                    "an estimate of {hits} takes all {size} hits of limit `{name}`, so a request \
                     passes only while none are spent"
                ),
                "lower `reserve`, or raise the limit",
            );
        }
        _ => {}
    }
}

/// The headers that a limit counts by.
fn counted_headers(limit: &RouteLimit) -> impl Iterator<Item = &str> {
    limit.by.iter().filter_map(|(_, attribute)| match attribute {
        LimitAttribute::Value(source) if let Location::Header(name) = &source.location => {
            Some(&**name)
        }
        _ => None,
    })
}

/// A proxy in front may overwrite such a header, which the file cannot show.
fn warn_of_address_headers(field: &Field<'_>, limit: &RouteLimit) {
    for header in counted_headers(limit).filter(|header| ADDRESS_HEADERS.contains(header)) {
        field.warn(
            format!("limit `{}` counts by the header `{header}`, which clients can forge", limit.name),
            "count by `ip`; at the edge, `trusted_proxies` and `client_address_header` say where it \
             comes from",
        );
    }
}

/// Identity headers are set after the limits, which would read what the client has sent.
fn refuse_identity_headers(
    field: &Field<'_>,
    raw: &RawConfig,
    route: &RawRoute,
    limit: &RouteLimit,
) {
    for header in counted_headers(limit) {
        let of_route =
            route.identity_headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(header));
        let of_file =
            raw.authorization.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(header));
        if of_route.or(of_file).is_some_and(|(_, source)| !source.is_empty()) {
            field.reject(
                format!(
                    "limit `{}` counts by the identity header `{header}`, but would read the value \
                     that the client sends",
                    limit.name
                ),
                format!(
                    "to count the verified caller, write `by: [user]`, `by: [client]` or \
                     `by: [\"claim:NAME\"]`; if a proxy in front sets the header, add \
                     `identity_headers: {{{header}: \"\"}}` to the route"
                ),
            );
        }
    }
}

/// Warns of settings that only routes apply, in limits that no route uses.
pub(super) fn warn_of_unused(root: &Field<'_>, raw: &RawConfig) {
    let on_routes =
        raw.routes.iter().flat_map(|route| &route.limits).flat_map(|entry| entry.names());
    let on_routes: BTreeSet<_> = on_routes.collect();
    let early = [&raw.authorization.limits, &raw.authorization.failed_limits];
    let by_limit = super::limit_tiers::by_limit(raw);
    let (limits, tiers) = (root.key("limits"), root.key("tiers"));
    for (name, limit) in raw.limits.iter().filter(|(name, _)| !on_routes.contains(name)) {
        let (shown, is_early) = (excerpt(name), early.iter().any(|list| list.contains(name)));
        // Without routes, or with a key of its own, the limit is meant for the decision API.
        let is_for_routes = limit.by.iter().all(|key| LimitAttribute::from_key(key).is_some());
        let with_quota = by_limit.get(name).into_iter().flatten();
        for tier in with_quota.filter(|_| is_for_routes && !raw.routes.is_empty()) {
            tiers.key(tier).key(name).warn(
                format!("the tier's rate has no effect on routes: no route uses the limit `{shown}`"),
                "add the limit to a route's `limits`, unless callers of the decision API name the tier",
            );
        }
        let settings = [
            ("on_missing", limit.on_missing.is_some()),
            ("exact_values", limit.exact_values),
            ("when", !limit.when.is_empty()),
            ("exempt", !limit.exempt.is_empty()),
            ("status", limit.status.is_some()),
            ("message", !limit.message.is_empty()),
            ("body", !limit.body.is_empty()),
        ];
        for (key, _) in settings.into_iter().filter(|(_, is_set)| *is_set && !is_early) {
            limits.key(name).key(key).warn(
                format!("`{key}` has no effect because no route uses the limit `{shown}`"),
                format!("add the limit to a route's `limits`, or remove `{key}`"),
            );
        }
    }
}
