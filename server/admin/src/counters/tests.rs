//! Searching and ranking, on a decider whose clock the tests move.

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::endpoint::Operation as _;
use tollgate_admin_api::op;
use tollgate_admin_api::query::parse_key;
use tollgate_config::ResponseOptions;
use tollgate_core::descriptor::{Charge, Descriptor, Entry, Request};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, NANOS_PER_SECOND, Wall};
use tollgate_registry::access::Actor;
use tollgate_service::decide::CallOptions;
use tollgate_service::decide::testing::LedgerKind;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::fixture::direct::with_query;
use crate::request::ROWS_MAX;

const SECRET: KeySecret = KeySecret::new([5; 16]);

fn active(domains: &[&str], number: u32) -> ActiveConfig {
    let domain = |name: &&str| {
        let bound = Bound::Limited(Quota::per_unit(number.into(), Unit::Minute));
        let limit = Limit::new(bound, format!("{name}.user").into());
        let mut rules = Rules::default();
        rules
            .add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() })
            .unwrap();
        (Arc::from(*name), rules, Options::default())
    };
    ActiveConfig::new(domains.iter().map(domain).collect(), ResponseOptions::default(), &SECRET)
}

fn decider() -> (Arc<ManualClock>, Decider) {
    let wall = Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND);
    let clock = Arc::new(ManualClock::starting_at(wall));
    let bounds = ShardBounds { keys_max: 100_000, bytes_max: 1 << 28 };
    let active = active(&["d", "e"], 3);
    let decider = Decider::new(active, SECRET, bounds, Arc::clone(&clock) as Arc<dyn Clock>);
    (clock, decider)
}

fn hit(decider: &Decider, domain: &str, user: &str, hits: u64) {
    let entries = [Entry { key: "user", value: user }];
    let charge = Some(Charge::Hits(hits));
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge }];
    let request = Request { domain, descriptors: &descriptors, hits_addend: 0 };
    decider.check(&decider.active(), &request, CallOptions::default()).block_on().unwrap();
}

/// Here nobody has an API key.
fn find(decider: &Decider, search: &Search) -> Counters {
    CounterHandler { decider, registry: &Registry::none() }.find(search).block_on().unwrap()
}

fn top(decider: &Decider, by: SortBy, count: usize) -> Counters {
    CounterHandler { decider, registry: &Registry::none() }.top(by, count).block_on().unwrap()
}

fn show(decider: &Decider, key: Key) -> Option<CounterRow> {
    CounterHandler { decider, registry: &Registry::none() }.show(key).block_on().unwrap()
}

fn reset(decider: &Decider, key: Key) -> Option<CounterRow> {
    CounterHandler { decider, registry: &Registry::none() }
        .reset(Write { actor: &Actor::Anonymous, dry_run: false }, key)
        .block_on()
        .unwrap()
}

fn all() -> Search {
    Search { limit: ROWS_MAX, ..Search::default() }
}

fn labels(page: &Counters) -> Vec<&str> {
    let mut labels: Vec<_> = page.counters.iter().map(|row| row.label.as_str()).collect();
    labels.sort_unstable();
    labels
}

#[test]
fn pages_list_counters_in_key_order() {
    let (_, decider) = decider();
    for user in 0..97 {
        hit(&decider, "d", &user.to_string(), 1);
    }
    let (mut search, mut keys) = (Search { limit: 10, ..Search::default() }, Vec::new());
    loop {
        let page = find(&decider, &search);
        assert!(page.counters.len() == 10 || page.next.is_none());
        keys.extend(page.counters.into_iter().map(|row| row.key));
        let Some(next) = page.next else { break };
        search.after = parse_key(&next);
    }
    assert_eq!(keys.len(), 97);
    assert!(keys.is_sorted_by(|a, b| a < b));
}

#[test]
fn one_scan_fills_a_large_page() {
    let (_, decider) = decider();
    for user in 0..=ROWS_MAX {
        hit(&decider, "d", &user.to_string(), 1);
    }
    let page = find(&decider, &Search::new(with_query("limit=20000")).unwrap());
    assert_eq!((page.counters.len(), page.next), (ROWS_MAX + 1, None));
    assert!(op::FindCounters::parse("", "limit=20001", b"").is_err());
}

#[test]
fn scan_skips_slots_outside_its_range() {
    let (_, decider) = decider();
    for user in 0..97 {
        hit(&decider, "d", &user.to_string(), 1);
    }
    let rows = find(&decider, &all()).counters;
    let range = KeyRange { after: parse_key(&rows[9].key), last: parse_key(&rows[19].key) };
    let mut visited = 0;
    decider.ledger().own().visit(decider.now(), &Cell::new(range), |_, _| visited += 1);
    assert_eq!(visited, 10);
}

#[test]
fn last_page_has_no_cursor() {
    let (_, decider) = decider();
    hit(&decider, "d", "a", 1);
    hit(&decider, "d", "b", 1);
    assert_eq!(find(&decider, &Search { limit: 2, ..all() }).next, None);
    assert!(find(&decider, &Search { limit: 1, ..all() }).next.is_some());
}

#[test]
fn filters_by_domain_label_and_remaining() {
    let (clock, decider) = decider();
    hit(&decider, "d", "alice", 3);
    hit(&decider, "d", "bob", 1);
    hit(&decider, "e", "alice", 1);
    let search_labels = |search: &Search| labels(&find(&decider, search)).join(", ");
    assert_eq!(search_labels(&Search { domain: Some("e".into()), ..all() }), "e user=alice");
    let text = Search { contains: Some("user=ali".into()), ..all() };
    assert_eq!(search_labels(&text), "d user=alice, e user=alice");
    assert_eq!(search_labels(&Search { contains: Some("d user=b".into()), ..all() }), "d user=bob");
    assert_eq!(search_labels(&Search { over: true, ..all() }), "d user=alice");
    clock.advance(Duration::from_secs(60));
    assert_eq!(search_labels(&all()), "", "what has ended is not shown");
}

#[test]
fn rows_follow_limit_changes() {
    let (_, decider) = decider();
    hit(&decider, "d", "alice", 3);
    let row = |decider: &Decider| find(decider, &all()).counters.remove(0);
    let (hits, left) = (row(&decider).hits, row(&decider).remaining);
    assert_eq!((hits, left), (Some(3), Some(0)));
    decider.replace(active(&["d"], 5));
    let raised = row(&decider);
    assert_eq!((raised.hits, raised.remaining), (Some(3), Some(2)));
    assert_eq!(raised.limit.unwrap().path, "d.user");
    assert_eq!(find(&decider, &Search { over: true, ..all() }).counters, []);
    decider.replace(active(&["e"], 5));
    let removed = row(&decider);
    assert_eq!((removed.limit, removed.hits, removed.remaining), (None, None, None));
    assert_eq!(removed.label, "d user=alice");
}

#[test]
fn replicated_counter_uses_group_time() {
    let clock =
        Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_003 * NANOS_PER_SECOND)));
    let bounds = ShardBounds { keys_max: 1_000, bytes_max: 1 << 20 };
    let shared = Arc::clone(&clock) as Arc<dyn Clock>;
    let decider = LedgerKind::Replicated.decider(active(&["d"], 3), SECRET, bounds, shared);
    hit(&decider, "d", "alice", 1);
    // As when the first leader of another group had its clock years ahead.
    clock.advance(Duration::from_secs(2 * 366 * 86_400));
    assert_eq!(labels(&find(&decider, &all())), ["d user=alice"]);
    assert_eq!(labels(&top(&decider, SortBy::Hits, 1)), ["d user=alice"]);
}

#[test]
fn top_list_is_sorted_and_bounded() {
    let (_, decider) = decider();
    for (user, hits) in [("a", 1), ("b", 3), ("c", 2)] {
        hit(&decider, "d", user, hits);
    }
    for by in [SortBy::Hits, SortBy::Fill] {
        let top = top(&decider, by, 2).counters;
        let labels: Vec<_> = top.iter().map(|row| row.label.as_str()).collect();
        assert_eq!(labels, ["d user=b", "d user=c"]);
    }
}

#[test]
fn reset_returns_the_previous_counter() {
    let (_, decider) = decider();
    hit(&decider, "d", "alice", 2);
    hit(&decider, "d", "bob", 2);
    let key = find(&decider, &Search { contains: Some("alice".into()), ..all() });
    let key = parse_key(&key.counters[0].key).unwrap();
    assert_eq!(show(&decider, key).unwrap().hits, Some(2));
    assert_eq!(reset(&decider, key).unwrap().hits, Some(2));
    assert_eq!((show(&decider, key), reset(&decider, key)), (None, None));
    assert_eq!(labels(&find(&decider, &all())), ["d user=bob"]);
}

#[test]
fn search_matches_the_displayed_label() {
    let label = "d\u{1e}user\u{1f}a=b";
    for part in ["", "d user", "user=a=b", "a=b"] {
        assert!(label_contains(label, part), "{part}");
    }
    for part in ["d=user", "user a", "x", "d user=a=bc"] {
        assert!(!label_contains(label, part), "{part}");
    }
}

#[test]
fn held_hits_reduce_remaining() {
    let (clock, decider) = decider();
    hit(&decider, "d", "alice", 1);
    let entries = [Entry { key: "user", value: "alice" }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "d", descriptors: &descriptors, hits_addend: 2 };
    let active = decider.active();
    let reserved = decider
        .reserve(&active, &request, Duration::from_secs(30), CallOptions::default())
        .block_on()
        .unwrap();
    assert!(reserved.id.is_some());
    let row = || find(&decider, &all()).counters.remove(0);
    assert_eq!((row().hits, row().held, row().remaining), (Some(1), 2, Some(0)));
    let key = parse_key(&row().key).unwrap();
    assert_eq!(show(&decider, key), Some(row()));
    assert_eq!(top(&decider, SortBy::Hits, 1).counters, [row()]);
    // The hold is released on expiry.
    clock.advance(Duration::from_secs(30));
    assert_eq!((row().hits, row().held, row().remaining), (Some(1), 0, Some(2)));
}
