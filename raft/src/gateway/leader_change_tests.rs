//! Calls during leader changes, and deadlines that expire in the queue.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::CallError;
use super::fixture::{Fixture, MS, each, hits, outcomes, per_hour, settle};
use crate::testing::Fault;

#[tokio::test(start_paused = true)]
async fn silent_leader_change_is_detected() {
    let fixture = Fixture::start(2, 1);
    for (caller, leader) in [(1, 1), (1, 2), (2, 1)] {
        fixture.cluster.group(1).set_leader(None);
        let node = Arc::clone(fixture.node(caller));
        let deadline = fixture.clock.monotonic().plus(MS * 2_000);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            node.execute(each(vec![hits(0, per_hour(9), 1)]), Some(deadline)).await
        });
        settle().await;
        let found = fixture.clock.monotonic();
        fixture.cluster.group(1).set_leader_silently(leader);
        let result = tasks.join_next().await.unwrap().unwrap();
        assert!(!outcomes(result)[0].over);
        let waited = fixture.clock.monotonic().since(found);
        assert!(waited <= MS * 50, "{waited:?} after node {leader} led");
    }
}

#[tokio::test(start_paused = true)]
async fn time_goes_on_when_a_leader_regains_its_quorum() {
    let fixture = Fixture::start(1, 1);
    let group = fixture.cluster.group(1);
    // A clock that starts from an old timestamp runs behind.
    tokio::time::sleep(MS * 600_000).await; // tidy: virtual time
    group.inject([Fault::Stall]);
    let (node, mut tasks) = (Arc::clone(fixture.node(1)), JoinSet::new());
    tasks.spawn(async move { node.execute(each(vec![hits(0, per_hour(9), 1)]), None).await });
    settle().await;
    group.lose_quorum(settle()).await;
    fixture.node(1).execute(each(vec![hits(1, per_hour(9), 1)]), None).await.unwrap();
    let times: Vec<_> = group.log().iter().map(|batch| batch.at.log).collect();
    assert!(times.len() >= 3 && times.is_sorted(), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn stalled_batches_do_not_delay_deadlines() {
    let fixture = Fixture::start(1, 1);
    // Stall the bounds entry and the maximum of in-flight batches.
    fixture.cluster.group(1).inject([Fault::Stall; 5]);
    let start = fixture.clock.monotonic();
    let execute = |number: u32, deadline: u32| {
        let (node, clock) = (Arc::clone(fixture.node(1)), Arc::clone(&fixture.clock));
        let call = each(vec![hits(0, per_hour(99), u64::from(number))]);
        async move {
            let result = node.execute(call, Some(start.plus(MS * deadline))).await;
            (result, start.plus(MS * deadline), clock.monotonic())
        }
    };
    let mut hanging = JoinSet::new();
    for number in 0..4 {
        hanging.spawn(execute(number, 9_000));
        settle().await;
    }
    // The second has less time than the first, which waits already.
    let mut tasks = JoinSet::new();
    for deadline in [3_000, 500, 2_000] {
        tasks.spawn(execute(1, deadline));
        settle().await;
    }
    for (result, deadline, ended) in tasks.join_all().await {
        assert_eq!(result, Err(CallError::NotExecuted));
        let late = ended.since(deadline);
        assert!(late <= MS * 5, "{late:?} late");
    }
}
