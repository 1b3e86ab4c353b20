//! The node's listeners: their addresses, connections and certificates.

use std::sync::OnceLock;

use parking_lot::Mutex;
use tollgate_admin_api::view::{AcmeView, ListenerView, TlsView};
use tollgate_core::time::{NANOS_PER_SECOND, Wall};
use tollgate_listen::tls::{AcmeStatus, CertSnapshot, CertStatus};
use tollgate_telemetry::time_format;

/// The listeners and their open connections, as their tasks report them.
#[derive(Debug, Default)]
pub struct ListenerRegistry {
    all: Mutex<Vec<ListenerInfo>>,
    peer: OnceLock<CertStatus>,
}

/// The reported state of a listener.
#[derive(Debug)]
pub struct ListenerInfo {
    /// The listener's name.
    pub name: &'static str,
    /// The bound address.
    pub address: String,
    /// The most connections that may be open.
    pub connections_max: usize,
    /// The certificate's status, if the listener uses TLS.
    pub tls: Option<CertStatus>,
    /// The number of open connections.
    pub connections: usize,
}

impl ListenerRegistry {
    /// Registers a bound listener.
    pub fn add(&self, listener: ListenerInfo) {
        self.all.lock().push(listener);
    }

    /// Registers the certificate of `cluster.tls`.
    pub fn set_peer_certificate(&self, status: CertStatus) {
        self.peer.get_or_init(|| status);
    }

    pub(super) fn peer_certificate(&self, now: Wall) -> Option<TlsView> {
        self.peer.get().map(|status| certificate(status.snapshot(), None, now))
    }

    /// Sets a listener's connection count.
    pub fn set_connections(&self, name: &str, connections: usize) {
        let mut all = self.all.lock();
        all.iter_mut().filter(|one| one.name == name).for_each(|one| one.connections = connections);
    }

    /// A listener's address, and whether it speaks TLS.
    pub(crate) fn address_of(&self, name: &str) -> Option<(String, bool)> {
        let all = self.all.lock();
        all.iter().find(|one| one.name == name).map(|one| (one.address.clone(), one.tls.is_some()))
    }

    pub(super) fn views(&self, now: Wall) -> Vec<ListenerView> {
        let view = |listener: &ListenerInfo| ListenerView {
            name: listener.name.to_owned(),
            address: listener.address.clone(),
            connections: listener.connections,
            connections_max: Some(listener.connections_max),
            tls: listener
                .tls
                .as_ref()
                .map(|tls| certificate(tls.snapshot(), tls.acme().as_deref(), now)),
        };
        self.all.lock().iter().map(view).collect()
    }
}

fn certificate(files: CertSnapshot, acme: Option<&AcmeStatus>, now: Wall) -> TlsView {
    let wall = |seconds: u64| Wall::from_nanos(seconds.saturating_mul(NANOS_PER_SECOND));
    let text = |seconds| time_format::rfc3339(wall(seconds));
    // An expiry before 1970 reads as 1970.
    let expiry = files.not_after.map(|time| u64::try_from(time).unwrap_or_default());
    let expiry = expiry.into_iter().chain(acme.and_then(|acme| acme.not_after)).min();
    TlsView {
        not_after: expiry.map(text).unwrap_or_default(),
        is_expired: expiry.is_some_and(|expiry| wall(expiry) <= now),
        refused: files.refused,
        acme: acme.map(|acme| AcmeView {
            hosts: acme.hosts.clone(),
            missing_hosts: acme.missing.clone(),
            renew_at: acme.renew_at.map(text),
            error: acme.error.clone(),
            retry_at: acme.retry_at.map(text),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_expires_at_not_after() {
        let view = |seconds| {
            let certificate = CertSnapshot { not_after: Some(86_400), refused: None };
            super::certificate(certificate, None, Wall::from_nanos(seconds * NANOS_PER_SECOND))
        };
        assert_eq!(view(1).not_after, "1970-01-02T00:00:00Z");
        assert_eq!((view(86_399).is_expired, view(86_400).is_expired), (false, true));
    }
}
