//! A listener's IP allowlist.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ipnet::IpNet;
use tollgate_auth::network_contains;
use tollgate_runtime::log_throttle::LogThrottle;
use tollgate_runtime::stream::Peer;
use tollgate_telemetry::metrics;

use crate::events::{self, log};

/// The networks of one listener. Clones see the same list, which a reload can replace.
#[derive(Clone, Debug)]
pub struct AllowFrom(Arc<Networks>);

#[derive(Debug)]
struct Networks {
    listener: &'static str,
    /// The configuration key that lists them.
    key: &'static str,
    networks: ArcSwap<Vec<IpNet>>,
    log_throttle: LogThrottle,
}

impl AllowFrom {
    /// The networks configured for `listener`; an empty list allows all.
    pub fn new(listener: &'static str, networks: &[IpNet]) -> Self {
        Self::with_key("allow_from", listener, networks)
    }

    /// The proxies that `listener` trusts to report the addresses of clients.
    pub fn proxies(listener: &'static str, networks: &[IpNet]) -> Self {
        Self::with_key("trusted_proxies", listener, networks)
    }

    fn with_key(key: &'static str, listener: &'static str, networks: &[IpNet]) -> Self {
        let log_throttle = LogThrottle::default();
        let new =
            Self(Arc::new(Networks { listener, key, networks: ArcSwap::default(), log_throttle }));
        new.replace(networks);
        new
    }

    /// Replaces the list, and returns whether that has changed it.
    pub fn replace(&self, networks: &[IpNet]) -> bool {
        if !networks.is_empty() {
            // The metric is exported from now on, so that its first refusal is an increase.
            metrics::refused_peers(self.0.listener).increment(0);
        }
        *self.0.networks.swap(Arc::new(networks.to_vec())) != networks
    }

    /// Whether the list admits `peer`. File permissions govern Unix sockets.
    pub fn contains(&self, peer: Peer) -> bool {
        let Peer::Address(address) = peer else { return true };
        let networks = self.0.networks.load();
        networks.is_empty() || networks.iter().any(|it| network_contains(it, address.ip()))
    }

    /// Like [`Self::contains`], but counts and logs a refusal.
    pub fn allows(&self, peer: Peer) -> bool {
        if self.contains(peer) {
            return true;
        }
        let Networks { listener, key, log_throttle, .. } = &*self.0;
        metrics::refused_peers(listener).increment(1);
        if let Some(number) = log_throttle.count() {
            log!(
                events::PEER_NOT_ALLOWED,
                listener,
                number,
                %peer,
                "connection rejected: address not in `{key}`"
            );
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_networks_are_allowed() {
        let networks = ["10.0.0.0/8", "192.0.2.7", "2001:db8::/32", "::ffff:198.51.100.0/120"];
        let networks = networks.map(|text| tollgate_auth::parse_network(text).unwrap());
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
            assert_eq!((some.allows(peer), all.allows(peer)), (is_allowed, true), "{address}");
        }
        assert!(some.allows(Peer::Local));
    }
}
