//! Calls to one group: batching, order, bounds, deadlines, log faults and denials.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tollgate_core::bucket::Bucket;
use tollgate_core::command::{Call, Command, Reply};
use tollgate_core::limit::{Penalty, Quota, Unit};
use tollgate_core::time::Now;

use super::fixture::{Fixture, MS, bucket, each, hits, outcomes, per_hour, refund, settle};
use super::{CallError, CallResponse, GatewayOptions, QueueBounds, TIMEOUT_MAX};
use crate::testing::Fault;

#[tokio::test(start_paused = true)]
async fn lone_call_follows_the_bounds_entry() {
    let fixture = Fixture::start(1, 3);
    let response = fixture.node(1).execute(each(vec![hits(0, per_hour(5), 2)]), None).await;
    let result = outcomes(response);
    assert_eq!((result[0].over, result[0].after, result[0].remaining), (false, 2, 3));
    let log = fixture.cluster.group(1).log();
    assert!(matches!(log[0].calls[0].command, Command::SetBounds(_)), "{log:?}");
    assert_eq!((log.len(), log[1].calls.len()), (2, 1));
}

/// The sizes of the batches that callers' calls were put into.
fn batch_sizes(fixture: &Fixture) -> Vec<usize> {
    fixture.cluster.group(1).log().iter().skip(1).map(|batch| batch.calls.len()).collect()
}

fn spawn_calls(
    fixture: &Fixture,
    tasks: &mut JoinSet<Result<CallResponse, CallError>>,
    count: usize,
) {
    for _ in 0..count {
        let node = Arc::clone(fixture.node(1));
        tasks.spawn(
            async move { node.execute(each(vec![hits(0, per_hour(9_999), 1)]), None).await },
        );
    }
}

#[tokio::test(start_paused = true)]
async fn queued_calls_share_the_next_batch() {
    let fixture = Fixture::start(1, 1);
    fixture.cluster.group(1).delay(MS * 5);
    let mut tasks = JoinSet::new();
    for _ in 0..11 {
        spawn_calls(&fixture, &mut tasks, 3);
        tokio::time::sleep(MS).await; // tidy: virtual time
    }
    tasks.join_all().await;
    let batch_sizes = batch_sizes(&fixture);
    assert_eq!((batch_sizes[0], batch_sizes.iter().sum::<usize>()), (3, 33), "{batch_sizes:?}");
    assert!(batch_sizes.len() <= 4, "{batch_sizes:?}");
}

#[tokio::test(start_paused = true)]
async fn waiting_nodes_share_one_commit() {
    let fixture = Fixture::start(3, 1);
    settle().await;
    fixture.cluster.group(1).delay(MS * 20);
    let mut tasks = JoinSet::new();
    for node in 1..=3 {
        let node = Arc::clone(fixture.node(node));
        tasks.spawn(async move { node.execute(each(vec![hits(0, per_hour(9), 1)]), None).await });
        tokio::time::sleep(MS).await; // tidy: virtual time
    }
    tasks.join_all().await;
    let log = fixture.cluster.group(1).log();
    let stamps: Vec<_> = log.iter().filter(|b| b.session.is_some()).map(|b| b.at).collect();
    assert!(matches!(stamps[..], [first, second, third] if first != second && second == third));
}

#[tokio::test(start_paused = true)]
async fn slow_batch_does_not_block_others() {
    let fixture = Fixture::start(1, 1);
    fixture.cluster.group(1).delay(MS * 100);
    let mut tasks = JoinSet::new();
    for _ in 0..3 {
        spawn_calls(&fixture, &mut tasks, 1);
        tokio::time::sleep(MS * 10).await; // tidy: virtual time
    }
    spawn_calls(&fixture, &mut tasks, 1_500);
    let responses = tasks.join_all().await;
    let mut afters: Vec<_> =
        responses.into_iter().map(|result| outcomes(result)[0].after).collect();
    afters.sort_unstable();
    assert_eq!(afters, (1..=1_503).collect::<Vec<_>>());
    let batch_sizes = batch_sizes(&fixture);
    assert!(batch_sizes[..3] == [1; 3] && batch_sizes.len() < 10, "{batch_sizes:?}");
    assert!(batch_sizes.iter().all(|size| *size <= 1_000), "{batch_sizes:?}");
}

#[tokio::test(start_paused = true)]
async fn sequential_calls_execute_in_order() {
    let fixture = Fixture::start(2, 1);
    for number in 1..=100 {
        let result =
            outcomes(fixture.node(2).execute(each(vec![hits(0, per_hour(999), 1)]), None).await);
        assert_eq!(result[0].after, number);
    }
    let stats = fixture.node(2).stats();
    assert_eq!((stats.forwarded.total(), stats.forward_nanos.total()), (100, 0));
    fixture.cluster.group(1).delay(MS * 7);
    fixture.node(2).execute(each(vec![hits(0, per_hour(999), 1)]), None).await.unwrap();
    assert_eq!(Duration::from_nanos(stats.forward_nanos.total()), MS * 7);
}

#[tokio::test(start_paused = true)]
async fn full_queue_fails_calls_immediately() {
    for bounds in [(3, 1 << 20), (1_000, 300)] {
        let queue = QueueBounds { calls_max: bounds.0, bytes_max: bounds.1 };
        let fixture =
            Fixture::start_with(1, 1, GatewayOptions { queue, ..GatewayOptions::default() });
        fixture.cluster.group(1).set_leader(None);
        let mut tasks = JoinSet::new();
        for _ in 0..50 {
            let node = Arc::clone(fixture.node(1));
            tasks.spawn(
                async move { node.execute(each(vec![hits(0, per_hour(9), 1)]), None).await },
            );
        }
        let result = tasks.join_all().await;
        let full = result.iter().filter(|result| **result == Err(CallError::Overloaded)).count();
        assert!((1..50).contains(&full), "{full}");
        assert_eq!(fixture.node(1).stats().overloaded.total(), full as u64);
        assert_eq!(fixture.node(1).queue_lengths().sum::<usize>(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn leaderless_call_expires_without_executing() {
    let fixture = Fixture::start(1, 1);
    fixture.cluster.group(1).set_leader(None);
    let start = fixture.clock.monotonic();
    let charge = hits(0, per_hour(9), 1);
    // More than may be in flight, so that some wait in the queue.
    let mut tasks = JoinSet::new();
    for number in 0..8_u32 {
        let (node, charge) = (Arc::clone(fixture.node(1)), charge.clone());
        let clock = Arc::clone(&fixture.clock);
        let deadline = start.plus(MS * (20 + number));
        tasks.spawn(async move {
            let result = node.execute(each(vec![charge]), Some(deadline)).await;
            (result, deadline.since(clock.monotonic()))
        });
        tokio::time::sleep(MS).await; // tidy: virtual time
    }
    for (result, left) in tasks.join_all().await {
        assert_eq!(result, Err(CallError::NoLeader));
        // The error arrives just before the caller's deadline.
        assert!(left > MS && left < MS * 5, "{left:?}");
    }
    fixture.cluster.group(1).set_leader(Some(1));
    settle().await;
    assert_eq!((fixture.entries(1), fixture.counted(&charge)), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn long_leaderless_group_fails_fast() {
    let fixture = Fixture::start(1, 1);
    fixture.cluster.group(1).set_leader(None);
    let execute = || fixture.node(1).execute(each(vec![hits(0, per_hour(9), 1)]), None);
    assert_eq!(execute().await, Err(CallError::NoLeader));
    tokio::time::sleep(MS * 10).await; // tidy: virtual time
    let started = fixture.clock.monotonic();
    assert_eq!(execute().await, Err(CallError::NoLeader));
    assert!(fixture.clock.monotonic().since(started) < MS * 10);
    fixture.cluster.group(1).set_leader(Some(1));
    outcomes(execute().await);
}

#[tokio::test(start_paused = true)]
async fn timed_out_call_may_have_executed() {
    let fixture = Fixture::start(1, 1);
    let charge = hits(0, per_hour(9), 1);
    fixture.cluster.group(1).inject([Fault::Stall; 2]);
    // The first stall is the group's bounds.
    let deadline = fixture.clock.monotonic().plus(MS * 30);
    let result = fixture.node(1).execute(each(vec![charge.clone()]), Some(deadline)).await;
    assert_eq!(result, Err(CallError::TimedOut));
    tokio::time::sleep(MS * 5).await; // tidy: virtual time
    let past = fixture.node(1).execute(each(vec![charge.clone()]), Some(deadline)).await;
    assert_eq!(past, Err(CallError::NotExecuted));
    let result = outcomes(fixture.node(1).execute(each(vec![charge]), None).await);
    assert_eq!(result[0].after, 2, "it was executed later");
}

#[tokio::test(start_paused = true)]
async fn queue_expiry_error_depends_on_deadline() {
    let fixture = Fixture::start(1, 1);
    // The group's bounds, and the maximum of in-flight batches.
    fixture.cluster.group(1).inject([Fault::Stall; 5]);
    let mut tasks = JoinSet::new();
    let start = fixture.clock.monotonic();
    let (short, long) = (start.plus(MS * 100), start.plus(TIMEOUT_MAX * 2));
    for deadline in [Some(long), Some(long), Some(long), Some(long), None, Some(short)] {
        let node = Arc::clone(fixture.node(1));
        tasks.spawn(async move {
            (deadline, node.execute(each(vec![hits(0, per_hour(9), 1)]), deadline).await)
        });
        tokio::time::sleep(MS * 10).await; // tidy: virtual time
    }
    let mut result = tasks.join_all().await;
    result.retain(|(deadline, _)| *deadline != Some(long));
    result.sort_unstable_by_key(|(deadline, _)| *deadline);
    let expected = [(None, CallError::Overloaded), (Some(short), CallError::NotExecuted)];
    assert_eq!(result, expected.map(|(deadline, result)| (deadline, Err(result))));
    let stats = fixture.node(1).stats();
    assert_eq!((stats.overloaded.total(), stats.not_executed.total()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn abandoned_call_is_still_executed() {
    let fixture = Fixture::start(1, 1);
    let charge = hits(0, per_hour(9), 1);
    fixture.cluster.group(1).delay(MS * 10);
    let pending = fixture.node(1).execute(each(vec![charge.clone()]), None);
    assert!(tokio::time::timeout(MS, pending).await.is_err());
    settle().await;
    assert_eq!(fixture.counted(&charge), 1);
}

/// Under random faults and leader changes, a successful call counts once, a call reported as not
/// executed never, and a call in doubt at most once.
async fn assert_at_most_once(seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let fixture = Fixture::start(3, 1);
    let group = Arc::clone(fixture.cluster.group(1));
    let mut tasks = JoinSet::new();
    for number in 0..300_u16 {
        let fault = match rng.random_range(0..12) {
            0 => Some(Fault::LoseEntry),
            1 => Some(Fault::LoseResponse),
            2 => Some(Fault::Late),
            3 => Some(Fault::Stall),
            4 => Some(Fault::Refuse),
            _ => None,
        };
        group.inject(fault);
        if rng.random_range(0..10) == 0 {
            let leader = rng.random_range(0..4);
            group.set_leader((leader > 0).then_some(leader));
        }
        fixture.cluster.cut_off(rng.random_range(1..4), rng.random_range(0..4) == 0);
        group.delay(MS * rng.random_range(0..4));
        let node = Arc::clone(fixture.node(rng.random_range(1..4)));
        let deadline = fixture.clock.monotonic().plus(MS * rng.random_range(5..200));
        let call = each(vec![hits(number, per_hour(99), 1)]);
        tasks.spawn(async move { (number, node.execute(call, Some(deadline)).await) });
        tokio::time::sleep(MS * rng.random_range(0..5)).await; // tidy: virtual time
    }
    let responses = tasks.join_all().await;
    group.set_leader(Some(1));
    (1..4).for_each(|node| fixture.cluster.cut_off(node, false));
    settle().await;
    let mut tally = [0; 3];
    for (number, result) in responses {
        let counted = group.read(|replica| {
            let bucket = replica.bucket(hits(number, per_hour(99), 1).key);
            let count = |mut bucket: Bucket| {
                let peek = hits(number, per_hour(99), 0);
                bucket.charge(&peek.quota, peek.charge, replica.latest()).before
            };
            bucket.map_or(0, count)
        });
        match result {
            Ok(response) => {
                assert_eq!(counted, 1, "seed {seed}, call {number}: {response:?}");
                tally[0] += 1;
            }
            Err(CallError::TimedOut) => {
                assert!(counted <= 1, "seed {seed}, call {number}");
                tally[1] += 1;
            }
            Err(error) => {
                assert_eq!(counted, 0, "seed {seed}, call {number}: {error}");
                tally[2] += 1;
            }
        }
    }
    assert!(tally[0] > 50, "seed {seed}: {tally:?}");
    let times: Vec<Now> = group.log().iter().map(|batch| batch.at).collect();
    // Late entries stand where an older leader stamped them.
    assert!(times.iter().all(|at| at.log >= times[0].log), "seed {seed}");
}

#[tokio::test(start_paused = true)]
async fn faults_never_double_count_calls() {
    for seed in 0..20 {
        assert_at_most_once(seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn denial_flood_writes_few_entries() {
    let fixture = Fixture::start(2, 1);
    let charge = hits(0, per_hour(5), 1);
    let mut denied = 0;
    for _ in 0..5_000 {
        let result = outcomes(fixture.node(2).execute(each(vec![charge.clone()]), None).await);
        denied += usize::from(result[0].over);
        if denied % 100 == 0 {
            tokio::time::sleep(MS).await; // tidy: virtual time
        }
    }
    assert_eq!((denied, fixture.entries(1)), (4_995, 6));
    assert_eq!(fixture.node(2).stats().denied_locally.total(), 4_994);
}

#[tokio::test(start_paused = true)]
async fn refund_or_reset_invalidates_all_nodes() {
    let fixture = Fixture::start(2, 1);
    let charge = hits(0, per_hour(2), 1);
    let execute = async |node: usize, call: Call| fixture.node(node).execute(call, None).await;
    for (node, call) in [
        (1, each(vec![refund(&charge, 1)])),
        (2, each(vec![refund(&charge, 1)])),
        (2, Call::new(Command::Reset { keys: vec![charge.key], keeps_refunds: true })),
    ] {
        while !outcomes(execute(1, each(vec![charge.clone()])).await)[0].over {}
        assert!(!fixture.node(1).denials().is_empty());
        execute(node, call).await.unwrap();
        let result = outcomes(execute(1, each(vec![charge.clone()])).await);
        assert!(!result[0].over, "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn denial_expires_before_limit_reopens() {
    let fixture = Fixture::start(1, 1);
    let charge = hits(0, bucket(1, 1, Unit::Second), 1);
    fixture.cluster.group(1).delay(MS * 7);
    assert!(!outcomes(fixture.node(1).execute(each(vec![charge.clone()]), None).await)[0].over);
    let result = outcomes(fixture.node(1).execute(each(vec![charge.clone()]), None).await);
    tokio::time::sleep(result[0].retry_after.unwrap()).await; // tidy: virtual time
    assert!(!outcomes(fixture.node(1).execute(each(vec![charge]), None).await)[0].over);
}

#[tokio::test(start_paused = true)]
async fn cache_does_not_change_penalties() {
    let fixture = Fixture::start(2, 1);
    let quota = Quota {
        penalty: Some(Penalty::back_off(Duration::from_secs(3_000))),
        ..bucket(1, 1, Unit::Minute)
    };
    let charge = hits(0, quota, 1);
    let mut model: Option<Bucket> = None;
    for pause in [0, 101, 150, 5_000, 200, 61_000, 300, 900_000, 101, 2_000] {
        tokio::time::sleep(MS * pause).await; // tidy: virtual time
        let response = fixture.node(2).execute(each(vec![charge.clone()]), None).await.unwrap();
        let Reply::Outcomes(result) = &response.response else { panic!("{response:?}") };
        let model = model.get_or_insert_with(|| Bucket::new(&quota, response.at));
        let expected = model.charge(&quota, charge.charge, response.at);
        assert_eq!(result[0], expected, "after {pause} ms");
    }
    // A burst counts as one early hit.
    let before = fixture.entries(1);
    for _ in 0..1_000 {
        fixture.node(2).execute(each(vec![charge.clone()]), None).await.unwrap();
    }
    assert!(fixture.entries(1) - before <= 1);
}

#[tokio::test(start_paused = true)]
async fn idle_leader_ticks_while_nonempty() {
    let fixture = Fixture::start(1, 2);
    let charge = hits(0, Quota::per_unit(5, Unit::Minute), 1);
    fixture.node(1).execute(each(vec![charge]), None).await.unwrap();
    tokio::time::sleep(Duration::from_secs(200)).await; // tidy: virtual time
    let ticks = |group: u32| {
        let log = fixture.cluster.group(group).log();
        let is_tick = |batch: &&tollgate_core::replica::Batch| {
            matches!(batch.calls[0].command, Command::Tick)
        };
        log.iter().filter(is_tick).count()
    };
    assert!((30..130).contains(&ticks(1)), "{}", ticks(1));
    assert_eq!(ticks(2), 0);
    assert_eq!(fixture.cluster.group(1).read(|replica| replica.totals().keys), 0);
}
