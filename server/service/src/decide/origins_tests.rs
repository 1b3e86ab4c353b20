//! One address at its bound, beside others and beside callers who are known.

use std::sync::Arc;

use tollgate_config::Answers;
use tollgate_core::command::{Call, Command};
use tollgate_core::descriptor::{Descriptor, Entry};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::store::Bounds;
use tollgate_core::time::{Clock, ManualClock, Wall};
use tollgate_testing::done::Done as _;

use super::*;
use crate::decide::Ledger;
use crate::decide::double::{On, on_both};

const SECRET: KeySecret = KeySecret::new([8; 16]);
const MINUTE: Duration = Duration::from_secs(60);

/// Half of ten for each address.
const HALF: OriginBounds = OriginBounds { percent: 50, hold_max: HOLD_MAX };

fn decider(on: On, most: usize, bounds: OriginBounds) -> (Arc<ManualClock>, Decider) {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(100, Unit::Year)), "d.user".into());
    let mut rules = Rules::default();
    rules.add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() }).unwrap();
    let domains = vec![(Arc::from("d"), rules, Options::default())];
    let active = Active::new(domains, Answers::default(), &SECRET);
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
    let room = Bounds { keys_max: 10_000, bytes_max: 1 << 24 };
    let decider = on.decider(active, SECRET, room, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider.bounding_origins(most, bounds))
}

fn from(address: &str) -> Origin {
    address.parse::<IpAddr>().unwrap().into()
}

/// Reserves a hit of ann, from an address or as somebody who is known.
fn reserve(
    decider: &Decider,
    origin: Option<Origin>,
    hold_for: Duration,
) -> Result<(ReservationId, Duration), Unreserved> {
    let entries = [Entry { key: "user", value: "ann" }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 1 };
    let active = decider.active();
    let reserved = match origin {
        Some(from) => {
            decider.reserve_from(from, &active, &request, hold_for, Terms::default()).done()?
        }
        None => decider.reserve(&active, &request, hold_for, Terms::default()).done()?,
    };
    Ok((reserved.id.unwrap(), reserved.ends_after))
}

fn an_address_at_its_bound_leaves_room_for_others(on: On) {
    let (clock, decider) = decider(on, 10, HALF);
    let (one, other) = (from("192.0.2.1"), from("192.0.2.2"));
    let ids: Vec<_> = (0..5).map(|_| reserve(&decider, Some(one), MINUTE).unwrap().0).collect();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(Unreserved::OriginFull));
    assert_eq!(decider.totals().reservations, 5, "what is refused holds nothing");
    reserve(&decider, Some(other), MINUTE).unwrap();
    reserve(&decider, None, MINUTE).unwrap();
    assert_eq!(decider.origin_of(ids[0]), Some(one));
    // Whoever settles makes room, and so does time.
    decider.commit(ids[0], 1, Terms::default()).done().unwrap();
    reserve(&decider, Some(one), MINUTE).unwrap();
    decider.cancel(ids[1], Terms::default()).done().unwrap();
    reserve(&decider, Some(one), MINUTE).unwrap();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(Unreserved::OriginFull));
    clock.advance(MINUTE);
    reserve(&decider, Some(one), MINUTE).unwrap();
}

fn a_long_reservation_counts_as_several(on: On) {
    let (_, decider) = decider(on, 20, HALF);
    let one = from("192.0.2.1");
    // Six times ten minutes of ten, and nobody is cut short.
    assert_eq!(reserve(&decider, Some(one), HOLD_MAX).unwrap().1, HOLD_MAX);
    assert_eq!(reserve(&decider, Some(one), HOLD_MAX), Err(Unreserved::OriginFull));
    for _ in 0..4 {
        reserve(&decider, Some(one), COUNTS_ONCE).unwrap();
    }
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(Unreserved::OriginFull));
}

fn whoever_is_known_may_hold_longer(on: On) {
    let (_, decider) = decider(on, 10, OriginBounds { percent: 100, hold_max: MINUTE });
    let held = |origin| reserve(&decider, origin, HOLD_MAX).unwrap().1;
    assert_eq!((held(Some(from("::1"))), held(None)), (MINUTE, HOLD_MAX));
}

fn one_alone_fits_however_small_the_bound(on: On) {
    let (_, decider) = decider(on, 1, OriginBounds { percent: 1, hold_max: HOLD_MAX });
    reserve(&decider, Some(from("192.0.2.1")), HOLD_MAX).unwrap();
}

on_both!(
    an_address_at_its_bound_leaves_room_for_others,
    a_long_reservation_counts_as_several,
    whoever_is_known_may_hold_longer,
    one_alone_fits_however_small_the_bound,
);

#[test]
fn what_another_node_settled_makes_room_again() {
    let (clock, decider) = decider(On::Replicated, 10, HALF);
    let one = from("192.0.2.1");
    let ids: Vec<_> =
        (0..5).map(|_| reserve(&decider, Some(one), HOLD_MAX / 6).unwrap().0).collect();
    let Ledger::Replicated(ledger) = decider.ledger() else { panic!() };
    let command = Command::Release { id: ids[0] };
    ledger.ask(Call { once: None, command }, None).done().unwrap();
    // It may be too new to be known here.
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(Unreserved::OriginFull));
    clock.advance(REPLICATED_WITHIN);
    reserve(&decider, Some(one), MINUTE).unwrap();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(Unreserved::OriginFull));
}

#[test]
fn a_network_of_ipv6_is_one_origin_and_a_mapped_address_is_the_mapped_one() {
    assert_eq!(from("2001:db8::1"), from("2001:db8::ffff:1"));
    assert_ne!(from("2001:db8::1"), from("2001:db8:0:1::1"));
    assert_eq!(from("::ffff:192.0.2.1"), from("192.0.2.1"));
    assert_eq!(from("2001:db8::1").to_string(), "2001:db8::/64");
    assert_eq!(from("192.0.2.1").to_string(), "192.0.2.1");
}
