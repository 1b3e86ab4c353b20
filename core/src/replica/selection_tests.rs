//! A selection has what its reader needs, and a division loses no counter.

use std::time::Duration;

use super::Selection;
use crate::replica::Replica;
use crate::replica::fixtures::{LIMITS, batch, bounded, hit, hold, key, quota};

/// One hit of every limit, and one more that limit 3 holds.
fn filled() -> Replica {
    let mut replica = bounded();
    replica.apply(&batch(1, (0..LIMITS).map(|limit| hit(limit, 1)).collect()));
    replica.apply(&batch(2, vec![hold(1, 3, 1, Duration::from_secs(9))]));
    replica
}

#[test]
fn selected_keys_come_with_their_holds_and_nothing_else() {
    let whole = filled();
    let part = whole.view().select(&Selection::Keys([key(1), key(3)].into()));
    assert_eq!((part.totals().keys, part.totals().reservations), (2, 1));
    for limit in [1, 3] {
        assert_eq!(part.bucket(key(limit)), whole.bucket(key(limit)));
        assert_eq!(
            part.inspect(key(limit), &quota(limit)),
            whole.inspect(key(limit), &quota(limit))
        );
    }
    assert_eq!(part.held(key(3)).reserved(), 1);
}

#[test]
fn selected_reservations_know_what_they_hold() {
    let part = filled().view().select(&Selection::Reservations);
    let reservation = part.reservations().next().unwrap();
    assert_eq!((part.totals().keys, part.held_by(key(3), reservation.hold_key())), (0, 1));
}

#[test]
fn division_keeps_each_counter_in_one_part_and_ends_reservations() {
    let whole = filled();
    let parts = [true, false].map(|side| {
        let mut part = bounded();
        for shard in whole.view().without_reservations().shards() {
            part.merge(shard, &|label| label.contains('1') == side, whole.latest());
        }
        part
    });
    for limit in 0..LIMITS {
        let found: Vec<_> = parts.iter().filter_map(|part| part.bucket(key(limit))).collect();
        assert_eq!(found, Vec::from_iter(whole.bucket(key(limit))), "limit {limit}");
    }
    for part in parts {
        assert_eq!((part.totals().reservations, part.held(key(3)).total()), (0, 0));
    }
}
