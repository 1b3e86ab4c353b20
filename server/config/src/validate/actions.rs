//! Validates a route's edge action: `upstream`, `redirect`, `direct_response`, headers and CORS.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{HeaderName, HeaderValue, StatusCode};
use time::Date;
use time::macros::format_description;
use tollgate_core::route::{HostPattern, Match, PathPattern, normalize_host};
use tollgate_edge::{
    Action, CachePolicy, DirectResponse, Forward, HeaderEdits, HeaderTemplate, Protocol, Redirect,
    ResponseTimeout, Rewrite, Route, Service,
};

use super::always_headers::always_headers;
use super::rollouts::Rollouts;
use super::route_hash::route_hash;
use super::route_warnings::warn_about_route;
use super::traffic::{breakers, route_breaker, route_fallback, route_mirror, versions};
use super::transform::{check_transform_upstream, error_format, upstream_method, with_transforms};
use super::upgrades::check_upgrades;
use super::upstreams::Services;
use super::{Field, Inputs, compose, compression, cors, hints};
use crate::quantity::{ByteSize, HumanDuration, SizeLimit, Timeout};
use crate::raw::{
    Quantity as _, REDIRECTS, Ranged, RawCacheHeaders, RawDeprecated, RawForward, RawHeaderEdits,
    RawRedirect, RawReply, RawRoute, RawRouteUnavailable,
};
use crate::report::excerpt;

/// The parts of the file that a route's action may refer to.
#[derive(Clone, Copy)]
pub(super) struct RouteContext<'a> {
    pub(super) id: &'a str,
    /// `None` if the match is invalid. Templates that refer to it are not checked then.
    pub(super) matches: Option<&'a Match>,
    /// The policy of `route_defaults`, if the route inherits one.
    pub(super) inherited_allow: &'a str,
    pub(super) services: &'a Services,
    pub(super) rollouts: &'a Rollouts,
}

pub(super) fn edge_route(
    field: &Field<'_>,
    raw: &RawRoute,
    context: RouteContext<'_>,
    inputs: &mut Inputs,
) -> Route {
    let matches = context.matches;
    let action = action(field, raw, context, inputs);
    let path = matches.map(|matches| &matches.path);
    let mut edits = |key, edits| header_edits(&field.key(key), edits, path, &[], inputs);
    let mut response_headers = edits("response_headers", &raw.response_headers);
    if let Some(deprecated) = &raw.deprecated {
        deprecate(&field.key("deprecated"), deprecated, &mut response_headers);
    }
    let hash = field.check(route_hash(raw, context.inherited_allow)).unwrap_or_default();
    check_transform_upstream(field, raw);
    let errors = raw.error_format.as_ref().zip(path);
    let errors =
        errors.and_then(|(format, path)| error_format(&field.key("error_format"), format, path));
    let compression = raw.compression.as_ref();
    let mut route = Route {
        id: raw.id.as_str().into(),
        hash,
        action,
        // A route that requires credentials never fails open.
        fails_open: raw.on_unavailable == RawRouteUnavailable::Allow && raw.auth == "none",
        closes_on_expiry: raw.close_on_token_expiry,
        request_headers: edits("request_headers", &raw.request_headers),
        always_headers: always_headers(field, &raw.response_headers, &response_headers),
        response_headers,
        cors: raw.cors.as_ref().map(|cors| cors::validate(&field.key("cors"), cors)),
        errors: errors.map(Box::new),
        compression: compression
            .map(|it| compression::validate(&field.key("compression"), it).into()),
        caching: CachePolicy::passthrough(),
        ..Route::default()
    };
    if let (Some(matches), RawCacheHeaders::Protect) = (matches, raw.cache_headers) {
        let has_policy = !raw.allow.is_empty() || !context.inherited_allow.is_empty();
        let judges_callers = has_policy || !raw.allow_from.is_empty() || raw.auth != "none";
        route.caching = CachePolicy::for_route(matches, judges_callers, &route);
    }
    warn_about_route(field, raw, &route);
    Route { identity: route.identity_attributes(), ..route }
}

/// Builds the route's action, of which it may have only one.
fn action(
    field: &Field<'_>,
    raw: &RawRoute,
    context: RouteContext<'_>,
    inputs: &mut Inputs,
) -> Action {
    let (upstream, compose) = (raw.upstream.is_some(), raw.compose.is_some());
    let is_set =
        [upstream, compose, raw.redirect.is_some(), raw.direct_response.is_some(), raw.show_quotas];
    if is_set.iter().filter(|is_set| **is_set).count() > 1 {
        field.reject(
            format!("route `{}` has more than one action", excerpt(&raw.id)),
            "keep only one of `upstream`, `compose`, `redirect`, `direct_response` and `show_quotas`",
        );
    }
    if let Some(upstream) = &raw.upstream {
        let forward = forward_action(&field.key("upstream"), upstream, context);
        let transformed =
            forward.map(|forward| with_transforms(field, raw, context.matches, forward));
        transformed.map_or(Action::None, Action::Forward)
    } else if let Some(compose) = &raw.compose {
        let compose = compose::validate(&field.key("compose"), compose, context, inputs);
        compose.map_or(Action::None, |compose| Action::Compose(Box::new(compose)))
    } else if let Some(redirect) = &raw.redirect {
        Action::Redirect(redirect_action(&field.key("redirect"), redirect, context.matches))
    } else if let Some(answer) = &raw.direct_response {
        Action::Reply(direct_response(&field.key("direct_response"), answer))
    } else if raw.show_quotas {
        if raw.auth == "none" {
            let help = "set `auth` to the provider of the callers' keys or tokens";
            field.key("show_quotas").reject("`show_quotas` requires authentication", help);
        }
        Action::Quotas
    } else if raw.auth == "deny" {
        // The edge decides only on routes with an action. Without one, it would return 404
        // and log no denial.
        Action::Reply(DirectResponse { status: StatusCode::FORBIDDEN, body: String::new().into() })
    } else {
        Action::None
    }
}

fn forward_action(
    field: &Field<'_>,
    raw: &RawForward,
    context: RouteContext<'_>,
) -> Option<Forward> {
    let RouteContext { id: route, matches, services, rollouts, .. } = context;
    let size = Ranged::from(raw.max_body_size);
    let bytes = match size.value {
        SizeLimit::Off => u64::MAX,
        SizeLimit::Bytes(bytes) => {
            field.key("max_body_size").size(size.with(ByteSize(bytes))) as u64
        }
    };
    let target = path_rewrite(&field.key("path"), &raw.path, matches);
    if raw.reverse_rewrite
        && let Some(cause) = target.as_ref().and_then(|it| it.irreversibility(&matches?.path))
    {
        field.key("reverse_rewrite").reject(
            format!("cannot reverse the rewrite to `{}`: {cause}", excerpt(&raw.path)),
            "replace only a prefix, such as `/api/*` by `/v2/*`, or remove `reverse_rewrite`",
        );
    }
    let host = host_header(&field.key("host"), &raw.host);
    let answer_timeout = match raw.timeout.unchecked {
        Timeout::Off => ResponseTimeout::Off,
        Timeout::After(length) if length.0.is_zero() => ResponseTimeout::Inherit,
        Timeout::After(length) => {
            let max = HumanDuration::FROM_NUMBER(Ranged::from(raw.timeout).max);
            if length > max {
                field.key("timeout").reject(
                    format!("`timeout` must be at most {max}, found {length}"),
                    "write `timeout: off` for long polling and event streams",
                );
            }
            ResponseTimeout::After(length.0.min(max.0))
        }
    };
    let breaker = raw.circuit_breaker.as_ref();
    let breaker = breaker.map(|one| route_breaker(&field.key("circuit_breaker"), one));
    // Where the new version of a rollout fails, the old one can answer.
    let only = if rollouts.by_route.contains_key(route) { "" } else { &raw.service };
    let fallback = raw.fallback.as_ref();
    let fallback =
        fallback.and_then(|one| route_fallback(&field.key("fallback"), one, only, services));
    let (service, versions) = versions(field, route, raw, services, rollouts)?;
    let breakers = breakers(route, &service, versions.as_ref(), breaker);
    let forward = Forward {
        service,
        skips_unhealthy: raw.skip_unhealthy,
        mirror: None,
        versions: versions.map(Box::new),
        breakers,
        fallback: fallback.map(Box::new),
        target,
        reverses_rewrite: raw.reverse_rewrite,
        method: upstream_method(&field.key("method"), &raw.method),
        query: None,
        transform: None,
        host,
        body_bytes_max: bytes,
        is_bound_per_message: false,
        upgrades: raw.upgrades.as_slice().into(),
        response_timeout: answer_timeout,
    };
    let mirror = raw.mirror.as_ref();
    let mirror = mirror.and_then(|it| route_mirror(&field.key("mirror"), it, &forward, services));
    check_upgrades(&field.key("upgrades"), &forward);
    let is_bound_per_message = !field.key("max_body_size").is_written()
        && forward.services().all(|service| service.protocol == Protocol::Http2);
    Some(Forward { mirror: mirror.map(Box::new), is_bound_per_message, ..forward })
}

/// The service of this name.
pub(super) fn find_service(
    field: &Field<'_>,
    name: &str,
    services: &Services,
) -> Option<Arc<Service>> {
    let found = services.get(name).cloned();
    if found.is_none() && !field.document().has("upstreams", name) {
        let remedy =
            "define `upstreams: {NAME: {endpoints: [HOST:PORT]}}` and write that name here";
        field.unknown("upstream", name, services.keys().map(String::as_str), remedy);
    }
    found
}

fn redirect_action(field: &Field<'_>, raw: &RawRedirect, matches: Option<&Match>) -> Redirect {
    if !["", "http", "https"].contains(&&*raw.scheme) {
        field.key("scheme").expected("`http` or `https`", &raw.scheme);
    }
    if !REDIRECTS.contains(&raw.status) {
        let message = format!(
            "a redirect's `status` must be 301, 302, 303, 307 or 308, found {}",
            raw.status
        );
        field.key("status").error(message);
    }
    let is_elsewhere = [&raw.scheme, &raw.host, &raw.path].iter().any(|text| !text.is_empty());
    if !is_elsewhere && raw.port == 0 {
        field.reject_if_decoded(
            "the redirect points to the request's own URL",
            "set `scheme`, `host`, `port` or `path`",
        );
    }
    Redirect {
        status: status(raw.status),
        scheme: (!raw.scheme.is_empty()).then(|| raw.scheme.as_str().into()),
        host: exact_host(&field.key("host"), &raw.host).map(Into::into),
        port: (raw.port > 0).then_some(raw.port),
        target: path_rewrite(&field.key("path"), &raw.path, matches),
    }
}

pub(super) fn direct_response(field: &Field<'_>, raw: &RawReply) -> DirectResponse {
    field.key("status").integer(raw.status);
    DirectResponse { status: status(raw.status.unchecked), body: raw.body.clone().into() }
}

fn path_rewrite(field: &Field<'_>, text: &str, matches: Option<&Match>) -> Option<Rewrite> {
    if text.is_empty() {
        return None;
    }
    let report = |error| field.error_with_help(error, hints::target_path(text));
    Rewrite::parse(text, &matches?.path).map_err(report).ok()
}

/// The value of a `Host` header, if the text is not empty.
pub(super) fn host_header(field: &Field<'_>, text: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(exact_host(field, text)?.as_bytes()).ok()
}

/// One host, maybe with a port.
fn exact_host(field: &Field<'_>, text: &str) -> Option<String> {
    let name = text.rsplit_once(':').map_or(text, |(name, _)| name);
    let is_exact = matches!(HostPattern::parse(name), Some(HostPattern::Exact(_)));
    if !text.is_empty() && !is_exact {
        field.reject(format!("invalid host `{}`", excerpt(text)), hints::target_host(text));
    } else if is_exact && normalize_host(text).is_none() {
        // Released versions accept any text after the colon, so a URL cannot be an error.
        let message = format!("`{}` is not a valid host, but is sent as written", excerpt(text));
        field.warn(message, hints::target_host(text));
    }
    is_exact.then(|| text.to_owned())
}

pub(super) fn header_edits(
    field: &Field<'_>,
    raw: &RawHeaderEdits,
    path: Option<&PathPattern>,
    legs: &[Arc<str>],
    inputs: &mut Inputs,
) -> HeaderEdits {
    if !raw.always.is_empty() && !field.path().ends_with("response_headers") {
        field.key("always").reject("`always` applies only to `response_headers`", "remove it");
    }
    let list = field.key("remove");
    let remove =
        list.items(&raw.remove).filter_map(|(at, name)| editable_header(&at, name)).collect();
    let mut rename = Vec::new();
    for (from, to) in &raw.rename {
        let section = field.key("rename");
        let at = section.key(from);
        rename.extend(editable_header(&at, from).zip(editable_header(&at, to)));
    }
    let set = templates(&field.key("set"), &raw.set, path, legs, inputs);
    let add = templates(&field.key("add"), &raw.add, path, legs, inputs);
    HeaderEdits { remove, rename, set, add }
}

fn templates(
    section: &Field<'_>,
    raw: &BTreeMap<String, String>,
    path: Option<&PathPattern>,
    legs: &[Arc<str>],
    inputs: &mut Inputs,
) -> Vec<(HeaderName, HeaderTemplate)> {
    let mut templates = Vec::new();
    for (name, text) in raw {
        let field = section.key(name);
        let template = path.and_then(|path| inputs.header_template(&field, text, path, legs));
        templates.extend(editable_header(&field, name).zip(template));
    }
    templates
}

/// A header that a route may change.
pub(super) fn editable_header(field: &Field<'_>, text: &str) -> Option<HeaderName> {
    let name = text.parse().ok();
    match &name {
        None => reject_header_name(field, text),
        Some(name) if HeaderEdits::is_protected(name) => field.reject(
            format!("header `{name}` is managed by the edge and cannot be edited"),
            hints::protected_header(name),
        ),
        Some(_) => return name,
    }
    None
}

/// Reports a name that routes can neither match nor edit.
pub(super) fn reject_header_name(field: &Field<'_>, name: &str) {
    let help = if name.starts_with(':') {
        "pseudo-headers are not supported; use the keys of `match` or `upstream` for the host, \
         path and method"
    } else {
        "use letters, digits, `-` and `_`"
    };
    field.reject(format!("invalid header name `{}`", excerpt(name)), help);
}

/// Adds the response headers that announce a route's deprecation.
fn deprecate(field: &Field<'_>, raw: &RawDeprecated, edits: &mut HeaderEdits) {
    let day = |key, text: &str| {
        let date = Date::parse(text, format_description!("[year]-[month]-[day]")).ok();
        let seconds = date.map(|date| date.midnight().assume_utc().unix_timestamp());
        let seconds = seconds.and_then(|seconds| u64::try_from(seconds).ok());
        if seconds.is_none() {
            field.key(key).expected("a date such as `2026-01-31`", text);
        }
        seconds
    };
    let mut headers = Vec::new();
    headers.extend(day("since", &raw.since).map(|since| ("deprecation", format!("@{since}"))));
    if !raw.sunset.is_empty() {
        let date = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let sunset = day("sunset", &raw.sunset).map(date);
        headers.extend(sunset.map(|sunset| ("sunset", httpdate::fmt_http_date(sunset))));
    }
    for (name, text) in headers {
        edits.set.extend(
            HeaderValue::try_from(text.as_bytes())
                .ok()
                .map(|value| (HeaderName::from_static(name), HeaderTemplate::from(value))),
        );
    }
    let link = &raw.link;
    let is_link = link.is_empty() || link.parse::<http::Uri>().is_ok() && !link.contains('>');
    if !is_link {
        field.key("link").expected("a URL", link);
    }
    if let (false, Ok(value)) = (
        link.is_empty(),
        HeaderValue::try_from(format!("<{link}>; rel=\"deprecation\"").into_bytes()),
    ) {
        edits.add.push((http::header::LINK, HeaderTemplate::from(value)));
    }
}

pub(super) fn status(number: u64) -> StatusCode {
    let number = u16::try_from(number).unwrap_or_default();
    StatusCode::from_u16(number).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
