//! Finding and releasing reservations, on a single node and on a replicated ledger.

use std::sync::Arc;

use tollgate_admin_api::query::parse_key;
use tollgate_config::ResponseOptions;
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::key::KeySecret;
use tollgate_core::limit::{Bound, Limit, Node, Options, Quota, Rules, Unit};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, ManualClock, Wall};
use tollgate_service::decide::testing::{LedgerKind, on_both};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_testing::block_on::BlockOn as _;
use tollgate_testing::logs::capture_logs;

use super::*;

const SECRET: KeySecret = KeySecret::new([9; 16]);
const MINUTE: Duration = Duration::from_secs(60);

fn decider(on: LedgerKind) -> Decider {
    let limit = Limit::new(Bound::Limited(Quota::per_unit(10, Unit::Year)), "d.user".into());
    let mut rules = Rules::default();
    rules.add(Node { key: "user".into(), limits: Box::new([limit]), ..Node::default() }).unwrap();
    let domains = vec![(Arc::from("d"), rules, Options::default())];
    let active = ActiveConfig::new(domains, ResponseOptions::default(), &SECRET);
    let clock = Arc::new(ManualClock::starting_at(Wall::from_nanos(1_700_000_000_000_000_000)));
    let bounds = ShardBounds { keys_max: 10_000, bytes_max: 1 << 24 };
    on.decider(active, SECRET, bounds, clock as Arc<dyn Clock>)
}

/// Calls `run` with a request for so many hits of these users.
fn with_request<T>(users: &[&str], hits: u32, run: impl FnOnce(&Request<'_>) -> T) -> T {
    let entries: Vec<_> = users.iter().map(|&value| [Entry { key: "user", value }]).collect();
    let descriptor = |entries| Descriptor { entries, limit_override: None, charge: None };
    let descriptors: Vec<_> = entries.iter().map(|one| descriptor(&one[..])).collect();
    run(&Request { domain: "d", descriptors: &descriptors, hits_addend: hits.into() })
}

fn reserve(decider: &Decider, users: &[&str], hits: u32, hold_for: Duration) -> String {
    with_request(users, hits, |request| {
        let active = decider.active();
        let origin = Origin::from(IpAddr::from([192, 0, 2, 1]));
        let reserved =
            decider.reserve_from(origin, &active, request, hold_for, CallOptions::default());
        listed_id(decider, reserved.block_on().unwrap().id.unwrap()).to_string()
    })
}

fn passes(decider: &Decider, user: &str) -> bool {
    with_request(&[user], 1, |request| {
        let active = decider.active();
        let checked = decider.check(&active, request, CallOptions::default()).block_on().unwrap();
        checked.decision.overall == Code::Ok
    })
}

fn find(decider: &Decider, search: &Search) -> Reservations {
    super::find(decider, search).block_on().unwrap()
}

fn all() -> Search {
    Search { limit: ROWS_MAX, ..Search::default() }
}

fn ids(page: &Reservations) -> Vec<&str> {
    page.reservations.iter().map(|row| row.id.as_str()).collect()
}

fn a_reservation_lists_what_it_holds(on: LedgerKind) {
    let decider = decider(on);
    let id = reserve(&decider, &["ann", "bob"], 7, MINUTE);
    let [row] = &find(&decider, &all()).reservations[..] else { panic!() };
    assert_eq!((&row.id, row.ends_after_seconds), (&id, 60.0));
    assert_eq!(row.address.as_deref(), Some("192.0.2.1"));
    let holds: Vec<_> = row.holds.iter().map(|hold| (&*hold.label, hold.hits)).collect();
    assert_eq!(holds, [("d user=ann", 7), ("d user=bob", 7)]);
}

fn filters_find_only_matching_reservations(on: LedgerKind) {
    let decider = decider(on);
    let ann = reserve(&decider, &["ann"], 1, MINUTE);
    let bob = reserve(&decider, &["bob"], 1, 10 * MINUTE);
    let found = |search: Search| ids(&find(&decider, &search)).join(" ");
    assert_eq!(found(Search { contains: Some("user=ann".into()), ..all() }), ann);
    assert_eq!(found(Search { ttl_min: 2 * MINUTE, ..all() }), bob);
    let key = find(&decider, &Search { contains: Some("bob".into()), ..all() });
    let key = parse_key(&key.reservations[0].holds[0].key);
    assert_eq!(found(Search { key, ..all() }), bob);
    let from = |last| Some(Origin::from(IpAddr::from([192, 0, 2, last])));
    assert_eq!(find(&decider, &Search { origin: from(1), ..all() }).reservations.len(), 2);
    assert_eq!(found(Search { origin: from(2), ..all() }), "");
}

fn pages_show_each_reservation_once(on: LedgerKind) {
    let decider = decider(on);
    let mut created: Vec<_> =
        (0..7).map(|user| reserve(&decider, &[&format!("u{user}")], 1, MINUTE)).collect();
    created.sort();
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = find(&decider, &Search { after, limit: 3, ..Search::default() });
        assert!(page.reservations.len() <= 3);
        found.extend(ids(&page).into_iter().map(str::to_owned));
        let Some(next) = page.next else { break };
        after = Some(next.parse().unwrap());
    }
    assert_eq!(found, created);
}

fn release_frees_hits_and_logs_once(on: LedgerKind) {
    let decider = decider(on);
    let id = reserve(&decider, &["ann"], 10, 60 * MINUTE);
    reserve(&decider, &["bob"], 10, 60 * MINUTE);
    assert!(!passes(&decider, "ann"));
    let rows = || find(&decider, &Search { contains: Some("ann".into()), ..all() }).reservations;
    let held = rows();
    let actor = Actor::Socket { uid: 7 };
    let (released, lines) =
        capture_logs(|| release_rows(&decider, held.clone(), &actor).block_on().unwrap());
    assert_eq!(released, held);
    assert!(passes(&decider, "ann") && !passes(&decider, "bob"), "only what was named is free");
    let audits: Vec<_> = lines.iter().filter(|line| line["event"] == "audit").collect();
    let [audit] = audits[..] else { panic!("{audits:?}") };
    assert_eq!(
        (&audit["action"], &audit["resource"]),
        (&"reservation_released".into(), &id.into())
    );
    assert_eq!((&audit["before"], &audit["after"]), (&"10".into(), &"0".into()));
    // It is gone, and so there is nothing to log.
    let (again, lines) = capture_logs(|| release_rows(&decider, held, &actor).block_on().unwrap());
    assert!(again.is_empty() && lines.is_empty(), "{again:?} {lines:?}");
}

on_both!(
    a_reservation_lists_what_it_holds,
    filters_find_only_matching_reservations,
    pages_show_each_reservation_once,
    release_frees_hits_and_logs_once,
);
