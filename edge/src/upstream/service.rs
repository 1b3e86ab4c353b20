//! An upstream service: its settings, its endpoints and their runtime state.

use std::fmt::Debug;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{BreakerConfig, HalfOpen, OutlierDetection, State};
use tollgate_runtime::backoff;
use tollgate_runtime::share::{CallerId, Permit, Pool, ShortageError};

use super::attempt_error::AttemptError;
use super::endpoint::{Endpoint, EndpointAddr};
use super::health_check::HealthCheck;
use super::load_balancer::Balance;
use super::pool::NEVER;
use super::retry_budget::SharedRetryBudget;
use super::retry_on::RetryOn;
use super::{UpstreamError, maglev};
use crate::events::{self, log};
use crate::headers::HeaderLines;
use crate::protocol::Protocol;
use crate::sticky_cookie::StickyCookie;

/// The default idle connection timeout.
const IDLE: Duration = Duration::from_secs(30);

/// The default ejection rules.
pub(super) const EJECTION: BreakerConfig = BreakerConfig {
    failures: 5,
    rate: None,
    open: Duration::from_secs(30),
    open_max: Duration::from_secs(300),
    half_open: HalfOpen::AllRequests,
    statuses: None,
};

/// A set of interchangeable endpoints (an Envoy cluster).
#[derive(Clone, Debug)]
pub struct Service {
    /// The service's name.
    pub name: Arc<str>,
    /// `HOST:PORT` of each; of a name, every address is one.
    pub endpoints: Box<[Arc<str>]>,
    /// The upstream protocol.
    pub protocol: Protocol,
    /// Upstream TLS; `None` for cleartext.
    pub tls: Option<UpstreamTls>,
    /// The load balancing policy.
    pub balance: Balance,
    /// The `Host` of its requests, unless a route sets one.
    pub host: Option<HeaderValue>,
    /// The cookie that keeps a client on one endpoint, if any.
    pub sticky_cookie: Option<StickyCookie>,
    /// How long a new or recovered endpoint takes to reach its full share.
    pub slow_start: Option<Duration>,
    /// The active health check.
    pub check: Option<HealthCheck>,
    /// The connect timeout.
    pub connect_timeout: Duration,
    /// Timeout from the end of the request to the response head, across all attempts.
    pub response_timeout: Duration,
    /// The response timeout of each attempt, if bounded.
    pub attempt_timeout: Option<Duration>,
    /// Maximum retries per request.
    pub retries_max: u32,
    /// The retry conditions, if not the default ones. An endpoint can then be tried again.
    pub retry_on: Option<RetryOn>,
    /// The idle connection timeout.
    pub idle_max: Duration,
    /// Whether clients get the endpoints' interim (1xx) responses.
    pub forwards_interim: bool,
    /// Ejection rules. With [`HalfOpen::OneProbe`], requests fail fast when all breakers are open;
    /// otherwise panic mode applies when most are.
    pub ejection: BreakerConfig,
    /// Outlier detection, if enabled.
    pub outliers: Option<OutlierDetection>,
    /// Maximum requests in flight, if bounded.
    pub requests_max: Option<u32>,
    /// The age at which a connection stops taking requests, if bounded.
    pub connection_age_max: Option<Duration>,
    /// The runtime state, shared with clones and with earlier configurations that had the same
    /// settings.
    pub(super) live: Arc<OnceLock<Arc<ServiceState>>>,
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

/// The runtime state of a service.
#[derive(Debug)]
pub(super) struct ServiceState {
    members: ArcSwap<EndpointSet>,
    pub(super) budget: SharedRetryBudget,
    /// Requests in flight, counted only if limited.
    requests: Arc<OnceLock<Pool>>,
    /// Copies of requests in flight, if the service is a mirror.
    copies: Arc<OnceLock<Pool>>,
}

/// An endpoint's current status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointStatus {
    /// The endpoint's `HOST:PORT`.
    pub address: Arc<str>,
    /// Whether health checks mark it down.
    pub is_down: bool,
    /// The circuit breaker's state.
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
    pub(super) maglev: Box<[u16]>,
    /// Picks by round robin. A counter that services share would skip endpoints when their requests
    /// alternate.
    pub(super) rotation: AtomicU64,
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
            host: None,
            sticky_cookie: None,
            slow_start: None,
            check: None,
            connect_timeout: Duration::from_secs(1),
            response_timeout: Duration::from_secs(15),
            attempt_timeout: None,
            retries_max: 2,
            retry_on: None,
            idle_max: IDLE,
            forwards_interim: true,
            ejection: EJECTION,
            outliers: None,
            requests_max: None,
            connection_age_max: None,
            live: Arc::default(),
        }
    }

    /// Takes over the endpoint state of the previous configuration.
    pub fn inherit(&self, previous: &Self) {
        self.live.get_or_init(|| match self.has_same_settings(previous) {
            true => Arc::clone(previous.live()),
            false => Arc::new(ServiceState::new(self, Some(previous))),
        });
    }

    /// The status of each endpoint.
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

    /// When a new connection stops taking requests. Jitter keeps connections from ending together.
    #[inline(never)]
    pub fn connection_expiry(&self, now: Monotonic) -> Monotonic {
        self.connection_age_max.map_or(NEVER, |age| now.plus(backoff::around(age)))
    }

    /// Takes one of the caller's share of the slots, if the service has `max_requests`.
    pub(super) fn acquire_slot(&self, caller: CallerId) -> Result<Option<Slot>, ShortageError> {
        let Some(max) = self.requests_max else { return Ok(None) };
        Ok(Some(Box::new(take_slot(&self.live().requests, caller, max)?)))
    }

    /// Takes the slot of a mirrored request, of which `max` may be in flight.
    pub(crate) fn mirror_slot(&self, caller: CallerId, max: u32) -> Option<Permit> {
        take_slot(&self.live().copies, caller, max).ok()
    }

    /// The endpoint that a request's affinity cookie names.
    pub(crate) fn sticky_endpoint(&self, headers: &HeaderMap) -> Option<u64> {
        self.sticky_cookie.as_ref()?.read(&HeaderLines(headers))
    }

    /// Logs an endpoint failure, at most once in ten seconds each, with the suppressed count.
    pub(super) fn log_failure(&self, endpoint: &Endpoint, error: &AttemptError, now: Monotonic) {
        let AttemptError { failed, cause, .. } = error;
        if let Some(others) = endpoint.failure_log.record(now) {
            let (service, endpoint) = (&*self.name, &*endpoint.addr.address);
            // The event was released with this name for a timeout.
            let failed: &dyn Debug =
                if *failed == UpstreamError::Timeout { &format_args!("Late") } else { failed };
            log!(
                events::UPSTREAM_FAILED,
                service,
                endpoint,
                ?failed,
                %cause,
                others,
                "upstream request failed"
            );
        }
    }

    /// The upstream URL scheme.
    pub(super) fn scheme(&self) -> Scheme {
        if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
    }

    pub(super) fn live(&self) -> &Arc<ServiceState> {
        self.live.get_or_init(|| Arc::new(ServiceState::new(self, None)))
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
}

/// One of a service's `max_requests`. It is boxed, because every response has room for one, and is
/// moved several times.
pub(super) type Slot = Box<Permit>;

/// Few services have such a bound, so the pool is made for its first request. It outlives a reload,
/// which may change the bound.
fn take_slot(pool: &OnceLock<Pool>, caller: CallerId, max: u32) -> Result<Permit, ShortageError> {
    pool.get_or_init(|| Pool::new(0)).with_capacity(max as usize).take(caller, 1)
}

impl ServiceState {
    fn new(service: &Service, previous: Option<&Service>) -> Self {
        let existing = previous.map(|previous| previous.members().endpoints.clone());
        let existing = &*existing.unwrap_or_default();
        let requests = previous.map_or_else(Arc::default, |it| Arc::clone(&it.live().requests));
        let addrs: Vec<_> = service.endpoints.iter().map(EndpointAddr::unresolved).collect();
        // Keep resolved addresses until the next lookup.
        let resolved = |addr: &EndpointAddr| -> Vec<EndpointAddr> {
            let found = existing.iter().map(|existing| &existing.addr);
            let found: Vec<_> =
                found.filter(|existing| existing.name == addr.name).cloned().collect();
            if found.is_empty() { vec![addr.clone()] } else { found }
        };
        let addrs: Vec<_> = addrs.iter().flat_map(resolved).collect();
        // Connections are pooled by endpoint, so other connection settings need new endpoints.
        let is_same = previous.is_some_and(|previous| service.connects_like(previous));
        if previous.is_some_and(|previous| previous.slow_start.is_none()) {
            // Without slow start, nothing has ended the warm-up of those that recovered.
            existing.iter().for_each(|endpoint| endpoint.warmup.skip());
        }
        let members = EndpointSet::new(service, &addrs, if is_same { existing } else { &[] });
        let (members, budget) = (ArcSwap::from_pointee(members), SharedRetryBudget::default());
        let copies = previous.map_or_else(Arc::default, |it| Arc::clone(&it.live().copies));
        Self { members, budget, requests, copies }
    }
}

impl EndpointSet {
    fn new(service: &Service, addrs: &[EndpointAddr], existing: &[Arc<Endpoint>]) -> Self {
        let Service { name, balance, ejection, outliers, .. } = service;
        // A new endpoint starts slowly only beside one that can take its requests.
        let has_warm = existing.iter().any(|existing| addrs.contains(&existing.addr));
        let endpoint = |addr: &EndpointAddr| {
            let existing = existing.iter().find(|existing| existing.addr == *addr).cloned();
            let endpoint = match existing {
                Some(existing) => {
                    existing.breaker.set_rules(ejection);
                    existing
                }
                None => {
                    let new = Endpoint::new(name, addr.clone(), ejection);
                    if has_warm {
                        new.warmup.restart();
                    }
                    Arc::new(new)
                }
            };
            endpoint.detects_outliers.store(outliers.is_some(), Relaxed);
            endpoint
        };
        let names: Vec<_> = addrs.iter().map(|addr| &*addr.address).collect();
        let is_hashed = matches!(balance, Balance::Hash(_));
        let table = if is_hashed { maglev::build_table(&names) } else { Box::default() };
        Self {
            rotation: AtomicU64::new(0),
            endpoints: addrs.iter().map(endpoint).collect(),
            maglev: table,
        }
    }
}
