//! The listeners' accept loops, allow lists and connection counts.

use std::sync::Arc;

use futures_util::future::try_join_all;
use tollgate_admin::{Api, SocketServer};
use tollgate_config::Listeners;
use tollgate_runtime::cores::{Acceptor, Cores};
use tollgate_runtime::drain::DrainSignal;
use tollgate_runtime::stream::Listener;
use tollgate_service::decision_api::DecisionApi;
use tollgate_telemetry::metrics;

use super::listener_access::ListenerAccess;
use super::listeners::{AdminCores, CallerCores};
use super::telemetry;

/// The acceptors of all listeners.
#[derive(Clone)]
pub(super) struct Acceptors {
    access: ListenerAccess,
    decide: Option<Arc<Acceptor>>,
    http: Option<Arc<Acceptor>>,
    admin: Arc<Acceptor>,
    /// One for each address.
    edge: Vec<Arc<Acceptor>>,
    socket: Option<tollgate_admin::SocketConnections>,
    page: Option<Arc<Acceptor>>,
    api: Arc<Api>,
    decision_api: DecisionApi,
}

impl Acceptors {
    pub(super) fn new(
        callers: &CallerCores,
        operators: &AdminCores,
        page: Option<Arc<Acceptor>>,
        api: Arc<Api>,
        decision_api: DecisionApi,
        access: ListenerAccess,
    ) -> Self {
        Self {
            access,
            page,
            decide: callers.decide.as_ref().map(Cores::acceptor),
            http: callers.http.as_ref().map(Cores::acceptor),
            admin: operators.admin.acceptor(),
            edge: callers.edge.as_ref().map_or_else(Vec::new, |it| it.acceptors().to_vec()),
            socket: operators.socket.as_ref().map(SocketServer::connections),
            api,
            decision_api,
        }
    }

    /// Applies the access rules of reloaded `listeners`. The reload has checked that they have
    /// every address that is bound.
    pub(super) fn apply_access(&self, listeners: &Listeners) {
        let access = &self.access;
        if let Some(acceptor) = &self.decide {
            let tls = listeners.decide_tls.as_ref();
            access.decide.apply(acceptor, &listeners.decide_allow_from, tls);
        }
        if let Some(acceptor) = &self.http {
            access.http.apply(acceptor, &listeners.http_allow_from, listeners.http_tls.as_ref());
        }
        access.admin.apply(&self.admin, &listeners.admin_allow_from, listeners.admin_tls.as_ref());
        for ((own, acceptor), (_, edge)) in
            access.edge.iter().zip(&self.edge).zip(listeners.edges())
        {
            own.apply(acceptor, &edge.allow_from, edge.tls.as_ref());
        }
        access.set_anonymous(listeners);
    }

    /// Open connections on the decide, http and edge listeners.
    pub(super) fn caller_connections(&self) -> usize {
        let all = self.decide.iter().chain(&self.http).chain(&self.edge);
        all.map(|acceptor| acceptor.connections()).sum()
    }

    /// Accepts connections of callers until the drain, on each listener that there is.
    pub(super) async fn accept(
        &self,
        decide: Option<Listener>,
        http: Option<Listener>,
        edge: Vec<Listener>,
        draining: DrainSignal,
    ) -> anyhow::Result<()> {
        let acceptors = self.decide.iter().chain(&self.http).chain(&self.edge);
        let ListenerAccess { decide: decide_allow, http: http_allow, edge: edge_allow, .. } =
            &self.access;
        let decide = decide.map(|listener| (listener, decide_allow));
        let http = http.map(|listener| (listener, http_allow));
        let listeners = decide.into_iter().chain(http).chain(edge.into_iter().zip(edge_allow));
        let accept = acceptors.zip(listeners).map(|(acceptor, (listener, allowed))| {
            acceptor.accept_from(listener, draining.clone(), move |peer| allowed.allows(peer))
        });
        try_join_all(accept).await?;
        Ok(())
    }

    /// Accepts connections of operators, likewise.
    pub(super) async fn accept_operators(
        &self,
        listener: Listener,
        draining: DrainSignal,
    ) -> std::io::Result<()> {
        let allowed = &self.access.admin;
        self.admin.accept_from(listener, draining, |peer| allowed.allows(peer)).await
    }

    /// Updates the connection gauges and drops expired idempotency entries.
    pub(super) fn measure(&self) {
        self.decision_api.tick();
        let socket = self.socket.as_ref().map_or(0, tollgate_admin::SocketConnections::count);
        let page = self.page.as_ref().map(|page| (telemetry::LISTENER, page.connections()));
        let open = [("admin", self.admin.connections()), ("admin_socket", socket)];
        let decide = self.decide.iter().map(|acceptor| ("decide", acceptor));
        let http = self.http.iter().map(|acceptor| ("http", acceptor));
        let callers = decide
            .chain(http)
            .chain(tollgate_edge_host::LISTENER_NAMES.into_iter().zip(&self.edge));
        let callers = callers.map(|(listener, acceptor)| (listener, acceptor.connections()));
        for (listener, connections) in open.into_iter().chain(callers).chain(page) {
            metrics::set_connections(listener, connections);
            self.api.listeners().set_connections(listener, connections);
        }
    }
}
