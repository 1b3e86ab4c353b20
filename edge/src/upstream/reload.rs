//! Compares a service with its predecessor, to decide which state a reload keeps.

use std::sync::Arc;

use super::service::{Service, UpstreamTls};

impl Service {
    /// Whether both services have one runtime state, so that the tasks of one serve the other.
    pub(crate) fn shares_state(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.live(), other.live())
    }

    /// Whether a connection of one service can serve the other.
    pub(super) fn connects_like(&self, other: &Self) -> bool {
        let identity = |tls: &UpstreamTls| (tls.fingerprint, tls.name.clone());
        self.protocol == other.protocol
            && self.connection_age_max == other.connection_age_max
            && self.tls.as_ref().map(identity) == other.tls.as_ref().map(identity)
    }

    /// Whether the services agree in every setting that their state or their tasks depend on.
    pub(super) fn has_same_settings(&self, other: &Self) -> bool {
        // No `..`, so that a new setting cannot be forgotten here.
        let Self {
            name,
            endpoints,
            balance,
            check,
            ejection,
            outliers,
            connect_timeout,
            host,
            slow_start,
            protocol: _,
            tls: _,
            connection_age_max: _,
            // Only requests read these, from their own configuration.
            response_timeout: _,
            attempt_timeout: _,
            retries_max: _,
            retry_on: _,
            sticky_cookie: _,
            idle_max: _,
            requests_max: _,
            forwards_interim: _,
            live: _,
        } = self;
        self.connects_like(other)
            && (name, endpoints, balance) == (&other.name, &other.endpoints, &other.balance)
            && (check, ejection, outliers) == (&other.check, &other.ejection, &other.outliers)
            && (host, slow_start) == (&other.host, &other.slow_start)
            && *connect_timeout == other.connect_timeout
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use tollgate_core::time::ManualClock;

    use super::super::endpoint::EndpointAddr;
    use super::super::monitor;
    use super::*;
    use crate::{Balance, Protocol};

    fn shop() -> Service {
        Service::new("shop", ["shop:80".into()])
    }

    #[test]
    fn addresses_survive_any_changed_setting() {
        let before = shop();
        let resolved = EndpointAddr { address: "10.0.0.1:80".into(), name: "shop:80".into() };
        before.replace(std::slice::from_ref(&resolved));
        for (after, shares_state, keeps_endpoint) in [
            (shop(), true, true),
            (Service { retries_max: 0, ..shop() }, true, true),
            (Service { balance: Balance::RoundRobin, ..shop() }, false, true),
            (Service { protocol: Protocol::Http2, ..shop() }, false, false),
        ] {
            after.inherit(&before);
            let (old, new) = (before.members(), after.members());
            assert_eq!(new.endpoints[0].addr, resolved);
            assert_eq!(after.shares_state(&before), shares_state);
            assert_eq!(Arc::ptr_eq(&old.endpoints[0], &new.endpoints[0]), keeps_endpoint);
        }
    }

    #[tokio::test]
    async fn removed_health_check_revives_endpoints() {
        let service = Arc::new(shop());
        service.members().endpoints[0].is_down.store(true, Relaxed);
        monitor(Arc::clone(&service), Arc::new(ManualClock::default())).await;
        assert!(!service.members().endpoints[0].is_down.load(Relaxed));
    }
}
