//! Single steps of the protocol, on a shard and a slice.

use std::time::Duration;

use super::*;
use crate::command::{ChargeOp, HashSlot, LeaseOp};
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
use crate::limit::{Algorithm, Mode, Unit};
use crate::store::{LEASES_MAX, Shard, ShardBounds};
use crate::time::{LogTime, Monotonic, Now, Wall};

const ALGORITHMS: [Algorithm; 3] =
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 1_000 }];

fn at(millis: u64) -> Now {
    let nanos = millis * 1_000_000;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn local(millis: u64) -> Monotonic {
    Monotonic::from_nanos(millis * 1_000_000)
}

/// A shard with one bucket of 1,000 hits a day.
struct Ledger {
    shard: Shard,
    op: ChargeOp,
    mode: Mode,
}

impl Ledger {
    fn new(algorithm: Algorithm) -> Self {
        let op = ChargeOp {
            key: Key::from_halves(1, 1),
            slot: HashSlot(0),
            quota: Quota { algorithm, ..Quota::per_unit(1_000, Unit::Day) },
            charge: Charge::Hits(0),
            domain: DomainTag(1),
            text: "key".into(),
            shadow: false,
            quota_mode: false,
            tier: None,
            thresholds: None,
        };
        let shard = Shard::new(ShardBounds { keys_max: 1, bytes_max: 1 << 20 });
        Self { shard, op, mode: Mode::Leased }
    }

    fn renew(&mut self, renewal: Renewal, millis: u64) -> Option<Grant> {
        let lease = LeaseOp { op: self.op.clone(), mode: self.mode, holder: "a".into(), renewal };
        self.shard.renew_lease(&lease, at(millis))
    }

    /// Charges exactly, and returns what remains unless that is over.
    fn charge(&mut self, hits: u64, millis: u64) -> Option<u64> {
        let op = ChargeOp { charge: Charge::Hits(hits), ..self.op.clone() };
        let outcome = self.shard.charge(&op, &[], at(millis)).unwrap();
        (!outcome.over).then_some(outcome.remaining)
    }

    fn totals(&self) -> LeaseTotals {
        self.shard.leases().totals[&self.op.domain]
    }
}

fn wanting(want: u64) -> Renewal {
    Renewal { id: LeaseId { holder: 1, number: 1 }, seq: 1, want, ..Renewal::default() }
}

#[test]
fn leased_hits_count_until_returned() {
    for algorithm in ALGORITHMS {
        let mut ledger = Ledger::new(algorithm);
        assert_eq!(ledger.renew(wanting(100), 0).unwrap().held, 100);
        assert_eq!(ledger.charge(901, 1), None);
        assert_eq!(ledger.charge(1, 1), Some(899));
        let report = Renewal { seq: 2, spent: 30, returned: 70, ..wanting(0) };
        for _repeated in 0..2 {
            assert_eq!(ledger.renew(report, 2).unwrap().held, 0);
            assert_eq!(ledger.charge(0, 2), Some(969));
        }
        let expected = LeaseTotals { granted: 100, spent: 30, returned: 70, expired: 0, lapsed: 0 };
        assert_eq!(ledger.totals(), expected);
    }
}

#[test]
fn unreported_hits_count_as_spent() {
    for algorithm in ALGORITHMS {
        let mut ledger = Ledger::new(algorithm);
        ledger.renew(wanting(100), 0);
        ledger.shard.expire_leases(at(2_000));
        assert!(ledger.shard.leases().by_key.is_empty());
        ledger.renew(Renewal { seq: 2, returned: 100, ..wanting(0) }, 2_001);
        assert_eq!((ledger.charge(0, 2_001), ledger.totals().expired), (Some(900), 100));
    }
}

#[test]
fn holder_gets_only_its_share() {
    let mut ledger = Ledger::new(Algorithm::FixedWindow);
    assert_eq!(ledger.renew(wanting(u64::MAX), 0).unwrap().held, 500);
    let second = Renewal { id: LeaseId { holder: 2, number: 1 }, ..wanting(u64::MAX) };
    assert_eq!(ledger.renew(second, 0).unwrap().held, 250);
    let recalled = ledger.renew(wanting(u64::MAX), 1).unwrap();
    assert_eq!((recalled.held, recalled.keep), (500, 250));
}

#[test]
fn full_shard_refuses_only_new_leases() {
    let mut ledger = Ledger::new(Algorithm::FixedWindow);
    for number in 0..=LEASES_MAX {
        ledger.op.key = Key::from_halves(1, number as u64);
        assert_eq!(ledger.renew(wanting(1), 0).unwrap().held, u64::from(number < LEASES_MAX));
    }
    ledger.op.key = Key::from_halves(1, 0);
    let second = Renewal { id: LeaseId { holder: 2, number: 1 }, ..wanting(1) };
    assert_eq!(ledger.renew(second, 0).unwrap().held, 0);
    assert_eq!(ledger.renew(Renewal { seq: 2, ..wanting(5) }, 0).unwrap().held, 5);
    ledger.renew(Renewal { seq: 3, returned: 5, ..wanting(0) }, 0);
    assert_eq!(ledger.renew(second, 0).unwrap().held, 1);
}

#[test]
fn lowered_limit_recalls_and_counts() {
    for algorithm in [Algorithm::FixedWindow, Algorithm::SlidingWindow] {
        let mut ledger = Ledger::new(algorithm);
        ledger.renew(wanting(100), 0);
        ledger.op.quota.limit = 10;
        let grant = ledger.renew(Renewal { seq: 2, spent: 50, ..wanting(100) }, 1).unwrap();
        assert!(grant.keep == 0 && grant.retry_after.is_some(), "{grant:?}");
        ledger.op.quota.limit = 1_000;
        assert_eq!(ledger.charge(0, 2), Some(900));
    }
}

#[test]
fn last_hits_are_not_leased() {
    for (mode, left, is_leased) in
        [(Mode::Auto, 50, true), (Mode::Auto, 49, false), (Mode::Leased, 16, true)]
            .into_iter()
            .chain([(Mode::Leased, 15, false), (Mode::Exact, 999, false)])
    {
        let mut ledger = Ledger { mode, ..Ledger::new(Algorithm::FixedWindow) };
        ledger.charge(1_000 - left, 0);
        assert_eq!(ledger.renew(wanting(5), 0).unwrap().keep > 0, is_leased, "{mode:?} {left}");
    }
}

#[test]
fn full_store_keeps_spent_hits() {
    let mut ledger = Ledger::new(Algorithm::FixedWindow);
    ledger.shard.set_bounds(ShardBounds { keys_max: 0, bytes_max: 0 });
    ledger.renew(wanting(100), 0);
    ledger.renew(Renewal { seq: 2, spent: 100, ..wanting(0) }, 1);
    assert_eq!((ledger.shard.keys(), ledger.charge(0, 1)), (0, Some(900)));
    ledger.shard.set_bounds(ShardBounds { keys_max: 1, bytes_max: 1 << 20 });
    ledger.shard.expire_leases(at(2));
    assert_eq!((ledger.shard.keys(), ledger.charge(0, 2)), (1, Some(900)));
}

/// A slice that was granted 100 hits, for a renewal sent at zero and answered after a second.
fn granted_slice() -> Slice {
    let mut slice = Slice::new(LeaseId::default(), local(0));
    let seq = slice.renew(RoundTrip::default(), local(0)).seq;
    let grant = Grant { held: 100, keep: 100, term: TERM, interval: INTERVAL_MAX, ..Grant::NONE };
    slice.finish(seq, Some(&grant), local(1_000));
    slice
}

#[test]
fn term_counts_from_the_send() {
    let mut slice = granted_slice();
    assert_eq!(slice.spend(1, local(1_977)), Spend::Allowed { remaining: 99 });
    assert_eq!(slice.spend(1, local(1_978)), Spend::Miss);
}

#[test]
fn sublease_ends_with_its_slice() {
    let mut slice = granted_slice();
    let grant = slice.split(&wanting(80), "child", local(1_500), at(1_500).log).unwrap();
    assert_eq!((grant.held, grant.term), (50, Duration::from_millis(478)));
    assert_eq!(slice.spend(51, local(1_500)), Spend::Miss);
    slice.expire_subleases(at(1_978).log);
    assert_eq!(slice.renew(RoundTrip::default(), local(1_978)).spent, 50);
}

#[test]
fn clock_step_ends_no_sublease() {
    let mut slice = granted_slice();
    slice.split(&wanting(80), "child", local(100), at(100).log).unwrap();
    // The child may go on spending, so its hits are neither reported nor returned.
    slice.expire_subleases(at(200).log);
    let renewal = slice.renew(RoundTrip::default(), local(60_200));
    assert_eq!((renewal.spent, renewal.returned), (0, 50));
}

#[test]
fn only_forward_steps_reach_holders() {
    let wall = |millis: u64| Wall::from_nanos(millis * 1_000_000);
    let clock = HolderClock::new(local(0), wall(9_000));
    assert_eq!(clock.now(local(10), wall(10)), local(10));
    assert_eq!(clock.now(local(20), wall(5_020)), local(5_020));
    assert_eq!(clock.now(local(30), wall(30)), local(5_030));
}

#[test]
fn only_frequent_keys_are_hot() {
    let mut table = SliceTable::<()>::new(LeaseId::default(), 1);
    assert!((0..10).all(|second| !table.is_hot(1, local(second * 1_000))));
    assert!((0..100_000).all(|key| !table.is_hot(key << 32, local(20_000))));
    let heat: Vec<_> = (0..6).map(|_| table.is_hot(1, local(30_000))).collect();
    assert_eq!(heat, [false, false, false, false, true, true]);
}

#[test]
fn remaining_follows_the_whole_limit() {
    for algorithm in ALGORITHMS {
        let mut ledger = Ledger::new(algorithm);
        ledger.charge(100, 0);
        let mut slice = Slice::new(LeaseId::default(), local(0));
        assert_eq!(slice.spend(1, local(0)), Spend::Miss);
        for spent in 0..5 {
            let renewal = slice.renew(RoundTrip::default(), local(0));
            // All but the first hit are admitted while a renewal is in flight.
            slice.spend(1, local(0));
            slice.finish(renewal.seq, ledger.renew(renewal, 0).as_ref(), local(0));
            assert_eq!(slice.remaining(1_000), 900 - spent);
        }
        let mut child = Slice::new(LeaseId { holder: 2, number: 1 }, local(0));
        let renewal = child.renew(RoundTrip::default(), local(0));
        child.finish(
            renewal.seq,
            slice.split(&renewal, "", local(0), at(0).log).as_ref(),
            local(0),
        );
        assert_eq!(child.remaining(1_000), 896);
    }
}

#[test]
fn term_follows_the_round_trip() {
    for (millis, term) in [(None, 2_000), (Some(300), 3_200), (Some(u64::MAX), 6_000)] {
        let round_trip = millis.map(Duration::from_millis).map(RoundTrip::new);
        let renewal = Renewal { round_trip, ..wanting(1) };
        let grant = Ledger::new(Algorithm::SlidingWindow).renew(renewal, 0).unwrap();
        assert_eq!(grant.term, Duration::from_millis(term));
    }
}

#[test]
fn timeout_grows_until_it_fits() {
    let mut estimator = RoundTripEstimator::default();
    estimator.record(Duration::from_millis(1), true);
    assert_eq!(estimator.estimate().timeout(), Duration::from_millis(254));
    for _ in 0..4 {
        estimator.record(estimator.estimate().timeout(), false);
        // A refused connection says nothing about the distance.
        estimator.record(Duration::ZERO, false);
    }
    assert!(estimator.estimate().timeout() > Duration::from_secs(1));
    (0..50).for_each(|_| estimator.record(Duration::from_millis(1), true));
    assert!(estimator.estimate().timeout() < Duration::from_millis(260));
}

#[test]
fn low_slice_awaits_its_grant() {
    let mut slice = granted_slice();
    slice.spend(40, local(1_000));
    slice.renew(RoundTrip::new(Duration::from_millis(300)), local(1_000));
    slice.spend(40, local(1_100));
    assert!(!slice.expedite_if_low(local(1_100)) && !slice.is_due(local(2_400)));
}

#[test]
fn exact_hits_leave_remaining_once() {
    let (mut ledger, mut slice) = (Ledger::new(Algorithm::FixedWindow), granted_slice());
    for left in [600, 200, 200] {
        let renewal = slice.renew(RoundTrip::default(), local(0));
        let grant = ledger.renew(renewal, 0);
        slice.record_exact(400, 1_000);
        ledger.charge(400, 0);
        assert_eq!(slice.remaining(1_000), left);
        slice.finish(renewal.seq, grant.as_ref(), local(0));
        assert_eq!(slice.remaining(1_000), left);
    }
}
