//! Admissions in several groups: all or nothing, whatever fails.

use std::time::Duration;

use tokio::time::timeout;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, DecisionTag, FinalCost, HoldAction, HoldOp};
use tollgate_core::key::ReservationId;
use tollgate_core::limit::{Penalty, Quota, Unit};
use tollgate_core::reservation::HOLD_TERM;

use super::*;
use crate::gateway::CallError;
use crate::gateway::fixture::{
    Fixture, MS, atomic, bucket, each, hits, outcomes, per_hour, settle,
};
use crate::testing::Fault;

/// The only slot, in group 1.
fn slot() -> ChargeOp {
    hits(0, Quota::concurrent(1), 1)
}

/// An estimate in group 2.
fn budget() -> ChargeOp {
    hits(1, per_hour(10), 4)
}

/// A hit in group 3.
fn rate() -> ChargeOp {
    hits(2, per_hour(5), 1)
}

fn cost(hits: u64) -> HoldAction {
    HoldAction::Settle(vec![FinalCost::measured("budget", hits)])
}

async fn pass(time: Duration) {
    tokio::time::sleep(time).await; // tidy: virtual time
}

impl Fixture {
    async fn ask(&self, command: Command) -> Result<Reply, CallError> {
        Ok(self.node(1).execute(Call::new(command), None).await?.response)
    }

    /// Asks for the slot, the estimate and `rate`; a denial gives its outcomes.
    async fn try_admit(&self, rate: ChargeOp) -> Result<ReservationId, Vec<Outcome>> {
        let hold = |op| HoldOp { op, is_fixed: true, name: Some("budget".into()) };
        let (id, holds) = (self.node(1).reservation_id(&[]), [slot(), budget()].map(hold).into());
        match self.ask(Command::Admit { id, holds, charges: vec![rate] }).await {
            Ok(Reply::Held { id, is_held: true, .. }) => Ok(id),
            Ok(Reply::Held { outcomes, .. }) => Err(outcomes),
            _ => Err(Vec::new()),
        }
    }

    async fn update(&self, id: ReservationId, action: HoldAction) -> UpdateResult {
        match self.ask(Command::UpdateHolds { updates: vec![HoldUpdate { id, action }] }).await {
            Ok(Reply::Updated(mut results)) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// The slots taken, and the budget's held and spent hits.
    fn taken(&self) -> [u64; 3] {
        let held = |group, key| self.cluster.group(group).read(|it| it.held(key).total());
        [held(1, slot().key), held(2, budget().key), self.counted(&budget())]
    }
}

#[tokio::test(start_paused = true)]
async fn settlement_reaches_every_group_once() {
    let fixture = Fixture::start(3, 3);
    let id = fixture.try_admit(rate()).await.unwrap();
    assert_eq!((id.groups(), fixture.taken(), fixture.counted(&rate())), (0b11, [1, 4, 0], 1));
    fixture.cluster.group(2).inject([Fault::LoseResponse]);
    assert_eq!(fixture.update(id, cost(25)).await.budgets()[0].1.after, 25);
    assert_eq!(fixture.update(id, cost(25)).await, UpdateResult::Unknown);
    assert_eq!(fixture.taken(), [0, 0, 25]);
}

#[tokio::test(start_paused = true)]
async fn denial_by_rate_spends_nothing() {
    for number in 3..6 {
        let fixture = Fixture::start(3, 3);
        // The second denial comes from the cache.
        for _ in 0..2 {
            let denial = fixture.try_admit(hits(number, per_hour(0), 1)).await.unwrap_err();
            let told: Vec<_> = denial.iter().map(|it| (it.over, it.remaining)).collect();
            assert_eq!(told, [(false, 1), (false, 10), (true, 0)]);
            assert_eq!(fixture.taken(), [0; 3]);
        }
        pass(HOLD_TERM * 2).await;
        assert_eq!(fixture.taken(), [0; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn replayed_denial_spares_a_later_try() {
    let fixture = Fixture::start(3, 3);
    let (id, other_slot) = (fixture.node(1).reservation_id(&[]), hits(1, Quota::concurrent(1), 1));
    let admit = |id, ops: &[ChargeOp]| {
        let hold = |op: &ChargeOp| HoldOp { op: op.clone(), is_fixed: true, name: None };
        Command::Admit { id, holds: ops.iter().map(hold).collect(), charges: Vec::new() }
    };
    let running = admit(fixture.node(1).reservation_id(&[]), std::slice::from_ref(&other_slot));
    let Ok(Reply::Held { id: running, .. }) = fixture.ask(running).await else { panic!() };
    let is_admitted = async |step, is_retry| {
        let decision = Some(DecisionTag { session: 1, step, is_retry, ..DecisionTag::default() });
        let call = Call { decision, ..Call::new(admit(id, &[slot(), other_slot.clone()])) };
        let reply = fixture.node(1).execute(call, None).await.unwrap().response;
        matches!(reply, Reply::Held { is_held: true, .. })
    };
    assert!(!is_admitted(3, false).await);
    assert_eq!(fixture.taken()[0], 0);
    fixture.update(running, HoldAction::Cancel).await;
    assert!(is_admitted(4, false).await);
    assert!(!is_admitted(3, true).await && is_admitted(4, true).await);
    assert_eq!(fixture.taken()[0], 1);
}

#[tokio::test(start_paused = true)]
async fn denial_by_hold_spends_nothing() {
    let fixture = Fixture::start(3, 3);
    for _ in 0..2 {
        let id = fixture.try_admit(rate()).await.unwrap();
        assert!(fixture.try_admit(rate()).await.unwrap_err()[0].over);
        fixture.update(id, cost(4)).await;
    }
    assert!(fixture.try_admit(rate()).await.unwrap_err()[1].over);
    assert_eq!((fixture.taken(), fixture.counted(&rate())), ([0, 0, 8], 2));
}

#[tokio::test(start_paused = true)]
async fn dropped_admission_frees_its_holds() {
    for slow in 1..=3 {
        let fixture = Fixture::start(3, 3);
        fixture.cluster.group(slow).delay(MS * 5);
        assert!(timeout(MS, fixture.try_admit(rate())).await.is_err());
        settle().await;
        assert_eq!(fixture.taken(), [0; 3], "group {slow}");
    }
}

#[tokio::test(start_paused = true)]
async fn resent_admission_is_still_cancelled() {
    let fixture = Fixture::start(3, 3);
    settle().await;
    // The cancellation's batch arrives before this one is sent again.
    fixture.cluster.group(1).inject([Fault::LoseEntry]);
    assert!(timeout(MS, fixture.try_admit(rate())).await.is_err());
    settle().await;
    assert_eq!(fixture.taken(), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn cancellation_outlasts_a_long_election() {
    let fixture = Fixture::start(3, 3);
    fixture.cluster.group(2).delay(MS * 5);
    assert!(timeout(MS, fixture.try_admit(rate())).await.is_err());
    fixture.cluster.group(1).set_leader(None);
    pass(MS * 5_000).await;
    assert_eq!(fixture.taken(), [1, 0, 0]);
    fixture.cluster.group(1).set_leader(Some(2));
    pass(MS * 200).await;
    assert_eq!(fixture.taken(), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn leaderless_group_leaves_nothing_held() {
    for down in 1..=3 {
        let fixture = Fixture::start(3, 3);
        fixture.cluster.group(down).set_leader(None);
        assert_eq!(fixture.try_admit(rate()).await, Err(Vec::new()));
        settle().await;
        assert_eq!((fixture.taken(), fixture.counted(&rate())), ([0; 3], 0), "group {down}");
    }
}

#[tokio::test(start_paused = true)]
async fn partly_failed_update_is_repeatable() {
    for (down, between) in [(1, [1, 0, 7]), (2, [0, 4, 0])] {
        let fixture = Fixture::start(3, 3);
        let id = fixture.try_admit(rate()).await.unwrap();
        fixture.cluster.group(down).set_leader(None);
        assert_eq!(fixture.update(id, cost(7)).await, UpdateResult::Failed);
        assert_eq!(fixture.taken(), between);
        fixture.cluster.group(down).set_leader(Some(3));
        assert!(matches!(fixture.update(id, cost(7)).await, UpdateResult::Applied(_)));
        assert_eq!(fixture.taken(), [0, 0, 7]);
    }
}

#[tokio::test(start_paused = true)]
async fn release_ends_admission_in_all_groups() {
    let fixture = Fixture::start(3, 3);
    let id = fixture.try_admit(rate()).await.unwrap().in_groups(0);
    assert!(fixture.ask(Command::Release { id }).await.is_ok());
    assert_eq!(fixture.taken(), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn early_admissions_lengthen_a_penalty() {
    let fixture = Fixture::start(3, 3);
    let quota =
        Quota { penalty: Some(Penalty::back_off(MS * 900_000)), ..bucket(1, 1, Unit::Minute) };
    let id = fixture.try_admit(hits(2, quota, 1)).await.unwrap();
    fixture.update(id, HoldAction::Cancel).await;
    let wait = async || fixture.try_admit(hits(2, quota, 1)).await.unwrap_err()[2].retry_after;
    let first = wait().await;
    pass(MS * 200).await;
    assert!(wait().await > first);
}

#[tokio::test(start_paused = true)]
async fn overdraft_bypasses_the_denial_cache() {
    let fixture = Fixture::start(3, 3);
    let (debt, closed) = (hits(0, per_hour(5).with_overdraft(), 4), hits(1, per_hour(0), 1));
    for (count, call) in (1..).zip([atomic, each, each, atomic]) {
        let told = fixture.node(1).execute(call(vec![debt.clone(), closed.clone()]), None).await;
        settle().await;
        assert_eq!((outcomes(told)[0].over, fixture.counted(&debt)), (count > 1, 4 * count));
    }
}
