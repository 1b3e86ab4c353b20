//! The demo's customers, with half a year of usage.

use std::time::Duration;

use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::time::Wall;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::Action;
use tollgate_registry::{Client, KeySpec, Registry, TrailEntry};
use tollgate_service::decide::{CallOptions, Decider};

/// Each customer's name, tier, billing day and usual hits a day.
const CUSTOMERS: [(&str, &str, u8, u64); 4] = [
    ("acme", "pro", 1, 1_900),
    ("globex", "free", 1, 24),
    ("initech", "pro", 15, 2_400),
    ("partner", "pro", 1, 300),
];

/// The customer who has spent this month's quota.
const LIMITED: &str = "globex";

const DAYS: u64 = 185;

/// Creates the records, the history, and a key for each customer who has none.
pub(crate) async fn create(registry: &Registry, decider: &Decider) -> anyhow::Result<()> {
    let (active, now) = (decider.snapshot(), decider.clock().wall());
    let ago = |days: u64| {
        Wall::from_nanos(
            now.as_nanos().saturating_sub(Duration::from_secs(days * 86_400).as_nanos() as u64),
        )
    };
    for (number, (name, tier, billing_day, usual)) in (1_001..).zip(CUSTOMERS) {
        let client = Client {
            name: name.into(),
            tier: Some(tier.into()),
            billing_day: Some(billing_day).filter(|day| *day > 1),
            labels: [("account".to_owned(), format!("A-{number}"))].into(),
            providers: vec!["keys".into()],
            created: ago(DAYS),
            changed: ago(DAYS),
            ..Client::default()
        };
        let entry = TrailEntry::new(
            &Actor::Anonymous,
            Action::ClientCreated,
            &format!("tier={tier}"),
            client.created,
        );
        registry.put_client(&client, 0, &TrailEntry { who: "demo".to_owned(), ..entry }).await?;
        if registry.list_keys(None, 1, |key| *key.client == *name).0.is_empty() {
            let spec = KeySpec { client: name.into(), ..KeySpec::default() };
            registry.create_key(&active.authorization.issuing, spec, now).await?;
        }
        let entries =
            [(NAMED_KEY, "monthly"), ("client", name)].map(|(key, value)| Entry { key, value });
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 0 };
        // Usage grows, and dips on two days of each week.
        let share =
            |days: u64| (110 - days / 4 + days * number % 19) / if days % 7 > 4 { 3 } else { 1 };
        let hits: Vec<_> =
            (0..DAYS).rev().map(|days| (ago(days), usual * share(days) / 100)).collect();
        decider.backfill(&request, &hits);
        if name == LIMITED {
            let left = decider.preview(&active, &request, CallOptions::default()).await?.current;
            let hits_addend = left.first().map_or(0, |outcome| outcome.remaining);
            decider
                .check(&active, &Request { hits_addend, ..request }, CallOptions::default())
                .await?;
        }
    }
    Ok(())
}
