//! Picks one of a service's endpoints, by its load balancing policy and the endpoints' health.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::HeaderName;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{HalfOpen, OpenError, Permit};

use super::breaker_permit::HasBreaker as _;
use super::endpoint::Endpoint;
use super::maglev;
use super::service::{EndpointSet, Service};

/// Added to each latency, so that differences that nobody notices do not move load.
const LATENCY_FLOOR_NANOS: f64 = 2e6;

/// By latency, the second choice must be better by this factor, or equal endpoints would get
/// unequal shares from noise.
const MARGIN: f64 = 1.25;

/// The highest chance that errors cost an endpoint a request. The rest shows when it has recovered.
const SKIP_MAX: f64 = 15.0 / 16.0;

/// After a bad result, an idle endpoint gets another chance this much later. The time doubles with
/// each bad result in a row, up to four times.
const PENALTY: Duration = Duration::from_secs(2);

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
    /// Consistent hashing on this header, or on the client's address if none is named. A request
    /// without that value is balanced as by [`Self::LeastRequests`].
    Hash(Option<HeaderName>),
}

/// The inputs for picking an endpoint.
pub(super) struct PickContext<'a> {
    pub(super) now: Monotonic,
    /// A fresh random number.
    pub(super) random: u64,
    /// The request's hash, for consistent hashing.
    pub(super) key: Option<u64>,
    /// The endpoint that the client's cookie names.
    pub(super) sticky: Option<u64>,
    /// Whether a fallback is preferred to an endpoint that fails its health checks.
    pub(super) has_fallback: bool,
    /// Endpoints already tried.
    pub(super) tried: &'a [Arc<Endpoint>],
}

/// A chosen endpoint.
pub(super) struct Pick {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) pass: Permit,
    /// The request's hash, or a random number if it has none.
    pub(super) key: u64,
}

/// Why no endpoint was picked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PickError {
    /// All were tried, or fail their health checks.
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

    /// Whether any endpoint is healthy.
    pub(crate) fn has_healthy(&self, now: Monotonic) -> bool {
        self.members().endpoints.iter().any(|one| one.is_healthy(now))
    }

    /// Whether an untried endpoint is available.
    pub(super) fn has_untried(&self, ctx: &PickContext<'_>) -> bool {
        self.members().endpoints.iter().any(|one| self.is_last_resort(one, ctx))
    }

    /// Whether an endpoint may get a request that no healthy one is left for.
    fn is_last_resort(&self, endpoint: &Arc<Endpoint>, ctx: &PickContext<'_>) -> bool {
        let is_open = self.fails_fast() && endpoint.breaker.is_open(ctx.now);
        !is_open && ctx.is_candidate(endpoint)
    }

    /// Picks an endpoint and gets its breaker's pass.
    ///
    /// # Errors
    /// If every endpoint was tried or has an open breaker.
    pub(super) fn choose(&self, ctx: &PickContext<'_>) -> Result<Pick, PickError> {
        let members = self.members();
        // Another core may take the probe first, or the endpoint is ejected now; then pick again.
        for _ in 0..=members.endpoints.len() {
            let Some(endpoint) = self.pick(&members, ctx) else { break };
            if self.ejects(endpoint, &members, ctx.now) {
                continue;
            }
            let pass = match endpoint.admit(ctx.now) {
                Ok(pass) => pass,
                Err(_) if self.fails_fast() => continue,
                Err(_) => endpoint.breaker.force(),
            };
            let (endpoint, key) = (Arc::clone(endpoint), ctx.key.unwrap_or(ctx.random));
            return Ok(Pick { endpoint, pass, key });
        }
        let ejected = members.endpoints.iter().filter(|one| one.breaker.is_open(ctx.now));
        let first = ejected.map(|one| one.breaker.retry_after(ctx.now)).min();
        let first = first.filter(|_| self.fails_fast());
        Err(first
            .map_or(PickError::Exhausted, |retry_after| PickError::Open(OpenError { retry_after })))
    }

    /// Ejects an endpoint whose requests all end badly while the same mix succeeds elsewhere, in
    /// any way.
    fn ejects(&self, endpoint: &Arc<Endpoint>, members: &EndpointSet, now: Monotonic) -> bool {
        let record = &endpoint.track_record;
        if !(1..=record.streak_length()).contains(&self.ejection.failures)
            || !endpoint.breaker.is_closed()
        {
            return false;
        }
        let others = || {
            let is_other =
                |one: &&Arc<Endpoint>| !Arc::ptr_eq(one, endpoint) && one.is_healthy(now);
            members.endpoints.iter().filter(is_other).map(|one| &one.track_record)
        };
        let would_panic = !self.fails_fast() && others().count() * 2 < members.endpoints.len();
        let is_outlier = !would_panic && record.stands_out(others(), now);
        if is_outlier {
            endpoint.eject(now);
        }
        is_outlier
    }

    /// The next endpoint; `None` if none is left.
    fn pick<'a>(
        &self,
        members: &'a EndpointSet,
        ctx: &PickContext<'_>,
    ) -> Option<&'a Arc<Endpoint>> {
        let endpoints = &*members.endpoints;
        if let [only] = endpoints {
            return self.is_last_resort(only, ctx).then_some(only);
        }
        let is_available = |one: &&Arc<Endpoint>| one.is_healthy(ctx.now) && ctx.is_candidate(one);
        let sticky = ctx.sticky.and_then(|token| endpoints.iter().find(|one| one.token == token));
        if let Some(sticky) = sticky.filter(is_available) {
            return Some(sticky);
        }
        let is_panic = self.has_panic(members, ctx.now);
        let warmth = self.slow_start.and_then(|length| Warmth::draw(length, endpoints, ctx));
        let eligible = |one: &Arc<Endpoint>| {
            (is_panic || one.is_healthy(ctx.now))
                && ctx.is_candidate(one)
                && warmth.is_none_or(|warmth| warmth.admits(one, ctx.now))
        };
        let is_first = ctx.tried.is_empty();
        if ctx.key.is_none() && is_first {
            // An endpoint that has failed looks slow, so its probe would wait long for a request.
            let awaits = |one: &&Arc<Endpoint>| one.breaker.awaits_probe(ctx.now) && eligible(one);
            if let Some(one) = endpoints.iter().find(awaits) {
                return Some(one);
            }
        }
        let Some(first) = draw(endpoints, ctx.random as u32, eligible) else {
            // No healthy endpoint is untried: an unhealthy one is better than none.
            return draw(endpoints, ctx.random as u32, |one| self.is_last_resort(one, ctx));
        };
        let chosen = match (&self.balance, ctx.key) {
            (_, Some(key)) => maglev::lookup(&members.maglev, key)
                .find_map(|index| endpoints.get(index).filter(|one| eligible(one))),
            // A retry takes no turn, or the endpoint that failed would get the next request again.
            (Balance::RoundRobin, None) if !is_first => None,
            // An endpoint that is out loses its turn, instead of passing it to its neighbour.
            (Balance::RoundRobin, None) => (0..endpoints.len()).find_map(|_| {
                let turn = members.rotation.fetch_add(1, Relaxed) % endpoints.len() as u64;
                endpoints.get(turn as usize).filter(|one| eligible(one))
            }),
            (balance @ (Balance::Fastest | Balance::LeastRequests | Balance::Hash(_)), None) => {
                let is_other = |one: &Arc<Endpoint>| !Arc::ptr_eq(one, first) && eligible(one);
                let second = draw(endpoints, (ctx.random >> 32) as u32, is_other);
                let by_latency = *balance == Balance::Fastest;
                second.filter(|second| is_better(second, first, by_latency, ctx))
            }
        };
        chosen.or(Some(first))
    }
}

/// The slow-start share that an endpoint needs to get one request.
#[derive(Clone, Copy)]
struct Warmth {
    length: Duration,
    share_min: f64,
}

impl Warmth {
    /// Draws it so that the warmest candidate always passes. A key draws the same each time, so it
    /// moves to a new endpoint only once.
    #[inline(never)]
    fn draw(length: Duration, endpoints: &[Arc<Endpoint>], ctx: &PickContext<'_>) -> Option<Self> {
        let candidates =
            endpoints.iter().filter(|one| one.is_healthy(ctx.now) && ctx.is_candidate(one));
        let warmest = candidates.map(|one| one.warmup.share(length, ctx.now)).reduce(f64::max)?;
        let random = maglev::hash(&ctx.key.unwrap_or(ctx.random).to_be_bytes());
        Some(Self { length, share_min: warmest * (random as f64 / u64::MAX as f64) })
    }

    fn admits(self, endpoint: &Endpoint, now: Monotonic) -> bool {
        !endpoint.is_healthy(now) || endpoint.warmup.share(self.length, now) >= self.share_min
    }
}

impl PickContext<'_> {
    /// Whether an endpoint is untried, and not passed over for the fallback.
    fn is_candidate(&self, endpoint: &Arc<Endpoint>) -> bool {
        let is_passed_over = self.has_fallback && endpoint.is_down.load(Relaxed);
        !is_passed_over && !self.tried.iter().any(|tried| Arc::ptr_eq(tried, endpoint))
    }
}

/// A random eligible endpoint, each with the same chance.
fn draw(
    endpoints: &[Arc<Endpoint>],
    random: u32,
    eligible: impl Fn(&Arc<Endpoint>) -> bool,
) -> Option<&Arc<Endpoint>> {
    let random = random as usize;
    let any = endpoints.get(random.checked_rem(endpoints.len())?)?;
    if eligible(any) {
        return Some(any);
    }
    let remaining = || endpoints.iter().filter(|one| eligible(one));
    remaining().nth((random / endpoints.len()).checked_rem(remaining().count())?)
}

/// Whether the second of two random endpoints should get the request.
fn is_better(second: &Endpoint, first: &Endpoint, by_latency: bool, ctx: &PickContext<'_>) -> bool {
    let [first_errors, second_errors] = [first, second].map(|one| one.track_record.error_rate());
    // Errors cost requests by chance and never for certain, so that successes can make up for them.
    let chance = (first_errors - second_errors).min(SKIP_MAX);
    if chance > 0.0 && (maglev::hash(&ctx.random.to_ne_bytes()) as f64) < chance * u64::MAX as f64 {
        return true;
    }
    let is_due = |one: &Endpoint| {
        let length = PENALTY * (1 << one.track_record.streak_length().min(4));
        one.in_flight() == 0 && one.latency.has_served_penalty(length, ctx.now)
    };
    if by_latency && is_due(first) {
        return false;
    }
    let load = |one: &Endpoint, other: &Endpoint| {
        let requests = f64::from(one.in_flight()) + 1.0;
        match (by_latency, one.latency.is_known()) {
            (false, _) => requests,
            // An unmeasured endpoint gets one request, until it has responded.
            (true, false) => (requests - 1.0) * f64::from(f32::MAX),
            (true, true) if !other.latency.is_known() => requests,
            (true, true) => {
                let latency = one.latency.beside(&other.latency, one.in_flight() == 0);
                (latency + LATENCY_FLOOR_NANOS) * requests
            }
        }
    };
    // Requests that fail fast are not in flight for long, which must not look like spare capacity.
    let successes = ((1.0 - second_errors) / (1.0 - first_errors)).min(1.0);
    let margin = if by_latency { MARGIN } else { 1.0 };
    load(second, first) * margin < load(first, second) * successes * successes
}
