//! Quotas that queue or allow their excess.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::limit::{Excess, Unit};
use crate::time::{LogTime, Wall};

const MILLI: u64 = 1_000_000;

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn queueing(limit: u64, burst: u64, millis: u16) -> Quota {
    let (algorithm, excess) = (Algorithm::TokenBucket { burst }, Excess::Queue { millis });
    Quota { algorithm, excess, ..Quota::per_unit(limit, Unit::Second) }
}

#[test]
fn queue_spaces_hits_then_denies() {
    let quota = queueing(10, 2, 300);
    let mut bucket = Bucket::new(&quota, at(0));
    let mut charge = |hits, now| bucket.charge(&quota, Charge::Hits(hits), at(now));
    let delays = [0; 5].map(|_| quota.delay(charge(1, 0).reset_after).as_millis());
    assert_eq!(delays, [0, 0, 100, 200, 300]);
    assert_eq!(charge(1, 40 * MILLI).retry_after, Some(Duration::from_millis(60)));
    assert!(charge(0, 99 * MILLI).over && !charge(0, 100 * MILLI).over);
    assert!(!charge(1, 100 * MILLI).over);
    assert!(charge(3, 9_000 * MILLI).over, "more than the burst never passes at once");
}

#[test]
fn caller_without_wait_cannot_overtake() {
    let quota = queueing(10, 1, 1_000);
    let mut bucket = Bucket::new(&quota, at(0));
    (0..5).for_each(|_| assert!(!bucket.charge(&quota, Charge::Hits(1), at(0)).over));
    let denied = bucket.charge(&Quota { excess: Excess::Deny, ..quota }, Charge::Hits(1), at(0));
    assert_eq!(denied.retry_after, Some(Duration::from_millis(500)));
}

#[test]
fn unlimited_counts_and_never_denies() {
    let algorithms =
        [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 5 }];
    for (algorithm, counted) in algorithms.into_iter().zip([2_000, 2_000, 5]) {
        let own = Quota { algorithm, counts_refused: false, ..Quota::per_unit(5, Unit::Minute) };
        let mut bucket = Bucket::new(&own, at(0));
        assert!((0..1_000).all(|_| !bucket.charge(&own.unlimited(), Charge::Hits(2), at(0)).over));
        let mut bucket = Bucket::new(&own, at(0));
        let last = (0..1_000).map(|_| bucket.charge(&own.unlimited(), Charge::Hits(2), at(0)));
        assert_eq!(last.last().map(|outcome| outcome.after), Some(counted));
        // A lower tier finds its quota spent, but for no longer than a window.
        assert!(bucket.charge(&own, Charge::Hits(1), at(0)).over);
        assert!(!bucket.charge(&own, Charge::Hits(1), at(62_000 * MILLI)).over, "{algorithm:?}");
    }
}

proptest! {
    /// Some charges are rolled back a few requests later, as after another group's denial.
    #[test]
    fn departures_keep_the_rate_and_order(
        limit in 1..50_u64,
        burst in 1..5_u64,
        millis in 1..3_000_u16,
        arrivals in prop::collection::vec((0..80 * MILLI, 1..4_u64, 0..12_usize), 1..120),
    ) {
        let (quota, mut now) = (queueing(limit, burst, millis), 0);
        let mut bucket = Bucket::new(&quota, at(0));
        let (mut departures, mut rollbacks) = (Vec::new(), Vec::<(usize, u64, u64)>::new());
        for (index, (gap, hits, lag)) in arrivals.into_iter().enumerate() {
            now += gap;
            for (_, hits, charged) in rollbacks.iter().filter(|(due, ..)| *due == index) {
                bucket.roll_back(&quota, *hits, at(*charged), at(now));
            }
            let outcome = bucket.charge(&quota, Charge::Hits(hits), at(now));
            match (outcome.over, lag) {
                (true, _) => {}
                (false, 1..4) => rollbacks.push((index + lag, hits, now)),
                (false, _) => {
                    let delay = quota.delay(outcome.reset_after);
                    departures.push((now + u64::try_from(delay.as_nanos()).unwrap(), hits));
                }
            }
        }
        prop_assert!(departures.is_sorted_by_key(|(time, _)| *time));
        for (first, (start, _)) in departures.iter().enumerate() {
            let mut sum = 0;
            for (end, hits) in &departures[first..] {
                sum += hits;
                // A tick of the bucket lasts up to two nanoseconds.
                let refilled = (end - start + 2) * limit / (1_000 * MILLI);
                prop_assert!(sum <= burst + refilled, "{departures:?}");
            }
        }
    }
}
