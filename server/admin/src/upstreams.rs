//! Views of the edge's upstreams: which are failing, and which a request would get.

use tollgate_admin_api::view::{ChosenView, LegView, ServerOutView, ServiceView};
use tollgate_auth::{AuthRequest, AuthVerdict};
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::State;
use tollgate_edge::{
    Action, EndpointStatus, Forward, Leg, Preview, RouteTable, Sender, Service, Sticky,
};
use tollgate_service::authorize::identity_values;

/// Services with ejected endpoints, and routes whose breaker is open.
pub(crate) fn failing(table: &RouteTable, now: Monotonic) -> Vec<ServiceView> {
    let servers = table.services.iter().filter_map(|service| {
        let servers = service.endpoint_statuses(now);
        let ejected: Vec<_> =
            servers.iter().filter(|server| !is_healthy(server)).map(ejected_view).collect();
        (!ejected.is_empty()).then(|| ServiceView {
            name: service.name.to_string(),
            servers: servers.len(),
            out: ejected,
            panic: service.is_in_panic(now),
            ..ServiceView::default()
        })
    });
    let routes = table.breakers().map(|breaker| (breaker, breaker.state(now).0));
    let routes = routes.filter(|(_, state)| *state != State::Closed);
    let routes = routes.map(|(breaker, state)| ServiceView {
        name: breaker.service().to_owned(),
        route: Some(breaker.route().to_owned()),
        breaker: Some(state.name().to_owned()),
        ..ServiceView::default()
    });
    servers.chain(routes).collect()
}

/// The service that a request would get.
pub(crate) fn selected(
    table: &RouteTable,
    request: &AuthRequest<'_>,
    verdict: &AuthVerdict<'_>,
    now: Monotonic,
) -> Option<ChosenView> {
    let allowed = verdict.outcome.as_ref().ok()?;
    let (_, route) = table.routes.iter().find(|(_, route)| Some(&route.id) == verdict.route)?;
    let Action::Forward(forward) = &route.action else { return None };
    let identity = allowed.identity();
    let sender = Sender {
        user: identity.user.as_deref(),
        client: identity.client.as_deref(),
        address: request.source,
        headers: &request.headers,
        preferred_version: allowed.preferred_version().map(|name| &**name),
    };
    let versions = forward.versions.as_ref();
    let found = versions.zip(forward.choose_version(&sender, 0, || now));
    let (service, by, rollout) = match &found {
        None => (&forward.service, "only", None),
        Some((versions, found)) => {
            let by = match versions.sticky {
                _ if found.is_first => "first",
                Sticky::Nothing => "drawn",
                _ => "weight",
            };
            (found.service, by, found.rollout.map(|(rollout, _)| rollout.name.to_string()))
        }
    };
    Some(view(service, by, rollout, forward, now))
}

/// The upstream requests of a composed route.
pub(crate) fn legs(
    table: &RouteTable,
    request: &AuthRequest<'_>,
    verdict: &AuthVerdict<'_>,
    now: Monotonic,
) -> Vec<LegView> {
    let Ok(allowed) = &verdict.outcome else { return Vec::new() };
    let mut routes = table.routes.iter();
    let found = routes.find(|(_, route)| Some(&route.id) == verdict.route);
    let Some((matches, route)) = found else { return Vec::new() };
    let Action::Compose(compose) = &route.action else { return Vec::new() };
    let identity = identity_values(route.identity.iter().cloned(), allowed.identity());
    let identity: Vec<_> = identity.map(|(name, value)| (name, value.into_boxed_str())).collect();
    let preview = Preview {
        method: request.method,
        host: request.host,
        target: request.target,
        client: request.source,
        identity: &identity,
    };
    let leg = |(leg, path): (&Leg, String)| LegView {
        name: leg.name.to_string(),
        service: view(&leg.forward.service, "only", None, &leg.forward, now),
        method: leg.method.to_string(),
        path,
        required: leg.is_required,
        at: leg.at.to_string(),
        timeout_seconds: leg.timeout.as_secs_f64(),
        changes: leg.changes(),
    };
    compose.preview(table, matches, route, &preview).into_iter().map(leg).collect()
}

fn view(
    service: &Service,
    by: &str,
    rollout: Option<String>,
    forward: &Forward,
    now: Monotonic,
) -> ChosenView {
    let servers = service.endpoint_statuses(now);
    ChosenView {
        service: service.name.to_string(),
        by: by.to_owned(),
        rollout,
        servers: servers.len(),
        servers_well: servers.iter().filter(|server| is_healthy(server)).count(),
        breaker: forward.breaker_for(service).map(|one| one.state(now).0.name().to_owned()),
    }
}

fn is_healthy(server: &EndpointStatus) -> bool {
    !server.is_down && server.breaker == State::Closed
}

fn ejected_view(server: &EndpointStatus) -> ServerOutView {
    let state = if server.is_down { "down" } else { server.breaker.name() };
    ServerOutView {
        endpoint: server.address.to_string(),
        state: state.to_owned(),
        openings: server.openings,
    }
}
