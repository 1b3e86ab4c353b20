//! The decider as a whole, on a clock that the tests move.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tollgate_config::ResponseOptions;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Algorithm, Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::testing::{LedgerKind, on_both};
use super::*;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const LARGE: ShardBounds = ShardBounds { keys_max: 1_000_000, bytes_max: 1 << 30 };

fn active(limit: u32, unit: Unit) -> ActiveConfig {
    active_of(Quota::per_unit(limit.into(), unit))
}

fn active_of(quota: Quota) -> ActiveConfig {
    let limit = Limit::new(Bound::Limited(quota), Arc::from("d.user"));
    let node = Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() };
    let mut rules = Rules::default();
    rules.add(node).unwrap();
    ActiveConfig::new(
        vec![(Arc::from("d"), rules, Options::default())],
        ResponseOptions::default(),
        &SECRET,
    )
}

fn decider(
    kind: LedgerKind,
    active: ActiveConfig,
    bounds: ShardBounds,
) -> (Arc<ManualClock>, Decider) {
    let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
    let clock = Arc::new(ManualClock::starting_at(wall));
    let decider = kind.decider(active, SECRET, bounds, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider)
}

fn check(decider: &Decider, user: &str) -> Result<Code, DecideError> {
    let entries = [Entry { key: "user", value: user }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 0 };
    decider
        .check(&decider.active(), &request, CallOptions::default())
        .block_on()
        .map(|checked| checked.decision.overall)
}

fn concurrent_checks_admit_exactly_the_limit(kind: LedgerKind) {
    let (_, decider) = decider(kind, active(1_000, Unit::Day), LARGE);
    let admitted = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..1_000 {
                    if check(&decider, "a") == Ok(Code::Ok) {
                        admitted.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    assert_eq!(admitted.into_inner(), 1_000);
}

fn wall_clock_steps_leave_windows_unchanged(kind: LedgerKind) {
    let (clock, decider) = decider(kind, active(1, Unit::Minute), LARGE);
    assert_eq!(check(&decider, "a"), Ok(Code::Ok));
    clock.step_wall_to(Wall::from_nanos(1_800_000_000 * NANOS_PER_SECOND));
    decider.tick();
    assert_eq!(check(&decider, "a"), Ok(Code::OverLimit));
    clock.step_wall_to(Wall::from_nanos(0));
    decider.tick();
    assert_eq!(check(&decider, "a"), Ok(Code::OverLimit));
    clock.advance(Duration::from_secs(37));
    assert_eq!(check(&decider, "a"), Ok(Code::Ok));
}

fn full_ledger_is_an_error(kind: LedgerKind) {
    // Each key has its limit spent, and no shard has room for a provisional counter.
    let keys_max = if kind == LedgerKind::Local { 4 } else { 256 };
    let bounds = ShardBounds { keys_max, bytes_max: 1 << 30 };
    let (_, decider) = decider(kind, active(1, Unit::Day), bounds);
    let results: Vec<_> = (0..4_096).map(|i| check(&decider, &i.to_string())).collect();
    let allowed = results.iter().filter(|result| **result == Ok(Code::Ok)).count();
    let refused = results.iter().filter(|result| result.is_err()).count();
    assert_eq!((allowed, refused), (keys_max, 4_096 - keys_max));
    assert_eq!(decider.totals().keys, keys_max);
    assert_eq!(decider.totals().stats.refused, 4_096 - keys_max as u64);
}

#[test]
fn small_ledger_evicts_nobody_early() {
    for keys_max in [1_000, 12_000] {
        let bounds = ShardBounds { keys_max, ..LARGE };
        let (_, decider) = decider(LedgerKind::Local, active(5, Unit::Day), bounds);
        let keys = keys_max / 4 * 3;
        assert!((0..keys).all(|i| check(&decider, &i.to_string()).is_ok()));
        assert_eq!(decider.totals().keys, keys);
    }
}

fn ticks_empty_an_idle_ledger(kind: LedgerKind) {
    let (clock, decider) = decider(kind, active(5, Unit::Second), LARGE);
    for i in 0..10_000 {
        check(&decider, &i.to_string()).unwrap();
    }
    assert_eq!(decider.totals().keys, 10_000);
    for _ in 0..60 {
        clock.advance(Duration::from_secs(1));
        decider.tick();
    }
    assert_eq!(decider.totals().keys, 0);
    assert_eq!(decider.totals().stats.expired, 10_000);
}

fn a_raised_limit_acts_at_once(kind: LedgerKind) {
    let algorithm = Algorithm::TokenBucket { burst: 2 };
    let bucket = |limit| active_of(Quota { algorithm, ..Quota::per_unit(limit, Unit::Hour) });
    let (clock, decider) = decider(kind, bucket(2), LARGE);
    for code in [Code::Ok, Code::Ok, Code::OverLimit] {
        assert_eq!(check(&decider, "a"), Ok(code));
    }
    decider.replace(bucket(7_200));
    clock.advance(Duration::from_secs(3));
    assert_eq!(check(&decider, "a"), Ok(Code::Ok));
}

on_both! {
    a_raised_limit_acts_at_once,
    concurrent_checks_admit_exactly_the_limit,
    wall_clock_steps_leave_windows_unchanged,
    full_ledger_is_an_error,
    ticks_empty_an_idle_ledger,
}
