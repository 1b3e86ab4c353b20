//! Tests circuit breakers against real servers, across protocols.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use http::StatusCode;
use tokio::net::TcpListener;
use tollgate_core::traffic::{BreakerConfig, ErrorRate, HalfOpen, State};
use tollgate_runtime::drain::Drain;

use super::servers::{BodyEnd, ServerState, edge_for, fetch, request, serve};
use super::{PROTOCOLS, matrix, run};
use crate::tests::fixture::forward;
use crate::*;

/// How long a breaker is open first: long enough to be seen open, and no longer.
const OPEN: Duration = Duration::from_millis(200);

const ERROR_RATE: ErrorRate =
    ErrorRate { percent: 50.0, requests_min: 5, window: Duration::from_secs(60) };

fn ejection() -> BreakerConfig {
    BreakerConfig {
        statuses: None,
        failures: 5,
        rate: None,
        open: OPEN,
        open_max: OPEN * 4,
        half_open: HalfOpen::OneProbe { lease: Duration::from_secs(30) },
    }
}

/// With a breaker of the route.
fn with_breaker(forward: Forward) -> Forward {
    let service = Arc::clone(&forward.service.name);
    let rules = BreakerConfig { rate: Some(ERROR_RATE), ..ejection() };
    let breakers = [RouteBreaker::new("r".into(), service, rules)];
    Forward { breakers: breakers.into(), ..forward }
}

/// An edge before one service, and what its servers have seen.
struct Fixture {
    edge: SocketAddr,
    client: Protocol,
    service: Arc<Service>,
    servers: Arc<ServerState>,
    _drain: Drain,
}

impl Fixture {
    async fn new(
        client: Protocol,
        upstream: Protocol,
        tune: impl FnOnce(&mut Service),
        forward_by: impl FnOnce(Forward) -> Forward,
    ) -> Self {
        let servers = Arc::<ServerState>::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string().into();
        tokio::spawn(serve(listener, upstream, "a", Arc::clone(&servers)));
        let mut service = Service::new("one", [endpoint]);
        service.protocol = upstream;
        (service.retries_max, service.response_timeout) = (0, Duration::from_millis(300));
        service.ejection = ejection();
        tune(&mut service);
        let service = Arc::new(service);
        let (edge, drain) = edge_for(&service, client, forward_by(forward(&service)));
        Self { edge, client, service, servers, _drain: drain }
    }

    async fn status(&self, path: &str) -> u16 {
        self.try_status(path).await.unwrap()
    }

    /// `None` if the response is aborted.
    async fn try_status(&self, path: &str) -> Option<u16> {
        let result = fetch(self.edge, self.client, request(path, BodyEnd::End, &[])).await;
        result.ok().map(|(status, _)| status.as_u16())
    }

    fn state(&self) -> State {
        use tollgate_core::time::Clock as _;
        // The edge has a clock of its own, which began a moment later.
        let now = tollgate_runtime::clock::SystemClock::start().monotonic();
        self.service.endpoint_statuses(now).remove(0).breaker
    }

    fn openings(&self) -> u64 {
        self.service.endpoint_statuses(Default::default()).remove(0).openings
    }

    /// Repeats the request until the breaker admits it.
    async fn until_closed(&self, path: &str) -> u16 {
        loop {
            match self.status(path).await {
                503 => tokio::task::yield_now().await,
                other => return other,
            }
        }
    }
}

#[test]
fn failures_open_and_success_closes() {
    let faults = [("/breaks", 502), ("/never", 504), ("/busy", 503)];
    run(matrix(&faults, async |(path, expected), client, upstream| {
        let fixture = Fixture::new(client, upstream, |_| {}, |forward| forward).await;
        if upstream == Protocol::Http2 {
            assert_eq!(fixture.status("/who").await, 200, "it serves plain requests");
        }
        for _ in 0..5 {
            assert_eq!(fixture.status(path).await, expected, "{path}, {client:?} to {upstream:?}");
        }
        assert_eq!(fixture.openings(), 1, "{path}, {client:?} to {upstream:?}");
        let started = fixture.servers.started.load(SeqCst);
        assert_eq!(fixture.status("/who").await, 503, "it is left alone");
        assert_eq!(fixture.servers.started.load(SeqCst), started);
        assert_eq!(fixture.until_closed("/who").await, 200);
        assert_eq!(fixture.status("/who").await, 200);
        assert_eq!(fixture.openings(), 1);
    }));
}

/// A gRPC server resets a plain request, or rejects it with a gRPC status.
#[test]
fn plain_requests_never_open_grpc_breaker() {
    run(async {
        for (path, expected) in [("/breaks", 502), ("/grpc-unknown", 200)] {
            let tune = |service: &mut Service| service.ejection.rate = Some(ERROR_RATE);
            let fixture = Fixture::new(Protocol::Http2, Protocol::Http2, tune, with_breaker).await;
            for _ in 0..10 {
                assert_eq!(fixture.status(path).await, expected, "{path}");
            }
            assert_eq!(fixture.openings(), 0, "{path}");
            for _ in 0..5 {
                let mut call = request(path, BodyEnd::End, &[5]);
                call.headers_mut().insert("content-type", "application/grpc".parse().unwrap());
                call.headers_mut().insert("te", "trailers".parse().unwrap());
                fetch(fixture.edge, fixture.client, call).await.unwrap();
            }
            assert_eq!(fixture.openings(), 1, "{path}: the same counts for gRPC calls");
        }
    });
}

/// A server may give up well before the deadline that it was sent.
#[test]
fn exceeded_client_deadlines_open_nothing() {
    run(async {
        let tune = |service: &mut Service| service.ejection.rate = Some(ERROR_RATE);
        let fixture = Fixture::new(Protocol::Http2, Protocol::Http2, tune, |forward| forward).await;
        for (deadline, openings) in [(Some("50S"), 0), (None, 1)] {
            for _ in 0..5 {
                let mut call = request("/grpc-deadline", BodyEnd::End, &[5]);
                let timeout = deadline.map(|deadline| deadline.parse().unwrap());
                timeout.map(|timeout| call.headers_mut().insert("grpc-timeout", timeout));
                fetch(fixture.edge, fixture.client, call).await.unwrap();
            }
            assert_eq!(fixture.openings(), openings, "{deadline:?}");
        }
    });
}

/// The response heads look healthy. Covers endpoint and route breakers.
#[test]
fn aborted_responses_open_the_breaker() {
    run(matrix(&[false, true], async |per_route, client, upstream| {
        let breaker = |forward: Forward| if per_route { with_breaker(forward) } else { forward };
        let tune = |service: &mut Service| {
            service.ejection.failures *= u32::from(!per_route);
        };
        let fixture = Fixture::new(client, upstream, tune, breaker).await;
        for _ in 0..5 {
            assert!(fixture.try_status("/half").await.is_none(), "{client:?} to {upstream:?}");
        }
        assert_eq!(fixture.status("/who").await, 503, "{per_route}, {client:?} to {upstream:?}");
        assert_eq!(fixture.until_closed("/who").await, 200);
    }));
}

/// However many clients come, and however long the server says nothing.
#[test]
fn hung_endpoint_gets_single_probes() {
    run(async {
        for upstream in PROTOCOLS {
            let fixture = Fixture::new(Protocol::Http1, upstream, |_| {}, |forward| forward).await;
            // The number of admitted requests; on a slow machine the breaker opens during the first
            // flood.
            let flood = async || {
                let statuses = join_all((0..500).map(|_| fixture.status("/never"))).await;
                for status in &statuses {
                    assert!([503, 504].contains(status), "{upstream:?}: {status}");
                }
                statuses.iter().filter(|status| **status == 504).count() as u64
            };
            let (first, opened) = (flood().await, fixture.openings());
            assert!(opened >= 1, "{upstream:?}");
            let mut probes = 0;
            while fixture.openings() < opened + 3 {
                probes += flood().await;
            }
            assert_eq!(probes, fixture.openings() - opened, "each probe reopens the breaker");
            assert!(fixture.servers.started.load(SeqCst) as u64 <= first + probes, "{upstream:?}");
        }
    });
}

#[test]
fn open_breaker_sets_retry_after() {
    run(async {
        let open = |service: &mut Service| {
            (service.ejection.open, service.ejection.open_max) =
                (Duration::from_secs(90), Duration::from_secs(90));
        };
        for client in PROTOCOLS {
            let fixture = Fixture::new(client, Protocol::Http1, open, |forward| forward).await;
            for _ in 0..5 {
                fixture.status("/breaks").await;
            }
            let response = super::servers::response(fixture.edge, client, "/who").await;
            assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
            let after: u64 = response.headers()["retry-after"].to_str().unwrap().parse().unwrap();
            assert!((80..=99).contains(&after), "{after}");
            assert_eq!(fixture.state(), State::Open);
        }
    });
}

#[test]
fn errors_open_by_their_rate_alone() {
    let rate = ErrorRate { percent: 50.0, requests_min: 20, window: Duration::from_secs(60) };
    run(async {
        for (rate, expected) in [(None, 500), (Some(rate), 503)] {
            let tune = |service: &mut Service| service.ejection.rate = rate;
            let fixture =
                Fixture::new(Protocol::Http1, Protocol::Http2, tune, |forward| forward).await;
            for _ in 0..20 {
                assert_eq!(fixture.status("/error").await, 500);
            }
            assert_eq!(fixture.status("/error").await, expected);
        }
    });
}

#[test]
fn route_breaker_spares_other_routes() {
    run(async {
        let tune = |service: &mut Service| service.ejection.failures = 0;
        let fixture = Fixture::new(Protocol::Http1, Protocol::Http1, tune, with_breaker).await;
        for _ in 0..5 {
            assert_eq!(fixture.status("/busy").await, 503);
        }
        let started = fixture.servers.started.load(SeqCst);
        assert_eq!(fixture.status("/who").await, 503);
        assert_eq!(fixture.servers.started.load(SeqCst), started, "the route's breaker is open");
        assert_eq!(fixture.status("/other/who").await, 200, "another route has none");
        assert_eq!(fixture.until_closed("/who").await, 200);
    });
}

#[test]
fn open_breaker_uses_the_fallback() {
    run(async {
        let reply = DirectResponse { status: StatusCode::ACCEPTED, body: "later".into() };
        let fallback =
            |forward| Forward { fallback: Some(Box::new(Fallback::Reply(reply))), ..forward };
        let fixture = Fixture::new(Protocol::Http1, Protocol::Http1, |_| {}, fallback).await;
        for _ in 0..5 {
            assert_eq!(fixture.status("/breaks").await, 502, "it may have been done: no other one");
        }
        assert_eq!(fixture.status("/who").await, 202);

        let other = Fixture::new(Protocol::Http1, Protocol::Http2, |_| {}, |forward| forward).await;
        let service = Arc::clone(&other.service);
        let fallback =
            |forward| Forward { fallback: Some(Box::new(Fallback::Service(service))), ..forward };
        let fixture = Fixture::new(Protocol::Http2, Protocol::Http1, |_| {}, fallback).await;
        for _ in 0..5 {
            fixture.status("/breaks").await;
        }
        let (status, body) =
            fetch(fixture.edge, fixture.client, request("/who", BodyEnd::End, &[10]))
                .await
                .unwrap();
        assert_eq!((status.as_u16(), &*body), (200, "a"));
        assert_eq!(other.servers.started.load(SeqCst), 1);
    });
}

#[test]
fn excess_requests_are_refused_immediately() {
    run(async {
        for upstream in PROTOCOLS {
            let tune = |service: &mut Service| {
                service.requests_max = Some(3);
                service.response_timeout = Duration::from_secs(30);
            };
            let fixture = Fixture::new(Protocol::Http1, upstream, tune, |forward| forward).await;
            let held = join_all((0..3).map(|_| fixture.status("/endless/released")));
            let refused = async {
                while fixture.servers.started.load(SeqCst) < 3 {
                    tokio::task::yield_now().await;
                }
                assert_eq!(fixture.status("/who").await, 503);
                assert_eq!(fixture.servers.started.load(SeqCst), 3);
                assert_eq!(fixture.openings(), 0, "that was no failure of the server");
                fixture.servers.release();
            };
            let (held, ()) = tokio::join!(held, refused);
            assert_eq!(held, [200; 3], "{upstream:?}");
            assert_eq!(fixture.status("/who").await, 200);
        }
    });
}
