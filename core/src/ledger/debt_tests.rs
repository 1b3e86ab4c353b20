//! Debt and large numbers, with every algorithm.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use crate::bucket::Bucket;
use crate::command::{Atomicity, Combiner, Command, Reply};
use crate::descriptor::HITS_MAX;
use crate::limit::{ColdStartMode, LegacyRules, Penalty, Quota, SMALL_MAX, Unit};
use crate::replica::fixtures::{dump, restore};

const NANO: Duration = Duration::from_nanos(1);

#[test]
fn debt_lasts_about_one_window() {
    // A token bucket adds the time for the next hit.
    let due = [(1_000, 60_000_000), (1_000, 60_000_000), (20, 66_000_000)];
    for (quota, (counted, micros)) in quotas(10, Unit::Minute).into_iter().zip(due) {
        let mut ledger = Ledger::new();
        ledger.hit(quota.with_overdraft(), 500);
        let told = ledger.hit(quota.with_overdraft(), 500);
        assert_eq!((told.after, told.retry_after), (counted, Some(Duration::from_micros(micros))));
        assert!(ledger.hit(quota, 1).over);
    }
}

#[test]
fn overdraft_peek_is_over_at_zero() {
    for quota in quotas(10, Unit::Minute).map(Quota::with_overdraft) {
        let mut ledger = Ledger::new();
        assert_eq!(
            [9, 0, 1, 0].map(|hits| ledger.hit(quota, hits).over),
            [false, false, false, true]
        );
    }
}

#[test]
fn penalty_does_not_drop_costs() {
    for quota in quotas(10, Unit::Minute) {
        let (mut ledger, quota) =
            (Ledger::new(), Quota { penalty: Some(Penalty::back_off(SECOND * 900)), ..quota });
        assert!(ledger.admit(1, &[op(0, quota, 1)], &[]));
        assert_eq!([5, 6].map(|hits| ledger.hit(quota, hits).over), [false, true]);
        assert!(ledger.hit(quota.with_overdraft(), 2).over);
        ledger.update(1, cost(8));
        assert_eq!(ledger.counts(&op(0, quota, 0)), (0, 15));
    }
}

#[test]
fn denied_request_keeps_only_overdraft() {
    for (quota, hits) in quotas(10, Unit::Minute).into_iter().flat_map(|it| [(it, 3), (it, 13)]) {
        let mut ledger = Ledger::new();
        let ops = [op(0, quota.with_overdraft(), hits), op(1, quota, 3), op(2, quota, 11)];
        let atomicity = Atomicity::AllOrNone(Combiner::all_of(3));
        let preview = ledger.run(Command::Preview { charges: ops.to_vec(), atomicity });
        let told = ledger.charge(&ops);
        assert_eq!(ops.map(|op| ledger.counts(&op).1), [hits, 0, 0]);
        assert!(matches!(preview, Reply::Previewed { outcomes, .. } if outcomes == told));
    }
}

#[test]
fn commit_overdraws_only_with_overdraft() {
    for quota in quotas(10, Unit::Minute) {
        let ops = [op(0, quota.with_overdraft(), 2), op(1, quota, 2)];
        for (count, charged, plain) in [(1, 15, 0), (2, 8, 8)] {
            let mut ledger = Ledger::new();
            assert!(!ledger.reserve(3, &[op(0, ops[0].quota, 11)]), "a hold never overdraws");
            assert!(ledger.reserve(1, &ops[..count]) && ledger.reserve(2, &ops));
            assert_eq!(ledger.commit(1, 15), Some(charged));
            assert_eq!(ops.each_ref().map(|op| ledger.counts(op)), [(2, 15), (2, plain)]);
        }
    }
}

#[test]
fn cold_start_debt_survives_eviction() {
    for quota in quotas(10, Unit::Minute) {
        let (mut ledger, quota) =
            (Ledger::new(), Quota { cold_start: ColdStartMode::Spent, ..quota });
        ledger.resize(1);
        ledger.hit(quota.with_overdraft(), 5);
        let charges = vec![op(SAME_SHARD, quota, 1)];
        ledger.run(Command::Charge { charges, atomicity: Atomicity::Independent });
        assert_eq!(ledger.counts(&op(0, quota, 0)), (0, 15));
    }
}

/// A snapshot with more than `RUNS_MAX` runs, or too many hits, would be refused.
#[test]
fn endless_debt_keeps_buckets_bounded() {
    for (quota, hits) in
        quotas(128, Unit::Second).into_iter().flat_map(|it| [(it, 1), (it, HITS_MAX)])
    {
        let (mut ledger, op) = (Ledger::new(), op(0, quota.with_overdraft(), hits));
        for step in 0..3_000 {
            ledger.now += if step < 128 { NANO } else { SECOND / 1_000 };
            ledger.hit(op.quota, hits);
            let bucket = ledger.replica.bucket(op.key).unwrap();
            assert_eq!(Bucket::from_snapshot(bucket.snapshot()), Ok(bucket));
        }
    }
}

#[test]
fn largest_limit_is_exact() {
    assert_eq!(size_of::<Bucket>(), 16);
    for quota in quotas(HITS_MAX, Unit::Year) {
        let mut ledger = Ledger::new();
        assert!(ledger.admit(1, &[op(0, quota, HITS_MAX - 1)], &[]));
        assert_eq!([2, 1, 1].map(|hits| ledger.hit(quota, hits).over), [true, false, true]);
        ledger.update(1, cost(HITS_MAX));
        assert_eq!(ledger.counts(&op(0, quota, 0)), (0, HITS_MAX + 1));
    }
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![SMALL_MAX - 2..SMALL_MAX + 3, 1 << 30..1_u64 << 34]
}

proptest! {
    #[test]
    fn retry_after_debt_is_honest(
        algorithm in 0..3_usize,
        limit in prop_oneof![2..20_u64, 120..140_u64],
        penalty in prop::option::of(Just(Penalty::back_off(SECOND * 5))),
        held in 0..2_u64,
        steps in vec((0..700_u64, 0..200_u64), 1..12),
    ) {
        let quota = Quota { penalty, ..quotas(limit, Unit::Second)[algorithm] };
        let mut ledger = Ledger::new();
        ledger.reserve(1, &[op(0, quota, held)]);
        for (millis, percent) in steps {
            ledger.now += Duration::from_millis(millis);
            let hits = limit * percent / 100;
            let told = ledger.hit(quota.with_overdraft(), hits);
            let max = if algorithm == 2 { 2 * limit } else { u64::MAX };
            prop_assert_eq!(told.after, max.min(told.before + hits));
            let Some(wait) = told.retry_after else { continue };
            prop_assert!(ledger.clone().wait(wait - NANO).hit(quota, 1).over);
            prop_assert!(!ledger.clone().wait(wait).hit(quota, 1).over);
        }
    }

    /// Each step has another tier, on either side of 32 bits, and follows a snapshot.
    #[test]
    fn large_counts_survive_tier_changes(
        algorithm in 0..3_usize,
        shift in prop_oneof![3 => Just(0), 1 => 0..20_u32],
        shares_by_domain in any::<bool>(),
        steps in vec((number(), prop_oneof![1..4_u64, number()], any::<bool>()), 1..6),
    ) {
        let (mut ledger, mut spent) = (Ledger::new(), 0_u64);
        for (limit, hits, overdraws) in steps {
            let (limit, hits) = (limit << shift, hits << shift);
            let legacy = LegacyRules { shares_by_domain, ..LegacyRules::default() };
            let quota = Quota { legacy, ..quotas(limit, Unit::Year)[algorithm] };
            let told = ledger.hit(if overdraws { quota.with_overdraft() } else { quota }, hits);
            prop_assert_eq!((told.before, told.over), (spent, spent + hits > limit));
            if overdraws || !told.over {
                let max = if algorithm == 2 { spent.max(2 * limit) } else { u64::MAX };
                spent = max.min(spent + hits);
            }
            prop_assert_eq!((told.after, told.remaining), (spent, limit.saturating_sub(spent)));
            let restored = restore(&ledger.replica);
            prop_assert_eq!(dump(&restored), dump(&ledger.replica));
            ledger.replica = restored;
        }
    }
}
