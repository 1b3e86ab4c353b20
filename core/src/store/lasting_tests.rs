//! The batches of a shard's changes rebuild its lasting counters.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::bucket::Bucket;
use crate::command::ChargeOp;
use crate::descriptor::Charge;
use crate::key::{DomainTag, HashSlot};
use crate::limit::{Algorithm, Unit};
use crate::store::fixtures::at;
use crate::store::replace;
use crate::time::NANOS_PER_SECOND;

const AMPLE: ShardBounds = ShardBounds { keys_max: 10_000, bytes_max: 1 << 24 };

/// Every fourth counter has a short window, and is not saved.
fn op(number: u64, charge: Charge) -> ChargeOp {
    let hourly = Quota::per_unit(5, Unit::Hour);
    let quota = match number % 4 {
        0 => Quota::per_unit(5, Unit::Minute),
        1 => hourly,
        2 => Quota { algorithm: Algorithm::SlidingWindow, ..hourly },
        _ => Quota { algorithm: Algorithm::TokenBucket { burst: 5 }, ..hourly },
    };
    ChargeOp {
        key: Key::from_halves(number, number.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
        slot: HashSlot(0),
        quota,
        charge,
        domain: DomainTag(number as u32 % 4),
        text: number.to_string().into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

fn apply(copy: &mut Shard, mut batch: LastingBatch, now: Now) {
    let removed = std::mem::take(&mut batch.removed);
    let unpacked = LastingBatch::from_packed(&batch.packed).unwrap();
    for (removed, batch) in [(&*removed, batch), (&[], unpacked)] {
        let newer = Shard::from_snapshot(batch.into_snapshot(now)).unwrap();
        assert_eq!(replace(copy, removed, &newer, now), 0);
    }
}

fn save(shard: &mut Shard, copy: &mut Shard, now: Now) {
    let mut is_done = false;
    while !is_done {
        let mut batch = LastingBatch::default();
        is_done = shard.take_lasting_changes(&mut batch);
        apply(copy, batch, now);
    }
}

fn running(shard: &Shard, now: Now) -> BTreeMap<Key, Bucket> {
    let live = shard.slots().filter(|slot| !slot.bucket.is_expired(now));
    live.map(|slot| (slot.key, slot.bucket.clone())).collect()
}

#[test]
fn packed_counters_equal_their_snapshots() {
    let mut shard = Shard::new(AMPLE);
    shard.track_lasting();
    // A fixed window and a token bucket.
    for number in [1, 3] {
        shard.charge(&op(number, Charge::Hits(2)), &[], at(0)).unwrap();
    }
    let mut batch = LastingBatch::default();
    assert_eq!(shard.copy_lasting(0, &mut batch), None);
    assert!(batch.slots.is_empty());
    let unpacked = LastingBatch::from_packed(&batch.packed).unwrap().into_snapshot(at(0));
    let original = shard.snapshot();
    assert_eq!((unpacked.cells, unpacked.domains), (original.cells, original.domains));
    assert!(LastingBatch::from_packed(&batch.packed[..batch.packed.len() - 1]).is_none());
}

#[test]
fn large_shard_is_saved_in_several_batches() {
    let mut shard = Shard::new(AMPLE);
    shard.track_lasting();
    for number in 0..2_000 {
        shard.charge(&op(number, Charge::Hits(1)), &[], at(0)).unwrap();
    }
    let mut by_changes = Shard::new(AMPLE);
    save(&mut shard, &mut by_changes, at(0));
    let mut by_copy = Shard::new(AMPLE);
    let mut position = Some(0);
    while let Some(from) = position {
        let mut batch = LastingBatch::default();
        position = shard.copy_lasting(from, &mut batch);
        apply(&mut by_copy, batch, at(0));
    }
    assert_eq!(by_changes.keys(), 1_500);
    assert_eq!(running(&by_changes, at(0)), running(&by_copy, at(0)));
    let mut batch = LastingBatch::default();
    assert!(shard.take_lasting_changes(&mut batch) && batch.is_empty());
}

#[test]
fn counter_that_starts_exhausted_is_never_saved() {
    let mut shard = Shard::new(AMPLE);
    let mut copy = Shard::new(AMPLE);
    shard.track_lasting();
    let mut charge = op(1, Charge::Hits(1));
    for (cold_start, saved) in [(ColdStartMode::Fresh, 1), (ColdStartMode::Spent, 0)] {
        charge.quota.cold_start = cold_start;
        shard.charge(&charge, &[], at(0)).unwrap();
        save(&mut shard, &mut copy, at(0));
        assert_eq!(copy.keys(), saved);
    }
}

proptest! {
    #[test]
    fn changes_rebuild_the_long_windows(
        steps in prop::collection::vec((0..8_u8, 0..40_u64, 1..4_u64, 0..400_u64), 1..200),
    ) {
        let mut shard = Shard::new(ShardBounds { keys_max: 24, ..AMPLE });
        let mut copy = Shard::new(AMPLE);
        shard.track_lasting();
        let mut now = at(0);
        for (kind, number, hits, seconds) in steps {
            let charge = op(number, Charge::Hits(hits));
            match kind {
                0 => save(&mut shard, &mut copy, now),
                1 => drop(shard.reset(charge.key)),
                2 => drop(shard.charge(&op(number, Charge::Refund(hits)), &[], now)),
                3 => shard.roll_back(&charge, now, now),
                4 => now = at(now.log.as_nanos() + seconds * NANOS_PER_SECOND),
                _ => drop(shard.charge(&charge, &[], now)),
            }
        }
        save(&mut shard, &mut copy, now);
        let mut expected = running(&shard, now);
        expected.retain(|key, _| key.high() % 4 != 0);
        prop_assert_eq!(running(&copy, now), expected);
    }
}
