//! Tests of the reservation table's bounds and expiry order.

use super::*;
use crate::decision::Modes;
use crate::key::KeySecret;
use crate::operands::Combiner;
use crate::store::{Cost, Part};
use crate::time::{LogTime, Wall};

const SECRET: KeySecret = KeySecret::new([1; 16]);

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn reservation(id: ReservationId, expiry: u64, parts: usize) -> Reservation {
    let expiry = LogTime::from_nanos(expiry);
    let quota = crate::limit::Quota::per_unit(1, crate::limit::Unit::Second);
    let part = Part {
        key: SECRET.hasher("d").finish(quota.shape(0)),
        quota,
        domain: crate::key::DomainTag(1),
        text: "d".into(),
        cost: Cost::Variable,
        is_held: true,
        is_enforced: true,
        name: None,
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    };
    Reservation {
        kind: crate::reservation::ReservationKind::Api,
        id,
        expiry,
        parts: vec![part; parts],
        combiner: Combiner { items: Vec::new(), modes: Modes::default(), quota_groups: Vec::new() },
    }
}

#[test]
fn table_bounds_reservations_and_parts() {
    let (mut table, one) = (Reservations::new(2), SECRET.reservation_id(1));
    table.insert(reservation(one, 10, 7));
    assert!(table.has_room(1) && !table.has_room(2));
    table.insert(reservation(SECRET.reservation_id(2), 10, 1));
    assert!(!table.has_room(0));
    assert_eq!(table.take(one).map(|taken| taken.id), Some(one));
    assert!(table.take(one).is_none());
    assert!(table.has_room(7));
    assert!(!Reservations::new(0).has_room(0));
}

#[test]
fn partition_is_swept_in_expiry_order() {
    let mut table = Reservations::new(10);
    let [late, early] = [1, 2].map(|low| ReservationId::from_halves(7, low));
    table.insert(reservation(late, 20, 1));
    table.insert(reservation(early, 10, 1));
    assert!(table.find(early, at(9)).is_some());
    assert!(table.find(early, at(10)).is_none());
    assert_eq!(table.next_expired(at(9)), None);
    for id in [early, late] {
        assert_eq!(table.next_expired(at(100)), Some(id));
        table.take_expired(id).unwrap();
    }
    assert_eq!((table.next_expired(at(100)), table.count(), table.expired()), (None, 0, 2));
}

#[test]
fn iteration_resumes_after_any_id() {
    let mut table = Reservations::new(200);
    (0..200).for_each(|number| table.insert(reservation(SECRET.reservation_id(number), 10, 1)));
    let ids = |after| table.iter_after(after).map(|one| one.id).collect::<Vec<_>>();
    let all = ids(None);
    assert_eq!(all.len(), 200);
    for (at, id) in all.iter().enumerate() {
        assert_eq!(ids(Some(*id)), all[at + 1..]);
    }
}
