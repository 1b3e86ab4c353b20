//! Reservations whose callers are gone before they receive the id.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tollgate_core::command::Call;
use tollgate_runtime::time_slice::Owner;

use crate::gateway::CallError;
use crate::gateway::fixture::{Fixture, MS, each, hits, per_hour, settle};
use crate::gateway::multi_group_tests::{execute_hold, hold, new_id, with_key};
use crate::testing::Fault;

/// Holds everything that there is in three slots.
fn hold_all(fixture: &Fixture) -> Call {
    let charges = [0, 1, 2].map(|slot| hits(slot, per_hour(9), 9)).to_vec();
    hold(new_id(fixture, &charges), charges)
}

/// Whether all capacity is free; if so, this holds it.
async fn is_free(fixture: &Fixture) -> bool {
    execute_hold(fixture, 1, hold_all(fixture)).await.2
}

/// Sends `call`, which is executed after its deadline.
async fn time_out(fixture: &Fixture, call: Call) {
    // The group's bounds, and the hold.
    fixture.cluster.group(1).inject([Fault::Stall; 2]);
    let deadline = fixture.clock.monotonic().plus(MS * 30);
    assert_eq!(fixture.node(1).execute(call, Some(deadline)).await, Err(CallError::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn timed_out_hold_is_released() {
    for groups in [1, 3] {
        let fixture = Fixture::start(1, groups);
        time_out(&fixture, hold_all(&fixture)).await;
        assert!(is_free(&fixture).await, "in {groups} groups");
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_hold_is_released() {
    for groups in [1, 3] {
        let fixture = Fixture::start(1, groups);
        fixture.cluster.group(1).delay(MS * 5);
        let call = fixture.node(1).execute(hold_all(&fixture), None);
        assert!(tokio::time::timeout(MS, call).await.is_err());
        assert!(is_free(&fixture).await, "in {groups} groups");
    }
}

#[tokio::test(start_paused = true)]
async fn release_never_overtakes_queued_hold() {
    let fixture = Fixture::start(1, 1);
    fixture.cluster.group(1).delay(MS * 50);
    Owner::unique().set_current();
    let mut others = JoinSet::new();
    // One in flight and three queued: the hold is served four rounds from now.
    for count in [1, 3] {
        for _ in 0..count {
            let node = Arc::clone(fixture.node(1));
            others.spawn(
                async move { node.execute(each(vec![hits(3, per_hour(9), 1)]), None).await },
            );
        }
        tokio::time::sleep(MS).await; // tidy: virtual time
    }
    let call = fixture.node(1).execute(hold_all(&fixture), None);
    assert!(tokio::time::timeout(MS, call).await.is_err());
    Owner::default().set_current();
    assert_eq!(
        fixture.node(1).queue_lengths().sum::<usize>(),
        5,
        "three calls, the hold and its release"
    );
    others.join_all().await;
    settle().await;
    assert!(is_free(&fixture).await);
}

#[tokio::test(start_paused = true)]
async fn idempotent_hold_survives_a_timeout() {
    for groups in [1, 3] {
        let fixture = Fixture::start(1, groups);
        let call = with_key(hold_all(&fixture), "k");
        time_out(&fixture, call.clone()).await;
        tokio::time::sleep(Duration::from_secs(8)).await; // tidy: virtual time
        assert!(!is_free(&fixture).await, "in {groups} groups");
        assert!(execute_hold(&fixture, 1, call).await.2, "in {groups} groups");
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledged_reservation_is_not_released() {
    for groups in [1, 3] {
        let fixture = Fixture::start(1, groups);
        assert!(is_free(&fixture).await);
        settle().await;
        assert!(!is_free(&fixture).await, "in {groups} groups");
    }
}
