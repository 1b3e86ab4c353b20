//! Tests of the reservation table's bounds and expiry order.

use super::*;
use crate::key::KeySecret;
use crate::time::Wall;

const SECRET: KeySecret = KeySecret::new([1; 16]);

fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn reservation(number: u64, expiry: u64, parts: usize) -> Reservation {
    let (id, expiry) = (SECRET.reservation_id(number), LogTime::from_nanos(expiry));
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
    };
    Reservation {
        id,
        expiry,
        parts: vec![part; parts],
        combiner: Combiner { items: Vec::new(), modes: Modes::default() },
    }
}

fn reserve(
    table: &mut Reservations<u64>,
    expiry: u64,
    parts: usize,
) -> Result<ReservationId, CapacityError> {
    let number = table.admit(parts)?;
    table.insert(reservation(number, expiry, parts), number);
    Ok(SECRET.reservation_id(number))
}

#[test]
fn table_bounds_reservations_and_parts() {
    let mut table = Reservations::new(2);
    let one = reserve(&mut table, 10, 7).unwrap();
    assert_eq!(reserve(&mut table, 10, 2), Err(CapacityError));
    reserve(&mut table, 10, 1).unwrap();
    assert_eq!(reserve(&mut table, 10, 0), Err(CapacityError));
    assert_eq!(table.take(one).map(|(_, number)| number), Some(1));
    assert!(table.take(one).is_none());
    reserve(&mut table, 10, 7).unwrap();
    assert_eq!(reserve(&mut Reservations::new(0), 10, 0), Err(CapacityError));
}

#[test]
fn expired_reservations_are_swept_in_order() {
    let mut table = Reservations::new(10);
    let late = reserve(&mut table, 20, 1).unwrap();
    let early = reserve(&mut table, 10, 1).unwrap();
    assert!(table.get_mut(early, at(9)).is_some());
    assert!(table.get_mut(early, at(10)).is_none());
    assert!(table.sweep_one(at(9)).is_none());
    assert_eq!(table.sweep_one(at(100)).map(|(one, _)| one.id), Some(early));
    assert_eq!(table.sweep_one(at(100)).map(|(one, _)| one.id), Some(late));
    assert!(table.sweep_one(at(100)).is_none());
    assert_eq!((table.len(), table.is_empty(), table.expired()), (0, true, 2));
}

#[test]
fn numbers_are_never_reused() {
    let mut table = Reservations::<u64>::new(1);
    let first = table.admit(1).unwrap();
    // The first was denied and not inserted.
    assert_ne!(table.admit(1).unwrap(), first);
}
