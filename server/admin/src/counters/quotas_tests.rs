//! Tests of counters with per-tier and per-key quotas.

use std::borrow::Cow;
use std::time::Duration;

use tollgate_admin_api::view::CounterRow;
use tollgate_auth::KeyQuota;
use tollgate_auth::QuotaOverride;
use tollgate_config::IssueSettings;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_registry::KeySpec;
use tollgate_service::authorize::{SharedAuthState, testing};
use tollgate_service::decide::CallOptions;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::counters::{Search, usage};
use crate::fixture::Fixture;
use crate::fixture::direct::with_query;

const FILE: &str = "
limits:
  plan: {by: [client], limit: 10, window: 1h}
  each: {by: [client, method], limit: 10, window: 1h}
tiers:
  small: {plan: 5/h, each: 5/h}
  large: {plan: 100/h, each: 100/h}
";

fn fixture() -> Fixture {
    let fixture = Fixture::new();
    testing::load(&fixture.decider, &SharedAuthState::none(), FILE);
    fixture
}

fn create_key(fixture: &Fixture, client: &str, tier: Option<&str>, number: Option<u64>) {
    let per = Duration::from_secs(3_600);
    let number =
        number.map(|hits| QuotaOverride { limit: "plan".into(), quota: KeyQuota::rate(hits, per) });
    let (client, tier, numbers) =
        (client.into(), tier.map(Box::from), number.into_iter().collect());
    let spec = KeySpec { client, tier, numbers, ..KeySpec::default() };
    let now = fixture.decider.clock().wall();
    fixture.registry.create_key(&IssueSettings::default(), spec, now).block_on().unwrap();
}

/// Charges a limit for a client of this tier, as if from a JWT.
fn spend(fixture: &Fixture, limit: &str, client: &str, tier: Option<&str>, hits: u64) {
    let active = fixture.decider.active();
    let limit = active.authorization.named.iter().find(|one| *one.name == *limit).unwrap();
    charge(fixture, limit, client, tier, hits);
}

fn charge(fixture: &Fixture, limit: &RouteLimit, client: &str, tier: Option<&str>, hits: u64) {
    charge_as(fixture, limit, client, &identity(tier, None, None), hits);
}

fn charge_as(fixture: &Fixture, limit: &RouteLimit, client: &str, identity: &Identity, hits: u64) {
    let active = fixture.decider.active();
    let values = [Cow::Borrowed(client), Cow::Borrowed("GET")];
    let entries: Vec<_> = limit.entries(&values).collect();
    let (limit_override, charge) = (limit.override_for(identity), Some(Charge::Hits(hits)));
    let descriptors = [Descriptor { entries: &entries, limit_override, charge }];
    let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
    fixture.decider.check(&active, &request, CallOptions::default()).block_on().unwrap();
}

/// The number and what is left of it, by label.
fn found(fixture: &Fixture, search: Search) -> Vec<(String, u64, u64)> {
    let rows = fixture.api.counters().find(&Search { limit: 9, ..search }).block_on().unwrap();
    let row =
        |row: CounterRow| (row.label, row.limit.unwrap().limit.unwrap(), row.remaining.unwrap());
    let mut rows: Vec<_> = rows.counters.into_iter().map(row).collect();
    rows.sort_unstable();
    rows
}

/// The number of each limit and what is left of it.
fn used(fixture: &Fixture, query: &str) -> Vec<(u64, u64)> {
    let usage = usage::page(fixture.api.counters(), with_query(query), usage::PAGE_ROWS)
        .block_on()
        .unwrap();
    usage.limits.iter().map(|row| (row.number, row.remaining)).collect()
}

#[test]
fn usage_finds_user_counted_as_client() {
    let fixture = fixture();
    spend(&fixture, "plan", "user:ann", None, 3);
    spend(&fixture, "plan", "user:anna", None, 1);
    spend(&fixture, "plan", "ann", None, 2);
    assert_eq!(used(&fixture, "user=ann"), [(10, 7)]);
}

#[test]
fn idle_user_has_row_of_client_limit() {
    assert_eq!(used(&fixture(), "user=ann"), [(10, 10)]);
    assert_eq!(used(&fixture(), "user=ann&tier=large"), [(100, 100)]);
}

#[test]
fn user_is_counted_under_keys_client() {
    let fixture = fixture();
    let (user, tier) = (Some("ann".into()), Some("large".into()));
    let spec = KeySpec { client: "acme".into(), user, tier, ..KeySpec::default() };
    let (issuing, now) = (IssueSettings::default(), fixture.decider.clock().wall());
    fixture.registry.create_key(&issuing, spec, now).block_on().unwrap();
    spend(&fixture, "plan", "acme", Some("large"), 4);
    let usage = usage::page(fixture.api.counters(), with_query("user=ann"), usage::PAGE_ROWS)
        .block_on()
        .unwrap();
    let rows: Vec<_> = usage.limits.iter().map(|row| (&*row.of, row.remaining)).collect();
    assert_eq!(rows, [("client=acme", 96)]);
}

#[test]
fn last_used_key_gives_the_quota() {
    for (tier, expected) in [("small", (5, 0)), ("large", (100, 95))] {
        let fixture = fixture();
        create_key(&fixture, "acme", Some("small"), None);
        create_key(&fixture, "acme", Some("large"), None);
        spend(&fixture, "plan", "acme", Some(tier), 5);
        assert_eq!(used(&fixture, "client=acme"), [expected]);
    }
}

#[test]
fn routes_own_tier_gives_the_quota() {
    let fixture = Fixture::new();
    let route = "routes: [{id: r, auth: none, limits: [plan], tiers: {small: {plan: 2/h}}}]";
    testing::load(&fixture.decider, &SharedAuthState::none(), &format!("{FILE}{route}"));
    create_key(&fixture, "acme", Some("small"), None);
    let active = fixture.decider.active();
    charge(&fixture, &active.authorization.authorizer.limits("r")[0], "acme", Some("small"), 2);
    assert_eq!(used(&fixture, "client=acme"), [(2, 0)]);
}

#[test]
fn usage_pages_list_every_counter_once() {
    let fixture = fixture();
    for (limit, number) in ["plan", "each"].into_iter().cycle().zip(0..25) {
        spend(&fixture, limit, &format!("c{number}"), None, 1);
    }
    spend(&fixture, "plan", &"long".repeat(70), None, 1);
    let (mut rows, mut query, mut warnings) = (Vec::new(), "tier=large".to_owned(), Vec::new());
    loop {
        let page = usage::page(fixture.api.counters(), with_query(&query), 10).block_on().unwrap();
        assert_eq!(page.is_cut, page.next.is_some());
        rows.extend(page.limits.into_iter().map(|row| (row.of, row.number)));
        warnings.extend(page.warnings);
        let Some(next) = page.next else { break };
        query = format!("tier=large&after={next}");
    }
    rows.sort_unstable();
    assert!(rows.len() == 25 && rows.is_sorted_by(|one, other| one < other), "{rows:?}");
    assert!(rows.iter().all(|(_, number)| *number == 100), "{rows:?}");
    assert!(warnings.concat().contains("256"), "{warnings:?}");
}

#[test]
fn counters_use_key_and_tier_quotas() {
    let fixture = fixture();
    create_key(&fixture, "tiered", Some("large"), None);
    create_key(&fixture, "own", Some("large"), Some(7));
    for client in ["tiered", "own", "nobody"] {
        let owner = Owner::default().with(&LimitAttribute::Client, client);
        let keys = newest_keys(&fixture.registry, fixture.decider.clock().wall(), owner);
        let active = fixture.decider.active();
        let limit = active.authorization.named_limit("plan").unwrap();
        charge_as(&fixture, limit, client, &identity(None, keys.first(), None), 4);
    }
    let label = |client: &str| format!("tollgate limit=plan client={client}");
    let expected = [(label("nobody"), 10, 6), (label("own"), 7, 3), (label("tiered"), 100, 96)];
    assert_eq!(found(&fixture, Search::default()), expected);
    assert_eq!(used(&fixture, "client=own")[0], (7, 3));
    assert_eq!(used(&fixture, "client=tiered&tier=small")[0], (5, 1));
}

#[test]
fn counter_follows_its_tier_through_a_reload() {
    let fixture = fixture();
    create_key(&fixture, "acme", Some("small"), None);
    spend(&fixture, "plan", "acme", Some("large"), 1);
    testing::load(&fixture.decider, &SharedAuthState::none(), &FILE.replace("100/h", "900/h"));
    assert_eq!(used(&fixture, "client=acme"), [(900, 899)]);
}

#[test]
fn usage_follows_a_replaced_key() {
    let fixture = fixture();
    let active = fixture.decider.active();
    let revoked = Identity { key: Some("old".into()), ..identity(Some("small"), None, None) };
    charge_as(&fixture, active.authorization.named_limit("plan").unwrap(), "acme", &revoked, 5);
    create_key(&fixture, "acme", Some("large"), None);
    assert_eq!(used(&fixture, "client=acme"), [(100, 95)]);
}

#[test]
fn jwt_tier_denial_is_found() {
    let fixture = fixture();
    spend(&fixture, "plan", "acme", Some("small"), 5);
    spend(&fixture, "plan", "shop", Some("large"), 10);
    let over = found(&fixture, Search { over: true, ..Search::default() });
    assert_eq!(over, [("tollgate limit=plan client=acme".to_owned(), 5, 0)]);
    assert_eq!(used(&fixture, "client=acme")[0], (5, 0));
    assert_eq!(used(&fixture, "client=shop")[0], (100, 90));
}

#[test]
fn multi_key_limits_use_requested_tier() {
    let fixture = fixture();
    spend(&fixture, "each", "acme", None, 4);
    for (query, expected) in [
        ("client=acme", (10, 6)),
        ("client=acme&tier=small", (5, 1)),
        ("client=acme&tier=large", (100, 96)),
    ] {
        assert_eq!(used(&fixture, query).last(), Some(&expected), "{query}");
    }
}

#[test]
fn running_penalty_delays_the_reset() {
    let fixture = Fixture::new();
    let file = "limits: {plan: {by: [client], rate: 1/1s, penalty: {max: 5m}}}";
    testing::load(&fixture.decider, &SharedAuthState::none(), file);
    (0..6).for_each(|_| spend(&fixture, "plan", "ann", None, 1));
    let usage = usage::page(fixture.api.counters(), with_query("client=ann"), usage::PAGE_ROWS)
        .block_on()
        .unwrap();
    assert!(usage.limits[0].reset_after_seconds > 8.0, "{usage:?}");
    let search = Search { limit: 1, ..Search::default() };
    let found = fixture.api.counters().find(&search).block_on().unwrap();
    assert!(found.counters[0].reset_after_seconds > Some(8.0), "{found:?}");
}
