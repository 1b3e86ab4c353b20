//! The section `upstreams`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use rustls::pki_types::ServerName;
use tollgate_edge::{
    Balance, HealthCheck, HealthCheckKind, Protocol, RetryOn, Service, StatusMatch, UpstreamTls,
};
use tollgate_listen::tls::{ClientTls, KeyPairFiles};

use super::actions::{editable_header, host_header};
use super::authorization::check_name;
use super::endpoints::Endpoints;
use super::node_links::{self, Credentials};
use super::traffic::{breaker_config, outlier_detection, status_set};
use super::{Field, Inputs, is_header_name, sticky_cookie};
use crate::Component;
use crate::quantity::Timeout;
use crate::raw::lengths::{HEALTH_HEADERS_MAX, HEALTH_STATUSES_MAX, UPSTREAMS_MAX};
use crate::raw::{
    Ranged, RawBalance, RawEdgeListener, RawHealthCheck, RawHealthCheckKind, RawProtocol,
    RawUpstream, RawUpstreamTls,
};

/// How long past the response timeout a probe's result is awaited.
const PROBE_GRACE: Duration = Duration::from_secs(1);

/// The entry of `retry_on` that allows retries of every method, as in nginx.
const NON_IDEMPOTENT: &str = "non_idempotent";

/// Services by their names.
pub(super) type Services = BTreeMap<String, Arc<Service>>;

pub(super) fn services(
    root: &Field<'_>,
    raw: &BTreeMap<String, RawUpstream>,
    edge: &RawEdgeListener,
    inputs: &mut Inputs,
) -> Services {
    let section = root.key("upstreams");
    if !section.check_len(raw.len(), UPSTREAMS_MAX) {
        return Services::new();
    }
    let service = |(name, upstream): (&String, &RawUpstream)| {
        let field = section.key(name);
        check_name(&field, name);
        let list = field.key("endpoints");
        let tls = upstream.tls.as_ref();
        let endpoints = Endpoints::new(&list, &upstream.endpoints, tls, Component::Edge, inputs);
        let mut service = build_service(&field, name, upstream, &endpoints, inputs);
        if *name == edge.decision_service && endpoints.tls.is_none() {
            let secret_tls = inputs.secret_tls.as_ref();
            let credentials =
                Credentials { secret_tls, has_token: !edge.decision_token.is_empty() };
            let tls_key = format!("upstreams.{name}.tls");
            service.tls = node_links::default_tls(&list, &endpoints, &credentials, &tls_key);
        }
        (name.clone(), Arc::new(service))
    };
    raw.iter().map(service).collect()
}

fn build_service(
    field: &Field<'_>,
    name: &str,
    raw: &RawUpstream,
    endpoints: &Endpoints,
    inputs: &mut Inputs,
) -> Service {
    let mut service = Service::new(name, endpoints.addresses.clone());
    service.protocol = match raw.protocol {
        RawProtocol::Http1 => Protocol::Http1,
        RawProtocol::Http2 => Protocol::Http2,
    };
    if let Some(tls) = &endpoints.tls {
        service.tls = upstream_tls(&field.key("tls"), tls, service.protocol, inputs);
    }
    service.balance = balance(field, raw);
    service.host = host_header(&field.key("host"), &raw.host);
    service.sticky_cookie = raw.sticky_cookie.as_ref().map(|cookie| {
        let default = format!("tollgate_endpoint_{name}");
        sticky_cookie::validate(&field.key("sticky_cookie"), cookie, &default)
    });
    let slow_start = field.key("slow_start").duration(raw.slow_start);
    service.slow_start = (!slow_start.is_zero()).then_some(slow_start);
    service.retry_on = raw.retry_on.as_ref().map(|all| retry_on(&field.key("retry_on"), all, raw));
    let is_http1 = raw.protocol == RawProtocol::Http1 && !field.key("protocol").is_reported();
    service.check = raw
        .health_check
        .as_ref()
        .and_then(|health| health_check(&field.key("health_check"), health, is_http1, inputs));
    service.connect_timeout = field.key("connect_timeout").duration(raw.connect_timeout);
    service.response_timeout = field.key("timeout").duration(raw.timeout);
    let try_max = field.key("per_try_timeout").duration(raw.per_try_timeout);
    service.attempt_timeout = (!try_max.is_zero()).then_some(try_max);
    service.idle_max = field.key("idle_timeout").duration(raw.idle_timeout);
    let max_age = Ranged::from(raw.max_connection_age);
    if let Timeout::After(age) = max_age.value {
        let age = field.key("max_connection_age").duration(max_age.with(age));
        service.connection_age_max = (!age.is_zero()).then_some(age);
    }
    service.forwards_interim = raw.interim_responses;
    let retries = field.key("retries").integer(raw.retries);
    service.retries_max = u32::try_from(retries).unwrap_or(u32::MAX);
    if let Some(breaker) = &raw.circuit_breaker {
        // Longer than the endpoint's timeout, or a hanging probe would be counted before it
        // ends.
        let lease = service.connect_timeout + service.response_timeout + PROBE_GRACE;
        service.ejection = breaker_config(&field.key("circuit_breaker"), breaker, lease);
    }
    let outliers = raw.outlier_detection.as_ref();
    service.outliers =
        outliers.map(|outliers| outlier_detection(&field.key("outlier_detection"), outliers));
    let max = field.key("max_requests").integer(raw.max_requests);
    service.requests_max = u32::try_from(max).ok().filter(|max| *max > 0);
    service
}

fn retry_on(field: &Field<'_>, conditions: &[String], raw: &RawUpstream) -> RetryOn {
    let mut statuses = status_set(field, conditions, Some(NON_IDEMPOTENT));
    if conditions == [NON_IDEMPOTENT] {
        statuses = status_set(field, &["502", "503", "504"].map(str::to_owned), None);
    }
    if raw.retries.unchecked == 0 {
        field.warn("`retry_on` has no effect with `retries: 0`", "raise `retries`");
    } else if statuses.has_grpc_codes() && raw.protocol == RawProtocol::Http1 {
        field.warn("gRPC codes in `retry_on` apply only to gRPC-Web here", "set `protocol: http2`");
    }
    RetryOn { statuses, is_any_method: conditions.iter().any(|it| it == NON_IDEMPOTENT) }
}

fn balance(field: &Field<'_>, raw: &RawUpstream) -> Balance {
    let is_by_key =
        raw.load_balancing == RawBalance::Hash || field.key("load_balancing").is_reported();
    if !raw.hash_by.is_empty() && !is_by_key {
        field.key("hash_by").error("`hash_by` requires `load_balancing: hash`");
    } else if !raw.hash_by.is_empty() && !is_header_name(&raw.hash_by) {
        field.key("hash_by").expected("a header name such as `x-user-id`", &raw.hash_by);
    }
    match raw.load_balancing {
        RawBalance::PeakEwma => Balance::Fastest,
        RawBalance::LeastRequests => Balance::LeastRequests,
        RawBalance::RoundRobin => Balance::RoundRobin,
        RawBalance::Hash => Balance::Hash(raw.hash_by.parse().ok()),
    }
}

fn expected_statuses(field: &Field<'_>, raw: &RawHealthCheck) -> Box<[StatusMatch]> {
    let listed = &raw.expected_statuses;
    let is_default = *listed == RawHealthCheck::default().expected_statuses;
    if raw.r#type != RawHealthCheckKind::Http && !is_default {
        let help = "remove `expected_statuses`, or set `type: http`";
        field.reject("only an HTTP health check compares statuses", help);
    } else if listed.is_empty() {
        let help = "list at least one status, such as `[200]`";
        field.reject_if_decoded("`expected_statuses` is empty, so every check would fail", help);
    }
    field.check_len(listed.len(), HEALTH_STATUSES_MAX);
    let form = "a status from 200 to 599, or a class such as `2xx`";
    field.parse_items(listed, form, StatusMatch::parse).into()
}

/// `None` if a header has no value, without which every check might fail.
fn health_check(
    field: &Field<'_>,
    raw: &RawHealthCheck,
    is_http1: bool,
    inputs: &mut Inputs,
) -> Option<HealthCheck> {
    let is_path = raw.path.starts_with('/') && raw.path.parse::<PathAndQuery>().is_ok();
    if raw.r#type == RawHealthCheckKind::Http && !is_path {
        field.key("path").expected("a path such as `/healthz`", &raw.path);
    }
    if raw.r#type == RawHealthCheckKind::Grpc && is_http1 {
        field.key("type").error("a gRPC health check requires `protocol: http2` on its upstream");
    }
    let section = field.key("headers");
    if raw.r#type == RawHealthCheckKind::Tcp && !raw.headers.is_empty() {
        section.error_with_help(
            "a TCP health check cannot send headers",
            Some("remove `headers`, or set `type: http`"),
        );
    }
    if raw.r#type == RawHealthCheckKind::Tcp && !raw.host.is_empty() {
        let help = "remove `host`, or set `type: http`";
        field.key("host").reject("a TCP health check sends no `Host` header", help);
    }
    let mut headers = http::HeaderMap::new();
    let fits = section.check_len(raw.headers.len(), HEALTH_HEADERS_MAX);
    let mut is_complete = true;
    for (name, text) in raw.headers.iter().filter(|_| fits) {
        let at = section.key(name);
        match editable_header(&at, name).zip(inputs.header_value(&at, text)) {
            Some((name, value)) => drop(headers.append(name, value)),
            None => is_complete = false,
        }
    }
    let statuses = expected_statuses(&field.key("expected_statuses"), raw);
    let check = HealthCheck {
        host: host_header(&field.key("host"), &raw.host),
        headers,
        kind: match raw.r#type {
            RawHealthCheckKind::Http => HealthCheckKind::Http(raw.path.as_str().into(), statuses),
            RawHealthCheckKind::Tcp => HealthCheckKind::Tcp,
            RawHealthCheckKind::Grpc => HealthCheckKind::Grpc,
        },
        interval: field.key("interval").duration(raw.interval),
        timeout: field.key("timeout").duration(raw.timeout),
    };
    is_complete.then_some(check)
}

pub(super) fn upstream_tls(
    field: &Field<'_>,
    raw: &RawUpstreamTls,
    protocol: Protocol,
    inputs: &mut Inputs,
) -> Option<UpstreamTls> {
    if raw.cert.is_empty() != raw.key.is_empty() {
        let (key, other) = if raw.cert.is_empty() { ("key", "cert") } else { ("cert", "key") };
        if !field.key(other).is_reported() {
            field.key(key).error(format!("`{key}` requires `{other}`"));
        }
        return None;
    }
    let file = |text: &str| (!text.is_empty()).then(|| inputs.base_dir.join(text));
    let (cert, key) = (file(&raw.cert), file(&raw.key));
    let identity = cert.zip(key).map(|(cert, key)| KeyPairFiles { cert, key });
    let files = field.client_tls(ClientTls { identity, roots: file(&raw.ca) });
    inputs.key_files.extend(files.files().cloned());
    let fingerprint = files.fingerprint();
    let mut config = Arc::unwrap_or_clone(field.check(files.load_with(&mut inputs.system_cas))?);
    let alpn: &[u8] = if protocol == Protocol::Http2 { b"h2" } else { b"http/1.1" };
    config.alpn_protocols = vec![alpn.to_vec()];
    let name = match &*raw.server_name {
        "" => None,
        text => {
            let name = ServerName::try_from(text.to_owned());
            if name.is_err() {
                field.key("server_name").expected("a DNS name", text);
            }
            name.ok()
        }
    };
    Some(UpstreamTls { config: Arc::new(config), name, fingerprint })
}
