//! Tests endpoint ejection and load estimation.

use tollgate_core::time::{ManualClock, Wall};

use super::*;
use crate::upstream::load_balancer::PickContext;
use crate::upstream::service::EJECTION;
use crate::upstream::{Service, maglev};

const fn at(seconds: u64) -> Monotonic {
    Monotonic::from_nanos(seconds * 1_000_000_000)
}

const FAILURE: Outcome = Outcome::Failure { retry_after: None };

fn endpoint() -> Arc<Endpoint> {
    Arc::new(Endpoint::new(&"shop".into(), EndpointAddr::unresolved(&"a:1".into()), &EJECTION))
}

fn report(endpoint: &Endpoint, outcome: Outcome, elapsed: Option<Duration>, now: Monotonic) {
    let pass = endpoint.admit(now).unwrap_or(endpoint.breaker.force());
    endpoint.record(outcome, elapsed, now);
    endpoint.breaker.report(pass, outcome, now);
}

#[test]
fn repeated_ejections_last_longer() {
    let endpoint = endpoint();
    let mut now = 1_000;
    for ejection in [30, 60, 120, 240, 300, 300] {
        (1..5).for_each(|_| report(&endpoint, FAILURE, None, at(now)));
        assert!(endpoint.is_healthy(at(now)));
        report(&endpoint, FAILURE, None, at(now));
        assert!(
            !endpoint.is_healthy(at(now + ejection - 1)) && endpoint.is_healthy(at(now + ejection))
        );
        now += ejection;
    }
    report(&endpoint, Outcome::Success, Some(Duration::ZERO), at(now + 301));
    (0..5).for_each(|_| report(&endpoint, FAILURE, None, at(now + 302)));
    assert!(endpoint.is_healthy(at(now + 332)), "it has behaved for long");
}

#[test]
fn in_flight_failures_never_prolong_ejection() {
    let endpoint = endpoint();
    (0..40).for_each(|_| report(&endpoint, FAILURE, None, at(1_000)));
    assert!(!endpoint.is_healthy(at(1_029)) && endpoint.is_healthy(at(1_030)));
}

#[test]
fn latency_peaks_instantly_and_decays() {
    let endpoint = endpoint();
    let millis = |millis| Some(Duration::from_millis(millis));
    report(&endpoint, Outcome::Success, millis(1), at(1));
    report(&endpoint, Outcome::Success, millis(100), at(1));
    assert!(endpoint.load(at(1)) >= 100e6);
    report(&endpoint, Outcome::Success, millis(1), at(11));
    assert!((30e6..45e6).contains(&endpoint.load(at(11))), "{}", endpoint.load(at(11)));
    report(&endpoint, FAILURE, None, at(12));
    assert!(endpoint.load(at(12)) >= 5e9, "whoever fails fast is not fast");
}

#[test]
fn in_flight_requests_increase_load() {
    let endpoint = endpoint();
    let clock = SharedClock::new(Arc::new(ManualClock::starting_at(Wall::default())));
    assert!(endpoint.load(at(1)) == 0.0, "nobody knows it: it is tried");
    let guard = InFlightGuard::new(&endpoint, endpoint.breaker.force(), None, clock);
    assert!(endpoint.load(at(1)) == f64::MAX, "by one request, until it has answered");
    report(&endpoint, Outcome::Success, Some(Duration::from_millis(2)), at(1));
    assert!(endpoint.load(at(1)) == 4e6);
    drop(guard);
    assert!(endpoint.load(at(1)) == 2e6);
}

#[test]
fn recovered_endpoint_regains_its_share() {
    let service = Service::new("shop", ["a:1".into(), "b:1".into()]);
    let first = Arc::clone(&service.members().endpoints[0]);
    let elapsed = Some(Duration::from_millis(2));
    // How many of so many requests it gets.
    let requests = |seconds| {
        let now = at(seconds);
        let picks = (0..400_u64).filter(|round| {
            let random = maglev::hash(&round.to_ne_bytes());
            let ctx = PickContext { now, random, key: *round, tried: &[] };
            let (endpoint, _) = service.choose(&ctx).unwrap();
            endpoint.record(Outcome::Success, elapsed, now);
            Arc::ptr_eq(&endpoint, &first)
        });
        picks.count()
    };
    assert!(requests(1_000) > 100);
    (0..5).for_each(|_| report(&first, FAILURE, None, at(1_000)));
    assert_eq!(requests(1_001), 0);
    assert!(requests(1_031) > 100);
}

#[test]
fn round_robin_rotates_for_each_service() {
    let services = ["shop", "news"].map(|name| {
        let mut service = Service::new(name, ["a:1".into(), "b:1".into()]);
        service.balance = crate::Balance::RoundRobin;
        service
    });
    let pick = |service: &Service| {
        let ctx = PickContext { now: at(1), random: 0, key: 0, tried: &[] };
        service.choose(&ctx).unwrap().0.addr.address.to_string()
    };
    for expected in ["a:1", "b:1", "a:1"] {
        assert_eq!(services.each_ref().map(pick), [expected; 2]);
    }
}
