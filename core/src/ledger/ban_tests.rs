//! Tests of bans, through the ledger's commands.

use std::time::Duration;

use proptest::prelude::*;

use super::fixtures::{Ledger, SAME_SHARD, SECOND, cost, op, quotas};
use crate::bucket::{Bucket, Outcome};
use crate::command::{Atomicity, ChargeOp, Command, CommandError, Reply};
use crate::descriptor::Charge;
use crate::limit::{Penalty, Quota, Unit};
use crate::replica::fixtures::restore;

const HOUR: Duration = Duration::from_secs(3_600);

/// Two hits a minute in each algorithm, with a ban of an hour.
fn banning(max: Option<Duration>) -> [Quota; 3] {
    quotas(2, Unit::Minute).map(|it| Quota { penalty: Penalty::new(Some(HOUR), max), ..it })
}

/// A ledger in which the key 0 was just banned.
fn banned(quota: Quota) -> Ledger {
    let mut ledger = Ledger::new();
    assert!(!ledger.hit(quota, 2).over);
    assert_eq!(ledger.hit(quota, 1).retry_after, Some(HOUR));
    ledger
}

fn ban_left(ledger: &Ledger, quota: Quota) -> Option<Duration> {
    let (bucket, _): (Bucket, _) = ledger.replica.inspect(op(0, quota, 0).key, &quota);
    bucket.ban_left(&quota, ledger.replica.latest())
}

#[test]
fn retries_leave_a_plain_ban_unchanged() {
    for quota in banning(None) {
        let mut ledger = banned(quota);
        for minutes in 1..60 {
            let Outcome { remaining, retry_after, .. } = ledger.wait(SECOND * 60).hit(quota, 1);
            assert_eq!((remaining, retry_after), (0, Some(HOUR - SECOND * 60 * minutes)));
            assert!(ledger.hit(quota, 0).over);
        }
        assert!(!ledger.wait(SECOND * 60).hit(quota, 2).over);
    }
}

#[test]
fn retries_double_ban_up_to_max() {
    for quota in banning(Some(HOUR * 5)) {
        let mut ledger = banned(quota);
        assert_eq!(ledger.hit(quota, 0).retry_after, Some(HOUR));
        let waits = [(); 4].map(|()| ledger.wait(SECOND * 600).hit(quota, 1).retry_after);
        assert_eq!(waits, [2, 4, 5, 5].map(|hours| Some(HOUR * hours)));
        assert!(!ledger.wait(HOUR * 5).hit(quota, 2).over);
        assert_eq!(ledger.hit(quota, 1).retry_after, Some(HOUR));
    }
}

#[test]
fn ban_lasts_for_a_longer_window() {
    let quota = Quota { penalty: Penalty::new(Some(SECOND), None), ..quotas(1, Unit::Hour)[1] };
    let mut ledger = Ledger::new();
    ledger.hit(quota, 1);
    assert_eq!(ledger.hit(quota, 1).retry_after, Some(HOUR));
    assert_eq!(ban_left(&ledger, quota), Some(HOUR));
}

#[test]
fn only_a_reset_lifts_the_ban() {
    for quota in banning(None) {
        let mut ledger = banned(quota);
        assert!(ledger.hit(quota.with_limit(1_000).unwrap(), 1).over, "a larger tier");
        assert!(!ledger.hit(quota.unlimited(), 1).over);
        ledger.charge(&[ChargeOp { charge: Charge::Refund(9), ..op(0, quota, 0) }]);
        ledger.replica = restore(&ledger.wait(SECOND * 600).replica);
        assert_eq!(ledger.hit(quota, 1).retry_after, Some(SECOND * 3_000));
        ledger.run(Command::Reset { keys: vec![op(0, quota, 0).key], keeps_refunds: true });
        assert!(!ledger.hit(quota, 2).over);
    }
}

#[test]
fn other_denials_start_no_ban() {
    for quota in banning(None) {
        let (mut ledger, closed) = (Ledger::new(), quotas(0, Unit::Minute)[0]);
        for _ in 0..5 {
            assert!(ledger.charge(&[op(0, quota, 1), op(1, closed, 1)])[1].over);
            assert!(ledger.hit(quota.with_limit(0).unwrap(), 1).over, "a closed tier");
        }
        assert!(ledger.admit(1, &[op(0, quota, 2)], &[]));
        assert!(!ledger.admit(2, &[op(0, quota, 1)], &[]), "held by a running request");
        ledger.update(1, cost(0));
        assert!(!ledger.hit(quota, 2).over);
        assert_eq!(ban_left(&ledger, quota), None);
    }
}

#[test]
fn ban_outlasts_its_requests_rollback() {
    for quota in banning(None) {
        let (mut ledger, other) = (Ledger::new(), op(1, quotas(9, Unit::Day)[0], 1));
        ledger.charge(&[other.clone(), op(0, quota, 2)]);
        assert!(ledger.charge(&[other.clone(), op(0, quota, 1)])[1].over);
        assert_eq!((ban_left(&ledger, quota), ledger.counts(&other)), (Some(HOUR), (0, 1)));
    }
}

#[test]
fn attempt_after_too_many_failures_bans() {
    for quota in banning(None) {
        let (mut ledger, attempt) = (Ledger::new(), [op(0, quota, 1)]);
        for (number, hits) in (1..).zip([0, 1, 0, 0, 1]) {
            assert!(ledger.admit(number, &attempt, &[]));
            ledger.update(number, cost(hits));
        }
        assert_eq!(ban_left(&ledger, quota), None);
        assert!(!ledger.admit(8, &attempt, &[]));
        assert!(!ledger.wait(HOUR - SECOND).admit(9, &attempt, &[]));
        assert!(ledger.wait(SECOND).admit(10, &attempt, &[]));
    }
}

#[test]
fn overrun_bans_but_is_no_retry() {
    for quota in banning(Some(HOUR * 9)) {
        let (mut ledger, attempt) = (Ledger::new(), [op(0, quota, 1)]);
        assert!(ledger.admit(1, &attempt, &[]) && ledger.admit(2, &attempt, &[]));
        ledger.update(1, cost(3));
        assert_eq!(ban_left(&ledger, quota), Some(HOUR));
        ledger.update(2, cost(1));
        assert_eq!((ban_left(&ledger, quota), ledger.counts(&attempt[0])), (Some(HOUR), (0, 4)));
    }
}

#[test]
fn flood_of_keys_evicts_no_ban() {
    for quota in banning(None) {
        let mut ledger = banned(quota);
        ledger.resize(1);
        ledger.wait(SECOND * 600);
        ledger.charge(&[ChargeOp { charge: Charge::Refund(1), ..op(0, quota, 0) }]);
        let newcomer = ChargeOp { domain: op(0, quota, 1).domain, ..op(SAME_SHARD, quota, 1) };
        let charge = Command::Charge { charges: vec![newcomer], atomicity: Atomicity::All };
        assert_eq!(ledger.run(charge.clone()), Reply::Failed(CommandError::Full));
        assert!(matches!(ledger.wait(HOUR).run(charge), Reply::Outcomes(_)));
    }
}

proptest! {
    #[test]
    fn retry_after_is_the_earliest_time(
        algorithm in 0..3_usize,
        min in 1..200_u32,
        doubles in any::<bool>(),
        steps in prop::collection::vec((0..40_u32, 1..3_u64), 1..30),
    ) {
        let penalty = Penalty::new(Some(SECOND * min), doubles.then_some(SECOND * min * 3));
        let (mut ledger, quota) = (Ledger::new(), Quota { penalty, ..banning(None)[algorithm] });
        for (pause, hits) in steps {
            let Some(wait) = ledger.wait(SECOND * pause).hit(quota, hits).retry_after else {
                continue;
            };
            prop_assert!(ledger.clone().wait(wait - Duration::from_nanos(1)).hit(quota, hits).over);
            prop_assert!(!ledger.clone().wait(wait).hit(quota, hits).over);
        }
    }
}
