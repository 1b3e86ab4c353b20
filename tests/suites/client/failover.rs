//! Client failover while nodes fail or restart: an unplanned fault fails at most one call per
//! caller, a planned one none.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use tokio::sync::Mutex;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};

use crate::client::failover_callers::{Call, Callers, KINDS, Kind, Record};
use crate::cluster::LIMITS;
use crate::cluster::faults::hits;
use crate::cluster::rejoin::durability_keys;

/// The default timers, which determine how fast a lost leader is detected.
const TIMERS: &str = "  heartbeat_interval: 30ms\n  election_timeout: 100ms\n";

/// Leads every group when something happens to it.
const LEADER: &str = "a";

/// All groups, that of the cluster's own state included.
pub(crate) const GROUPS: [u64; 4] = [0, 1, 2, 3];

/// Calls of each caller before and after.
const CALLS: usize = 20;

/// How long a leader is paused or isolated.
const LEADER_OUTAGE: Duration = Duration::from_secs(4);

/// How long all nodes are down.
const FULL_OUTAGE: Duration = Duration::from_secs(5);

/// The time after the nodes are ready again during which calls may still fail.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Failures of a caller that are shown where there are too many.
const REPORTED_MAX: usize = 5;

/// One at a time: each has a cluster and callers of every kind, and they count failures, not how
/// busy the machine is.
static SERIAL: Mutex<()> = Mutex::const_new(());

/// A fault or restart of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    LeaderKilled,
    LeaderStopped,
    LeaderIsolated,
    RollingRestart,
    AllDown,
}

impl Event {
    /// Calls of a caller that may fail meanwhile.
    fn failures_max(self) -> usize {
        match self {
            Self::LeaderKilled | Self::LeaderStopped | Self::LeaderIsolated => 1,
            Self::RollingRestart => 0,
            Self::AllDown => usize::MAX,
        }
    }

    async fn start(self) -> anyhow::Result<Cluster> {
        let limit = |kind: Kind| {
            format!("  {}: {{by: [client], limit: 100000000, window: 365d}}\n", kind.limit())
        };
        let sections = format!("limits:\n{}", KINDS.map(limit).concat());
        // Counters in memory would go with the last node.
        let durability = durability_keys(if self == Self::AllDown { "os" } else { "memory" });
        let keys = format!("{durability}{TIMERS}");
        let plan = ClusterOptions {
            keys: &keys,
            limits: LIMITS,
            sections: &sections,
            has_links: self == Self::LeaderIsolated,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with_options(plan).await?;
        lead_all(&cluster, LEADER).await?;
        Ok(cluster)
    }

    /// Injects the event and waits until the cluster is healthy again.
    async fn inject(self, cluster: &mut Cluster, callers: &Callers) -> anyhow::Result<()> {
        match self {
            Self::LeaderKilled => {
                cluster.kill(LEADER)?;
                callers.wait_calls(CALLS).await?;
                cluster.start_again(LEADER).await
            }
            Self::LeaderStopped => {
                cluster.node(LEADER)?.pause()?;
                callers.wait_until(callers.now() + LEADER_OUTAGE).await?;
                cluster.node(LEADER)?.resume()?;
                cluster.wait_healthy().await
            }
            Self::LeaderIsolated => {
                cluster.links()?.isolate(LEADER);
                callers.wait_until(callers.now() + LEADER_OUTAGE).await?;
                cluster.links()?.heal();
                cluster.wait_healthy().await
            }
            Self::RollingRestart => {
                for name in NAMES {
                    cluster.stop(name).await?;
                    cluster.start_again(name).await?;
                }
                Ok(())
            }
            Self::AllDown => {
                NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
                callers.wait_until(callers.now() + FULL_OUTAGE).await?;
                cluster.start_all_again(&NAMES).await
            }
        }
    }
}

/// Has one node lead every group, so that what happens to it happens to every caller.
pub(crate) async fn lead_all(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    for group in GROUPS {
        cluster.transfer(group, name).await?;
    }
    Ok(())
}

/// Runs every kind of caller during the event and verifies their results.
async fn run_scenario(event: Event) -> anyhow::Result<()> {
    let _serial = SERIAL.lock().await;
    let mut cluster = event.start().await?;
    let callers = Callers::start(&cluster)?;
    callers.wait_calls(CALLS).await?;
    let started = callers.now();
    event.inject(&mut cluster, &callers).await?;
    let settled = callers.now() + SETTLE_TIME;
    callers.wait_until(settled).await?;
    callers.wait_calls(CALLS).await?;
    let records = callers.stop().await?;
    for kind in KINDS {
        println!("{event:?}, {}", summary(kind, &records));
    }
    for record in &records {
        verify(event, record, &(started..=settled))?;
    }
    for kind in KINDS {
        let of_kind = || records.iter().filter(|record| record.kind == kind);
        let charged: u64 = of_kind().map(|record| record.charged).sum();
        let in_doubt: u64 = of_kind().map(|record| record.in_doubt).sum();
        let counted = hits(&cluster, kind.limit())? as u64;
        let counts = format!("{kind:?}: {counted} counted, {charged} charged, {in_doubt} in doubt");
        ensure!((charged..=charged + in_doubt).contains(&counted), "{counts}");
    }
    Ok(())
}

/// Calls, failures with their reasons, and the slowest call.
fn summary(kind: Kind, records: &[Record]) -> String {
    let of_kind = records.iter().filter(|record| record.kind == kind);
    let calls: Vec<_> = of_kind.flat_map(|record| &record.calls).collect();
    let mut failures = BTreeMap::<_, usize>::new();
    for failure in calls.iter().filter_map(|call| call.failure.as_ref()) {
        let reason = format!("{}, executed: {:?}", failure.reason, failure.executed);
        *failures.entry(reason).or_default() += 1;
    }
    let failed: usize = failures.values().sum();
    let slowest = calls.iter().map(|call| call.ended.saturating_sub(call.sent)).max();
    let slowest = slowest.unwrap_or_default();
    format!("{kind:?}: {} calls, {failed} failed {failures:?}, slowest {slowest:?}", calls.len())
}

/// Expects that a caller had an answer to every call but those that the event may cost it.
fn verify(event: Event, record: &Record, during: &RangeInclusive<Duration>) -> anyhow::Result<()> {
    let kind = record.kind;
    let failed = || record.calls.iter().filter(|call| call.failure.is_some());
    let is_hung = |call: &Call| call.failure.as_ref().is_some_and(|failure| failure.is_hung);
    let hung = failed().find(|call| is_hung(call));
    ensure!(hung.is_none(), "{kind:?}: no answer by the deadline: {hung:?}");
    let is_outside = |call: &Call| call.ended < *during.start() || call.sent > *during.end();
    let outside = failed().find(|call| is_outside(call));
    ensure!(outside.is_none(), "{kind:?}: failed outside of {during:?}: {outside:?}");
    let (count, most) = (failed().count(), event.failures_max());
    let first: Vec<_> = failed().take(REPORTED_MAX).collect();
    ensure!(count <= most, "{kind:?}: {count} of one caller failed, not {most}: {first:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_costs_one_call() -> anyhow::Result<()> {
    run_scenario(Event::LeaderKilled).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_leader_costs_one_call() -> anyhow::Result<()> {
    run_scenario(Event::LeaderStopped).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_costs_one_call() -> anyhow::Result<()> {
    run_scenario(Event::LeaderIsolated).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_fails_no_calls() -> anyhow::Result<()> {
    run_scenario(Event::RollingRestart).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_survive_full_outage() -> anyhow::Result<()> {
    run_scenario(Event::AllDown).await
}
