//! Tests of activity over several members, each a decider of its own behind a fake cluster.

use std::sync::Arc;

use tollgate_admin_api::query::encode;
use tollgate_admin_api::view::{Activity, EdgeRow};
use tollgate_testing::block_on::BlockOn as _;

use super::{ActivityQuery, merge};
use crate::fixture::Fixture;
use crate::fixture::direct::with_query;

/// Member `a`, and its peer `b`. The limit of each is 3 a user.
fn members() -> [Fixture; 2] {
    let [a, b] = ["a", "b"].map(Fixture::named);
    a.cluster.peers.lock().push(("b", b.cluster.own.lock().clone().unwrap()));
    [a, b]
}

fn read(fixture: &Fixture, query: &str) -> Activity {
    fixture.api.feed.read(with_query(query)).block_on().unwrap()
}

fn subjects(all: &Activity) -> Vec<String> {
    all.decisions
        .iter()
        .map(|row| format!("{} {} {}", row.node, row.verdict, row.subject))
        .collect()
}

#[test]
fn members_add_up_to_one_answer() {
    let [a, b] = members();
    a.decide("ann", 5);
    b.decide("ann", 4);
    b.decide("bob", 3);
    b.decide("cy", 2);
    let all = read(&a, "");
    let [limit] = &all.limits[..] else { panic!("{all:?}") };
    assert_eq!((limit.hits, limit.over, limit.crossings), (14, 3, 3));
    let top: Vec<_> = limit.top_hits.iter().map(|key| (&*key.label, key.hits)).collect();
    assert_eq!(top, [("d user=ann", 9), ("d user=bob", 3), ("d user=cy", 2)]);
    let near: Vec<_> =
        all.counters.iter().map(|row| (&*row.label, row.remaining, row.over)).collect();
    assert_eq!(near, [("d user=ann", 0, 3), ("d user=bob", 0, 0)]);
}

#[test]
fn reset_counter_leaves_the_list() {
    let fixture = Fixture::new();
    fixture.decide("ann", 6);
    let key = read(&fixture, "show=counters").counters[0].key.clone();
    let key = tollgate_admin_api::query::parse_key(&key).unwrap();
    fixture.decider.reset_key(key, Default::default()).block_on().unwrap();
    assert_eq!(read(&fixture, "show=counters").counters, []);
}

#[test]
fn silent_or_garbled_members_are_named() {
    let [a, _b] = members();
    a.cluster.peers.lock().push(("c", Arc::new(|_| Err("ECONNREFUSED".to_owned()))));
    a.cluster.peers.lock().push(("d", Arc::new(|_| Ok("[1".into()))));
    // A later version may add fields, and leave out others.
    let later = r#"{"nodes": [{"name": "e", "new": 1}], "new": [], "cursor": "?"}"#;
    a.cluster.peers.lock().push(("e", Arc::new(move |_| Ok(later.into()))));
    let nodes = read(&a, "").nodes;
    let states: Vec<_> = nodes.iter().map(|node| (&*node.name, node.error.is_some())).collect();
    assert_eq!(states, [("a", false), ("b", false), ("c", true), ("d", true), ("e", false)]);
    assert_eq!(nodes[2].error.as_deref(), Some("ECONNREFUSED"));
}

#[test]
fn cursor_survives_a_silent_member() {
    let [a, b] = members();
    let after = |all: &Activity| read(&a, &format!("show=decisions&after={}", all.cursor));
    b.decide("ann", 1);
    let first = read(&a, "show=decisions");
    assert_eq!(subjects(&first), ["b allow d user=ann"]);
    let peer =
        std::mem::replace(&mut a.cluster.peers.lock()[0].1, Arc::new(|_| Err(String::new())));
    b.decide("bob", 1);
    let during = after(&first);
    assert_eq!(during.decisions, []);
    a.cluster.peers.lock()[0].1 = peer;
    let back = after(&during);
    assert_eq!(subjects(&back), ["b allow d user=bob"]);
    assert_eq!(after(&back).decisions, []);
}

#[test]
fn filters_run_on_every_member() {
    let [a, b] = members();
    a.decide("ann", 1);
    b.decide("b&b <i>", 4);
    let found = |filter: &str| subjects(&read(&a, &format!("show=decisions&{filter}")));
    assert_eq!(found("verdict=deny,error"), ["b deny d user=b&b <i>"]);
    assert_eq!(found(&format!("contains={}", encode("user=b&b <"))).len(), 4);
    assert_eq!(found("contains=ann&limit=d.user&api=rls"), ["a allow d user=ann"]);
    assert_eq!([found("api=edge"), found("limit=other")], [[""; 0]; 2]);
}

#[test]
fn denials_are_kept_when_rows_overflow() {
    let [a, b] = members();
    let cursor = read(&a, "show=decisions").cursor;
    b.decide("bob", 4);
    a.decide("ann", 3);
    let all = read(&a, &format!("show=decisions&rows=2&after={cursor}"));
    assert_eq!(all.decisions.iter().filter(|row| row.verdict == "deny").count(), 1);
    assert_eq!((all.decisions.len(), all.decisions_not_shown), (2, 5));
}

#[test]
fn queries_round_trip_and_are_bounded() {
    let text = "show=top,events,top&contains=a%26b&verdict=deny&api=rls,edge&after=a-1.b-2&rows=7";
    let query = ActivityQuery::parse(text).unwrap();
    assert_eq!(ActivityQuery::parse(&query.to_text()).unwrap(), query);
    let nodes: Vec<_> = (0..33).map(|node| format!("{node}-1")).collect();
    let long = [format!("after={}", nodes.join(".")), format!("limit={}", "x".repeat(257))];
    let short = ["show=all", "verdict=deny,", "rows=501", "keys=0", "after=1", "other=1"];
    for invalid in long.iter().map(String::as_str).chain(short) {
        assert!(ActivityQuery::parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn closed_edge_stays_until_replaced() {
    let edge = |id: &str, name: &str, since: &str, closed_at: Option<&str>| EdgeRow {
        id: id.to_owned(),
        name: name.to_owned(),
        since: since.to_owned(),
        closed_at: closed_at.map(str::to_owned),
        ..EdgeRow::default()
    };
    let edges = vec![
        edge("moved", "x", "1", Some("5")),
        edge("moved", "x", "4", None),
        edge("old", "y", "1", Some("5")),
        edge("successor", "y", "6", None),
        edge("killed", "z", "1", Some("5")),
        edge("neighbour", "z", "2", None),
    ];
    let mut all = Activity { edges, ..Activity::default() };
    merge::finish(&mut all, &ActivityQuery::default());
    let ids: Vec<_> = all.edges.iter().map(|edge| &*edge.id).collect();
    assert_eq!(ids, ["moved", "successor", "killed", "neighbour"]);
}
