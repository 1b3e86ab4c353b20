//! Compares the needed quota with the real buckets.

use proptest::prelude::*;
use tollgate_core::bucket::Bucket;
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::Window;
use tollgate_core::time::{LogTime, Now};

use super::*;

fn quota(kind: u8, limit: u64) -> Quota {
    let algorithm = match kind {
        0 => Algorithm::FixedWindow,
        1 => Algorithm::SlidingWindow,
        2 => Algorithm::TokenBucket { burst: limit },
        _ => Algorithm::TokenBucket { burst: 1_000_003 },
    };
    let window = Window::from_duration(Duration::from_secs(60)).unwrap();
    Quota { algorithm, ..Quota::per_window(limit, window) }
}

fn denies(quota: &Quota, hits: &[Hit]) -> bool {
    let now = |time: Wall| Now { log: LogTime::from_nanos(time.as_nanos()), epoch: time };
    let mut bucket = Bucket::new(quota, now(hits[0].time));
    hits.iter().any(|hit| bucket.charge(quota, Charge::Hits(hit.cost), now(hit.time)).over)
}

proptest! {
    #[test]
    fn needed_quota_is_the_smallest(
        kind in 0..4_u8,
        unit_millis in prop::sample::select(vec![1, 37, 1_000]),
        steps in prop::collection::vec((0..8_u64, 1..4_u64), 1..400),
    ) {
        let mut time = Wall::from_nanos(1_700_000_000_000_000_000);
        let scale = if kind == 3 { 20_000 } else { 1 };
        let hits = Vec::from_iter(steps.into_iter().map(|(pause, cost)| {
            time = time.plus(Duration::from_millis(pause * pause / 8 * unit_millis));
            Hit { time, needed: cost * scale, cost: cost * scale, duration: Duration::ZERO }
        }));
        let mut demand = Demand::new(&quota(kind, 10));
        hits.iter().for_each(|hit| demand.add(&quota(kind, 10), *hit));
        prop_assume!(demand.needed < u64::MAX);
        prop_assert!(!denies(&quota(kind, demand.needed), &hits));
        // At millions a minute, the next lower rate refills within the same nanosecond.
        let lower = demand.needed - 1 - demand.needed / 100_000;
        prop_assert!(lower == 0 || denies(&quota(kind, lower), &hits));
    }
}

#[test]
fn no_rate_replaces_a_missing_burst() {
    let quota = Quota { algorithm: Algorithm::TokenBucket { burst: 2 }, ..quota(2, 10) };
    let mut demand = Demand::new(&quota);
    for _ in 0..3 {
        demand.add(
            &quota,
            Hit { time: Wall::default(), needed: 1, cost: 1, duration: Duration::ZERO },
        );
    }
    assert_eq!((demand.peak, demand.needed), (3, u64::MAX));
}

#[test]
fn long_window_keeps_few_runs() {
    let (mut runs, length) = (Runs::default(), 1 << 40);
    (0..100_000).for_each(|at| _ = runs.add(at << 24, length, 1, false));
    assert!(runs.runs.len() <= RUNS_MAX + SUB_WINDOWS as usize + 1, "{}", runs.runs.len());
}
