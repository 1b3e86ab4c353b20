//! Runs clients against simulated endpoints in virtual time, through the real balancer, breakers,
//! retries and HTTP/1.1 client.

use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::header::HOST;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use http_body_util::BodyExt as _;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};
use tollgate_core::time::{Clock, Monotonic, Wall, saturating_nanos};
use tollgate_core::traffic::{BreakerConfig, ErrorRate, HalfOpen};

use super::servers::Server;
use crate::upstream::service::EJECTION;
use crate::upstream::{
    AttemptLog, Balance, Call, Caller, RequestHead, Service, Upload, Upstreams, maglev,
};

/// The header that `hash` balances by.
const USER: HeaderName = HeaderName::from_static("x-user");

/// Every balancing policy.
pub(super) const POLICIES: [Balance; 4] =
    [Balance::Fastest, Balance::LeastRequests, Balance::RoundRobin, Balance::Hash(Some(USER))];

/// A service and its endpoints.
pub(super) struct Simulator {
    pub(super) service: Service,
    pub(super) servers: Vec<Arc<Server>>,
    upstreams: Upstreams,
    clock: Arc<VirtualClock>,
    draws: Cell<u64>,
}

/// A stream of requests, which arrive regardless of the responses.
#[derive(Clone, Copy)]
pub(super) struct Traffic<'a> {
    pub(super) path: &'static str,
    pub(super) per_second: u64,
    pub(super) seconds: u64,
    /// How long a client waits for the end of the response.
    pub(super) patience: Duration,
    /// The number of client addresses.
    pub(super) addresses: u64,
    /// The number of values of the hashed header; with 0 it is missing.
    pub(super) users: u64,
    /// Changes each call and its head.
    pub(super) tune: &'a dyn Fn(&mut Call<'_>, &mut RequestHead),
}

struct VirtualClock(Instant);

impl Default for Traffic<'_> {
    /// Many users behind one address, which gives the breaker the least to go by.
    fn default() -> Self {
        Self {
            path: "/",
            per_second: 10,
            seconds: 10,
            patience: Duration::from_secs(2),
            addresses: 1,
            users: 1_000,
            tune: &|_, _| {},
        }
    }
}

/// The breaker of `circuit_breaker: {}`.
pub(super) fn breaker() -> BreakerConfig {
    let rate = ErrorRate { percent: 50.0, requests_min: 20, window: Duration::from_secs(10) };
    let half_open = HalfOpen::OneProbe { lease: Duration::from_secs(17) };
    BreakerConfig { rate: Some(rate), half_open, ..EJECTION }
}

/// Runs a scenario against a service with this many endpoints.
pub(super) fn simulate<T>(
    endpoints: usize,
    tune: impl FnOnce(&mut Service),
    scenario: impl AsyncFnOnce(&Simulator) -> T,
) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let addresses: Vec<Arc<str>> =
            (0..endpoints).map(|number| format!("simulated-{number}:80").into()).collect();
        let servers = addresses.iter().map(|address| Server::start(address)).collect();
        let mut service = Service::new("shop", addresses);
        tune(&mut service);
        let clock = Arc::new(VirtualClock(VirtualClock::now()));
        let upstreams = Upstreams::new(clock.clone(), &crate::EdgePools::default());
        scenario(&Simulator { service, servers, upstreams, clock, draws: Cell::default() }).await
    })
}

impl Simulator {
    /// Sends the traffic, waits for its end, and returns the share of requests that failed.
    pub(super) async fn run(&self, traffic: Traffic<'_>) -> f64 {
        let count = traffic.per_second * traffic.seconds;
        let requests = (0..count).map(|_| async {
            sleep(Duration::from_millis(self.draw(traffic.seconds * 1_000))).await; // tidy: virtual time
            self.request_within(&traffic).await
        });
        let results: Vec<_> = requests.collect::<FuturesUnordered<_>>().collect().await;
        results.iter().filter(|is_ok| !**is_ok).count() as f64 / count as f64
    }

    /// Sends one request, and gives up after the traffic's patience.
    pub(super) async fn request_within(&self, traffic: &Traffic<'_>) -> bool {
        timeout(traffic.patience, Box::pin(self.request(traffic))).await == Ok(true)
    }

    /// Sends one request; true if all of a successful response arrives.
    pub(super) async fn request(&self, traffic: &Traffic<'_>) -> bool {
        let mut headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static("shop"))]);
        if traffic.users > 0 {
            headers.insert(USER, self.draw(traffic.users).into());
        }
        let mut head =
            RequestHead { method: Method::GET, uri: Uri::from_static(traffic.path), headers };
        let address = IpAddr::V4(Ipv4Addr::from_bits(self.draw(traffic.addresses) as u32));
        let caller = Caller { address: Some(address), ..Caller::default() };
        let mut call = Call { caller, ..Call::new(&self.service) };
        (traffic.tune)(&mut call, &mut head);
        let (upload, attempts) = (Upload::empty(), &mut AttemptLog::default());
        match self.upstreams.send(&call, &head, &upload, attempts).await {
            Ok(response) => response.status().is_success() && response.collect().await.is_ok(),
            Err(_) => false,
        }
    }

    /// The number of attempts that each endpoint has got.
    pub(super) fn attempts(&self) -> Vec<u64> {
        self.servers.iter().map(|server| server.attempts.load(Relaxed)).collect()
    }

    /// Each endpoint's attempts since `before`, for each of so many requests.
    pub(super) fn shares(&self, before: &[u64], requests: u64) -> Vec<f64> {
        let now = self.attempts().into_iter().zip(before);
        now.map(|(now, before)| (now - before) as f64 / requests as f64).collect()
    }

    /// How often an endpoint was ejected or its breaker opened.
    pub(super) fn openings(&self) -> u64 {
        let statuses = self.service.endpoint_statuses(self.clock.monotonic());
        statuses.iter().map(|status| status.openings).sum()
    }

    /// A number below `bound`, the same in every run.
    fn draw(&self, bound: u64) -> u64 {
        self.draws.set(self.draws.get() + 1);
        maglev::hash(&self.draws.get().to_be_bytes()) % bound
    }
}

impl VirtualClock {
    #[expect(clippy::disallowed_methods, reason = "tokio's clock is paused, so it is not real")]
    fn now() -> Instant {
        Instant::now()
    }
}

impl Clock for VirtualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::from_nanos(saturating_nanos(Self::now() - self.0))
    }

    fn wall(&self) -> Wall {
        Wall::default()
    }
}
