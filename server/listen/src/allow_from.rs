//! Whose connections a listener takes: everybody's, or those of some networks.

use std::sync::Arc;

use ::metrics::Counter;
use ipnet::IpNet;
use tollgate_auth::is_in;
use tollgate_runtime::seldom::Seldom;
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::metrics;

/// The networks of one listener.
#[derive(Clone, Debug)]
pub struct AllowFrom(Option<Arc<Networks>>);

#[derive(Debug)]
struct Networks {
    listener: &'static str,
    /// The key that names them.
    key: &'static str,
    networks: Box<[IpNet]>,
    refused: Counter,
    logged: Seldom,
}

impl AllowFrom {
    /// Those that `listener` is configured with; none: all there are.
    pub fn new(listener: &'static str, networks: &[IpNet]) -> Self {
        Self::by("allow_from", listener, networks)
    }

    /// The proxies that `listener` trusts to report the addresses of clients.
    pub fn proxies(listener: &'static str, networks: &[IpNet]) -> Self {
        Self::by("trusted_proxies", listener, networks)
    }

    fn by(key: &'static str, listener: &'static str, networks: &[IpNet]) -> Self {
        Self((!networks.is_empty()).then(|| {
            let (refused, logged) = (metrics::refused_peers(listener), Seldom::default());
            Arc::new(Networks { listener, key, networks: networks.into(), refused, logged })
        }))
    }

    /// Whether a connection of `peer` is taken; one that is not is counted. Files say who reaches a Unix socket.
    pub fn has(&self, peer: Peer) -> bool {
        let (Some(it), Peer::Address(address)) = (&self.0, peer) else { return true };
        if it.networks.iter().any(|network| is_in(network, address.ip())) {
            return true;
        }
        it.refused.increment(1);
        if let Some(number) = it.logged.count() {
            let (listener, key) = (it.listener, it.key);
            tracing::warn!(event = "peer_not_allowed", listener, number, %peer, "it is not in {key}");
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_networks_are_let_in() {
        let networks = ["10.0.0.0/8", "192.0.2.7", "2001:db8::/32", "::ffff:198.51.100.0/120"];
        let networks = networks.map(|text| tollgate_auth::network(text).unwrap());
        let (some, all) = (AllowFrom::new("http", &networks), AllowFrom::new("http", &[]));
        for (address, is_allowed) in [
            ("10.1.2.3:9", true),
            ("[::ffff:10.1.2.3]:9", true),
            ("11.1.2.3:9", false),
            ("192.0.2.7:9", true),
            ("192.0.2.8:9", false),
            ("[::ffff:192.0.2.8]:9", false),
            ("[2001:db8::1]:9", true),
            ("[2001:db9::1]:9", false),
            ("198.51.100.9:9", true),
            ("198.51.101.9:9", false),
        ] {
            let peer = Peer::Address(address.parse().unwrap());
            assert_eq!((some.has(peer), all.has(peer)), (is_allowed, true), "{address}");
        }
        assert!(some.has(Peer::Local));
    }
}
