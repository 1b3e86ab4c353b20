//! Picks one of a service's endpoints, by its load balancing policy and the endpoints' health.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::HeaderName;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{HalfOpen, OpenError, Permit};

use super::breaker_permit::HasBreaker as _;
use super::endpoint::Endpoint;
use super::maglev;
use super::service::{EndpointSet, Service};

/// A load balancing policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Balance {
    /// Power of two choices by peak-EWMA latency.
    #[default]
    Fastest,
    /// Power of two choices by requests in flight.
    LeastRequests,
    /// Each in turn.
    RoundRobin,
    /// Consistent hashing on this header, or else on the client's address.
    Hash(Option<HeaderName>),
}

/// The inputs for picking an endpoint.
pub(super) struct PickContext<'a> {
    pub(super) now: Monotonic,
    /// A fresh random number.
    pub(super) random: u64,
    /// The request's hash, for consistent hashing.
    pub(super) key: u64,
    /// Endpoints already tried.
    pub(super) tried: &'a [Arc<Endpoint>],
}

/// Why no endpoint was picked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PickError {
    /// All were tried.
    Exhausted,
    /// The remaining ones have open breakers.
    Open(OpenError),
}

impl Service {
    /// Whether panic mode is on: most endpoints are unhealthy, so all get requests.
    pub fn is_in_panic(&self, now: Monotonic) -> bool {
        self.has_panic(&self.members(), now)
    }

    /// Whether requests fail fast when all breakers are open.
    fn fails_fast(&self) -> bool {
        self.ejection.half_open != HalfOpen::AllRequests
    }

    /// Whether panic mode applies: when most endpoints are unhealthy, the cause is likely
    /// elsewhere.
    fn has_panic(&self, members: &EndpointSet, now: Monotonic) -> bool {
        let healthy = || members.endpoints.iter().filter(|one| one.is_healthy(now)).count();
        !self.fails_fast() && healthy() * 2 < members.endpoints.len()
    }

    /// Whether an untried endpoint is available.
    pub(super) fn has_untried(&self, tried: &[Arc<Endpoint>], now: Monotonic) -> bool {
        let eligible = |one: &Arc<Endpoint>| {
            let is_open = self.fails_fast() && one.breaker.is_open(now);
            !is_open && !tried.iter().any(|tried| Arc::ptr_eq(tried, one))
        };
        self.members().endpoints.iter().any(eligible)
    }

    /// Picks an endpoint and gets its breaker's pass.
    ///
    /// # Errors
    /// If every endpoint was tried or has an open breaker.
    pub(super) fn choose(
        &self,
        ctx: &PickContext<'_>,
    ) -> Result<(Arc<Endpoint>, Permit), PickError> {
        let members = self.members();
        if !self.fails_fast() {
            let chosen = self.pick(&members, ctx).ok_or(PickError::Exhausted)?;
            let pass = chosen.admit(ctx.now).unwrap_or_else(|_| chosen.breaker.force());
            return Ok((chosen, pass));
        }
        // Another core may take the probe first; then pick again.
        for _ in 0..=members.endpoints.len() {
            let Some(chosen) = self.pick(&members, ctx) else { break };
            if let Ok(pass) = chosen.admit(ctx.now) {
                return Ok((chosen, pass));
            }
        }
        let ejected = members.endpoints.iter().filter(|one| one.breaker.is_open(ctx.now));
        let first = ejected.map(|one| one.breaker.retry_after(ctx.now)).min();
        Err(first
            .map_or(PickError::Exhausted, |retry_after| PickError::Open(OpenError { retry_after })))
    }

    /// The next endpoint; `None` if none is left.
    fn pick(&self, members: &EndpointSet, ctx: &PickContext<'_>) -> Option<Arc<Endpoint>> {
        let (endpoints, fails_fast) = (&members.endpoints, self.fails_fast());
        if let ([only], false) = (&**endpoints, fails_fast) {
            return ctx.tried.is_empty().then(|| Arc::clone(only));
        }
        let is_panic = self.has_panic(members, ctx.now);
        let untried = |one: &&Arc<Endpoint>| !ctx.tried.iter().any(|tried| Arc::ptr_eq(tried, one));
        let eligible = |one: &&Arc<Endpoint>| (is_panic || one.is_healthy(ctx.now)) && untried(one);
        let from = |first: u64| {
            let first = (first % endpoints.len().max(1) as u64) as usize;
            endpoints[first..].iter().chain(&endpoints[..first])
        };
        let is_hashed = matches!(self.balance, Balance::Hash(_));
        if !is_hashed {
            // A server that has failed looks slow: without this, others would be preferred for
            // long.
            let awaits = |one: &&Arc<Endpoint>| one.breaker.awaits_probe(ctx.now) && eligible(one);
            if let Some(one) = endpoints.iter().find(awaits) {
                return Some(Arc::clone(one));
            }
        }
        let two = || {
            let one = from(ctx.random).find(eligible)?;
            let other =
                from(ctx.random >> 32).find(|other| eligible(other) && !Arc::ptr_eq(one, other));
            Some((one, other.unwrap_or(one)))
        };
        let chosen = match &self.balance {
            Balance::Fastest => {
                two().map(|(a, b)| if b.load(ctx.now) < a.load(ctx.now) { b } else { a })
            }
            Balance::LeastRequests => {
                two().map(|(a, b)| if b.in_flight() < a.in_flight() { b } else { a })
            }
            Balance::RoundRobin => from(members.rotation.fetch_add(1, Relaxed)).find(eligible),
            Balance::Hash(_) => {
                let mut all = maglev::lookup(&members.maglev, ctx.key);
                all.find_map(|index| endpoints.get(index).filter(eligible))
            }
        };
        // No healthy endpoint is untried: an unhealthy one is better than none. Open breakers still
        // apply.
        let last =
            |one: &&Arc<Endpoint>| untried(one) && !(fails_fast && one.breaker.is_open(ctx.now));
        chosen.or_else(|| from(ctx.random).find(last)).cloned()
    }
}
