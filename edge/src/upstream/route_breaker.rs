//! Per-route circuit breakers, since a service may fail on one route only.

use std::sync::{Arc, OnceLock};

use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{BreakerConfig, OpenError, State};

use super::Upstreams;
use super::breaker_permit::{BreakerPermit, HasBreaker};
use super::circuit_breaker::{CircuitBreaker, Transition};
use crate::events::{self, log};

/// A circuit breaker of one service on one route.
#[derive(Clone, Debug)]
pub struct RouteBreaker {
    rules: BreakerConfig,
    key: BreakerKey,
    live: Arc<OnceLock<Arc<RouteCircuit>>>,
}

/// Identifies a route's breaker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BreakerKey {
    route: Arc<str>,
    service: Arc<str>,
}

/// The live state of a route's breaker.
#[derive(Debug)]
pub(crate) struct RouteCircuit {
    key: BreakerKey,
    breaker: CircuitBreaker,
}

impl RouteBreaker {
    /// A closed one.
    pub fn new(route: Arc<str>, service: Arc<str>, rules: BreakerConfig) -> Self {
        Self { rules, key: BreakerKey { route, service }, live: Arc::default() }
    }

    /// The route's name.
    pub fn route(&self) -> &str {
        &self.key.route
    }

    /// The service's name.
    pub fn service(&self) -> &str {
        &self.key.service
    }

    pub(crate) const fn key(&self) -> &BreakerKey {
        &self.key
    }

    /// Takes over the state of the previous configuration's breaker.
    pub fn inherit(&self, previous: &Self) {
        let live = self.live.get_or_init(|| Arc::clone(previous.live()));
        live.breaker.set_rules(&self.rules);
    }

    fn live(&self) -> &Arc<RouteCircuit> {
        let live = || RouteCircuit {
            key: self.key.clone(),
            breaker: CircuitBreaker::new(self.rules.clone()),
        };
        self.live.get_or_init(|| Arc::new(live()))
    }

    /// Whether no request gets through now.
    pub(crate) fn is_open(&self, now: Monotonic) -> bool {
        self.live().breaker.is_open(now)
    }

    /// The breaker's current state, and how often it has opened.
    pub fn state(&self, now: Monotonic) -> (State, u64) {
        (self.live().breaker.state(now), self.live().breaker.openings())
    }
}

impl HasBreaker for RouteCircuit {
    fn breaker(&self) -> &CircuitBreaker {
        &self.breaker
    }

    fn on_transition(&self, change: Transition) {
        let BreakerKey { route, service } = &self.key;
        match change {
            Transition::Opened { length, cause } => {
                let (seconds, cause) =
                    ((length.as_secs_f64() * 100.0).round() / 100.0, cause.description());
                log!(
                    events::BREAKER_OPEN,
                    %route,
                    %service,
                    seconds,
                    cause,
                    "the route's circuit breaker opened"
                );
            }
            Transition::Closed => {
                log!(events::BREAKER_CLOSED, %route, %service, "the route's circuit breaker closed");
            }
        }
    }
}

impl Upstreams {
    /// Lets a request of a route through to its service.
    pub(crate) fn admit(
        &self,
        breaker: &RouteBreaker,
    ) -> Result<BreakerPermit<RouteCircuit>, OpenError> {
        let (live, clock) = (breaker.live(), self.pools.clock());
        let now = clock.now();
        Ok(BreakerPermit::new(live, live.admit(now)?, clock.clone(), now))
    }
}
