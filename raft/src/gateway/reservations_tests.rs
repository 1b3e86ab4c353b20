//! Reservations whose callers are gone before they receive the id, and those of balances.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tollgate_core::command::{Call, ChargeOp, Command};
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::{Overflow, Quota, Storage, Window};
use tollgate_runtime::time_slice::Owner;

use crate::gateway::CallError;
use crate::gateway::fixture::{Fixture, MS, atomic, each, hits, outcomes, per_hour, settle};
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

fn credits(limit: u64) -> Quota {
    Quota { window: Window::ENDLESS, storage: Storage::Durable, ..per_hour(limit) }
}

#[tokio::test(start_paused = true)]
async fn commit_beside_other_holds_stays_charged() {
    let fixture = Fixture::start(1, 3);
    let charges = vec![hits(0, credits(100), 10), hits(1, per_hour(100), 10)];
    let mut ids = Vec::new();
    for _ in 0..2 {
        let call = hold(new_id(&fixture, &charges), charges.clone());
        ids.push(execute_hold(&fixture, 1, call).await.0);
    }
    let commit = Call::new(Command::Settle { id: ids[0], hits: 7, quotas: Vec::new() });
    fixture.node(1).execute(commit, None).await.unwrap();
    settle().await;
    assert_eq!(fixture.counted(&charges[0]), 7);
}

#[tokio::test(start_paused = true)]
async fn pair_is_divided_and_undone_across_groups() {
    let fixture = Fixture::start(1, 3);
    let first = hits(0, Quota { overflow: Overflow::First, ..credits(10) }, 4);
    let second = Quota { overflow: Overflow::Second, ..per_hour(100) };
    let second = ChargeOp { slot: first.slot, ..hits(3, second, 4) };
    let charges = vec![first, second, hits(2, credits(12), 4)];
    let other = vec![hits(0, credits(10), 1)];
    assert!(execute_hold(&fixture, 1, hold(new_id(&fixture, &other), other)).await.2);
    for parts in [[4, 0], [4, 0], [1, 3]] {
        let found = outcomes(fixture.node(1).execute(atomic(charges.clone()), None).await);
        let charged = ChargeOp::as_charged(&charges, &found);
        assert_eq!([charged[0].charge, charged[1].charge], parts.map(Charge::Hits));
    }
    assert!(outcomes(fixture.node(1).execute(atomic(charges.clone()), None).await)[2].over);
    settle().await;
    assert_eq!(Vec::from_iter(charges.iter().map(|op| fixture.counted(op))), [9, 3, 12]);
}
