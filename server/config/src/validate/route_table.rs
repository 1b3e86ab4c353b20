//! Builds the edge's routing table.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{HeaderSource, ResponseCost, RouteLimit, Rule, RuleTable};
use tollgate_core::route::{Match, Routes};
use tollgate_edge::{
    Admission, Balance, BodyReader, ClientFrom, ExplicitTimeouts, Protocol, Route, RouteTable,
    Service, TrustedProxies,
};

use super::actions::{RouteContext, edge_route, find_service};
use super::always_headers::unrouted_headers;
use super::body_readers::{body_keys, body_reader};
use super::ineffective::drop_identity_edits;
use super::loops::warn_of_redirects;
use super::rollouts::rollouts;
use super::route_warnings::{proxy_networks, warn_of_edge_only_edits};
use super::upstreams::{Services, services};
use super::{Field, Inputs};
use crate::Rollout;
use crate::raw::lengths::ROUTES_MAX;
use crate::raw::{RawClientIpSource, RawConfig, RawEdgeListener, RawMember};

/// Timeouts for connecting to a cluster member and for its decision, on a fast network.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const DECIDE_TIMEOUT: Duration = Duration::from_secs(2);

/// The table of `routes`, which are valid, with what the edge does on each.
pub(super) fn validate(
    root: &Field<'_>,
    raw: &RawConfig,
    routes: &[(Match, Arc<Rule>)],
    published: Vec<Route>,
    before_auth: &[RouteLimit],
    rules: &RuleTable,
    inputs: &mut Inputs,
) -> (RouteTable, Arc<[Rollout]>) {
    let services = services(root, &raw.upstreams, &raw.listeners.edge, inputs);
    let rollouts = rollouts(root, raw, &services);
    let section = root.key("routes");
    let by_route = routes.chunk_by(|(_, one), (_, other)| Arc::ptr_eq(one, other));
    let by_id: HashMap<_, _> = by_route.map(|paths| (&*paths[0].1.id, paths)).collect();
    let mut built: HashMap<_, _> =
        published.into_iter().map(|it| (Arc::clone(&it.id), it)).collect();
    // A request can also be billed by a route that it resembles.
    let mut all_limits = routes.iter().flat_map(|(_, rule)| &rule.limits);
    let refunds = all_limits.any(|limit| limit.is_billed() && limit.hold.is_none());
    for (index, route) in raw.routes.iter().enumerate().take(ROUTES_MAX) {
        let (field, paths) = (section.index(index), by_id.get(&*route.id).copied());
        let mut paths = paths.unwrap_or_default().iter();
        let (first, errors) = (paths.next(), root.error_count());
        let context = RouteContext {
            id: &route.id,
            matches: first.map(|(matches, _)| matches),
            inherited_allow: route.inherited_allow(&raw.route_defaults),
            services: &services,
            rollouts: &rollouts,
        };
        let mut one = edge_route(&field, route, context, inputs);
        // All paths share the route, with its breakers. Each must have the parameters that it uses.
        for (matches, _) in paths.take_while(|_| root.error_count() == errors) {
            edge_route(&field, route, RouteContext { matches: Some(matches), ..context }, inputs);
        }
        if let Some((_, rule)) = first {
            drop_identity_edits(&field, route, &mut one, rule.header_policy.reserved());
            let mut sources = one.identity.iter().filter_map(|name| HeaderSource::parse(name).ok());
            one.needs_certificate =
                rule.header_policy.needs_certificate() || sources.any(|it| it.needs_certificate());
            let keys = body_keys(&field, raw, route, rule, rules);
            let body = body_reader(keys, &rule.limits, one.action.body_bytes_max());
            one.admission =
                admission(&rule.limits, body, before_auth, refunds, &raw.listeners.edge);
        }
        built.insert(Arc::clone(&one.id), one);
    }
    let has_response_edits = built.values().any(Route::edits_responses);
    tollgate_edge::mark_short_timeouts(&mut built.values_mut().collect::<Vec<_>>());
    let all = routes.iter().enumerate().map(|(index, (matches, rule))| {
        let route = built.get(&*rule.id).cloned();
        let without_action = || Route { id: Arc::clone(&rule.id), ..Route::default() };
        (matches.clone(), Route { index, ..route.unwrap_or_else(without_action) })
    });
    let all = all.collect();
    let edge = root.key("listeners");
    let edge = edge.key("edge");
    let route_table = RouteTable {
        // Unreachable routes were already reported.
        routes: Routes::new(all).unwrap_or_default(),
        proxies: proxies(&edge, &raw.listeners.edge),
        decided_by: decided_by(&edge.key("decision_service"), raw, &services, inputs),
        decision_timeouts: explicit_timeouts(root, &raw.listeners.edge.decision_service),
        services: services.into_values().collect(),
        rollouts: rollouts.edge,
        has_response_edits,
        unrouted_headers: unrouted_headers(raw, &built),
        ..RouteTable::default()
    };
    warn_of_redirects(&section, raw, &route_table);
    warn_of_edge_only_edits(&section, raw, &route_table);
    (route_table, rollouts.plans.into())
}

/// The edge's part in a route's limits, if it has one.
fn admission(
    limits: &[RouteLimit],
    body: Option<Arc<BodyReader>>,
    before_auth: &[RouteLimit],
    refunds: bool,
    edge: &RawEdgeListener,
) -> Option<Box<Admission>> {
    let costs = || limits.iter().filter_map(RouteLimit::response_cost);
    let slot_waits = limits.iter().filter(|it| it.waits_for_slots()).map(|it| it.wait);
    let admission = Admission {
        holds: limits.iter().any(|limit| limit.hold.is_some()),
        refunds,
        response: costs().next().map(|_| Arc::new(ResponseCost::selection(costs()))),
        body,
        queues: limits.iter().any(RouteLimit::books_hits),
        slot_wait: slot_waits.max().unwrap_or_default(),
        is_logged: !edge.access_log.is_empty()
            && !limits.iter().chain(before_auth).all(RouteLimit::is_plain),
    };
    (admission != Admission::default()).then(|| Box::new(admission))
}

/// The trusted proxies in front of the edge.
fn proxies(edge: &Field<'_>, raw: &RawEdgeListener) -> TrustedProxies {
    let (client_from, header) = (client_from(raw), &raw.client_address_header);
    let key = if header.is_empty() { "client_address_from" } else { "client_address_header" };
    let has_none = !trusts_proxies(raw) && !edge.key("trusted_proxies").is_reported();
    if !header.is_empty() && raw.client_address_from.is_some_and(|it| it != RawClientIpSource::Any)
    {
        let message = "`client_address_header` and `client_address_from` cannot be used together";
        edge.key(key).reject(message, "remove one of them");
    } else if ["x-forwarded-for", "forwarded"].iter().any(|it| it.eq_ignore_ascii_case(header)) {
        edge.key(key).reject(
            format!("`{header}` lists several addresses"),
            "replace it with `client_address_from: x_forwarded_for` or `client_address_from: \
             forwarded`",
        );
    } else if !header.is_empty() && client_from == ClientFrom::Any {
        edge.key(key).expected("an HTTP header name", header);
    } else if client_from != ClientFrom::Any && has_none {
        edge.key(key).requires("trusted_proxies");
    } else if header.is_empty() && raw.client_address_from.is_none() && trusts_proxies(raw) {
        refuse_unnamed_header(edge);
    }
    let trusted = proxy_networks(&edge.key("trusted_proxies"), &raw.trusted_proxies);
    TrustedProxies { trusted, client_from }
}

/// Whether any address of the edge trusts a proxy.
fn trusts_proxies(raw: &RawEdgeListener) -> bool {
    let mut own = raw.additional_addresses.iter().filter_map(|it| it.trusted_proxies.as_ref());
    !raw.trusted_proxies.is_empty() || own.any(|proxies| !proxies.is_empty())
}

/// A proxy writes one header, and passes the others on as its client sent them.
fn refuse_unnamed_header(edge: &Field<'_>) {
    if edge.key("client_address_header").is_reported() {
        return;
    }
    edge.key("client_address_from").reject_if_decoded(
        "`trusted_proxies` needs the header in which the proxies write the client's address, \
         because clients can forge any other",
        "under `listeners.edge`, add `client_address_from: x_forwarded_for` for nginx, Envoy, \
         Traefik, Caddy, most load balancers and the PROXY protocol; `client_address_from: \
         forwarded` for proxies that write `Forwarded`; or `client_address_header: NAME`",
    );
}

fn explicit_timeouts(root: &Field<'_>, upstream: &str) -> ExplicitTimeouts {
    let has = |key| root.document().is_set(&["upstreams", upstream, key]);
    ExplicitTimeouts { connect: has("connect_timeout"), response: has("timeout") }
}

/// Warns of the settings that only apply to forwarded requests.
fn warn_of_forwarding_keys(upstream: &Field<'_>, service: &Service) {
    let default = Service::new("", []);
    let keys = [
        ("slow_start", service.slow_start.is_some()),
        ("idle_timeout", service.idle_max != default.idle_max),
        ("retries", service.retries_max != default.retries_max),
        ("retry_on", service.retry_on.is_some()),
        ("circuit_breaker", service.ejection != default.ejection),
        ("outlier_detection", service.outliers.is_some()),
        ("max_requests", service.requests_max.is_some()),
    ];
    for (key, is_set) in keys {
        if is_set {
            upstream.key(key).warn(
                format!("`{key}` has no effect on calls to the nodes of `decision_service`"),
                "remove it: the edge retries these calls and avoids failing nodes by itself",
            );
        }
    }
    if matches!(service.balance, Balance::LeastRequests | Balance::Hash(_)) {
        upstream.key("load_balancing").warn(
            "this policy acts like `round_robin` on calls to the nodes of `decision_service`",
            "write `round_robin`, or remove the key to prefer the nearest nodes",
        );
    }
}

/// The service that a standalone edge calls for decisions.
fn decided_by(
    field: &Field<'_>,
    raw: &RawConfig,
    services: &Services,
    inputs: &Inputs,
) -> Option<Arc<Service>> {
    let name = &raw.listeners.edge.decision_service;
    if name.is_empty() {
        let mut members = cluster_service(raw)?;
        members.tls.clone_from(&inputs.secret_tls);
        return Some(Arc::new(members));
    }
    let service = find_service(field, name, services)?;
    warn_of_forwarding_keys(&field.section("upstreams").key(name), &service);
    let is_reported = field.section("upstreams").key(name).key("protocol").is_reported();
    if service.protocol != Protocol::Http2 && !is_reported {
        field.reject(
            "the upstream in `decision_service` must use HTTP/2, because nodes are called over \
             gRPC",
            format!("set `protocol: http2` in `upstreams.{name}`"),
        );
    }
    Some(service)
}

pub(super) fn client_from(raw: &RawEdgeListener) -> ClientFrom {
    match raw.client_address_from {
        _ if let Ok(name) = raw.client_address_header.parse() => ClientFrom::Header(name),
        None | Some(RawClientIpSource::Any) => ClientFrom::Any,
        Some(RawClientIpSource::XForwardedFor) => ClientFrom::XForwardedFor,
        Some(RawClientIpSource::Forwarded) => ClientFrom::Forwarded,
    }
}

/// The cluster members' decide listeners, if they have no certificates. Invalid addresses are reported
/// elsewhere.
fn cluster_service(raw: &RawConfig) -> Option<Service> {
    let decide = &raw.listeners.grpc;
    if raw.cluster.members.is_empty() || !decide.tls.cert.is_empty() || !decide.socket.is_empty() {
        return None;
    }
    let port = |text: &str| text.parse::<SocketAddr>().ok().map(|address| address.port());
    let endpoint = |member: &RawMember| {
        let (host, _) = member.address.rsplit_once(':')?;
        let port = port(&member.listeners.grpc).or_else(|| port(&decide.address))?;
        Some(format!("{host}:{port}").into())
    };
    let mut service = Service::new("cluster", raw.cluster.members.values().filter_map(endpoint));
    if service.endpoints.is_empty() {
        // Their decide listeners are off.
        return None;
    }
    service.protocol = Protocol::Http2;
    service.connect_timeout = CONNECT_TIMEOUT;
    service.response_timeout = DECIDE_TIMEOUT;
    Some(service)
}
