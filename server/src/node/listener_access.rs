//! Who may use each listener: its allowlist, its TLS, and whether it serves anonymous callers.
//!
//! Connections share this state with reloads, so a change also reaches those that are open.

use std::sync::Arc;

use anyhow::Context as _;
use ipnet::IpNet;
use tollgate_config::{Config, Listeners};
use tollgate_core::time::Clock;
use tollgate_edge_host::LISTENER_NAMES;
use tollgate_listen::allow_from::AllowFrom;
use tollgate_listen::budget::MemoryBudget;
use tollgate_listen::tls::{CertReloader, ManagedCert, Protocol, Tls, TlsAcceptor};
use tollgate_registry::access::AnonymousSwitch;
use tollgate_runtime::cores::Acceptor;
use tollgate_runtime::stream::Peer;

/// The access rules of all listeners. Clones share them.
#[derive(Clone)]
pub(super) struct ListenerAccess {
    pub(super) decide: AddressAccess,
    pub(super) decide_anonymous: AnonymousSwitch,
    pub(super) http: AddressAccess,
    pub(super) http_anonymous: AnonymousSwitch,
    pub(super) admin: AddressAccess,
    /// One for each address.
    pub(super) edge: Vec<AddressAccess>,
}

/// Who may connect to one address.
#[derive(Clone)]
pub(super) struct AddressAccess {
    pub(super) tls: TlsAcceptor,
    pub(super) allow_from: AllowFrom,
    /// With the PROXY protocol, the proxies. The edge checks their clients against `allow_from`.
    proxies: Option<AllowFrom>,
}

impl ListenerAccess {
    /// Loads the certificates, and also returns the tasks that reload them.
    pub(super) fn new(
        config: &Config,
        managed: &ManagedCert,
        budget: MemoryBudget,
        clock: &Arc<dyn Clock>,
    ) -> anyhow::Result<(Self, Vec<CertReloader>)> {
        let mut renewals = Vec::new();
        let mut address = |name, allow_from: &[IpNet], tls: &Option<Tls>, protocol| {
            let mut acceptor = TlsAcceptor::plaintext();
            if let Some(tls) = tls {
                let managed = tls.managed.as_ref().map(|_| managed.clone());
                let tls = Tls { managed, ..tls.clone() };
                let loaded = TlsAcceptor::tls(name, &tls, protocol, budget, Arc::clone(clock));
                let key = if name == "decide" { "grpc" } else { name };
                let (loaded, renewal) = loaded.with_context(|| format!("listeners.{key}.tls"))?;
                acceptor = loaded;
                renewals.push(renewal);
            }
            let allow_from = AllowFrom::new(name, allow_from);
            anyhow::Ok(AddressAccess { tls: acceptor, allow_from, proxies: None })
        };
        let at = &config.listeners;
        let mut access = Self {
            decide: address("decide", &at.decide_allow_from, &at.decide_tls, Protocol::H2)?,
            decide_anonymous: AnonymousSwitch::default(),
            http: address("http", &at.http_allow_from, &at.http_tls, Protocol::Http1)?,
            http_anonymous: AnonymousSwitch::default(),
            admin: address("admin", &at.admin_allow_from, &at.admin_tls, Protocol::Either)?,
            edge: Vec::new(),
        };
        for (name, (_, edge)) in LISTENER_NAMES.into_iter().zip(at.edges()) {
            let own = address(name, &edge.allow_from, &edge.tls, Protocol::Either)?;
            let proxies = edge.proxy_protocol.as_ref().map(|it| AllowFrom::proxies(name, it));
            access.edge.push(AddressAccess { proxies, ..own });
        }
        access.set_anonymous(at);
        Ok((access, renewals))
    }

    /// Opens or closes the gRPC and HTTP listeners to callers without credentials.
    pub(super) fn set_anonymous(&self, listeners: &Listeners) {
        self.decide_anonymous.set(listeners.decide_anonymous);
        self.http_anonymous.set(listeners.http_anonymous);
    }
}

impl AddressAccess {
    /// Whether `peer` may open a connection.
    pub(super) fn allows(&self, peer: Peer) -> bool {
        self.proxies.as_ref().unwrap_or(&self.allow_from).allows(peer)
    }

    /// Applies a reload's settings, and ends the connections of `acceptor` that they refuse.
    pub(super) fn apply(&self, acceptor: &Acceptor, allow_from: &[IpNet], tls: Option<&Tls>) {
        if let Some(tls) = tls {
            self.tls.reconfigure(tls);
        }
        if self.allow_from.replace(allow_from) {
            // A connection has the proxy's address until its PROXY header arrives.
            let is_proxy = |peer| self.proxies.as_ref().is_some_and(|it| it.contains(peer));
            acceptor.cut_unless(|peer| is_proxy(peer) || self.allow_from.allows(peer));
        }
    }
}
