//! Circuit breakers before real servers: who fails, over which protocols, and what clients see meanwhile.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use http::StatusCode;
use tokio::net::TcpListener;
use tollgate_core::traffic::{Ejection, ErrorRate, HalfOpen, State};
use tollgate_runtime::drain::Drain;

use super::servers::{Seen, Then, ask, edge_of, request, serve};
use super::{PROTOCOLS, matrix, run};
use crate::tests::world::forward;
use crate::*;

/// How long a breaker is open first: long enough to be seen open, and no longer.
const OPEN: Duration = Duration::from_millis(200);

fn ejection() -> Ejection {
    Ejection {
        failures: 5,
        rate: None,
        open: OPEN,
        open_max: OPEN * 4,
        half_open: HalfOpen::OneProbe { lease: Duration::from_secs(30) },
    }
}

/// With a breaker of the route.
fn guarded(forward: Forward) -> Forward {
    let service = Arc::clone(&forward.service.name);
    let rate = ErrorRate { percent: 50.0, requests_min: 5, window: Duration::from_secs(60) };
    let rules = Ejection { rate: Some(rate), ..ejection() };
    let breakers = [RouteBreaker::new("r".into(), service, rules)];
    Forward { breakers: breakers.into(), ..forward }
}

/// An edge before one service, and what its servers have seen.
struct World {
    edge: SocketAddr,
    client: Protocol,
    service: Arc<Service>,
    seen: Arc<Seen>,
    _drain: Drain,
}

impl World {
    async fn new(
        client: Protocol,
        upstream: Protocol,
        tune: impl FnOnce(&mut Service),
        forward_by: impl FnOnce(Forward) -> Forward,
    ) -> Self {
        let seen = Arc::<Seen>::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string().into();
        tokio::spawn(serve(listener, upstream, "a", Arc::clone(&seen)));
        let mut service = Service::new("one", [endpoint]);
        service.protocol = upstream;
        (service.retries_max, service.answer_max) = (0, Duration::from_millis(300));
        service.ejection = ejection();
        tune(&mut service);
        let service = Arc::new(service);
        let (edge, drain) = edge_of(&service, client, forward_by(forward(&service)));
        Self { edge, client, service, seen, _drain: drain }
    }

    async fn status(&self, path: &str) -> u16 {
        self.try_status(path).await.unwrap()
    }

    /// Nothing, if the answer breaks off.
    async fn try_status(&self, path: &str) -> Option<u16> {
        let answered = ask(self.edge, self.client, request(path, Then::End, &[])).await;
        answered.ok().map(|(status, _)| status.as_u16())
    }

    fn state(&self) -> State {
        use tollgate_core::time::Clock as _;
        // The edge has a clock of its own, which began a moment later.
        let now = tollgate_runtime::clock::SystemClock::start().monotonic();
        self.service.servers(now).remove(0).breaker
    }

    fn openings(&self) -> u64 {
        self.service.servers(Default::default()).remove(0).openings
    }

    /// Asks until there is another answer than that the breaker is open.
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
fn five_failures_open_and_one_answer_closes() {
    let faults = [("/breaks", 502), ("/never", 504), ("/busy", 503)];
    run(matrix(&faults, async |(path, expected), client, upstream| {
        let world = World::new(client, upstream, |_| {}, |forward| forward).await;
        for _ in 0..5 {
            assert_eq!(world.status(path).await, expected, "{path}, {client:?} to {upstream:?}");
        }
        assert_eq!(world.openings(), 1, "{path}, {client:?} to {upstream:?}");
        let begun = world.seen.begun.load(SeqCst);
        assert_eq!(world.status("/who").await, 503, "it is left alone");
        assert_eq!(world.seen.begun.load(SeqCst), begun);
        assert_eq!(world.until_closed("/who").await, 200);
        assert_eq!(world.status("/who").await, 200);
        assert_eq!(world.openings(), 1);
    }));
}

/// The heads of their answers say nothing of it; neither do they, if the breaker is that of the route.
#[test]
fn answers_that_break_off_open_it_too() {
    run(matrix(&[false, true], async |of_route, client, upstream| {
        let breaker = |forward: Forward| if of_route { guarded(forward) } else { forward };
        let tune = |service: &mut Service| {
            service.ejection.failures *= u32::from(!of_route);
        };
        let world = World::new(client, upstream, tune, breaker).await;
        for _ in 0..5 {
            assert!(world.try_status("/half").await.is_none(), "{client:?} to {upstream:?}");
        }
        assert_eq!(world.status("/who").await, 503, "{of_route}, {client:?} to {upstream:?}");
        assert_eq!(world.until_closed("/who").await, 200);
    }));
}

/// However many clients come, and however long the server says nothing.
#[test]
fn a_hung_server_gets_one_request_a_period() {
    run(async {
        for upstream in PROTOCOLS {
            let world = World::new(Protocol::Http1, upstream, |_| {}, |forward| forward).await;
            let flood = || join_all((0..500).map(|_| world.status("/never")));
            let first = flood().await;
            assert!(first.iter().all(|status| *status == 504), "{upstream:?}");
            let begun = world.seen.begun.load(SeqCst) as u64;
            while world.openings() < 4 {
                flood().await;
            }
            // The first opening had no probe before it; one may be on its way.
            let probes = world.seen.begun.load(SeqCst) as u64 - begun;
            let openings = world.openings();
            assert!((openings - 1..=openings).contains(&probes), "{probes} in {openings}");
        }
    });
}

#[test]
fn an_open_breaker_says_when_to_return() {
    run(async {
        let open = |service: &mut Service| {
            (service.ejection.open, service.ejection.open_max) =
                (Duration::from_secs(90), Duration::from_secs(90));
        };
        for client in PROTOCOLS {
            let world = World::new(client, Protocol::Http1, open, |forward| forward).await;
            for _ in 0..5 {
                world.status("/breaks").await;
            }
            let answer = super::servers::response(world.edge, client, "/who").await;
            assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);
            let after: u64 = answer.headers()["retry-after"].to_str().unwrap().parse().unwrap();
            assert!((80..=99).contains(&after), "{after}");
            assert_eq!(world.state(), State::Open);
        }
    });
}

#[test]
fn errors_open_by_their_rate_alone() {
    let rate = ErrorRate { percent: 50.0, requests_min: 20, window: Duration::from_secs(60) };
    run(async {
        for (rate, expected) in [(None, 500), (Some(rate), 503)] {
            let tune = |service: &mut Service| service.ejection.rate = rate;
            let world = World::new(Protocol::Http1, Protocol::Http2, tune, |forward| forward).await;
            for _ in 0..20 {
                assert_eq!(world.status("/error").await, 500);
            }
            assert_eq!(world.status("/error").await, expected);
        }
    });
}

#[test]
fn a_broken_route_shuts_no_other() {
    run(async {
        let tune = |service: &mut Service| service.ejection.failures = 0;
        let world = World::new(Protocol::Http1, Protocol::Http1, tune, guarded).await;
        for _ in 0..5 {
            assert_eq!(world.status("/busy").await, 503);
        }
        let begun = world.seen.begun.load(SeqCst);
        assert_eq!(world.status("/who").await, 503);
        assert_eq!(world.seen.begun.load(SeqCst), begun, "the route's breaker is open");
        assert_eq!(world.status("/other/who").await, 200, "another route has none");
        assert_eq!(world.until_closed("/who").await, 200);
    });
}

#[test]
fn a_fallback_answers_for_a_shut_service() {
    run(async {
        let reply = Reply { status: StatusCode::ACCEPTED, body: "later".into() };
        let fallback =
            |forward| Forward { fallback: Some(Box::new(Fallback::Reply(reply))), ..forward };
        let world = World::new(Protocol::Http1, Protocol::Http1, |_| {}, fallback).await;
        for _ in 0..5 {
            assert_eq!(world.status("/breaks").await, 502, "it may have been done: no other one");
        }
        assert_eq!(world.status("/who").await, 202);

        let other = World::new(Protocol::Http1, Protocol::Http2, |_| {}, |forward| forward).await;
        let service = Arc::clone(&other.service);
        let fallback =
            |forward| Forward { fallback: Some(Box::new(Fallback::Service(service))), ..forward };
        let world = World::new(Protocol::Http2, Protocol::Http1, |_| {}, fallback).await;
        for _ in 0..5 {
            world.status("/breaks").await;
        }
        let (status, body) =
            ask(world.edge, world.client, request("/who", Then::End, &[10])).await.unwrap();
        assert_eq!((status.as_u16(), &*body), (200, "a"));
        assert_eq!(other.seen.begun.load(SeqCst), 1);
    });
}

#[test]
fn requests_beyond_the_bound_are_refused_at_once() {
    run(async {
        for upstream in PROTOCOLS {
            let tune = |service: &mut Service| {
                service.requests_max = Some(3);
                service.answer_max = Duration::from_secs(30);
            };
            let world = World::new(Protocol::Http1, upstream, tune, |forward| forward).await;
            let held = join_all((0..3).map(|_| world.status("/endless/released")));
            let refused = async {
                while world.seen.begun.load(SeqCst) < 3 {
                    tokio::task::yield_now().await;
                }
                assert_eq!(world.status("/who").await, 503);
                assert_eq!(world.seen.begun.load(SeqCst), 3);
                assert_eq!(world.openings(), 0, "that was no failure of the server");
                world.seen.release();
            };
            let (held, ()) = tokio::join!(held, refused);
            assert_eq!(held, [200; 3], "{upstream:?}");
            assert_eq!(world.status("/who").await, 200);
        }
    });
}
