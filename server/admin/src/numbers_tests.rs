//! Counters of clients whose numbers are not their limit's.

use std::borrow::Cow;
use std::time::Duration;

use tollgate_api::view::CounterRow;
use tollgate_auth::Number;
use tollgate_config::Issuing;
use tollgate_core::descriptor::{Charge, Descriptor, Request};
use tollgate_registry::Wanted;
use tollgate_service::authorize::{Sources, testing};
use tollgate_service::decide::Terms;
use tollgate_testing::done::Done as _;

use super::super::access_world::World;
use super::super::counters::{self, Search};
use super::*;

const FILE: &str = "
limits:
  plan: {by: [client], limit: 10, window: 1h}
  each: {by: [client, method], limit: 10, window: 1h}
tiers:
  small: {plan: 5/h, each: 5/h}
  large: {plan: 100/h, each: 100/h}
";

fn world() -> World {
    let world = World::new();
    testing::load(&world.decider, &Sources::none(), FILE);
    world
}

fn make_key(world: &World, client: &str, tier: Option<&str>, number: Option<u32>) {
    let per = Duration::from_secs(3_600);
    let number = number.map(|hits| Number { limit: "plan".into(), hits, per });
    let (client, tier, numbers) =
        (client.into(), tier.map(Box::from), number.into_iter().collect());
    let wanted = Wanted { client, tier, numbers, ..Wanted::default() };
    let now = world.decider.clock().wall();
    world.registry.create_key(&Issuing::default(), wanted, now).done().unwrap();
}

/// Charges a limit for a client of this tier, as a token tells it.
fn spend(world: &World, limit: &str, client: &str, tier: Option<&str>, hits: u64) {
    let active = world.decider.active();
    let limit = active.authorization.named.iter().find(|one| *one.name == *limit).unwrap();
    let identity = Identity { tier: tier.map(Box::from), ..Identity::default() };
    let values = [Cow::Borrowed(client), Cow::Borrowed("GET")];
    let entries: Vec<_> = limit.entries(&values).collect();
    let (limit_override, charge) = (limit.numbers(&identity), Some(Charge::Hits(hits)));
    let descriptors = [Descriptor { entries: &entries, limit_override, charge }];
    let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
    world.decider.check(&active, &request, Terms::default()).done().unwrap();
}

/// The number and what is left of it, by label.
fn found(world: &World, search: Search) -> Vec<(String, u32, u32)> {
    let rows = counters::find(&world.decider, &world.registry, &Search { limit: 9, ..search });
    let row =
        |row: CounterRow| (row.label, row.limit.unwrap().limit.unwrap(), row.remaining.unwrap());
    let mut rows: Vec<_> = rows.counters.into_iter().map(row).collect();
    rows.sort_unstable();
    rows
}

/// The number of each limit and what is left of it.
fn used(world: &World, query: &str) -> Vec<(u32, u32)> {
    let usage = world.api.usage(query).done().unwrap();
    usage.limits.iter().map(|row| (row.number, row.remaining)).collect()
}

#[test]
fn counters_have_the_numbers_of_keys_and_tiers() {
    let world = world();
    make_key(&world, "tiered", Some("large"), None);
    make_key(&world, "own", Some("large"), Some(7));
    for client in ["tiered", "own", "nobody"] {
        spend(&world, "plan", client, None, 4);
    }
    let label = |client: &str| format!("tollgate limit=plan client={client}");
    let expected = [(label("nobody"), 10, 6), (label("own"), 7, 3), (label("tiered"), 100, 96)];
    assert_eq!(found(&world, Search::default()), expected);
    assert_eq!(used(&world, "client=own")[0], (7, 3));
    assert_eq!(used(&world, "client=tiered&tier=small")[0], (5, 1));
}

#[test]
fn who_is_denied_by_the_tier_of_a_token_is_found() {
    let world = world();
    spend(&world, "plan", "acme", Some("small"), 5);
    spend(&world, "plan", "shop", Some("large"), 10);
    let over = found(&world, Search { over: true, ..Search::default() });
    assert_eq!(over, [("tollgate limit=plan client=acme".to_owned(), 5, 0)]);
    assert_eq!(used(&world, "client=acme")[0], (5, 0));
    assert_eq!(used(&world, "client=shop")[0], (100, 90));
}

#[test]
fn limits_that_count_by_more_are_shown_as_in_the_tier_that_is_asked_for() {
    let world = world();
    spend(&world, "each", "acme", None, 4);
    for (query, expected) in [
        ("client=acme", (10, 6)),
        ("client=acme&tier=small", (5, 1)),
        ("client=acme&tier=large", (100, 96)),
    ] {
        assert_eq!(used(&world, query).last(), Some(&expected), "{query}");
    }
}
