//! Tests of stored rollouts and reports.

use std::sync::Arc;

use tollgate_core::time::ManualClock;
use tollgate_core::traffic::{ClientId, ClientStats, Histogram, VersionStats};

use super::*;
use crate::EdgeReport;

fn recorded() -> RolloutRecord {
    let plan = Plan::default();
    let mut stats = IntervalStats::default();
    stats.canary.requests = 300;
    stats.canary.errors = 7;
    (0..300).for_each(|millis| stats.canary.latency.record(Duration::from_millis(millis)));
    (stats.canary.retries, stats.canary.abandoned) = (2, 3);
    stats.canary.duration.record(Duration::from_secs(1));
    let (stable, canary) = (VersionStats::default(), stats.canary.clone());
    stats.clients.push(ClientStats { id: ClientId(5), stable, canary });
    let (past, held_for) = (vec![stats; 3], Duration::from_secs(90));
    let state = Rollout { past, held_for, held_step: 2, ..Rollout::start(&plan, 77) };
    RolloutRecord::new(
        "orders-2".into(),
        state,
        plan,
        "shop".into(),
        "shop-next".into(),
        Wall::from_nanos(5_000_000_000),
    )
}

#[tokio::test]
async fn a_rollout_is_read_as_written() {
    let registry = Registry::in_memory(Arc::new(ManualClock::default()));
    assert!(registry.rollouts().is_empty() && registry.rollout("orders-2").is_none());
    let first = recorded();
    assert!(registry.write_rollout(&first).await.unwrap());
    let read = registry.rollout("orders-2").unwrap();
    assert_eq!(RolloutRecord { revision: 0, ..read.clone() }, first);
    assert_eq!(registry.rollouts(), std::slice::from_ref(&read));
    let (key, value) = registry.rollout_records().remove(0);
    assert_eq!(RolloutRecord::read(&key, &value, read.revision), Some(read.clone()));
    // A write based on an older revision changes nothing.
    assert!(!registry.write_rollout(&first).await.unwrap());
    assert!(registry.write_rollout(&read).await.unwrap());
    assert!(!registry.write_rollout(&read).await.unwrap());
}

#[tokio::test]
async fn stats_of_one_epoch_are_summed() {
    let registry = Registry::in_memory(Arc::new(ManualClock::default()));
    let mut rollout = recorded();
    registry.write_rollout(&rollout).await.unwrap();
    let stats = rollout.state.past[0].clone();
    let report = |(edge, epoch): (&str, u64)| EdgeReport {
        edge: edge.into(),
        rollout: "orders-2".into(),
        epoch,
        stats: stats.clone(),
        is_braked: false,
    };
    // One edge reattaches from another node and resends everything.
    for seen in [("a", 77), ("b", 77), ("c", 76), ("a", 77)] {
        registry.report(&[report(seen)]).await.unwrap();
    }
    let sum = registry.reported_stats("orders-2", 77);
    assert_eq!((sum.canary.requests, sum.canary.errors), (600, 14));
    assert_eq!(sum.clients[0].canary, sum.canary, "one client on two edges");
    assert_eq!(registry.reported_stats("orders", 77), IntervalStats::default());
    rollout = registry.rollout("orders-2").unwrap();
    rollout.state.phase = Phase::RolledBack;
    registry.write_rollout(&rollout).await.unwrap();
    assert_eq!(registry.reported_stats("orders-2", 77), IntervalStats::default());
}

#[test]
fn malformed_record_is_not_a_rollout() {
    let (key, value) = (ROLLOUTS.key(b"x"), recorded().write().value.unwrap());
    assert!(RolloutRecord::read(&key, &value, 1).is_some());
    assert!(RolloutRecord::read(b"k123", &value, 1).is_none());
    assert!(RolloutRecord::read(&key, b"\xff\xff", 1).is_none());
    assert!(RolloutRecord::read(&key, b"", 1).is_none(), "without a plan");
}

#[tokio::test]
async fn largest_stats_fit_a_record() {
    let latency = Histogram::from_counts(&[1 << 40; Histogram::BUCKETS]);
    let version = VersionStats { duration: latency.clone(), latency, ..VersionStats::default() };
    let client = ClientStats { id: ClientId(1), stable: version.clone(), canary: version.clone() };
    let stats =
        IntervalStats { stable: version.clone(), canary: version, clients: vec![client; 16] };
    let mut rollout = recorded();
    (rollout.state.past, rollout.reason) = (vec![stats; 3], "é".repeat(500));
    let registry = Registry::in_memory(Arc::new(ManualClock::default()));
    assert_eq!(registry.write_rollout(&rollout).await, Ok(true));
    assert!(!registry.rollouts()[0].state.past.is_empty());
}
