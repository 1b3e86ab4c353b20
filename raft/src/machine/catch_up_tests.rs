//! Logs stay bounded while a follower is partitioned, and it catches up afterwards. In one process,
//! in virtual time.

use std::time::Duration;

use bytes::Bytes;

use super::fixture::{Fixture, TIMEOUT};
use super::{GroupState, SharedState};
use crate::log::Retention;
use crate::meta::{META_GROUP, MetaState};

const ENTRY_BYTES: usize = 16 << 10;

const RETENTION: Retention = Retention {
    age_min: Duration::ZERO,
    age_max: Duration::from_secs(3_600),
    bytes_min: 1 << 20,
    bytes_max: 1 << 20,
};

fn meta() -> GroupState {
    GroupState::Meta(MetaState::new())
}

/// Entries that group 0 counts and nothing else.
fn filler() -> Bytes {
    Bytes::from(vec![0xff; ENTRY_BYTES])
}

fn counted(machine: &SharedState) -> u64 {
    machine.read(|machine| machine.meta().map(MetaState::applied)).expect("group 0")
}

#[tokio::test(start_paused = true)]
async fn distant_follower_catches_up_by_snapshot() {
    let fixture = Fixture::start(META_GROUP, meta, RETENTION).await;
    fixture.write(filler()).await;
    let leader = fixture.leader().await.id;
    let follower = fixture.nodes.keys().copied().find(|&id| id != leader).expect("a follower");
    fixture.links.cut(follower);
    let mut last = 0;
    for _ in 0..40 {
        for _ in 0..10 {
            last = fixture.write(filler()).await;
        }
        tokio::time::sleep(2 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
        let bound = 2 * RETENTION.bytes_max;
        for (id, node) in fixture.nodes.iter().filter(|(id, _)| **id != follower) {
            let stats = node.log.stats();
            assert!(stats.bytes <= bound, "node {id} keeps {stats:?}");
        }
    }
    assert_eq!(fixture.links.snapshots(), 0);
    // The first snapshot is corrupted in transit and has no effect.
    fixture.links.corrupt_next(1);
    fixture.links.heal(follower);
    fixture.all_applied(last).await;
    assert!(fixture.links.was_corrupted());
    assert_eq!(fixture.links.snapshots(), 1);
    for node in fixture.nodes.values() {
        assert_eq!(counted(&node.machine), 401);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_keeps_more_entries_only_while_a_follower_lags() {
    let retention = Retention { bytes_min: 4 * ENTRY_BYTES, ..RETENTION };
    let fixture = Fixture::start(META_GROUP, meta, retention).await;
    fixture.write(filler()).await;
    let leader = fixture.leader().await.id;
    let follower = fixture.nodes.keys().copied().find(|&id| id != leader).expect("a follower");
    fixture.links.cut(follower);
    let mut last = 0;
    for _ in 0..40 {
        last = fixture.write(filler()).await;
    }
    fixture.clock.advance(Duration::from_secs(1));
    tokio::time::sleep(2 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
    fixture.links.heal(follower);
    fixture.all_applied(last).await;
    assert_eq!(fixture.links.snapshots(), 0);

    fixture.clock.advance(Duration::from_secs(1));
    tokio::time::sleep(2 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
    for (id, node) in &fixture.nodes {
        let stats = node.log.stats();
        assert!(stats.bytes <= 2 * retention.bytes_min, "node {id} keeps {stats:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lagging_follower_catches_up_by_entries() {
    let fixture = Fixture::start(META_GROUP, meta, Retention::default()).await;
    fixture.write(filler()).await;
    let leader = fixture.leader().await.id;
    let follower = fixture.nodes.keys().copied().find(|&id| id != leader).expect("a follower");
    fixture.links.cut(follower);
    let mut last = 0;
    for _ in 0..1_000 {
        last = fixture.write(Bytes::from_static(b"\xff")).await;
    }
    fixture.links.heal(follower);
    fixture.all_applied(last).await;
    assert_eq!(fixture.links.snapshots(), 0);
    let waited = fixture.nodes[&follower].raft.wait(TIMEOUT);
    waited.applied_index(Some(last), "nothing beyond").await.expect("applied");
}

#[tokio::test(start_paused = true)]
async fn entries_stay_while_a_snapshot_makes_progress() {
    let fixture = Fixture::start(META_GROUP, meta, RETENTION).await;
    fixture.write(filler()).await;
    let leader = fixture.leader().await.id;
    let follower = fixture.nodes.keys().copied().find(|&id| id != leader).expect("a follower");
    fixture.links.cut(follower);
    for _ in 0..200 {
        fixture.progress.record(follower, Some(2 * ENTRY_BYTES));
        fixture.write(filler()).await;
    }
    fixture.clock.advance(2 * RETENTION.age_max);
    tokio::time::sleep(2 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
    assert!(fixture.nodes[&leader].log.stats().bytes >= 200 * ENTRY_BYTES);

    fixture.progress.forget(follower);
    tokio::time::sleep(8 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
    assert!(fixture.nodes[&leader].log.stats().bytes <= RETENTION.bytes_max);
}
