//! Tests of the per-address bound on anonymous reservations.

use std::net::IpAddr;
use std::sync::Arc;

use tollgate_config::ResponseOptions;
use tollgate_core::command::{Call, Command};
use tollgate_core::descriptor::{Descriptor, Entry};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::reservation::HOLD_MAX;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::testing::{LedgerKind, on_both};
use crate::decide::{CallOptions, Decider};
use crate::snapshot::ActiveConfig;

const SECRET: KeySecret = KeySecret::new([8; 16]);
const MINUTE: Duration = Duration::from_secs(60);

/// Half of ten for each address.
const HALF: OriginBounds = OriginBounds { percent: 50, hold_max: HOLD_MAX };

fn decider(kind: LedgerKind, max: usize, bounds: OriginBounds) -> (Arc<ManualClock>, Decider) {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(100, Unit::Year)), "d.user".into());
    let mut rules = Rules::default();
    rules.add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() }).unwrap();
    let domains = vec![(Arc::from("d"), rules, Options::default())];
    let active = ActiveConfig::new(domains, ResponseOptions::default(), &SECRET);
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
    let capacity = ShardBounds { keys_max: 10_000, bytes_max: 1 << 24 };
    let decider = kind.decider(active, SECRET, capacity, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider.with_origin_bounds(max, bounds))
}

fn from(address: &str) -> Origin {
    address.parse::<IpAddr>().unwrap().into()
}

/// Reserves a hit for ann, anonymously from an address or authenticated.
fn reserve(
    decider: &Decider,
    origin: Option<Origin>,
    hold_for: Duration,
) -> Result<(ReservationId, Duration), ReserveError> {
    let entries = [Entry { key: "user", value: "ann" }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 1 };
    let active = decider.active();
    let reserved = match origin {
        Some(from) => decider
            .reserve_from(from, &active, &request, hold_for, CallOptions::default())
            .block_on()?,
        None => decider.reserve(&active, &request, hold_for, CallOptions::default()).block_on()?,
    };
    Ok((reserved.id.unwrap(), reserved.ttl))
}

fn full_address_does_not_block_others(kind: LedgerKind) {
    let (clock, decider) = decider(kind, 10, HALF);
    let (one, other) = (from("192.0.2.1"), from("192.0.2.2"));
    let ids: Vec<_> = (0..5).map(|_| reserve(&decider, Some(one), MINUTE).unwrap().0).collect();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
    assert_eq!(decider.totals().reservations, 5, "what is refused holds nothing");
    reserve(&decider, Some(other), MINUTE).unwrap();
    reserve(&decider, None, MINUTE).unwrap();
    assert_eq!(decider.origin_of(ids[0]), Some(one));
    // Settling frees capacity, and so does expiry.
    decider.commit(ids[0], 1, CallOptions::default()).block_on().unwrap();
    reserve(&decider, Some(one), MINUTE).unwrap();
    decider.cancel(ids[1], CallOptions::default()).block_on().unwrap();
    reserve(&decider, Some(one), MINUTE).unwrap();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
    clock.advance(MINUTE);
    reserve(&decider, Some(one), MINUTE).unwrap();
}

fn a_long_reservation_counts_as_several(kind: LedgerKind) {
    let (_, decider) = decider(kind, 20, HALF);
    let one = from("192.0.2.1");
    // Six times ten minutes of ten, and nobody is cut short.
    assert_eq!(reserve(&decider, Some(one), HOLD_MAX).unwrap().1, HOLD_MAX);
    assert_eq!(reserve(&decider, Some(one), HOLD_MAX), Err(ReserveError::OriginFull));
    for _ in 0..4 {
        reserve(&decider, Some(one), WEIGHT_UNIT).unwrap();
    }
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
}

fn authenticated_caller_may_hold_longer(kind: LedgerKind) {
    let (_, decider) = decider(kind, 10, OriginBounds { percent: 100, hold_max: MINUTE });
    let held = |origin| reserve(&decider, origin, HOLD_MAX).unwrap().1;
    assert_eq!((held(Some(from("::1"))), held(None)), (MINUTE, HOLD_MAX));
}

fn first_reservation_always_fits(kind: LedgerKind) {
    let (_, decider) = decider(kind, 1, OriginBounds { percent: 1, hold_max: HOLD_MAX });
    reserve(&decider, Some(from("192.0.2.1")), HOLD_MAX).unwrap();
}

/// Extends anonymously, where a request may have eight descriptors.
fn extend(
    decider: &Decider,
    origin: Origin,
    id: ReservationId,
    hold_for: Duration,
) -> Result<Duration, ReserveError> {
    let granted = decider.admit_extension(origin, id, 8, hold_for).block_on()?;
    decider.extend(id, granted, CallOptions::default()).block_on().unwrap();
    Ok(granted)
}

fn extended_reservations_stay_counted(kind: LedgerKind) {
    let (clock, decider) = decider(kind, 10, HALF);
    let (one, other) = (from("192.0.2.1"), from("192.0.2.2"));
    let ids = [(); 5].map(|()| reserve(&decider, Some(one), MINUTE).unwrap().0);
    for id in ids {
        assert_eq!(extend(&decider, other, id, HOLD_MAX), Err(ReserveError::OriginFull));
        extend(&decider, one, id, MINUTE * 2).unwrap();
        extend(&decider, one, id, MINUTE / 2).unwrap();
    }
    clock.advance(MINUTE);
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
    decider.cancel(ids[0], CallOptions::default()).block_on().unwrap();
    reserve(&decider, Some(one), MINUTE).unwrap();
}

fn extension_counts_reservations_made_elsewhere(kind: LedgerKind) {
    let (_, decider) = decider(kind, 10, OriginBounds { hold_max: MINUTE, ..HALF });
    let ids = [(); 3].map(|()| reserve(&decider, None, MINUTE).unwrap().0);
    let granted = ids.map(|id| extend(&decider, from("192.0.2.1"), id, HOLD_MAX));
    assert_eq!(granted, [Ok(MINUTE), Ok(MINUTE), Err(ReserveError::OriginFull)]);
}

on_both!(
    extended_reservations_stay_counted,
    extension_counts_reservations_made_elsewhere,
    full_address_does_not_block_others,
    a_long_reservation_counts_as_several,
    authenticated_caller_may_hold_longer,
    first_reservation_always_fits,
);

#[test]
fn settlement_elsewhere_frees_capacity() {
    let (clock, decider) = decider(LedgerKind::Replicated, 10, HALF);
    let one = from("192.0.2.1");
    let ids: Vec<_> =
        (0..5).map(|_| reserve(&decider, Some(one), HOLD_MAX / 6).unwrap().0).collect();
    let command = Command::Release { id: ids[0] };
    decider.ledger().execute(Call::new(command), None).block_on().unwrap();
    // It may be too new to be known here.
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
    clock.advance(REPLICATION_LAG);
    reserve(&decider, Some(one), MINUTE).unwrap();
    assert_eq!(reserve(&decider, Some(one), MINUTE), Err(ReserveError::OriginFull));
}

#[test]
fn origin_normalizes_ipv6_addresses() {
    assert_eq!(from("2001:db8::1"), from("2001:db8::ffff:1"));
    assert_ne!(from("2001:db8::1"), from("2001:db8:0:1::1"));
    assert_eq!(from("::ffff:192.0.2.1"), from("192.0.2.1"));
    assert_eq!(from("2001:db8::1").to_string(), "2001:db8::/64");
    assert_eq!(from("192.0.2.1").to_string(), "192.0.2.1");
}
