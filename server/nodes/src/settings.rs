//! The configuration of the nodes, and the timeouts that follow from it and from their distance.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::traffic::NodeHealth;
use tollgate_edge::{ExplicitTimeouts, RouteTable, Service};

/// Round trips of a new connection at worst: one for TCP and two for TLS 1.2.
const CONNECT_ROUND_TRIPS: u32 = 3;

/// The attempts that share the upstream's `timeout`.
pub(crate) const ATTEMPTS_PER_TIMEOUT: u32 = 2;

/// Where the nodes are, and how long they may take.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The nodes' upstream.
    pub service: Arc<Service>,
    /// Its timeouts that do not grow with the distance.
    pub explicit: ExplicitTimeouts,
}

impl Settings {
    /// The nodes of a standalone edge with this table.
    pub fn of_edge(table: &RouteTable) -> Option<Self> {
        Some(Self { service: table.decided_by.clone()?, explicit: table.decision_timeouts })
    }

    pub(crate) fn connect_timeout(&self, health: &NodeHealth) -> Duration {
        let base = self.service.connect_timeout;
        if self.explicit.connect { base } else { health.timeout(base, CONNECT_ROUND_TRIPS) }
    }

    pub(crate) fn attempt_timeout(&self, health: &NodeHealth) -> Duration {
        let base = self.service.response_timeout / ATTEMPTS_PER_TIMEOUT;
        let share = if self.explicit.response { base } else { health.call_timeout(base) };
        share.min(self.service.attempt_timeout.unwrap_or(Duration::MAX))
    }

    /// A warning for each configured timeout that is too short for this node.
    pub(crate) fn warnings(&self, address: &str, round_trip: Duration) -> Vec<String> {
        let Self { service, explicit } = self;
        let connect = 1 + u32::from(service.tls.is_some());
        let call = connect + 1;
        let response_timeout = explicit.response.then_some(service.response_timeout);
        let timeouts = [
            ("connect_timeout", explicit.connect.then_some(service.connect_timeout), connect),
            ("timeout", response_timeout, ATTEMPTS_PER_TIMEOUT * call),
            ("per_try_timeout", service.attempt_timeout, call),
            ("health_check.timeout", service.check.as_ref().map(|check| check.timeout), call),
        ];
        let warnings = timeouts.into_iter().filter_map(|(key, timeout, round_trips)| {
            let needed = round_trip * round_trips;
            let timeout = timeout.filter(|timeout| *timeout <= needed)?;
            Some(format!(
                "`upstreams.{}.{key}` is {timeout:?}, but the round trip to node {address} takes \
                 {round_trip:.1?}; raise the timeout above {needed:.1?}",
                service.name
            ))
        });
        warnings.collect()
    }
}
