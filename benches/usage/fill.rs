//! Writes clients and their history into the data directory of a stopped node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tollgate_config::Config;
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, Wall};
use tollgate_registry::access::Actor;
use tollgate_registry::audit::Action;
use tollgate_registry::{Client, Registry, SingleNode, TrailEntry};
use tollgate_runtime::clock::SystemClock;
use tollgate_service::decide::Decider;
use tollgate_service::ledger::StoredCounters;
use tollgate_service::snapshot::ActiveConfig;

/// Writes that share a flush of the log.
const WRITES_AT_ONCE: usize = 512;

fn name(number: u64) -> String {
    format!("customer-{number:07}")
}

/// Gives each client 14 months, and the last 63 days, with tens of thousands of hits each.
pub(super) fn counters(file: &Path, clients: u64) -> anyhow::Result<()> {
    let config = Config::load(file).map_err(|report| anyhow!("{report}"))?;
    let (clock, dir) =
        (Arc::new(SystemClock::start()), config.node.data.as_deref().context("no data directory")?);
    let ago = |days: u64| {
        Wall::from_nanos(
            clock.wall().as_nanos() - Duration::from_secs(days * 86_400).as_nanos() as u64,
        )
    };
    let days = (0..14).rev().map(|month| 63 + 28 * month).chain((0..63).rev());
    let hits: Vec<_> = days.map(|days| (ago(days), 20_000 + days)).collect();
    let bounds =
        ShardBounds { keys_max: config.ledger.keys_max, bytes_max: config.ledger.bytes_max };
    let stored = StoredCounters::open(dir, bounds, clock)?;
    let domains = config.domains().map_err(|report| anyhow!("{report}"))?;
    let decider =
        Decider::stored(ActiveConfig::new(domains, config.responses, &stored.secret()), &stored);
    for client in (0..clients).map(name) {
        let entries =
            [(NAMED_KEY, "monthly"), ("client", &client)].map(|(key, value)| Entry { key, value });
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        decider.backfill(
            &Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 },
            &hits,
        );
    }
    Ok(stored.maintain().map(drop)?)
}

/// Gives each client a record with a tier and a label.
pub(super) async fn records(dir: &Path, clients: u64) -> anyhow::Result<()> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::start());
    let registry = Arc::new(Registry::new(Arc::clone(&clock), true));
    let node = SingleNode::start(Some(dir.to_owned()), None, &registry, &clock)?;
    let entry = TrailEntry::new(&Actor::Anonymous, Action::ClientCreated, "tier=pro", clock.wall());
    let put = async |number| {
        let labels = [("account".to_owned(), format!("cus_{number:014}"))].into();
        let client = Client {
            name: name(number).into(),
            tier: Some("pro".into()),
            labels,
            ..Client::default()
        };
        registry.put_client(&client, 0, &entry).await.map(drop)
    };
    stream::iter(0..clients).map(put).buffer_unordered(WRITES_AT_ONCE).try_collect::<()>().await?;
    node.shutdown();
    Ok(())
}
