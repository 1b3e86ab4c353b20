//! The balancing simulation: policy × way of failing × clients' patience × retries × breaker, with
//! one of three endpoints failing. `--nocapture` prints every cell.

mod blame;
pub(super) mod servers;
mod simulator;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use self::servers::Fault;
use self::simulator::{POLICIES, Traffic, breaker, simulate};
use super::{Balance, Service};

const FAULTS: [Fault; 10] = [
    Fault::Hangs,
    Fault::Refuses,
    Fault::Vanishes,
    Fault::Unavailable,
    Fault::Errors,
    Fault::Flaky,
    Fault::Throttles,
    Fault::Closes,
    Fault::Truncates,
    Fault::Stalls,
];

/// Shorter than the response timeout of 15 s.
const IMPATIENT: Duration = Duration::from_secs(2);

/// Longer than the response timeout.
const PATIENT: Duration = Duration::from_secs(20);

/// A third, and the noise of a few hundred random choices.
const FAIR_SHARE: f64 = 0.39;

#[derive(Clone, Debug)]
struct Cell {
    balance: Balance,
    fault: Fault,
    patience: Duration,
    retries: u32,
    has_breaker: bool,
}

/// The results of a cell.
#[derive(Debug)]
struct Figures {
    /// The failing endpoint's share of the requests from the moment that it fails.
    overall_share: f64,
    /// Each endpoint's share from 10 s later.
    shares: Vec<f64>,
    /// The clients' error rate from then.
    errors: f64,
}

impl Cell {
    fn run(&self) -> Figures {
        let tune = |service: &mut Service| {
            (service.balance, service.retries_max) = (self.balance.clone(), self.retries);
            if self.has_breaker {
                service.ejection = breaker();
            }
        };
        simulate(3, tune, async |sim| {
            let traffic = Traffic { patience: self.patience, ..Traffic::default() };
            assert!(sim.run(Traffic { seconds: 2, ..traffic }).await == 0.0);
            sim.servers[0].fail(self.fault);
            let at_start = sim.attempts();
            let later = async {
                sleep(Duration::from_secs(10)).await; // tidy: virtual time
                (sim.attempts(), sim.run(Traffic { seconds: 30, ..traffic }).await)
            };
            let (_, (before, errors)) = tokio::join!(sim.run(traffic), later);
            let overall_share = sim.shares(&at_start, 400)[0];
            Figures { overall_share, shares: sim.shares(&before, 300), errors }
        })
    }

    /// The failing endpoint's highest acceptable share after 10 s.
    fn share_max(&self) -> f64 {
        match self.fault {
            // Nothing is known to be wrong until the first request times out.
            Fault::Hangs | Fault::Vanishes | Fault::Stalls if self.patience == PATIENT => {
                FAIR_SHARE
            }
            Fault::Flaky | Fault::Throttles => FAIR_SHARE,
            _ if self.has_breaker => 0.05,
            // After each ejection, it gets its full share until it is ejected again.
            _ => 0.15,
        }
    }

    /// The share of the failing endpoint's requests that the clients see fail.
    fn visible(&self) -> f64 {
        match self.fault {
            Fault::Refuses => 0.0,
            Fault::Unavailable | Fault::Closes if self.retries > 0 => 0.0,
            _ => 1.0,
        }
    }

    fn holds(&self, figures: &Figures) -> bool {
        let Figures { overall_share, shares, errors } = figures;
        let is_even = (shares[1] - shares[2]).abs() < 0.2;
        let is_bounded = *overall_share <= FAIR_SHARE && shares[0] < self.share_max();
        is_even && is_bounded && *errors <= shares[0] * self.visible()
    }
}

fn assert_matrix(balance: &Balance) {
    let mut failed = Vec::new();
    for fault in FAULTS {
        for patience in [IMPATIENT, PATIENT] {
            for (retries, has_breaker) in [(0, false), (2, false), (0, true), (2, true)] {
                let cell = Cell { balance: balance.clone(), fault, patience, retries, has_breaker };
                let figures = cell.run();
                let line = format!("{cell:?} {figures:.3?}");
                println!("{line}");
                failed.extend((!cell.holds(&figures)).then_some(line));
            }
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn fastest_avoids_failing_endpoint() {
    assert_matrix(&POLICIES[0]);
}

#[test]
fn least_requests_avoids_failing_endpoint() {
    assert_matrix(&POLICIES[1]);
}

#[test]
fn round_robin_avoids_failing_endpoint() {
    assert_matrix(&POLICIES[2]);
}

#[test]
fn hash_avoids_failing_endpoint() {
    assert_matrix(&POLICIES[3]);
}

/// With `failures: 0` nothing is ejected, so the policy alone is at work, also under high load.
#[test]
fn no_policy_rewards_failing() {
    for (balance, fault) in POLICIES.iter().flat_map(|balance| FAULTS.map(|one| (balance, one))) {
        let tune = |service: &mut Service| {
            (service.balance, service.ejection.failures) = (balance.clone(), 0);
        };
        let share = simulate(3, tune, async |sim| {
            let traffic = Traffic { per_second: 100, seconds: 4, ..Traffic::default() };
            sim.run(Traffic { seconds: 1, ..traffic }).await;
            sim.servers[0].fail(fault);
            let before = sim.attempts();
            sim.run(traffic).await;
            sim.shares(&before, 400)[0]
        });
        assert!(share <= FAIR_SHARE, "{balance:?}, {fault:?}: {share}");
    }
}

#[test]
fn remaining_endpoints_share_the_load() {
    for (balance, users) in POLICIES.iter().flat_map(|balance| [(balance, 1_000), (balance, 0)]) {
        let tune = |service: &mut Service| service.balance = balance.clone();
        let shares = simulate(6, tune, async |sim| {
            let members = sim.service.members();
            members.endpoints[..3].iter().for_each(|one| one.is_down.store(true, Relaxed));
            sim.run(Traffic { per_second: 2, seconds: 300, users, ..Traffic::default() }).await;
            sim.shares(&[0; 6], 600)
        });
        assert!(
            shares[3..].iter().all(|share| (0.27..0.4).contains(share)),
            "{balance:?}: {shares:?}"
        );
    }
}

#[test]
fn recovered_endpoint_regains_its_share() {
    let faults = [Fault::Hangs, Fault::Refuses, Fault::Errors, Fault::Flaky];
    for (balance, fault) in POLICIES.iter().flat_map(|balance| faults.map(|one| (balance, one))) {
        let tune = |service: &mut Service| {
            (service.balance, service.ejection) = (balance.clone(), breaker());
        };
        let share = simulate(3, tune, async |sim| {
            sim.servers[0].fail(fault);
            sim.run(Traffic::default()).await;
            *sim.servers[0].fault.lock() = None;
            sim.run(Traffic { per_second: 2, seconds: 60, ..Traffic::default() }).await;
            let before = sim.attempts();
            assert!(sim.run(Traffic { seconds: 20, ..Traffic::default() }).await == 0.0);
            sim.shares(&before, 200)[0]
        });
        assert!(share > 0.25, "{balance:?}, {fault:?}: {share}");
    }
}

#[test]
fn one_bad_result_starves_no_endpoint() {
    for path in ["/never", "/closes"] {
        let shares = simulate(
            3,
            |service| service.retries_max = 0,
            async |sim| {
                sim.run(Traffic::default()).await;
                assert!(!sim.request_within(&Traffic { path, ..Traffic::default() }).await);
                sim.run(Traffic { seconds: 5, ..Traffic::default() }).await;
                let before = sim.attempts();
                sim.run(Traffic::default()).await;
                sim.shares(&before, 100)
            },
        );
        assert!(shares.iter().all(|share| *share > 0.2), "{path}: {shares:?}");
    }
}

#[test]
fn two_hung_endpoints_are_both_ejected() {
    let tune = |service: &mut Service| {
        (service.balance, service.ejection) = (Balance::RoundRobin, breaker());
    };
    simulate(3, tune, async |sim| {
        sim.servers[..2].iter().for_each(|server| server.fail(Fault::Hangs));
        sim.run(Traffic::default()).await;
        assert!(sim.run(Traffic::default()).await == 0.0);
    });
}

#[test]
fn fallback_is_preferred_to_unhealthy_endpoints() {
    for (endpoints, has_breaker) in [(1, false), (1, true), (3, false), (3, true)] {
        let tune = |service: &mut Service| {
            if has_breaker {
                service.ejection = breaker();
            }
        };
        simulate(endpoints, tune, async |sim| {
            sim.service.members().endpoints.iter().for_each(|one| one.is_down.store(true, Relaxed));
            let with_fallback =
                Traffic { tune: &|call, _| call.has_fallback = true, ..Traffic::default() };
            assert!(!sim.request(&with_fallback).await);
            assert_eq!(sim.attempts(), vec![0; endpoints]);
            assert!(
                sim.request(&Traffic::default()).await,
                "without one, they are better than none"
            );
        });
    }
}
