//! Tests of the order, the bounds and the pace of the queue, without a ledger.

use std::cell::Cell;
use std::future::ready;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tollgate_core::time::{ManualClock, Wall};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn queue() -> (SlotQueue, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    (SlotQueue::new(Pace::REMOTE, Arc::clone(&clock) as _), clock)
}

fn demand(key: u64, slots: u64) -> Demand {
    Demand {
        line: LineId { key: Key::from_halves(key, 0), limit: 10 },
        slots,
        rank: Default::default(),
    }
}

fn line_up<'a>(queue: &'a SlotQueue, slots: &[u64]) -> Vec<Waiter<'a>> {
    let mut all: Vec<_> = slots.iter().map(|_| queue.arrive(CallerId::default())).collect();
    // Their first tries may end in any order.
    for (waiter, slots) in all.iter_mut().zip(slots).rev() {
        assert!(waiter.join(demand(0, *slots)));
    }
    all
}

fn call(all: &[Waiter<'_>], free: u64) -> Vec<bool> {
    all[0].with_line(|line| line.call(free));
    all.iter().map(|waiter| matches!(waiter.role(), Role::Called)).collect()
}

#[test]
fn oldest_waiters_that_fit_are_called() {
    let (queue, _) = queue();
    let all = line_up(&queue, &[1, 3, 1]);
    assert_eq!(call(&all, 3), [true, false, false]);
    assert!(matches!([all[1].role(), all[2].role()], [Role::First(_), Role::Behind(_)]));
    assert_eq!(call(&all, 3), [true, false, false], "the first is still trying");
    assert_eq!(call(&all, 4), [true, true, false]);
}

#[test]
fn newcomers_get_only_spare_slots() {
    let (queue, _) = queue();
    let all = line_up(&queue, &[2]);
    let yields = |demand| queue.arrive(CallerId::default()).must_yield(demand);
    let larger_quota = Demand { line: LineId { limit: 11, ..demand(0, 1).line }, ..demand(0, 1) };
    assert_eq!([demand(0, 1), demand(1, 1), larger_quota].map(yields), [true, false, false]);
    call(&all, 4);
    assert_eq!([demand(0, 1); 3].map(yields), [false, false, true]);
}

#[test]
fn failed_try_keeps_its_position() {
    let (queue, _) = queue();
    let mut all = line_up(&queue, &[1, 1]);
    assert_eq!(call(&all, 1), [true, false]);
    assert!(all[0].join(demand(0, 1)));
    assert_eq!(call(&all, 1), [true, false]);
}

#[test]
fn callers_share_lines_and_their_sum() {
    let (queue, _) = queue();
    let join = |client, key| {
        let mut waiter = queue.arrive(CallerId::from_names(Some(client), None).unwrap());
        waiter.join(demand(key, 1)).then_some(waiter)
    };
    let line: Vec<_> = std::iter::from_fn(|| join("greedy", 0)).collect();
    let others: Vec<_> = (1..).map_while(|key| join("greedy", key)).collect();
    assert_eq!([line.len(), others.len()], [112, 3_584 - 112]);
    let neighbours: Vec<_> = std::iter::from_fn(|| join("neighbour", 0)).collect();
    assert_eq!(neighbours.len(), 11);
    drop((line, others, neighbours));
    assert_eq!(queue.places.used(), 0);
    assert_eq!((queue.waiters(), queue.state.lock().lines.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn polls_stay_within_their_budget() {
    for (lines, each, polls_max) in [(1, 100, 41), (3_500, 1, 2_000)] {
        let ((queue, clock), polls) = (queue(), Cell::new(0));
        let mut all: Vec<_> =
            (0..lines * each).map(|at| (queue.arrive(CallerId::default()), at % lines)).collect();
        all.iter_mut().for_each(|(waiter, key)| assert!(waiter.join(demand(*key, 1))));
        clock.advance(SECOND * 2);
        let poll = || ready(0).inspect(|_| polls.set(polls.get() + 1));
        let waits = all.iter_mut().map(|(it, key)| it.wait(demand(*key, 1), SECOND * 4, poll));
        let turns = join_all(waits).await;
        assert_eq!(turns.iter().filter(|it| **it == Turn::LastChance).count() as u64, lines);
        assert!((lines..=polls_max * 4).contains(&polls.get()), "{polls:?} of {lines} lines");
    }
}
