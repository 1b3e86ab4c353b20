//! Validates composed routes, which combine the responses of several services.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tollgate_edge::{
    Composition, Forward, LEGS_MAX, Leg, LegTarget, ResponseTimeout, Scope, Service, SplitMode,
    Sticky,
};

use super::actions::{RouteContext, find_service, header_edits, host_header};
use super::placement::{check_join_targets, copied_headers, placement, warn_about_conflicts};
use super::traffic::{breakers, route_breaker};
use super::transform::{
    body_edits, check_identity_vars, request_edits, single_pointer, status_map, upstream_method,
};
use super::{Field, Inputs};
use crate::raw::{OFF, RawCompose, RawLeg};
use crate::report::excerpt;

const NAME_BYTES_MAX: usize = 64;

pub(super) fn validate(
    field: &Field<'_>,
    raw: &RawCompose,
    context: RouteContext<'_>,
    inputs: &mut Inputs,
) -> Option<Composition> {
    let timeout = field.key("timeout").duration(raw.timeout);
    let errors = match &*raw.errors {
        OFF => None,
        text => single_pointer(&field.key("errors"), text),
    };
    let bytes = field.key("max_body_size").buffer_size(raw.max_body_size.into());
    let body_bytes_max = bytes as u64;
    let section = field.key("requests");
    if raw.requests.is_empty() {
        section.error_if_decoded("`compose.requests` must list at least one request");
    }
    if !section.check_len(raw.requests.len(), LEGS_MAX) {
        return None;
    }
    let (mut legs, mut names) = (Vec::new(), Vec::new());
    for (field, leg) in section.items(&raw.requests) {
        check_leg_name(&field.key("name"), &leg.name);
        if names.iter().any(|targets: &Arc<str>| **targets == *leg.name) {
            field
                .key("name")
                .error(format!("duplicate name `{}` in `compose.requests`", excerpt(&leg.name)));
        }
        legs.extend(build_leg(&field, leg, &names, timeout, context, inputs));
        names.push(leg.name.as_str().into());
    }
    for (index, leg) in legs.iter().enumerate() {
        if Some(&leg.at) == errors.as_ref() {
            let message = format!(
                "the result of subrequest `{}` would overwrite the error list of the composed \
                 response",
                excerpt(&leg.name)
            );
            section
                .index(index)
                .key("name")
                .reject(message, "change the subrequest's `target`, or `compose.errors`");
        }
    }
    // A partial list is unusable, and later legs refer to earlier ones by index.
    let is_complete = legs.len() == raw.requests.len();
    if is_complete {
        warn_about_conflicts(&section, &raw.requests, &legs);
        check_join_targets(&section, &legs);
    }
    is_complete.then(|| Composition { legs: legs.into(), timeout, errors, body_bytes_max })
}

/// Builds a leg, which may refer to the responses of the `earlier` ones.
fn build_leg(
    field: &Field<'_>,
    raw: &RawLeg,
    earlier: &[Arc<str>],
    timeout: Duration,
    context: RouteContext<'_>,
    inputs: &mut Inputs,
) -> Option<Leg> {
    let path = &context.matches?.path;
    let own = field.key("timeout").duration(raw.timeout);
    let timeout = if own.is_zero() { timeout } else { own.min(timeout) };
    let target = field.key("path").check(LegTarget::parse(&raw.path, path, earlier));
    target.iter().for_each(|target| check_identity_vars(&field.key("path"), target.identity()));
    let placed = placement(field, raw);
    let method = upstream_method(&field.key("method"), &raw.method).unwrap_or_default();
    let section = field.key("request_headers");
    let request_headers = header_edits(&section, &raw.request_headers, Some(path), earlier, inputs);
    let section = field.key("request_body");
    let request = raw.request_body.as_ref();
    let request = request.map(|edits| request_edits(&section, edits, path, Scope::Leg(earlier)));
    if request.is_some() && [Method::GET, Method::HEAD].contains(&method) {
        let message = format!("a `{method}` subrequest has no body");
        section.reject(message, "set `method: POST`, or remove `request_body`");
    }
    let response = body_edits(&field.key("response_body"), &raw.response_body, path, Scope::Body);
    let statuses = status_map(&field.key("response_status"), &raw.response_status);
    let forward = leg_forward(field, raw, timeout, context)?;
    let (at, placement) = placed?;
    let leg = Leg {
        name: raw.name.as_str().into(),
        forward,
        method,
        target: target?,
        is_required: raw.required,
        default: raw.default.to_string().into(),
        at,
        placement,
        depends_on: 0,
        request,
        copied_headers: copied_headers(&field.key("copy_headers"), &raw.copy_headers),
        timeout,
        request_headers,
        response,
        statuses,
    };
    Some(Leg { depends_on: leg.references(), ..leg })
}

/// Leg names appear in JSON keys, headers and dotted paths.
fn check_leg_name(field: &Field<'_>, name: &str) {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(allowed) {
        field.expected("1 to 64 letters, digits, `_` and `-`", name);
    }
}

/// Builds a leg's upstream.
fn leg_forward(
    field: &Field<'_>,
    raw: &RawLeg,
    timeout: Duration,
    context: RouteContext<'_>,
) -> Option<Forward> {
    let RouteContext { id: route, services, rollouts, .. } = context;
    let host = host_header(&field.key("host"), &raw.host);
    let breaker = raw.circuit_breaker.as_ref();
    let breaker = breaker.map(|one| route_breaker(&field.key("circuit_breaker"), one));
    let service = find_service(&field.key("service"), &raw.service, services)?;
    let versions = rollouts.versions(route, Sticky::User);
    let versions = versions
        .filter(|all| all.services().first().is_some_and(|from| Arc::ptr_eq(from, &service)));
    let versions = versions.map(|mut versions| {
        if let SplitMode::Rollout { stable, canary, .. } = &mut versions.mode {
            (*stable, *canary) =
                (cap_connect_timeout(stable, timeout), cap_connect_timeout(canary, timeout));
        }
        Box::new(versions)
    });
    let service = cap_connect_timeout(&service, timeout);
    let name = format!("{route}/{}", raw.name);
    Some(Forward {
        breakers: breakers(&name, &service, versions.as_deref(), breaker),
        versions,
        host,
        response_timeout: ResponseTimeout::After(timeout),
        ..Forward::new(&service, 0)
    })
}

/// Copies a service with its connect timeout capped at the leg's timeout. Endpoint state stays
/// shared.
fn cap_connect_timeout(service: &Service, timeout: Duration) -> Arc<Service> {
    let mut service = service.clone();
    service.connect_timeout = service.connect_timeout.min(timeout);
    Arc::new(service)
}

#[cfg(test)]
#[path = "compose_tests.rs"]
mod tests;
