//! Validates circuit breakers, traffic splits, fallbacks and mirrors.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::traffic::{BreakerConfig, ErrorRate, HalfOpen, OutlierDetection, StatusSet};
use tollgate_edge::{
    Fallback, Forward, Mirror, RouteBreaker, Service, SplitMode, Sticky, Versions,
};

use super::actions::{direct_response, find_service};
use super::rollouts::Rollouts;
use super::upstreams::Services;
use super::{Field, is_header_name, sticky_cookie};
use crate::raw::lengths::VERSIONS_MAX;
use crate::raw::{RawBreaker, RawFallback, RawForward, RawMirror, RawOutliers};
use crate::report::excerpt;

/// Hash salt for splits. It is the same for all routes, so a client gets the same version on each.
const SPLIT_SALT: &str = "split";

/// How long a route's breaker waits for a probe, whose response may have no timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// A circuit breaker. A probe without a result has failed after `lease`.
pub(super) fn breaker_config(
    field: &Field<'_>,
    raw: &RawBreaker,
    lease: Duration,
) -> BreakerConfig {
    let failures = field.key("consecutive_failures").integer(raw.consecutive_failures);
    let percent = field.key("error_percent").percent(raw.error_percent);
    let requests = field.key("min_requests").integer(raw.min_requests);
    let window = field.key("window").duration(raw.window);
    let open = field.key("open_time").duration(raw.open_time);
    let open_max = field.key("max_open_time").duration(raw.max_open_time);
    if failures == 0 && percent == 0.0 {
        field.reject_if_decoded(
            "the circuit breaker can never open",
            "set `consecutive_failures` or `error_percent` above 0",
        );
    }
    if open > open_max {
        let message = format!(
            "`open_time` must be at most `max_open_time` ({}), found {}",
            raw.max_open_time.unchecked, raw.open_time.unchecked
        );
        let help = "set a lower `open_time`, which has a default, or raise `max_open_time`";
        field.key("open_time").reject(message, help);
    }
    let rate =
        ErrorRate { percent, requests_min: u32::try_from(requests).unwrap_or(u32::MAX), window };
    let statuses = raw.failure_statuses.as_ref();
    BreakerConfig {
        failures: u32::try_from(failures).unwrap_or(u32::MAX),
        rate: (percent > 0.0).then_some(rate),
        open,
        open_max,
        half_open: HalfOpen::OneProbe { lease },
        statuses: statuses.map(|all| status_set(&field.key("failure_statuses"), all, None)),
    }
}

/// A list of statuses and gRPC codes, which may also have the word `other`.
pub(super) fn status_set(field: &Field<'_>, raw: &[String], other: Option<&str>) -> StatusSet {
    let form = "a status from 400 to 599, `4xx`, `5xx`, or a gRPC code such as `unavailable`";
    let parse = |text: &str| {
        StatusSet::parse(text).or_else(|| (Some(text) == other).then(StatusSet::default))
    };
    field.parse_items(raw, form, parse).into_iter().fold(StatusSet::default(), StatusSet::union)
}

/// The breaker of a route.
pub(super) fn route_breaker(field: &Field<'_>, raw: &RawBreaker) -> BreakerConfig {
    breaker_config(field, raw, PROBE_TIMEOUT)
}

pub(super) fn outlier_detection(field: &Field<'_>, raw: &RawOutliers) -> OutlierDetection {
    let requests = field.key("min_requests").integer(raw.min_requests);
    OutlierDetection {
        interval: field.key("interval").duration(raw.interval),
        requests_min: requests as u64,
        ejected_percent_max: field.key("max_ejection_percent").percent(raw.max_ejection_percent),
    }
}

pub(super) fn route_fallback(
    field: &Field<'_>,
    raw: &RawFallback,
    only: &str,
    services: &Services,
) -> Option<Fallback> {
    match (&*raw.service, &raw.direct_response) {
        ("", Some(answer)) => {
            Some(Fallback::Reply(direct_response(&field.key("direct_response"), answer)))
        }
        (name, None) if name == only && !name.is_empty() => {
            let message = format!("fallback `{}` is the route's own upstream", excerpt(name));
            field.key("service").reject(message, "name another upstream, or use `direct_response`");
            None
        }
        (name, None) if !name.is_empty() => {
            let service = find_service(&field.key("service"), name, services);
            service.map(Fallback::Service)
        }
        _ => {
            field.error_if_decoded(
                "`fallback` must have exactly one of `service` and `direct_response`",
            );
            None
        }
    }
}

pub(super) fn route_mirror(
    field: &Field<'_>,
    raw: &RawMirror,
    forward: &Forward,
    services: &Services,
) -> Option<Mirror> {
    let share = field.key("percent").percent(raw.percent) / 100.0;
    let body_bytes_max = field.key("max_body_size").buffer_size(raw.max_body_size.into()) as u64;
    let requests = field.key("max_requests").integer(raw.max_requests);
    if raw.service.is_empty() {
        field.reject_if_decoded("`mirror` requires `service`", "name an entry of `upstreams`");
        return None;
    }
    let service = find_service(&field.key("service"), &raw.service, services)?;
    if forward.services().any(|own| own.name == service.name) {
        field.key("service").reject(
            format!("mirror `{}` also serves this route's clients", service.name),
            "name another upstream, so that copies cannot affect them",
        );
    }
    let requests_max = u32::try_from(requests).unwrap_or(u32::MAX);
    Some(Mirror { service, share, body_bytes_max, requests_max })
}

/// A route's primary service, and its versions if there are several.
pub(super) fn versions(
    field: &Field<'_>,
    route: &str,
    raw: &RawForward,
    services: &Services,
    rollouts: &Rollouts,
) -> Option<(Arc<Service>, Option<Versions>)> {
    let has_versions = !raw.split.is_empty() || rollouts.by_route.contains_key(route);
    let sticky = affinity(field, raw, has_versions);
    if raw.split.is_empty() {
        if raw.skip_unhealthy && !field.key("split").is_reported() {
            field.key("skip_unhealthy").requires("split");
        }
        if raw.service.is_empty() && !field.key("split").is_reported() {
            field.reject_if_decoded(
                "`upstream` requires `service` or `split`",
                "add `service: NAME`, with the name of an entry in `upstreams`",
            );
            return None;
        }
        let service = find_service(&field.key("service"), &raw.service, services)?;
        return Some((service, rollouts.versions(route, sticky)));
    }
    if !raw.service.is_empty() {
        field.key("service").error("`service` and `split` cannot be used together");
    }
    let section = field.key("split");
    if !section.check_len(raw.split.len(), VERSIONS_MAX) {
        return None;
    }
    let mut division: Vec<(Arc<Service>, u32)> = Vec::new();
    for (field, version) in section.items(&raw.split) {
        let weight = field.key("weight").integer(version.weight);
        let service = find_service(&field.key("service"), &version.service, services);
        let Some(service) = service else { continue };
        if division.iter().any(|(other, _)| other.name == service.name) {
            field
                .key("service")
                .error(format!("upstream `{}` is listed twice in `split`", service.name));
        }
        division.push((service, u32::try_from(weight).unwrap_or(u32::MAX)));
    }
    if raw.split.iter().all(|version| version.weight.unchecked == 0) {
        section.error_if_decoded("at least one `weight` in `split` must be greater than 0");
    }
    let (service, _) = division.first()?;
    let versions = Versions {
        name: SPLIT_SALT.into(),
        sticky,
        mode: SplitMode::Split(division.clone().into()),
    };
    Some((Arc::clone(service), Some(versions)))
}

/// What keeps a client on one version.
fn affinity(field: &Field<'_>, raw: &RawForward, has_versions: bool) -> Sticky {
    let (sticky, section) = (sticky(&field.key("sticky"), &raw.sticky), field.key("sticky_cookie"));
    let Some(cookie) = &raw.sticky_cookie else { return sticky };
    if sticky != Sticky::default() {
        section
            .reject("`sticky` and `sticky_cookie` cannot be used together", "remove one of them");
    } else if !has_versions {
        section.warn(
            "`sticky_cookie` has no effect, because the route has no `split` or rollout",
            "to keep a client on one endpoint, set `sticky_cookie` on the entry of `upstreams`",
        );
    }
    Sticky::SetCookie(sticky_cookie::validate(&section, cookie, "tollgate_version"))
}

fn sticky(field: &Field<'_>, text: &str) -> Sticky {
    let named = text.split_once(':').filter(|(_, name)| !name.is_empty());
    match (text, named) {
        ("user", _) => Sticky::User,
        ("client", _) => Sticky::Client,
        ("address", _) => Sticky::Address,
        ("none", _) => Sticky::Nothing,
        (_, Some(("header", name))) if is_header_name(name) => {
            Sticky::Header(name.to_ascii_lowercase().into())
        }
        (_, Some(("cookie", name))) if is_header_name(name) => Sticky::Cookie(name.into()),
        _ => {
            let form = "`user`, `client`, `header:NAME`, `cookie:NAME`, `address` or `none`";
            field.expected(form, text);
            Sticky::default()
        }
    }
}

/// The breakers of a route, or of a leg: one for each service that may answer.
pub(super) fn breakers(
    route: &str,
    service: &Arc<Service>,
    versions: Option<&Versions>,
    rules: Option<BreakerConfig>,
) -> Box<[RouteBreaker]> {
    let Some(rules) = rules else { return Box::default() };
    let all = versions.map_or_else(|| vec![service], Versions::services);
    let breaker_for = |service: &Arc<Service>| {
        RouteBreaker::new(route.into(), Arc::clone(&service.name), rules.clone())
    };
    all.into_iter().map(breaker_for).collect()
}

#[cfg(test)]
#[path = "traffic_tests.rs"]
mod tests;
