//! Where routes lead to: the table by which the edge forwards.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::Rule;
use tollgate_core::path::Tolerated;
use tollgate_core::route::{Match, Routes};
use tollgate_edge::{ClientFrom, Protocol, Proxies, Route, Service, Table};

use super::Validator;
use super::upstreams::Services;
use crate::Rollout;
use crate::document::Trail;
use crate::raw::{ROUTES_MAX, RawClientFrom, RawConfig, RawEdgeListener, RawMember};

/// How long a member of the cluster may take to take a connection, and to decide.
const CONNECT_MAX: Duration = Duration::from_millis(500);
const DECIDE_MAX: Duration = Duration::from_secs(2);

impl Validator<'_> {
    /// The table of `routes`, which are valid, with what the edge does on each.
    pub(super) fn table(
        &mut self,
        raw: &RawConfig,
        routes: &[(Match, Arc<Rule>)],
        tolerated: Tolerated,
        base_dir: &Path,
    ) -> (Table, Arc<[Rollout]>) {
        let services = self.services(&raw.upstreams, base_dir);
        let rollouts = self.rollouts(raw, &services);
        let section = Trail::Root.key("routes");
        let known: HashMap<_, _> = routes.iter().map(|(one, rule)| (&*rule.id, one)).collect();
        let mut made = HashMap::new();
        for (index, route) in raw.routes.iter().enumerate().take(ROUTES_MAX) {
            let matches = known.get(&*route.id).copied();

            let route = self.route(&section.index(index), route, matches, &services, &rollouts);
            made.insert(Arc::clone(&route.id), route);
        }
        let all = routes.iter().map(|(matches, rule)| {
            let route = made.remove(&*rule.id);
            let only_judged = || Route { id: Arc::clone(&rule.id), ..Route::default() };
            (matches.clone(), route.unwrap_or_else(only_judged))
        });
        let all = all.collect();
        let edge = Trail::Root.key("listeners");
        let edge = edge.key("edge");
        let table = Table {
            // A route that is never met has been told already.
            routes: Routes::new(all).unwrap_or_default(),
            tolerated,
            proxies: self.proxies(&edge, &raw.listeners.edge),
            decided_by: self.decided_by(&edge.key("decided_by"), raw, &services),
            services: services.into_values().collect(),
            rollouts: rollouts.edge,
        };
        (table, rollouts.plans.into())
    }

    /// The proxies before the edge.
    fn proxies(&mut self, edge: &Trail<'_>, raw: &RawEdgeListener) -> Proxies {
        let client_from = client_from(raw.client_address_from);
        let has_none =
            raw.trusted_proxies.is_empty() && !self.document.is_told(&edge.key("trusted_proxies"));
        if client_from != ClientFrom::Any && has_none {
            let message = "goes with `trusted_proxies`, which is not set";
            self.issues.push(self.document.issue(&edge.key("client_address_from"), message));
        }
        let trusted = self.networks(&edge.key("trusted_proxies"), &raw.trusted_proxies);
        Proxies { trusted, client_from }
    }

    /// Whom an edge asks that does not decide itself.
    fn decided_by(
        &mut self,
        trail: &Trail<'_>,
        raw: &RawConfig,
        services: &Services,
    ) -> Option<Arc<Service>> {
        let name = &raw.listeners.edge.decided_by;
        if name.is_empty() {
            return members(raw).map(Arc::new);
        }
        let service = self.service_of(trail, name, services)?;
        let is_told =
            self.document.is_told(&Trail::Root.key("upstreams").key(name).key("protocol"));
        if service.protocol != Protocol::Http2 && !is_told {
            let message = format!("nodes speak gRPC: set upstreams.{name}.protocol to `http2`");
            self.issues.push(self.document.issue(trail, message));
        }
        Some(service)
    }
}

pub(super) const fn client_from(raw: RawClientFrom) -> ClientFrom {
    match raw {
        RawClientFrom::Any => ClientFrom::Any,
        RawClientFrom::XForwardedFor => ClientFrom::XForwardedFor,
        RawClientFrom::Forwarded => ClientFrom::Forwarded,
    }
}

/// The decide listeners of the cluster's members, where they speak in the clear: what is wrong with their addresses
/// is told elsewhere.
fn members(raw: &RawConfig) -> Option<Service> {
    let decide = &raw.listeners.decide;
    if raw.cluster.members.is_empty() || !decide.tls.cert.is_empty() || !decide.socket.is_empty() {
        return None;
    }
    let port = |text: &str| text.parse::<SocketAddr>().ok().map(|address| address.port());
    let endpoint = |member: &RawMember| {
        let (host, _) = member.address.rsplit_once(':')?;
        let port = port(&member.listeners.decide).or_else(|| port(&decide.address))?;
        Some(format!("{host}:{port}").into())
    };
    let mut service = Service::new("cluster", raw.cluster.members.values().filter_map(endpoint));
    if service.endpoints.is_empty() {
        // Their decide listeners are off.
        return None;
    }
    service.protocol = Protocol::Http2;
    service.connect_max = CONNECT_MAX;
    service.answer_max = DECIDE_MAX;
    Some(service)
}
