//! `caller`: a service that uses the client crate, as a process that tests can kill and stop.
//!
//! `caller LOG HOLDER ENDPOINT,… LIMIT/VALUE/PER_SECOND…` checks each limit at its rate until it is
//! killed, and appends `LIMIT/VALUE ALLOWED BEFORE AFTER` to the log, with wall times in
//! nanoseconds. An empty holder means no leases.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tollgate_client::{Check, Client, Decide as _};
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [log, holder, endpoints, loads @ ..] = &*arguments else { bail!("too few arguments") };
    let log = Arc::new(OpenOptions::new().create(true).append(true).open(log)?);
    let builder =
        endpoints.split(',').fold(Client::builder(), |builder, one| builder.endpoint(one));
    let client = if holder.is_empty() { builder } else { builder.leases(holder) }.build()?;
    let mut tasks = JoinSet::new();
    for load in loads {
        tasks.spawn(run(client.clone(), load.clone(), Arc::clone(&log)));
    }
    tasks.join_next().await.context("no load")??
}

async fn run(client: Client, load: String, log: Arc<File>) -> anyhow::Result<()> {
    let (counter, rate) = load.rsplit_once('/').context("no rate")?;
    let (limit, value) = counter.split_once('/').context("no value")?;
    let (check, clock) = (Check::limit(limit).value("user", value), SystemClock::start());
    let mut pace = tokio::time::interval(Duration::from_secs_f64(1.0 / rate.parse::<f64>()?));
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        pace.tick().await;
        let before = clock.wall().as_nanos();
        if let Ok(decision) = client.check(&check).await {
            let (allowed, after) = (decision.allowed(), clock.wall().as_nanos());
            (&*log).write_all(format!("{counter} {allowed} {before} {after}\n").as_bytes())?;
        }
    }
}
