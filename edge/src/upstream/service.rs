//! An upstream service and load balancing across its endpoints.

use std::io;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::HeaderName;
use http::uri::Scheme;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{BreakerConfig, HalfOpen, OpenError, OutlierDetection, Permit, State};

use super::attempt_error::AttemptError;
use super::breaker_permit::HasBreaker as _;
use super::concurrency_limit::ConcurrencySlot;
use super::endpoint::{Endpoint, EndpointAddr};
use super::health_check::HealthCheck;
use super::maglev;
use super::retry_budget::SharedRetryBudget;
use super::transport::open;
use crate::protocol::Protocol;

/// The default idle connection timeout.
const IDLE: Duration = Duration::from_secs(30);

/// The default ejection rules.
pub(super) const EJECTION: BreakerConfig = BreakerConfig {
    failures: 5,
    rate: None,
    open: Duration::from_secs(30),
    open_max: Duration::from_secs(300),
    half_open: HalfOpen::AllRequests,
};

/// A set of interchangeable endpoints (an Envoy cluster).
#[derive(Clone, Debug)]
pub struct Service {
    /// Its name.
    pub name: Arc<str>,
    /// `HOST:PORT` of each; of a name, every address is one.
    pub endpoints: Box<[Arc<str>]>,
    /// The upstream protocol.
    pub protocol: Protocol,
    /// Upstream TLS; `None` for cleartext.
    pub tls: Option<UpstreamTls>,
    /// The load balancing policy.
    pub balance: Balance,
    /// The active health check.
    pub check: Option<HealthCheck>,
    /// The connect timeout.
    pub connect_timeout: Duration,
    /// Timeout from the end of the request to the response head, across all attempts.
    pub response_timeout: Duration,
    /// The same per attempt, if bounded.
    pub attempt_timeout: Option<Duration>,
    /// Maximum retries per request.
    pub retries_max: u32,
    /// The idle connection timeout.
    pub idle_max: Duration,
    /// Ejection rules. With [`HalfOpen::OneProbe`], requests fail fast when all breakers are open;
    /// otherwise panic mode applies when most are.
    pub ejection: BreakerConfig,
    /// Outlier detection, if enabled.
    pub outliers: Option<OutlierDetection>,
    /// Maximum requests in flight, if bounded.
    pub requests_max: Option<u32>,
    /// The runtime state.
    pub(super) live: Arc<OnceLock<ServiceState>>,
}

/// TLS towards servers.
#[derive(Clone, Debug)]
pub struct UpstreamTls {
    /// The trusted CAs and the client certificate.
    pub config: Arc<ClientConfig>,
    /// The expected server name; by default the endpoint's host.
    pub name: Option<ServerName<'static>>,
    /// Changes with the settings, so that old connections are not reused.
    pub fingerprint: u64,
}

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

/// The runtime state of a service.
#[derive(Debug)]
pub(super) struct ServiceState {
    members: ArcSwap<EndpointSet>,
    pub(super) budget: SharedRetryBudget,
    /// Requests in flight, counted only if limited.
    requests: Arc<AtomicU32>,
    /// Counts dedicated connections, to rotate among endpoints.
    dials: AtomicUsize,
}

/// An endpoint's current status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointStatus {
    /// Where it is.
    pub address: Arc<str>,
    /// Whether health checks mark it down.
    pub is_down: bool,
    /// Its circuit breaker's state.
    pub breaker: State,
    /// How often its breaker has opened.
    pub openings: u64,
    /// Requests in flight.
    pub in_flight: u32,
}

#[derive(Debug)]
pub(super) struct EndpointSet {
    pub(super) endpoints: Box<[Arc<Endpoint>]>,
    /// The Maglev lookup table.
    maglev: Box<[u16]>,
}

/// The inputs for picking an endpoint.
pub(super) struct PickContext<'a> {
    pub(super) now: Monotonic,
    /// A fresh random number.
    pub(super) random: u64,
    pub(super) key: u64,
    /// Endpoints already tried.
    pub(super) tried: &'a [Arc<Endpoint>],
}

impl Service {
    /// Servers that speak HTTP/1.1 in the clear.
    pub fn new(name: &str, endpoints: impl IntoIterator<Item = Arc<str>>) -> Self {
        Self {
            name: name.into(),
            endpoints: endpoints.into_iter().collect(),
            protocol: Protocol::Http1,
            tls: None,
            balance: Balance::default(),
            check: None,
            connect_timeout: Duration::from_secs(1),
            response_timeout: Duration::from_secs(15),
            attempt_timeout: None,
            retries_max: 2,
            idle_max: IDLE,
            ejection: EJECTION,
            outliers: None,
            requests_max: None,
            live: Arc::default(),
        }
    }

    /// Takes over the endpoint state of the previous configuration.
    pub fn inherit(&self, previous: &Self) {
        let fingerprint = |service: &Self| service.tls.as_ref().map(|tls| tls.fingerprint);
        let existing = previous.live().members.load();
        let is_same =
            self.protocol == previous.protocol && fingerprint(self) == fingerprint(previous);
        let existing = if is_same { &*existing.endpoints } else { &[] };
        let requests = Arc::clone(&previous.live().requests);
        self.live.get_or_init(|| ServiceState::new(self, existing, requests));
    }

    /// Opens a dedicated long-lived connection, preferring healthy endpoints. Each call starts at
    /// the next one.
    ///
    /// # Errors
    /// Why the last one that was tried takes no connection.
    pub async fn dial(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        let members = self.members().clone();
        let first = self.live().dials.fetch_add(1, Relaxed);
        let endpoints = members.endpoints.iter();
        let mut endpoints: Vec<_> =
            endpoints.cycle().skip(first).take(members.endpoints.len()).collect();
        endpoints.sort_by_key(|endpoint| endpoint.is_down.load(Relaxed));
        let mut failed = io::Error::from(io::ErrorKind::NotFound);
        for endpoint in endpoints {
            match timeout(self.connect_timeout, open(&endpoint.addr, self.tls.as_ref())).await {
                Ok(Ok(transport)) => return Ok(transport),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = io::ErrorKind::TimedOut.into(),
            }
        }
        Err(failed)
    }

    /// Its servers.
    pub fn endpoint_statuses(&self, now: Monotonic) -> Vec<EndpointStatus> {
        let status = |endpoint: &Arc<Endpoint>| EndpointStatus {
            address: Arc::clone(&endpoint.addr.address),
            is_down: endpoint.is_down.load(Relaxed),
            breaker: endpoint.breaker.state(now),
            openings: endpoint.breaker.openings(),
            in_flight: endpoint.in_flight(),
        };
        self.members().endpoints.iter().map(status).collect()
    }

    /// Whether panic mode is on: most endpoints are unhealthy, so all get requests.
    pub fn is_in_panic(&self, now: Monotonic) -> bool {
        self.has_panic(&self.members(), now)
    }

    /// Takes a concurrency slot; an error if none is free.
    pub(super) fn acquire_slot(&self) -> Result<Option<ConcurrencySlot>, OverflowError> {
        let Some(max) = self.requests_max else { return Ok(None) };
        ConcurrencySlot::try_acquire(&self.live().requests, max).map(Some).ok_or(OverflowError)
    }

    /// Logs an endpoint failure, at most once in ten seconds each, with the suppressed count.
    pub(super) fn log_failure(&self, endpoint: &Endpoint, error: &AttemptError, now: Monotonic) {
        let AttemptError { failed, cause, .. } = error;
        if let Some(others) = endpoint.failure_log.record(now) {
            let (service, endpoint) = (&*self.name, &*endpoint.addr.address);
            tracing::warn!(event = "upstream_failed", service, endpoint, ?failed, %cause, others);
        }
    }

    /// The upstream URL scheme.
    pub(super) fn scheme(&self) -> Scheme {
        if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
    }

    pub(super) fn live(&self) -> &ServiceState {
        self.live.get_or_init(|| ServiceState::new(self, &[], Arc::default()))
    }

    pub(super) fn members(&self) -> arc_swap::Guard<Arc<EndpointSet>> {
        self.live().members.load()
    }

    /// Replaces the endpoints, keeping the state of those that remain.
    pub(super) fn replace(&self, addrs: &[EndpointAddr]) {
        let members = self.members();
        if !members.endpoints.iter().map(|endpoint| &endpoint.addr).eq(addrs) {
            let next = EndpointSet::new(self, addrs, &members.endpoints);
            self.live().members.store(Arc::new(next));
        }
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
            Balance::RoundRobin => from(ctx.key).find(eligible),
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

/// The concurrency limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OverflowError;

/// Why no endpoint was picked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PickError {
    /// All were tried.
    Exhausted,
    /// The remaining ones have open breakers.
    Open(OpenError),
}

impl ServiceState {
    fn new(service: &Service, existing: &[Arc<Endpoint>], requests: Arc<AtomicU32>) -> Self {
        let addrs: Vec<_> = service.endpoints.iter().map(EndpointAddr::unresolved).collect();
        // Keep resolved addresses until the next lookup.
        let resolved = |addr: &EndpointAddr| -> Vec<EndpointAddr> {
            let found = existing.iter().map(|existing| &existing.addr);
            let found: Vec<_> =
                found.filter(|existing| existing.name == addr.name).cloned().collect();
            if found.is_empty() { vec![addr.clone()] } else { found }
        };
        let addrs: Vec<_> = addrs.iter().flat_map(resolved).collect();
        let members = EndpointSet::new(service, &addrs, existing);
        let (members, budget) = (ArcSwap::from_pointee(members), SharedRetryBudget::default());
        Self { members, budget, requests, dials: AtomicUsize::default() }
    }
}

impl EndpointSet {
    fn new(service: &Service, addrs: &[EndpointAddr], existing: &[Arc<Endpoint>]) -> Self {
        let Service { name, balance, ejection, outliers, .. } = service;
        let endpoint = |addr: &EndpointAddr| {
            let existing = existing.iter().find(|existing| existing.addr == *addr).cloned();
            let endpoint = match existing {
                Some(existing) => {
                    existing.breaker.set_rules(ejection);
                    existing
                }
                None => Arc::new(Endpoint::new(name, addr.clone(), ejection)),
            };
            endpoint.detects_outliers.store(outliers.is_some(), Relaxed);
            endpoint
        };
        let names: Vec<_> = addrs.iter().map(|addr| &*addr.address).collect();
        let is_hashed = matches!(balance, Balance::Hash(_));
        let table = if is_hashed { maglev::build_table(&names) } else { Box::default() };
        Self { endpoints: addrs.iter().map(endpoint).collect(), maglev: table }
    }
}
