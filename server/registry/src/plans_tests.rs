//! Tests of the plans of clients and API keys.

use std::sync::Arc;
use std::time::Duration;

use tollgate_config::IssueSettings;
use tollgate_core::time::{Clock as _, ManualClock};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::{KeySpec, KeyUpdate, TrailEntry};

fn entry(second: u64) -> TrailEntry {
    let at = from_seconds(second);
    TrailEntry { at, who: String::new(), action: String::new(), detail: String::new() }
}

fn client(name: &str, tier: &str, second: u64) -> Client {
    let changed = from_seconds(second);
    Client { name: name.into(), tier: Some(tier.into()), changed, ..Client::default() }
}

fn put(registry: &Registry, client: &Client) {
    let revision = registry.get_client(&client.name).map_or(0, |(_, revision)| revision);
    assert!(registry.put_client(client, revision, &entry(0)).block_on().unwrap());
}

fn periods(plans: &[Plan]) -> Vec<(&str, u64, Option<u64>)> {
    let mut periods = Vec::new();
    for plan in plans {
        let tier = plan.tier.as_deref().unwrap_or_default();
        periods.push((tier, seconds(plan.start), plan.end.map(seconds)));
    }
    periods
}

#[test]
fn client_keeps_each_plan_with_its_times() {
    let registry = Registry::in_memory(Arc::new(ManualClock::default()));
    put(&registry, &client("acme", "pro", 10));
    assert_eq!(PLANS.count(&registry), 0);
    let labels = [("account".to_owned(), "7".to_owned())].into();
    put(&registry, &Client { labels, ..client("acme", "pro", 20) });
    put(&registry, &client("acme", "business", 30));
    let (stored, revision) = registry.get_client("acme").unwrap();
    assert!(registry.delete_client(&stored, revision, from_seconds(40)).block_on().unwrap());
    put(&registry, &client("acme", "free", 50));
    let expected = [("pro", 10, Some(30)), ("business", 30, Some(40)), ("free", 50, None)];
    assert_eq!(periods(&registry.plans_of_client("acme")), expected);
    registry.delete_plans("acme").block_on().unwrap();
    assert_eq!(periods(&registry.plans_of_client("acme")), [("free", 50, None)]);
}

#[test]
fn change_by_the_previous_release_is_kept() {
    let registry = Registry::in_memory(Arc::new(ManualClock::default()));
    put(&registry, &client("acme", "free", 10));
    put(&registry, &client("acme", "pro", 20));
    let write = CLIENTS.put(b"acme", &client("acme", "business", 30));
    assert!(registry.try_write(vec![write]).block_on().unwrap());
    put(&registry, &client("acme", "free", 40));
    let plans = registry.plans_of_client("acme");
    assert_eq!(periods(&plans)[1..3], [("pro", 20, Some(30)), ("business", 30, Some(40))]);
}

#[test]
fn pages_have_clients_and_deleted_keys() {
    let clock = Arc::new(ManualClock::starting_at(from_seconds(100)));
    let registry = Registry::in_memory(Arc::<ManualClock>::clone(&clock));
    let create = |client: &str, tier: Option<&str>| {
        let spec =
            KeySpec { client: client.into(), tier: tier.map(Into::into), ..KeySpec::default() };
        let settings = IssueSettings::default();
        registry.create_key(&settings, spec, clock.wall()).block_on().unwrap().key.id
    };
    put(&registry, &client("acme", "pro", 10));
    put(&registry, &client("bolt", "pro", 10));
    create("bolt", Some("free"));
    let plain = create("dash", None);
    let changed = create("dash", Some("free"));
    clock.advance(Duration::from_secs(10));
    let update = KeyUpdate { tier: Some(Some("pro".into())), ..KeyUpdate::default() };
    registry.change_key(&changed, update).block_on().unwrap();
    clock.advance(Duration::from_secs(10));
    registry.delete_key(&changed).block_on().unwrap();
    registry.delete_key(&plain).block_on().unwrap();
    let of_dash = registry.list_plans(Some("dash"), "", 9).plans;
    assert_eq!(periods(&of_dash), [("free", 100, Some(110)), ("pro", 110, Some(120))]);
    let all = registry.list_plans(None, "", 9).plans;
    assert_eq!(all.len(), 5);
    let mut paged = Vec::new();
    let mut after = Some(String::new());
    while let Some(cursor) = after {
        let page = registry.list_plans(None, &cursor, 1);
        paged.extend(page.plans);
        after = page.next;
    }
    assert_eq!(paged, all);
}
