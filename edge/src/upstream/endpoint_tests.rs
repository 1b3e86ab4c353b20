//! Tests endpoint ejection.

use super::*;
use crate::upstream::Service;
use crate::upstream::load_balancer::PickContext;
use crate::upstream::retry::FAILURE;
use crate::upstream::service::EJECTION;
use tollgate_core::traffic::Outcome;

const fn at(seconds: u64) -> Monotonic {
    Monotonic::from_nanos(seconds * 1_000_000_000)
}

fn endpoint() -> Arc<Endpoint> {
    Arc::new(Endpoint::new(&"shop".into(), EndpointAddr::unresolved(&"a:1".into()), &EJECTION))
}

fn report(endpoint: &Endpoint, outcome: Outcome, now: Monotonic) {
    let pass = endpoint.admit(now).unwrap_or(endpoint.breaker.force());
    endpoint.breaker.report(pass, outcome, now);
}

#[test]
fn repeated_ejections_last_longer() {
    let endpoint = endpoint();
    let mut now = 1_000;
    for ejection in [30, 60, 120, 240, 300, 300] {
        (1..5).for_each(|_| report(&endpoint, FAILURE, at(now)));
        assert!(endpoint.is_healthy(at(now)));
        report(&endpoint, FAILURE, at(now));
        assert!(
            !endpoint.is_healthy(at(now + ejection - 1)) && endpoint.is_healthy(at(now + ejection))
        );
        now += ejection;
    }
    report(&endpoint, Outcome::Success, at(now + 301));
    (0..5).for_each(|_| report(&endpoint, FAILURE, at(now + 302)));
    assert!(endpoint.is_healthy(at(now + 332)), "it has behaved for long");
}

#[test]
fn in_flight_failures_never_prolong_ejection() {
    let endpoint = endpoint();
    (0..40).for_each(|_| report(&endpoint, FAILURE, at(1_000)));
    assert!(!endpoint.is_healthy(at(1_029)) && endpoint.is_healthy(at(1_030)));
}

#[test]
fn round_robin_rotates_for_each_service() {
    let services = ["shop", "news"].map(|name| {
        let mut service = Service::new(name, ["a:1".into(), "b:1".into()]);
        service.balance = crate::Balance::RoundRobin;
        service
    });
    let pick = |service: &Service| {
        let ctx = PickContext {
            now: at(1),
            random: 0,
            key: None,
            sticky: None,
            has_fallback: false,
            tried: &[],
        };
        service.choose(&ctx).unwrap().endpoint.addr.address.to_string()
    };
    for expected in ["a:1", "b:1", "a:1"] {
        assert_eq!(services.each_ref().map(pick), [expected; 2]);
    }
}
