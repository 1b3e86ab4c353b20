//! Tests that lists say when they are cut, and that they agree with the decisions.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tollgate_admin_api::op;
use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{Activity, CounterRow};
use tollgate_auth::{Identity, KeyQuota, QuotaOverride};
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::time::Wall;
use tollgate_registry::access::Actor;
use tollgate_service::authorize::{SharedAuthState, testing};
use tollgate_service::decide::CallOptions;
use tollgate_telemetry::activity::{
    Api, DecisionDetails, DecisionSample, SampleVerdict, Subject, inline_text,
};
use tollgate_testing::block_on::BlockOn as _;

use crate::counters::{Search, SortBy};
use crate::explain::request;
use crate::fixture::Fixture;
use crate::fixture::direct::{handle, with_query};
use crate::grpc::tests::{OPERATOR, run};
use crate::request::Write;

const FILE: &str = "
limits: {plan: {by: [client], rate: 2/s}}
providers: {keys: {api_key: {}}}
routes: [{id: api, auth: keys, scopes: [read], limits: [plan]}]
";

fn loaded(name: &str) -> Fixture {
    let fixture = Fixture::named(name);
    testing::load(&fixture.decider, &SharedAuthState::none(), FILE);
    fixture
}

fn hit(fixture: &Fixture, client: &str, calls: usize) {
    let entries = [Entry { key: "limit", value: "plan" }, Entry { key: "client", value: client }];
    let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
    let request = Request { domain: "tollgate", descriptors: &descriptors, hits_addend: 1 };
    let active = fixture.decider.active();
    for _ in 0..calls {
        fixture.decider.check(&active, &request, CallOptions::default()).block_on().unwrap();
    }
}

fn activity(fixture: &Fixture, query: &str) -> Activity {
    fixture.api.feed.read(with_query(query)).block_on().unwrap()
}

fn over(fixture: &Fixture) -> Vec<CounterRow> {
    let search = Search { over: true, limit: 9, ..Search::default() };
    fixture.api.find_counters(search).block_on().unwrap().counters
}

#[test]
fn denied_client_is_limited_for_seconds() {
    let fixture = loaded("a");
    hit(&fixture, "greedy", 3);
    hit(&fixture, "modest", 2);
    assert_eq!(over(&fixture).len(), 2);
    // First one token is back, then both, and then the counter is freed.
    for (millis, remaining) in [(600, 1), (2_000, 2), (7_000, 2)] {
        fixture.clock.advance(Duration::from_millis(millis));
        if let (7_000, Some(ledger)) = (millis, fixture.decider.ledger().local()) {
            (0..30).for_each(|_| ledger.sweep(&|| fixture.decider.now()));
            assert_eq!(ledger.totals().keys, 0);
        }
        let rows = over(&fixture);
        let [row] = &rows[..] else { panic!("{rows:?}") };
        assert!(row.label.ends_with("greedy") && row.denied_recently, "{row:?}");
        assert_eq!(row.remaining, Some(remaining));
        assert!(activity(&fixture, "show=counters").counters[0].is_over());
    }
    fixture.clock.advance(Duration::from_secs(1));
    assert_eq!((over(&fixture), activity(&fixture, "show=counters").counters), (vec![], vec![]));
}

#[test]
fn denial_on_other_member_is_listed() {
    let [a, b] = ["a", "b"].map(loaded);
    a.cluster.peers.lock().push(("b", b.cluster.own.lock().clone().unwrap()));
    a.cluster.peers.lock().push(("c", Arc::new(|_| Err("ECONNREFUSED".to_owned()))));
    hit(&b, "greedy", 3);
    hit(&a, "greedy", 1);
    let search = Search { over: true, limit: 9, ..Search::default() };
    let page = a.api.find_counters(search).block_on().unwrap();
    assert!(page.counters.len() == 1 && page.counters[0].denied_recently, "{page:?}");
    let warnings = page.warnings.concat();
    assert!(warnings.contains("`c`") && warnings.contains("ECONNREFUSED"), "{page:?}");
}

#[test]
fn reset_ends_being_limited() {
    let fixture = loaded("a");
    hit(&fixture, "greedy", 3);
    let key = parse_key(&over(&fixture)[0].key).unwrap();
    let reset =
        fixture.api.counters().reset(Write { actor: &Actor::Anonymous, dry_run: false }, key);
    assert!(reset.block_on().unwrap().is_some());
    hit(&fixture, "greedy", 1);
    assert_eq!(over(&fixture), []);
}

#[test]
fn cut_lists_say_so() {
    let fixture = Fixture::new();
    ["ann", "bob"].into_iter().for_each(|user| fixture.decide(user, 4));
    let cut = |bounds| activity(&fixture, &format!("show=top,counters,decisions&{bounds}")).cut;
    assert_eq!(Vec::from_iter(cut("rows=1&keys=1")), ["counters", "decisions", "keys"]);
    assert!(cut("rows=8&keys=2").is_empty());
    let top = |rows| fixture.api.counters().top(SortBy::Hits, rows).block_on().unwrap();
    assert_eq!([top(1).more, top(2).more], [true, false]);
}

#[test]
fn revocation_pages_list_each_once() {
    let fixture = Fixture::new();
    for token in 0..7 {
        let body = json!({"issuer": "i", "token": token.to_string()}).to_string();
        let body = serde_json::from_str(&body).unwrap();
        handle(fixture.api.revocations(), op::Revoke { dry_run: false, body }).unwrap();
    }
    let (mut ids, mut after) = (Vec::new(), Some(String::new()));
    while let Some(id) = after {
        let page = handle(
            fixture.api.revocations(),
            with_query::<op::ListRevocations>(&format!("limit=3&after={id}")),
        )
        .unwrap();
        assert_eq!(page.is_cut, page.next.is_some());
        ids.extend(page.revocations.into_iter().map(|row| row.id));
        after = page.next;
    }
    assert!(ids.len() == 7 && ids.is_sorted_by(|one, other| one < other), "{ids:?}");
    assert!(
        handle(fixture.api.revocations(), with_query::<op::ListRevocations>("after=zz")).is_err()
    );
}

#[test]
fn responses_escape_terminal_controls() {
    let fixture = Fixture::new();
    fixture.decide("a\u{9b}\u{202e}", 1);
    run(async {
        for path in ["/v1/counters", "/v1/activity?show=decisions", "/v1/limits?a%C2%9B%E2%80%AE"] {
            let body = fixture.call(OPERATOR, "GET", path, "").await.body;
            let text = str::from_utf8(&body).unwrap();
            assert!(text.contains(r"a\u009b\u202e") && !text.contains('\u{9b}'), "{text}");
        }
    });
}

#[test]
fn denied_row_is_explained_as_its_caller() {
    let fixture = loaded("a");
    hit(&fixture, "acme", 1);
    let own =
        QuotaOverride { limit: "plan".into(), quota: KeyQuota::rate(1, Duration::from_secs(1)) };
    let identity = Identity {
        user: Some("ann".into()),
        client: Some("acme".into()),
        scopes: vec!["read".into()],
        overrides: vec![own],
        ..Identity::default()
    };
    let (line, identity) = (inline_text(&["GET a/"]), Some(Arc::new(identity)));
    let subject = Subject::Request { route: None, line, identity, address: None, limits: None };
    let details = DecisionDetails { reason: "limit", limit: None, limit_name: None, subject };
    let (at, api, verdict) = (Wall::default(), Api::Edge, SampleVerdict::Deny);
    let sample = DecisionSample { at, api, verdict, weight: 1, trace_id: None, details };
    fixture.decider.activity().record_decision(sample);
    let row = activity(&fixture, "show=decisions&contains=acme").decisions.remove(0);
    let body = json!({"url": "http://a/", "caller": row.caller}).to_string();
    let explained = request::explain(&fixture.decider, serde_json::from_str(&body).unwrap())
        .block_on()
        .unwrap();
    assert_eq!((explained.status, explained.counters[0].number), (429, 1));
    assert_eq!(explained.identity.unwrap().user.as_deref(), Some("ann"));
}
