//! `bench usage --plans`: the memory and the export of clients with ten top-ups or ten values each.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use tollgate_config::Config;
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::store::ShardBounds;
use tollgate_runtime::clock::SystemClock;
use tollgate_service::decide::{CallOptions, Decider};
use tollgate_service::ledger::StoredCounters;
use tollgate_service::snapshot::{ActiveConfig, RecordUse};
use tollgate_tests::tollgate::Tollgate;

use crate::load::clock::Stopwatch;
use crate::load::report::Report;
use crate::load::usage;

const SECTIONS: &str = "limits:
  credits: {by: [client], limit: 0, window: never}
  models: {by: [client, model], limit: 100000000, window: month, metered: true, max_values: 10}
counter_store: {max_durable_counters: 10000000}";

/// Top-ups or values of each client.
const EACH: u64 = 10;

/// Runs of each export.
const ROUNDS: usize = 5;

pub(super) async fn measure(clients: u64, report: &mut Report) -> anyhow::Result<()> {
    let cases = [("credits", "--balances", clients), ("models", "--period=all", clients * EACH)];
    for (limit, export, counters) in cases {
        let mut node = Tollgate::builder()
            .workers(1)
            .node("data_dir: data")
            .sections(SECTIONS)
            .start()
            .await?;
        let empty = usage::private_bytes(node.process().pid())?;
        node.stop().await?;
        fill(&node.config_file(), limit, clients).await?;
        node.start_again().await?;
        let grown = usage::private_bytes(node.process().pid())?.saturating_sub(empty);
        let row = report.row("plans", &[("limit", limit), ("clients", &clients.to_string())]);
        row.median("bytes a counter", grown as f64 / counters as f64);
        for _ in 0..ROUNDS {
            let stopwatch = Stopwatch::start();
            let csv = node.command_line()?.args(["usage", "-o", "csv", export]).output()?.stdout;
            row.median("export s", stopwatch.elapsed().as_secs_f64());
            let rows = csv.split(|byte| *byte == b'\n').count() as u64;
            ensure!(rows == counters + 2, "the export has {rows} lines");
        }
    }
    Ok(())
}

/// Writes the counters into the data directory of a stopped node. Each top-up has its own expiry,
/// and an ID as long as Stripe's.
async fn fill(file: &Path, limit: &str, clients: u64) -> anyhow::Result<()> {
    let config = Config::load(file).map_err(|report| anyhow!("{report}"))?;
    let dir = config.node.data.as_deref().context("no data directory")?;
    let bounds =
        ShardBounds { keys_max: config.ledger.keys_max, bytes_max: config.ledger.bytes_max };
    let stored = StoredCounters::open(dir, bounds, Arc::new(SystemClock::start()))?;
    let domains = config.domains().map_err(|report| anyhow!("{report}"))?;
    let decider =
        Decider::stored(ActiveConfig::new(domains, config.responses, &stored.secret()), &stored);
    let active = decider.snapshot();
    for number in 0..clients * EACH {
        let (client, item) = (format!("customer-{:07}", number / EACH), number % EACH);
        let model = format!("model-{item}");
        let all = [(NAMED_KEY, limit), ("client", &client), ("model", &model)];
        let all = all.map(|(key, value)| Entry { key, value });
        let entries = &all[..if limit == "credits" { 2 } else { 3 }];
        let descriptors = [Descriptor { entries, limit_override: None, charge: None }];
        let request =
            Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 2_000 };
        if limit == "credits" {
            let expires = decider.now().epoch.plus(Duration::from_secs((item + 1) * 30 * 86_400));
            let grant = decider.grant(&format!("pi_{number:024}"), 10_000, Some(expires));
            let plan = decider.plan(&active, &request, RecordUse::Quotas);
            decider.top_up(plan.operations.first().context("no counter")?, grant).await?;
        }
        decider.check(&active, &request, CallOptions::default()).await?;
    }
    Ok(stored.maintain().map(drop)?)
}
