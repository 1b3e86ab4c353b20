//! Domains that charge all limits of a request or none.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tollgate_config::ResponseOptions;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::limit::{Algorithm, Bound, Limit, Node, Options, Penalty, Quota, Rules, Unit};
use tollgate_core::time::{ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::testing::{LedgerKind, on_both};
use super::*;

const SECRET: KeySecret = KeySecret::new([3; 16]);
const LARGE: ShardBounds = ShardBounds { keys_max: 1_000_000, bytes_max: 1 << 30 };

/// One limit an hour for each key, in a domain that charges all or none.
fn decider(
    kind: LedgerKind,
    bounds: ShardBounds,
    limits: &[(&str, Quota)],
) -> (Arc<ManualClock>, Decider) {
    let mut rules = Rules::default();
    for (key, quota) in limits {
        let limit = Limit::new(Bound::Limited(*quota), Arc::from(*key));
        let limits: Box<[Limit]> = Box::new([limit]);
        rules.add(Node { key: (*key).into(), limits, ..Node::default() }).unwrap();
    }
    let options = Options { atomic: true, ..Options::default() };
    let active = ActiveConfig::new(
        vec![(Arc::from("d"), rules, options)],
        ResponseOptions::default(),
        &SECRET,
    );
    let clock =
        Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000 * NANOS_PER_SECOND)));
    let decider = kind.decider(active, SECRET, bounds, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider)
}

fn quota(limit: u64, algorithm: Algorithm) -> Quota {
    Quota { algorithm, ..Quota::per_unit(limit, Unit::Hour) }
}

/// Asks for one hit of each key; the overall code and what remains of each.
fn check(decider: &Decider, keys: &[&str]) -> Result<(Code, Vec<u64>), DecideError> {
    charge(decider, keys, None)
}

fn charge(
    decider: &Decider,
    keys: &[&str],
    charge: Option<Charge>,
) -> Result<(Code, Vec<u64>), DecideError> {
    let entries: Vec<_> = keys.iter().map(|&key| [Entry { key, value: "v" }]).collect();
    let descriptor = |entries| Descriptor { entries, limit_override: None, charge };
    let descriptors: Vec<_> = entries.iter().map(|entries| descriptor(&entries[..])).collect();
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 0 };
    let active = decider.active();
    let checked = decider.check(&active, &request, CallOptions::default()).block_on()?;
    let statuses = &checked.decision.statuses;
    Ok((checked.decision.overall, statuses.iter().map(|status| status.remaining).collect()))
}

const ALL: [Algorithm; 3] =
    [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 2 }];

fn denied_request_spends_nothing(kind: LedgerKind) {
    for algorithm in ALL {
        let wide = Quota { algorithm: Algorithm::FixedWindow, ..quota(10, algorithm) };
        let (_, decider) = decider(kind, LARGE, &[("wide", wide), ("narrow", quota(2, algorithm))]);
        assert_eq!(check(&decider, &["wide", "narrow"]), Ok((Code::Ok, vec![9, 1])));
        assert_eq!(check(&decider, &["wide", "narrow"]), Ok((Code::Ok, vec![8, 0])));
        for _ in 0..5 {
            let (code, remaining) = check(&decider, &["wide", "narrow"]).unwrap();
            assert_eq!((code, remaining), (Code::OverLimit, vec![8, 0]), "{algorithm:?}");
        }
        assert_eq!(check(&decider, &["wide"]), Ok((Code::Ok, vec![7])));
    }
}

fn self_blocking_request_gets_no_penalty(kind: LedgerKind) {
    let penalty = Some(Penalty::back_off(Duration::from_secs(7_200)));
    let strict = Quota { penalty, ..quota(2, Algorithm::FixedWindow) };
    let (_, decider) = decider(kind, LARGE, &[("a", strict)]);
    assert_eq!(check(&decider, &["a", "a", "a"]).unwrap().0, Code::OverLimit);
    assert_eq!(check(&decider, &["a", "a"]), Ok((Code::Ok, vec![1, 0])));
    assert_eq!(check(&decider, &["a"]).unwrap().0, Code::OverLimit);
}

fn repeated_bucket_is_charged_atomically(kind: LedgerKind) {
    for algorithm in ALL {
        let (_, decider) = decider(kind, LARGE, &[("a", quota(2, algorithm))]);
        assert_eq!(check(&decider, &["a", "a", "a"]).unwrap().0, Code::OverLimit);
        assert_eq!(check(&decider, &["a", "a"]), Ok((Code::Ok, vec![1, 0])), "{algorithm:?}");
        assert_eq!(check(&decider, &["a"]).unwrap().0, Code::OverLimit);
    }
}

fn concurrent_requests_spend_exactly_what_passes(kind: LedgerKind) {
    let (_, decider) = decider(
        kind,
        LARGE,
        &[
            ("wide", quota(10_000, Algorithm::FixedWindow)),
            ("narrow", quota(500, Algorithm::SlidingWindow)),
        ],
    );
    let admitted = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for order in [["wide", "narrow"], ["narrow", "wide"]].repeat(4) {
            let (decider, admitted) = (&decider, &admitted);
            scope.spawn(move || {
                for _ in 0..500 {
                    if check(decider, &order).unwrap().0 == Code::Ok {
                        admitted.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    assert_eq!(admitted.into_inner(), 500);
    let (_, remaining) = charge(&decider, &["wide"], Some(Charge::Hits(0))).unwrap();
    assert_eq!(remaining, [9_500]);
}

fn a_full_ledger_charges_nothing(kind: LedgerKind) {
    let bounds = ShardBounds { keys_max: 128, bytes_max: 1 << 30 };
    let names: Vec<String> = (0..200).map(|i| format!("k{i}")).collect();
    let limits: Vec<_> =
        names.iter().map(|name| (&**name, quota(1, Algorithm::FixedWindow))).collect();
    let (_, decider) = decider(kind, bounds, &limits);
    let all: Vec<_> = names.iter().map(|name| &**name).collect();
    // Two hundred keys cannot all find room.
    assert_eq!(check(&decider, &all), Err(DecideError::LedgerFull));
    assert_eq!(decider.totals().keys, 0);
}

fn penalty_persists_without_a_charge(kind: LedgerKind) {
    let penalty = Some(Penalty::back_off(Duration::from_secs(7_200)));
    let strict = Quota { penalty, ..quota(1, Algorithm::FixedWindow) };
    let (clock, decider) = decider(kind, LARGE, &[("a", strict)]);
    assert_eq!(check(&decider, &["a"]).unwrap().0, Code::Ok);
    for _ in 0..8 {
        assert_eq!(check(&decider, &["a"]).unwrap().0, Code::OverLimit);
    }
    clock.advance(Duration::from_secs(3_601));
    assert_eq!(check(&decider, &["a"]).unwrap().0, Code::OverLimit, "it came back too early");
    clock.advance(Duration::from_secs(7_201));
    assert_eq!(check(&decider, &["a"]).unwrap().0, Code::Ok);
}

fn single_limit_denial_spends_nothing(kind: LedgerKind) {
    let (_, decider) = decider(kind, LARGE, &[("a", quota(2, Algorithm::FixedWindow))]);
    assert_eq!(charge(&decider, &["a"], Some(Charge::Hits(5))).unwrap().0, Code::OverLimit);
    assert_eq!(check(&decider, &["a"]), Ok((Code::Ok, vec![1])));
}

fn refund_does_not_extend_retry_after(kind: LedgerKind) {
    for algorithm in ALL {
        let second = Quota { algorithm, ..Quota::per_unit(1, Unit::Second) };
        let (_, decider) =
            decider(kind, LARGE, &[("slow", quota(2, algorithm)), ("quick", second)]);
        assert_eq!(charge(&decider, &["slow"], Some(Charge::Hits(2))).unwrap().0, Code::Ok);
        while check(&decider, &["quick"]).unwrap().0 == Code::Ok {}
        let (slow, quick) =
            ([Entry { key: "slow", value: "v" }], [Entry { key: "quick", value: "v" }]);
        let descriptor = |entries, charge| Descriptor { entries, limit_override: None, charge };
        let descriptors =
            [descriptor(&slow, Some(Charge::Refund(1))), descriptor(&quick, Some(Charge::Hits(1)))];
        let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 0 };
        let active = decider.active();
        let previewed =
            decider.preview(&active, &request, CallOptions::default()).block_on().unwrap();
        let checked = decider.check(&active, &request, CallOptions::default()).block_on().unwrap();
        assert_eq!(checked.decision.overall, Code::OverLimit);
        let retry_after = checked.decision.retry_after.unwrap();
        assert!(retry_after <= Duration::from_secs(1), "{algorithm:?}: {retry_after:?}");
        assert_eq!(previewed.decision, checked.decision);
    }
}

on_both! {
    denied_request_spends_nothing,
    self_blocking_request_gets_no_penalty,
    repeated_bucket_is_charged_atomically,
    concurrent_requests_spend_exactly_what_passes,
    a_full_ledger_charges_nothing,
    penalty_persists_without_a_charge,
    single_limit_denial_spends_nothing,
    refund_does_not_extend_retry_after,
}
