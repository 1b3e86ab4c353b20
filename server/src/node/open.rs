//! What is open: who gives connections to the listeners, whose they take, and how many there are.

use std::sync::Arc;

use futures_util::future::try_join_all;
use tollgate_admin::{Api, Served};
use tollgate_config::Config;
use tollgate_listen::allow_from::AllowFrom;
use tollgate_runtime::cores::{Acceptor, Cores};
use tollgate_runtime::drain::Draining;
use tollgate_runtime::stream::Listener;
use tollgate_service::native::Native;
use tollgate_telemetry::metrics;

use super::listeners::{Callers, Operators};
use super::telemetry;

/// Whose connections each listener takes.
#[derive(Clone)]
pub(super) struct Allowed {
    decide: AllowFrom,
    http: AllowFrom,
    admin: AllowFrom,
    /// One for each address. Where proxies say whom connections come from, it is the proxies; the edge judges their
    /// clients.
    edge: Vec<AllowFrom>,
}

impl Allowed {
    pub(super) fn of(config: &Config) -> Self {
        let at = &config.listeners;
        let edge =
            tollgate_proxy::NAMES.into_iter().zip(at.edges()).map(|(name, (_, entrance))| {
                match &entrance.proxied {
                    Some(proxies) => AllowFrom::proxies(name, proxies),
                    None => AllowFrom::new(name, &entrance.allow_from),
                }
            });
        Self {
            decide: AllowFrom::new("decide", &at.decide_allow_from),
            http: AllowFrom::new("http", &at.http_allow_from),
            admin: AllowFrom::new("admin", &at.admin_allow_from),
            edge: edge.collect(),
        }
    }
}

/// What gives connections to the listeners, and knows how many there are.
#[derive(Clone)]
pub(super) struct Open {
    allowed: Allowed,
    decide: Option<Arc<Acceptor>>,
    http: Option<Arc<Acceptor>>,
    admin: Arc<Acceptor>,
    /// One for each address.
    edge: Vec<Arc<Acceptor>>,
    socket: Option<tollgate_admin::SocketConnections>,
    page: Option<Arc<Acceptor>>,
    api: Arc<Api>,
    native: Native,
}

impl Open {
    pub(super) fn of(
        callers: &Callers,
        operators: &Operators,
        page: Option<Arc<Acceptor>>,
        api: Arc<Api>,
        native: Native,
        allowed: Allowed,
    ) -> Self {
        Self {
            allowed,
            page,
            decide: callers.decide.as_ref().map(Cores::acceptor),
            http: callers.http.as_ref().map(Cores::acceptor),
            admin: operators.admin.acceptor(),
            edge: callers.edge.as_ref().map_or_else(Vec::new, |it| it.acceptors().to_vec()),
            socket: operators.socket.as_ref().map(Served::connections),
            api,
            native,
        }
    }

    /// Connections of those who ask for decisions.
    pub(super) fn callers(&self) -> usize {
        let all = self.decide.iter().chain(&self.http).chain(&self.edge);
        all.map(|acceptor| acceptor.connections()).sum()
    }

    /// Accepts connections of callers until the drain, on each listener that there is.
    pub(super) async fn accept(
        &self,
        decide: Option<Listener>,
        http: Option<Listener>,
        edge: Vec<Listener>,
        draining: Draining,
    ) -> anyhow::Result<()> {
        let acceptors = self.decide.iter().chain(&self.http).chain(&self.edge);
        let Allowed { decide: of_decide, http: of_http, edge: of_edge, .. } = &self.allowed;
        let decide = decide.map(|listener| (listener, of_decide));
        let http = http.map(|listener| (listener, of_http));
        let listeners = decide.into_iter().chain(http).chain(edge.into_iter().zip(of_edge));
        let accept = acceptors.zip(listeners).map(|(acceptor, (listener, allowed))| {
            acceptor.accept_from(listener, draining.clone(), move |peer| allowed.has(peer))
        });
        try_join_all(accept).await?;
        Ok(())
    }

    /// Accepts connections of operators, likewise.
    pub(super) async fn accept_operators(
        &self,
        listener: Listener,
        draining: Draining,
    ) -> std::io::Result<()> {
        let allowed = &self.allowed.admin;
        self.admin.accept_from(listener, draining, |peer| allowed.has(peer)).await
    }

    /// Brings the counts of open connections up to date, and forgets answers that have ended.
    pub(super) fn measure(&self) {
        self.native.tick();
        let socket = self.socket.as_ref().map_or(0, tollgate_admin::SocketConnections::count);
        let page = self.page.as_ref().map(|page| (telemetry::LISTENER, page.connections()));
        let open = [("admin", self.admin.connections()), ("admin_socket", socket)];
        let decide = self.decide.iter().map(|acceptor| ("decide", acceptor));
        let http = self.http.iter().map(|acceptor| ("http", acceptor));
        let callers = decide.chain(http).chain(tollgate_proxy::NAMES.into_iter().zip(&self.edge));
        let callers = callers.map(|(listener, acceptor)| (listener, acceptor.connections()));
        for (listener, connections) in open.into_iter().chain(callers).chain(page) {
            metrics::set_connections(listener, connections);
            self.api.listening().set_connections(listener, connections);
        }
    }
}
