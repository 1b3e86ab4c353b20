//! The lease protocol in a discrete-event simulation: a real [`Replica`](crate::replica::Replica)
//! behind a linearizable log, and real [`Slice`](super::Slice)s, some of them split from others.
//!
//! A seed chooses the limit, the demand and the faults. `cargo xtask sim --leases` runs many.

mod holder;
mod ledger;
mod oracle;
mod rng;
mod world;

use self::world::World;
use super::defects::{self, Defect};
use crate::limit::Algorithm;

const FIXED: Algorithm = Algorithm::FixedWindow;
const SLIDING: Algorithm = Algorithm::SlidingWindow;
/// The seed chooses the burst.
const BUCKET: Algorithm = Algorithm::TokenBucket { burst: 0 };
const ALGORITHMS: [Algorithm; 3] = [BUCKET, FIXED, SLIDING];

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// The admitted part of what an exact limiter without faults would have admitted.
fn budget_used(algorithm: Algorithm, seeds: std::ops::Range<u64>, has_faults: bool) -> f64 {
    let (mut admitted, mut leased, mut ideal) = (0, 0, 0);
    for seed in seeds {
        let run = World::new(seed, algorithm, has_faults).run().unwrap_or_else(|breach| {
            panic!("{algorithm:?}: {breach}; replay: cargo xtask sim --leases --seed {seed}")
        });
        (admitted, leased, ideal) =
            (admitted + run.admitted, leased + run.leased, ideal + run.ideal);
    }
    let (used, leased) = (admitted as f64 / ideal as f64, leased as f64 / admitted as f64);
    println!("{algorithm:?}: {:.1} % used, {:.1} % from leases", used * 100.0, leased * 100.0);
    used
}

#[test]
fn faults_never_exceed_a_limit() {
    let from = from_environment("TOLLGATE_SIM_FROM", 1);
    let seeds = from..from + from_environment("TOLLGATE_SIM_SEEDS", 100);
    for algorithm in ALGORITHMS {
        budget_used(algorithm, seeds.clone(), true);
    }
}

#[test]
fn healthy_holders_use_the_budget() {
    for (algorithm, expected) in [(BUCKET, 0.95), (FIXED, 0.95), (SLIDING, 0.85)] {
        assert!(budget_used(algorithm, 1..30, false) >= expected, "{algorithm:?}");
    }
}

#[test]
fn distant_holders_rarely_wait() {
    for algorithm in [Algorithm::TokenBucket { burst: 100_000 }, FIXED, SLIDING] {
        for millis in [150, 300] {
            let run = |seed| World::distant(seed, algorithm, millis * rng::MILLI).run().unwrap();
            let leased =
                [1, 2, 3, 4, 5, 6].map(run).map(|run| run.leased as f64 / run.ideal as f64);
            let mean = leased.iter().sum::<f64>() / leased.len() as f64;
            println!("{algorithm:?}, {millis} ms: {:.2} % from leases", mean * 100.0);
            // A first renewal that loses a packet takes over 1 % of the minute.
            assert!(mean >= 0.99 && leased.iter().all(|&one| one >= 0.98), "{leased:?}");
        }
    }
}

#[test]
fn every_planted_defect_is_found() {
    let planted: [(Defect, &[Algorithm]); 8] = [
        (Defect::ChargeAtGrant, &[BUCKET, SLIDING]),
        (Defect::CreditOnExpiry, &[BUCKET, SLIDING, FIXED]),
        (Defect::LeaderClockJumps, &[BUCKET, FIXED]),
        (Defect::DeadlineFromReceipt, &[FIXED]),
        (Defect::DeadlineFromLastRetry, &[FIXED]),
        (Defect::AdmitAfterReturn, &ALGORITHMS),
        (Defect::ForgottenAtFailover, &ALGORITHMS),
        (Defect::NoDeduplication, &ALGORITHMS),
    ];
    for (defect, algorithms) in planted {
        defects::plant(Some(defect));
        for algorithm in algorithms {
            let breach = |seed| Some((seed, World::new(seed, *algorithm, true).run().err()?));
            let (seed, breach) = (1..=500).find_map(breach).unwrap_or_else(|| {
                panic!("no seed finds {defect:?} with {algorithm:?}");
            });
            println!("{defect:?}, {algorithm:?}: seed {seed}: {breach}");
        }
    }
}
