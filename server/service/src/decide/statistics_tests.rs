//! Tests that stats agree with the decisions returned.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proptest::prelude::*;
use tollgate_config::{Domains, ResponseOptions};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Entry};
use tollgate_core::hit_stats::HitStats;
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Algorithm, Bound, Node, Options, Quota, Rules, Unit};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::testing::{LedgerKind, on_both};
use crate::decide::{CallOptions, Decider};

const SECRET: KeySecret = KeySecret::new([3; 16]);
const LARGE: ShardBounds = ShardBounds { keys_max: 1_000_000, bytes_max: 1 << 30 };
const TEN: u32 = 10;

/// One rule for each algorithm, a shadow, and one whose name shows the request.
fn domains(atomic: bool) -> Domains {
    let quota = |algorithm| Quota { algorithm, ..Quota::per_unit(TEN.into(), Unit::Minute) };
    let mut rules = Rules::default();
    for (key, algorithm) in [
        ("fixed", Algorithm::FixedWindow),
        ("sliding", Algorithm::SlidingWindow),
        ("tokens", Algorithm::TokenBucket { burst: TEN.into() }),
        ("shadow", Algorithm::FixedWindow),
        ("shown", Algorithm::SlidingWindow),
    ] {
        let limit = Limit::new(Bound::Limited(quota(algorithm)), format!("d.{key}").into());
        let limit = Limit { shadow: key == "shadow", ..limit };
        let node = Node { key: key.into(), limits: Box::new([limit]), ..Node::default() };
        rules.add(Node { value_to_metric: key == "shown", ..node }).unwrap();
    }
    vec![(Arc::from("d"), rules, Options { atomic, ..Options::default() })]
}

fn node(kind: LedgerKind, atomic: bool) -> (Arc<ManualClock>, Decider) {
    let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
    let clock = Arc::new(ManualClock::starting_at(wall));
    let active = ActiveConfig::new(domains(atomic), ResponseOptions::default(), &SECRET);
    let decider = kind.decider(active, SECRET, LARGE, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider)
}

fn all_stats(decider: &Decider) -> Vec<(String, HitStats)> {
    let all = decider.statistics().limits.all();
    all.iter().map(|limit| (limit.name.to_string(), limit.counters.read())).collect()
}

fn stats_for(decider: &Decider, name: &str) -> HitStats {
    all_stats(decider).into_iter().find(|(of, _)| of == name).map(|(_, of)| of).unwrap_or_default()
}

/// Charges each key; the code of the request and of each descriptor.
fn check(decider: &Decider, keys: &[&str], charge: Charge) -> (Code, Vec<Code>) {
    let entries: Vec<_> = keys.iter().map(|&key| [Entry { key, value: "v" }]).collect();
    let descriptor = |entries| Descriptor { entries, limit_override: None, charge: Some(charge) };
    let descriptors: Vec<_> = entries.iter().map(|entries| descriptor(&entries[..])).collect();
    let request = tollgate_core::descriptor::Request {
        domain: "d",
        descriptors: &descriptors,
        hits_addend: 0,
    };
    let active = decider.active();
    let decision =
        decider.check(&active, &request, CallOptions::default()).block_on().unwrap().decision;
    (decision.overall, decision.statuses.iter().map(|status| status.code).collect())
}

fn atomic_denial_counts_only_denying_limits(kind: LedgerKind) {
    let (_, decider) = node(kind, true);
    assert_eq!(check(&decider, &["fixed", "sliding"], Charge::Hits(9)).0, Code::Ok);
    assert_eq!(check(&decider, &["sliding"], Charge::Hits(1)).0, Code::Ok);
    for _ in 0..3 {
        assert_eq!(check(&decider, &["fixed", "sliding"], Charge::Hits(1)).0, Code::OverLimit);
    }
    let fixed = stats_for(&decider, "d.fixed");
    assert_eq!(fixed, HitStats { total: 9, within: 9, near: 1, ..HitStats::default() });
    let sliding = HitStats { total: 13, within: 10, near: 2, over: 3, ..HitStats::default() };
    assert_eq!(stats_for(&decider, "d.sliding"), sliding);
}

fn stats_survive_reload_and_reordering(kind: LedgerKind) {
    let (_, decider) = node(kind, false);
    check(&decider, &["fixed", "shown"], Charge::Hits(3));
    let (name, mut rules, options) = domains(false).remove(0);
    let limits = |nodes: &[Node]| nodes.to_vec();
    let mut reversed = Rules::default();
    for node in limits(rules.nodes()).into_iter().rev() {
        reversed.add(node).unwrap();
    }
    std::mem::swap(&mut rules, &mut reversed);
    let next = vec![(name, rules, options)];
    decider.replace(ActiveConfig::new(next, ResponseOptions::default(), &SECRET));
    check(&decider, &["fixed", "shown", "tokens"], Charge::Hits(2));
    let totals: Vec<_> =
        all_stats(&decider).into_iter().map(|(name, of)| (name, of.total, of.within)).collect();
    let named = |name: &str, hits| (name.to_owned(), hits, hits);
    assert_eq!(totals, [named("d.fixed", 5), named("d.shown_v", 5), named("d.tokens", 2)]);
}

/// Counts each descriptor's status, not the request's. The domain is not atomic, so two requests can
/// each take the last hit of one limit, and both be denied by the other limit.
fn threads_count_every_hit_once(kind: LedgerKind) {
    let (_, decider) = node(kind, false);
    let allowed = [AtomicU64::new(0), AtomicU64::new(0)];
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..500 {
                    let (_, codes) = check(&decider, &["fixed", "shown"], Charge::Hits(1));
                    for (allowed, code) in allowed.iter().zip(codes) {
                        allowed.fetch_add(u64::from(code == Code::Ok), Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let counted =
        HitStats { total: 4_000, within: 10, near: 2, over: 3_990, ..HitStats::default() };
    assert_eq!(stats_for(&decider, "d.fixed"), counted);
    assert_eq!(stats_for(&decider, "d.shown_v"), counted);
    assert_eq!(allowed.map(AtomicU64::into_inner), [10, 10]);
}

proptest! {
    /// Whatever is charged, stats match the responses: all hits; those of statuses that passed as
    /// within; the rest as over, but for what a fixed window had room for of a charge that it
    /// refused, which the reference counts as neither; near hits are among those that had room.
    #[test]
    fn stats_agree_with_responses(
        steps in proptest::collection::vec((0..5_usize, 0..14_u64, 0..40_u64, any::<bool>()), 1..60),
        kind in prop_oneof![Just(LedgerKind::Local), Just(LedgerKind::Replicated)],
    ) {
        let (clock, decider) = node(kind, false);
        let keys = ["fixed", "sliding", "tokens", "shadow", "shown"];
        let (mut totals, mut passed, mut refunded) = ([0; 5], [0; 5], [0; 5]);
        for (at, hits, pause, refunds) in steps {
            clock.advance(Duration::from_secs(pause));
            let charge = if refunds { Charge::Refund(hits) } else { Charge::Hits(hits) };
            let (_, codes) = check(&decider, &[keys[at]], charge);
            match charge {
                Charge::Refund(hits) => refunded[at] += hits,
                Charge::Hits(hits) => {
                    totals[at] += hits;
                    // A shadow's status passes whatever it counted.
                    passed[at] += if codes[0] == Code::Ok { hits } else { 0 };
                }
            }
        }
        for (at, key) in keys.iter().enumerate() {
            let name = if *key == "shown" { "d.shown_v".to_owned() } else { format!("d.{key}") };
            let tally = stats_for(&decider, &name);
            prop_assert_eq!((tally.total, tally.refunded), (totals[at], refunded[at]), "{}", name);
            prop_assert!(tally.near + tally.over <= tally.total && tally.within + tally.over <= tally.total);
            match *key {
                "shadow" => prop_assert_eq!((passed[at], tally.shadow), (tally.total, tally.over)),
                "fixed" => prop_assert_eq!((tally.within, tally.shadow), (passed[at], 0)),
                _ => {
                    prop_assert_eq!((tally.within, tally.shadow), (passed[at], 0));
                    prop_assert_eq!(tally.within + tally.over, tally.total, "{}", name);
                }
            }
        }
    }
}

on_both! {
    atomic_denial_counts_only_denying_limits,
    stats_survive_reload_and_reordering,
    threads_count_every_hit_once,
}

#[test]
fn commit_counts_despite_truncated_label() {
    let clock = Arc::new(ManualClock::default());
    let active = ActiveConfig::new(domains(false), ResponseOptions::default(), &SECRET);
    let decider = Decider::new(active, SECRET, LARGE, Arc::clone(&clock) as _);
    let entries = &[Entry { key: "fixed", value: &"x".repeat(1_000) }];
    let descriptors = &[Descriptor { entries, limit_override: None, charge: None }];
    let request = descriptor::Request { domain: "d", descriptors, hits_addend: 1 };
    let (active, ttl, options) = (decider.active(), Duration::from_secs(1), CallOptions::default);
    let reserve = |()| decider.reserve(&active, &request, ttl, options()).block_on().unwrap().id;
    let [committed, cancelled, _abandoned] = [(); 3].map(reserve).map(Option::unwrap);
    decider.commit(committed, 4, options()).block_on().unwrap();
    decider.cancel(cancelled, options()).block_on().unwrap();
    let all = decider.statistics().limits.all();
    assert_eq!(all.iter().map(|one| one.counters.read().total).sum::<u64>(), 4);
    for kept in [1, 0] {
        decider.tick();
        assert_eq!(decider.reporter.held.lock().len(), kept);
        clock.advance(ttl);
    }
}
