//! Simulations in which the endpoints are sound, and requests or clients cause the failures.

use std::time::Duration;

use http::HeaderValue;
use http::header::{CONTENT_TYPE, UPGRADE};
use tokio::time::sleep;

use super::servers::Fault;
use super::simulator::{POLICIES, Simulator, Traffic, breaker, simulate};
use crate::upstream::{Balance, Call, RequestHead, Service, TimeoutSource};

/// Runs a scenario with breakers, with every policy and these numbers of endpoints. Afterwards no
/// breaker may have opened.
fn assert_nothing_opens(sizes: &[usize], scenario: impl AsyncFn(&Simulator) + Copy) {
    for (balance, size) in POLICIES.iter().flat_map(|one| sizes.iter().map(move |size| (one, size)))
    {
        let tune = |service: &mut Service| {
            (service.balance, service.ejection) = (balance.clone(), breaker());
        };
        let openings = simulate(*size, tune, async |sim| {
            scenario(sim).await;
            sim.openings()
        });
        assert_eq!(openings, 0, "{balance:?}, {size} endpoints");
    }
}

#[test]
fn one_impatient_client_ejects_nothing() {
    let impatient = Traffic { path: "/slow", seconds: 30, users: 1, ..Traffic::default() };
    let others = Traffic { per_second: 2, seconds: 30, addresses: 100, ..Traffic::default() };
    assert_nothing_opens(&[1, 2, 3], async |sim| {
        let (impatient, others) = tokio::join!(sim.run(impatient), sim.run(others));
        assert!(impatient == 1.0 && others == 0.0);
    });
    assert_nothing_opens(&[1, 3], async |sim| assert!(sim.run(impatient).await == 1.0));
}

#[test]
fn many_clients_open_hung_endpoints_breaker() {
    for endpoints in [1, 3] {
        simulate(
            endpoints,
            |service| service.ejection = breaker(),
            async |sim| {
                sim.servers.iter().for_each(|server| server.fail(Fault::Hangs));
                sim.run(Traffic { addresses: 100, ..Traffic::default() }).await;
                assert_eq!(sim.openings(), endpoints as u64);
            },
        );
    }
}

#[test]
fn missed_deadlines_count_as_abandoned() {
    let tune =
        |call: &mut Call<'_>, _: &mut RequestHead| call.deadline = Some(Duration::from_secs(1));
    let traffic = Traffic { addresses: 100, tune: &tune, ..Traffic::default() };
    simulate(
        1,
        |service| service.ejection = breaker(),
        async |sim| {
            sim.servers[0].fail(Fault::Hangs);
            sim.run(traffic).await;
            assert_eq!(sim.openings(), 1);
        },
    );
}

#[test]
fn usual_waits_never_count_as_hanging() {
    assert_nothing_opens(&[1], async |sim| {
        let slow = Traffic { path: "/slow", addresses: 100, ..Traffic::default() };
        assert!(sim.request(&slow).await);
        assert!(sim.run(slow).await == 1.0);
    });
}

#[test]
fn abandoned_long_polls_eject_nothing() {
    let tune = |call: &mut Call<'_>, _: &mut RequestHead| {
        (call.response_timeout, call.timeout_source) = (None, TimeoutSource::Route);
    };
    let polls = Traffic { path: "/never", addresses: 100, tune: &tune, ..Traffic::default() };
    assert_nothing_opens(&[1, 3], async |sim| assert!(sim.run(polls).await == 1.0));
}

#[test]
fn long_poll_as_probe_blocks_nobody() {
    let tune = |call: &mut Call<'_>, _: &mut RequestHead| call.response_timeout = None;
    let patience = Duration::from_secs(60);
    let poll = Traffic { path: "/never", patience, tune: &tune, ..Traffic::default() };
    simulate(
        1,
        |service| service.ejection = breaker(),
        async |sim| {
            sim.run(Traffic { path: "/unavailable", seconds: 1, ..Traffic::default() }).await;
            sleep(Duration::from_secs(40)).await; // tidy: virtual time
            let (_, errors) = tokio::join!(sim.request_within(&poll), sim.run(Traffic::default()));
            assert!(sim.openings() == 1 && errors < 0.25, "{errors}");
        },
    );
}

#[test]
fn short_timeouts_eject_nothing() {
    for (source, millis) in [(TimeoutSource::ShortLeg, 1_500), (TimeoutSource::ShortRoute, 300)] {
        let tune = |call: &mut Call<'_>, _: &mut RequestHead| {
            call.response_timeout = Some(Duration::from_millis(millis));
            call.timeout_source = source;
        };
        let slow = Traffic { path: "/slow", addresses: 100, tune: &tune, ..Traffic::default() };
        assert_nothing_opens(&[1, 3], async |sim| assert!(sim.run(slow).await == 1.0));
    }
}

#[test]
fn short_timeouts_still_find_hung_endpoint() {
    let tune = |call: &mut Call<'_>, _: &mut RequestHead| {
        call.response_timeout = Some(Duration::from_millis(300));
        call.timeout_source = TimeoutSource::ShortLeg;
    };
    let traffic = Traffic { tune: &tune, ..Traffic::default() };
    simulate(
        3,
        |service| service.balance = Balance::RoundRobin,
        async |sim| {
            sim.servers[0].fail(Fault::Hangs);
            sim.run(traffic).await;
            assert!(sim.run(traffic).await == 0.0);
        },
    );
}

#[test]
fn route_timeout_replaces_attempt_timeout() {
    let cases = [
        (TimeoutSource::Route, None, true),
        (TimeoutSource::Route, Some(Duration::from_secs(5)), true),
        (TimeoutSource::Service, Some(Duration::from_secs(5)), false),
    ];
    for (source, timeout, expected) in cases {
        let tune = |call: &mut Call<'_>, _: &mut RequestHead| {
            (call.response_timeout, call.timeout_source) = (timeout, source);
        };
        let slow = Traffic { path: "/slow", tune: &tune, ..Traffic::default() };
        let short = |service: &mut Service| service.attempt_timeout = Some(Duration::from_secs(1));
        assert_eq!(
            simulate(2, short, async |sim| sim.request(&slow).await),
            expected,
            "{source:?}"
        );
    }
}

#[test]
fn one_failing_path_ejects_nothing() {
    for path in ["/unavailable", "/error", "/closes"] {
        let failing = Traffic { path, per_second: 2, seconds: 60, ..Traffic::default() };
        let working = Traffic { seconds: 60, ..Traffic::default() };
        assert_nothing_opens(&[3], async |sim| {
            let (failing, working) = tokio::join!(sim.run(failing), sim.run(working));
            assert!(failing == 1.0 && working == 0.0, "{path}");
        });
        assert_nothing_opens(&[3], async |sim| {
            assert!(sim.run(Traffic { seconds: 5, ..failing }).await == 1.0);
        });
    }
}

#[test]
fn failing_service_opens_despite_retries() {
    let tune = |service: &mut Service| {
        service.ejection = breaker();
        service.ejection.rate = None;
    };
    simulate(3, tune, async |sim| {
        sim.servers.iter().for_each(|server| server.fail(Fault::Unavailable));
        sim.run(Traffic::default()).await;
        assert_eq!(sim.openings(), 3);
    });
}

#[test]
fn wrong_protocol_ejects_nothing() {
    for (name, value) in [(UPGRADE, "websocket"), (CONTENT_TYPE, "application/grpc")] {
        let tune = |_: &mut Call<'_>, head: &mut RequestHead| {
            head.headers.insert(name.clone(), HeaderValue::from_static(value));
        };
        let foreign = Traffic { path: "/closes", tune: &tune, ..Traffic::default() };
        assert_nothing_opens(&[1, 3], async |sim| assert!(sim.run(foreign).await == 1.0));
    }
}

#[test]
fn restart_ends_streams_as_one_failure() {
    for path in ["/stream", "/never", "/drained"] {
        let post = |_: &mut Call<'_>, head: &mut RequestHead| head.method = http::Method::POST;
        let patience = Duration::from_secs(10);
        let lasting = Traffic {
            path,
            per_second: 100,
            seconds: 1,
            patience,
            tune: &post,
            ..Traffic::default()
        };
        assert_nothing_opens(&[1, 3], async |sim| {
            let restart = async {
                sleep(Duration::from_secs(3)).await; // tidy: virtual time
                sim.servers.iter().for_each(|server| server.restart());
            };
            tokio::join!(sim.run(lasting), restart);
            assert!(sim.run(Traffic::default()).await == 0.0, "{path}");
        });
    }
}
