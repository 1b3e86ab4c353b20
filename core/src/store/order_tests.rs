//! Tests of slightly reordered charges, including to buckets freed in between.
//!
//! Threads read the clock before they wait for the shard, so a charge may be applied after one with
//! a later time, or after a sweep with one. What is left of an earlier time must not open again.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::descriptor::{Charge, Entry};
use crate::key::KeySecret;
use crate::limit::{Algorithm, Penalty, Quota, Unit, Window};
use crate::plan::{Label, Operation};
use crate::time::{LogTime, Wall};

const LENGTH: u64 = 10_000_000;
const BOUNDS: ShardBounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
const ENTRIES: &[Entry<'_>] = &[Entry { key: "k", value: "v" }];

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn quota(limit: u64, algorithm: Algorithm) -> Quota {
    let window = Window::from_duration(Duration::from_nanos(LENGTH)).unwrap();
    Quota { window, algorithm, ..Quota::per_unit(limit, Unit::Second) }
}

fn hit(shard: &mut Shard, quota: Quota, hits: u64, now: Now) -> Outcome {
    let operation = Operation {
        key: KeySecret::new([1; 16]).hasher("d").finish(quota.shape(0)),
        quota,
        charge: Charge::Hits(hits),
        domain: DomainTag(1),
        limit: None,
        label: Label { domain: "d", entries: ENTRIES, named: None },
        first_shared: None,
        quota_mode: false,
        tier: None,
    };
    shard.charge(&operation, &[operation.key], now).unwrap()
}

#[test]
fn late_charge_cannot_reopen_swept_bucket() {
    let burst = Algorithm::TokenBucket { burst: 2 };
    for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow, burst] {
        let (mut shard, quota) = (Shard::new(BOUNDS), quota(2, algorithm));
        assert!(!hit(&mut shard, quota, 2, at(0)).over);
        shard.sweep(u16::MAX, at(LENGTH));
        assert_eq!(shard.keys(), 0);
        // This charge read the clock before the sweep but runs after it: it passes and counts from
        // the sweep.
        let late = hit(&mut shard, quota, 2, at(LENGTH - 1));
        assert!(!late.over, "{algorithm:?}");
        assert_eq!(late.reset_after, Duration::from_nanos(LENGTH), "{algorithm:?}");
        assert!(hit(&mut shard, quota, 2, at(2 * LENGTH - 1)).over, "{algorithm:?}");
        assert!(!hit(&mut shard, quota, 2, at(2 * LENGTH)).over, "{algorithm:?}");
    }
}

#[test]
fn late_hit_counts_from_arrival() {
    let quota = quota(2, Algorithm::SlidingWindow);
    let mut shard = Shard::new(BOUNDS);
    // Admit one hit, so that the bucket outlives the refusal.
    assert!(!hit(&mut shard, quota, 1, at(0)).over);
    assert!(hit(&mut shard, quota, 2, at(10)).over);
    // This charge read the clock earlier but runs later.
    assert!(!hit(&mut shard, quota, 1, at(5)).over);
    assert!(!hit(&mut shard, quota, 1, at(LENGTH)).over);
    assert!(hit(&mut shard, quota, 1, at(5 + LENGTH)).over);
    assert!(!hit(&mut shard, quota, 1, at(10 + LENGTH)).over);
}

#[test]
fn late_refusal_never_shortens_penalty() {
    let penalty = Some(Penalty::back_off(Duration::from_nanos(100 * LENGTH)));
    let quota = Quota { penalty, ..quota(1, Algorithm::FixedWindow) };
    let mut shard = Shard::new(BOUNDS);
    let retry_at = |shard: &mut Shard, now| {
        let wait = hit(shard, quota, 1, at(now)).retry_after.unwrap_or_default();
        now + u64::try_from(wait.as_nanos()).unwrap()
    };
    assert!(!hit(&mut shard, quota, 1, at(0)).over);
    // Eight refusals reach the longest wait.
    let until = (0..8).map(|_| retry_at(&mut shard, 5_000)).last().unwrap();
    assert_eq!(until, 100 * LENGTH + 5_000);
    hit(&mut shard, quota, 1, at(1_000));
    assert!(hit(&mut shard, quota, 1, at(until - 1)).over);
}

#[test]
fn bucket_survives_sweep_until_rollback() {
    for algorithm in [Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 3 }] {
        let (mut shard, quota) = (Shard::new(BOUNDS), quota(3, algorithm));
        assert!(!hit(&mut shard, quota, 3, at(0)).over);
        let other = Quota { limit: 0, ..quota };
        let operation = |domain, quota: Quota, charge| Operation {
            key: KeySecret::new([1; 16]).hasher(domain).finish(quota.shape(0)),
            quota,
            charge,
            domain: DomainTag(1),
            limit: None,
            label: Label { domain, entries: ENTRIES, named: None },
            first_shared: None,
            quota_mode: false,
            tier: None,
        };
        // The refund makes the bucket sweepable, and the new bucket triggers a sweep.
        let request = [
            operation("d", quota, Charge::Refund(3)),
            operation("e", quota, Charge::Hits(1)),
            operation("f", other, Charge::Hits(1)),
        ];
        let refuse = |_: &[Outcome]| false;
        super::super::charge_all_or_none(&mut shard, &request, at(0), refuse).unwrap();
        assert!(hit(&mut shard, quota, 1, at(0)).over, "{algorithm:?}");
    }
}

fn algorithms() -> impl Strategy<Value = Algorithm> {
    prop_oneof![
        Just(Algorithm::FixedWindow),
        Just(Algorithm::SlidingWindow),
        (1..8_u64).prop_map(|burst| Algorithm::TokenBucket { burst }),
    ]
}

/// Whether these ordered admissions satisfy the algorithm's guarantee.
fn is_within_limit(quota: &Quota, admitted: &[(u64, u64)]) -> bool {
    let limit = quota.limit;
    let sum = |all: &[(u64, u64)]| all.iter().map(|(_, hits)| hits).sum::<u64>();
    let within = |from: usize, end: u64| {
        let inside = admitted[from..].iter().take_while(|(time, _)| *time < end).count();
        sum(&admitted[from..from + inside])
    };
    (0..admitted.len()).all(|from| match quota.algorithm {
        Algorithm::Concurrent => unreachable!("slots are never spent"),
        Algorithm::FixedWindow => {
            let start = admitted[from].0 / LENGTH * LENGTH;
            let first = admitted.partition_point(|(time, _)| *time < start);
            within(first, start + LENGTH) <= limit
        }
        Algorithm::SlidingWindow => within(from, admitted[from].0 + LENGTH) <= limit,
        Algorithm::TokenBucket { burst } => (from..admitted.len()).all(|to| {
            let refill = (admitted[to].0 - admitted[from].0) * limit / LENGTH;
            sum(&admitted[from..=to]) <= burst + refill
        }),
    })
}

proptest! {
    /// Threads are slightly out of order, and buckets are freed as soon as they expire. Each
    /// admission counts at the shard's latest time, the earliest its response can have been given.
    /// No algorithm may then exceed its limit.
    #[test]
    fn reordering_never_exceeds_the_limit(
        algorithm in algorithms(),
        limit in prop_oneof![1..10_u64, 500..600_u64],
        steps in proptest::collection::vec(
            (0..4_000_000_u64, 0..3_000_000_u64, prop_oneof![1..5_u64, 1..60_u64], any::<bool>()),
            1..200),
    ) {
        let quota = quota(limit, algorithm);
        let mut shard = Shard::new(BOUNDS);
        let (mut clock, mut latest, mut admitted) = (LENGTH, 0, Vec::new());
        for (pause, lag, hits, sweeps) in steps {
            clock += pause;
            let now = clock - lag;
            latest = latest.max(now);
            if sweeps {
                shard.sweep(u16::MAX, at(now));
            } else if !hit(&mut shard, quota, hits, at(now)).over {
                admitted.push((latest, hits));
            }
        }
        prop_assert!(is_within_limit(&quota, &admitted), "{admitted:?}");
    }
}
