//! Requests that span groups: atomicity, reservations and partial failures.

use std::time::Duration;

use tokio::task::JoinSet;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{
    Atomicity, Call, ChargeOp, Command, CommandError, HoldOp, Idempotency, Reply,
};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{Fingerprint, ReservationId};
use tollgate_core::limit::{Algorithm, Excess, Quota, Unit};

use super::fixture::{
    Fixture, MS, atomic, bucket, combining, each, hits, outcomes, per_hour, settle,
};
use super::{CallError, GatewayOptions, QueueBounds};
use crate::testing::Fault;

/// One charge in each group, so that the second is full after two hits.
fn three_charges() -> Vec<ChargeOp> {
    vec![hits(0, per_hour(100), 1), hits(1, per_hour(2), 1), hits(2, bucket(9, 9, Unit::Day), 1)]
}

pub(super) fn with_key(call: Call, key: &str) -> Call {
    let fingerprint = Fingerprint::from_halves(1, 2);
    Call { idempotency: Some(Idempotency { key: key.into(), fingerprint }), ..call }
}

fn counted(fixture: &Fixture) -> [u64; 3] {
    let charges = three_charges();
    [0, 1, 2].map(|position| fixture.counted(&charges[position]))
}

#[tokio::test(start_paused = true)]
async fn outcomes_keep_the_request_order() {
    let fixture = Fixture::start(3, 3);
    let order = [4, 0, 5, 1, 3].map(|slot| hits(slot, per_hour(100), u64::from(slot) + 1));
    let result = outcomes(fixture.node(2).execute(each(order.to_vec()), None).await);
    let afters: Vec<_> = result.iter().map(|outcome| outcome.after).collect();
    assert_eq!(afters, [5, 1, 6, 2, 4]);
}

#[tokio::test(start_paused = true)]
async fn atomic_charge_commits_or_rolls_back() {
    let fixture = Fixture::start(3, 3);
    for _ in 0..2 {
        let result = outcomes(fixture.node(1).execute(atomic(three_charges()), None).await);
        assert!(result.iter().all(|outcome| !outcome.over), "{result:?}");
    }
    let result = outcomes(fixture.node(1).execute(atomic(three_charges()), None).await);
    let over: Vec<_> = result.iter().map(|outcome| outcome.over).collect();
    assert_eq!(over, [false, true, false]);
    // Outcomes exclude the rolled-back charge.
    assert_eq!((result[0].before, result[0].after, result[0].remaining), (2, 2, 98));
    assert_eq!(result[2].remaining, 7);
    settle().await;
    assert_eq!(counted(&fixture), [2, 2, 2]);
    assert_eq!(fixture.node(1).stats().rolled_back.total(), 2);
    // The next request is denied from the cache.
    let before = [1, 2, 3].map(|group| fixture.entries(group));
    let result = outcomes(fixture.node(1).execute(atomic(three_charges()), None).await);
    assert!(result[1].over && !result[0].over && result[0].remaining == 98, "{result:?}");
    assert_eq!(before, [1, 2, 3].map(|group| fixture.entries(group)));
}

#[tokio::test(start_paused = true)]
async fn denied_request_takes_no_place_in_a_queue() {
    let fixture = Fixture::start(3, 3);
    let excess = Excess::queue(Duration::from_secs(60));
    let queue = hits(0, Quota { excess, ..bucket(1, 6, Unit::Minute) }, 1);
    // On each node, because a node caches the denial.
    for (node, is_over) in [(1, false), (1, false), (1, true), (2, true), (3, true)] {
        let charges = vec![queue.clone(), hits(1, per_hour(2), 1)];
        let result = outcomes(fixture.node(node).execute(atomic(charges), None).await);
        assert_eq!([result[0].over, result[1].over], [false, is_over]);
    }
    settle().await;
    assert_eq!(fixture.counted(&queue), 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_atomic_requests_respect_limits() {
    let fixture = Fixture::start(3, 3);
    for group in 1..=3 {
        fixture.cluster.group(group).delay(MS * group);
    }
    let scarce = [hits(0, per_hour(20), 1), hits(1, per_hour(30), 1), hits(2, per_hour(25), 1)];
    let mut tasks = JoinSet::new();
    for number in 0..200_usize {
        let node = std::sync::Arc::clone(fixture.node(1 + number % 3));
        let mut charges = scarce.to_vec();
        charges.remove(number % 4 % 3);
        tasks.spawn(async move {
            let result = outcomes(node.execute(atomic(charges.clone()), None).await);
            let passed = result.iter().all(|outcome| !outcome.over);
            charges.into_iter().map(|charging| charging.slot.0).filter(|_| passed).collect()
        });
        tokio::time::sleep(MS / 2).await; // tidy: virtual time
    }
    let passed: Vec<Vec<u16>> = tasks.join_all().await;
    settle().await;
    for charging in &scarce {
        let used = passed.iter().flatten().filter(|slot| **slot == charging.slot.0).count() as u64;
        assert_eq!(used, fixture.counted(charging), "all else was given back");
        assert!(used <= charging.quota.limit);
    }
    assert!(passed.iter().flatten().count() >= 20);
}

#[tokio::test(start_paused = true)]
async fn partial_failure_rolls_back_unless_idempotent() {
    for key in [None, Some("k")] {
        let fixture = Fixture::start(1, 3);
        let call = || match key {
            None => atomic(three_charges()),
            Some(key) => with_key(atomic(three_charges()), key),
        };
        fixture.cluster.group(3).set_leader(None);
        let deadline = fixture.clock.monotonic().plus(MS * 20);
        let result = fixture.node(1).execute(call(), Some(deadline)).await;
        assert_eq!(result, Err(CallError::TimedOut), "some was executed");
        settle().await;
        let after = if key.is_some() { [1, 1, 0] } else { [0, 0, 0] };
        assert_eq!(counted(&fixture), after);
        fixture.cluster.group(3).set_leader(Some(1));
        assert!(
            outcomes(fixture.node(1).execute(call(), None).await).iter().all(|result| !result.over)
        );
        settle().await;
        assert_eq!(counted(&fixture), [1, 1, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn retried_denial_rolls_back_once() {
    let fixture = Fixture::start(1, 3);
    let full = outcomes(fixture.node(1).execute(each(vec![hits(1, per_hour(2), 2)]), None).await);
    assert!(!full[0].over);
    let other =
        outcomes(fixture.node(1).execute(each(vec![hits(0, per_hour(100), 5)]), None).await);
    assert!(!other[0].over);
    for _ in 0..3 {
        let result =
            outcomes(fixture.node(1).execute(with_key(atomic(three_charges()), "k"), None).await);
        assert!(result[1].over);
        settle().await;
        assert_eq!(counted(&fixture), [5, 2, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn multi_group_preview_matches_charge() {
    let fixture = Fixture::start(3, 3);
    for _ in 0..3 {
        let rule = Atomicity::AllOrNone(combining(3));
        let command = Command::Preview { charges: three_charges(), atomicity: rule };
        let response = fixture.node(3).execute(Call::new(command), None).await.unwrap();
        let Reply::Previewed { outcomes: previewed, .. } = response.response else { panic!() };
        let result = outcomes(fixture.node(3).execute(atomic(three_charges()), None).await);
        let summary = |all: &[Outcome]| -> Vec<_> {
            all.iter()
                .map(|result| (result.over, result.before, result.after, result.remaining))
                .collect()
        };
        assert_eq!(summary(&previewed), summary(&result));
        settle().await;
        fixture.node(3).denials().clear();
    }
}

#[tokio::test(start_paused = true)]
async fn reset_reaches_keys_in_every_group() {
    let fixture = Fixture::start(2, 3);
    fixture.node(1).execute(atomic(three_charges()), None).await.unwrap();
    let mut keys: Vec<_> = three_charges().iter().map(|charging| charging.key).collect();
    keys.push(hits(77, per_hour(1), 1).key);
    let command = Command::Reset { keys, keeps_refunds: true };
    let response = fixture.node(2).execute(Call::new(command), None).await.unwrap();
    let Reply::Reset(found) = response.response else { panic!() };
    let found: Vec<_> = found.iter().map(Option::is_some).collect();
    assert_eq!(found, [true, true, true, false]);
    assert_eq!(counted(&fixture), [0, 0, 0]);
}

pub(super) fn hold(id: ReservationId, charges: Vec<ChargeOp>) -> Call {
    let combining = combining(charges.len());
    let holding = |charging| HoldOp { op: charging, is_fixed: false, name: None };
    let holdings = charges.into_iter().map(holding).collect();
    let hold_for = Duration::from_secs(60);
    Call::new(Command::Hold {
        id,
        hold_for,
        holds: holdings,
        combiner: combining,
        accepts_late_commit: false,
    })
}

pub(super) async fn execute_hold(
    fixture: &Fixture,
    node: usize,
    call: Call,
) -> (ReservationId, Vec<Outcome>, bool) {
    match fixture.node(node).execute(call, None).await.unwrap().response {
        Reply::Held { id, outcomes, is_held } => (id, outcomes, is_held),
        other => panic!("{other:?}"),
    }
}

pub(super) fn new_id(fixture: &Fixture, charges: &[ChargeOp]) -> ReservationId {
    let slots: Vec<_> = charges.iter().map(|charging| charging.slot).collect();
    fixture.node(1).reservation_id(&slots)
}

#[tokio::test(start_paused = true)]
async fn any_node_settles_multi_group_reservation() {
    let fixture = Fixture::start(3, 3);
    let charges: Vec<_> = [4, 0, 2].map(|slot| hits(slot, per_hour(100), 10)).to_vec();
    let (id, result, is_held) =
        execute_hold(&fixture, 1, hold(new_id(&fixture, &charges), charges.clone())).await;
    assert!(is_held && result.iter().all(|result| result.remaining == 90), "{result:?}");
    assert_eq!(id.groups(), 0b111);
    let execute =
        async |node: usize, command| fixture.node(node).execute(Call::new(command), None).await;
    let Reply::Described(parts) = execute(2, Command::Describe { id }).await.unwrap().response
    else {
        panic!()
    };
    assert_eq!(parts.len(), 3);
    let settle = || Command::Settle { id, hits: 4, quotas: Vec::new() };
    let Reply::Settled { settled, reservation } = execute(3, settle()).await.unwrap().response
    else {
        panic!()
    };
    assert_eq!((settled.charged, settled.uncharged), (4, 0));
    let statuses = reservation.statuses(&settled.outcomes);
    assert_eq!(statuses.iter().map(|status| status.remaining).collect::<Vec<_>>(), [96; 3]);
    let slots: Vec<_> = reservation.parts.iter().map(|part| part.key).collect();
    assert_eq!(slots, charges.iter().map(|charging| charging.key).collect::<Vec<_>>());
    let again = execute(1, settle()).await;
    assert_eq!(again, Err(CallError::Rejected(CommandError::UnknownReservation)));
    assert!(charges.iter().all(|charging| fixture.counted(charging) == 4));
}

#[tokio::test(start_paused = true)]
async fn partly_refused_reservation_holds_nothing() {
    let fixture = Fixture::start(3, 3);
    let full = hits(1, per_hour(2), 2);
    fixture.node(1).execute(each(vec![full]), None).await.unwrap();
    let (id, result, is_held) =
        execute_hold(&fixture, 2, hold(new_id(&fixture, &three_charges()), three_charges())).await;
    assert!(
        !is_held && result[1].over && !result[0].over && result[0].remaining == 100,
        "{result:?}"
    );
    settle().await;
    for group in 1..=3 {
        fixture.cluster.group(group).read(|replica| {
            assert_eq!(replica.reservations().count(), 0, "group {group}");
            assert!(three_charges().iter().all(|charging| replica.held(charging.key).total() == 0));
        });
    }
    let command = Command::Release { id };
    let released = fixture.node(1).execute(Call::new(command), None).await;
    assert_eq!(released, Err(CallError::Rejected(CommandError::UnknownReservation)));
}

#[tokio::test(start_paused = true)]
async fn retried_reservation_keeps_its_id() {
    let fixture = Fixture::start(1, 3);
    // The first attempt reaches only two groups.
    fixture.cluster.group(3).set_leader(None);
    let first = with_key(hold(new_id(&fixture, &three_charges()), three_charges()), "k");
    let deadline = fixture.clock.monotonic().plus(MS * 20);
    assert_eq!(fixture.node(1).execute(first, Some(deadline)).await, Err(CallError::TimedOut));
    fixture.cluster.group(3).set_leader(Some(1));
    let (id, _, is_held) = execute_hold(
        &fixture,
        1,
        with_key(hold(new_id(&fixture, &three_charges()), three_charges()), "k"),
    )
    .await;
    assert!(is_held);
    let command = Command::Settle { id, hits: 1, quotas: Vec::new() };
    let settled = fixture.node(1).execute(Call::new(command), None).await.unwrap().response;
    let Reply::Settled { reservation, .. } = settled else { panic!("{settled:?}") };
    assert_eq!(reservation.parts.len(), 3);
    assert_eq!(counted(&fixture), [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn partial_settlement_rolls_back_excess() {
    let fixture = Fixture::start(3, 3);
    let (id, ..) =
        execute_hold(&fixture, 1, hold(new_id(&fixture, &three_charges()), three_charges())).await;
    let command = Command::Settle { id, hits: 5, quotas: Vec::new() };
    let settled = fixture.node(2).execute(Call::new(command), None).await.unwrap().response;
    let Reply::Settled { settled, .. } = settled else { panic!("{settled:?}") };
    assert_eq!((settled.charged, settled.uncharged), (2, 3));
    assert_eq!(
        settled.outcomes.iter().map(|result| result.remaining).collect::<Vec<_>>(),
        [98, 0, 7]
    );
    settle().await;
    assert_eq!(counted(&fixture), [2, 2, 2]);
}

#[tokio::test(start_paused = true)]
async fn invalid_reservation_ids_are_unknown() {
    let fixture = Fixture::start(1, 3);
    for groups in [0, 0b1000, 0b1001] {
        let command = Command::Describe { id: ReservationId::from_halves(1, groups) };
        let result = fixture.node(1).execute(Call::new(command), None).await;
        assert_eq!(result, Err(CallError::Rejected(CommandError::UnknownReservation)));
    }
    let bound = Call::new(Command::Tick);
    assert_eq!(fixture.node(1).execute(bound, None).await, Err(CommandError::Malformed.into()));
}

#[tokio::test(start_paused = true)]
async fn rollback_fits_in_a_full_queue() {
    let queue = QueueBounds { calls_max: 4, ..GatewayOptions::default().queue };
    let fixture = Fixture::start_with(1, 3, GatewayOptions { queue, ..GatewayOptions::default() });
    let [_, scarce, _] = <[ChargeOp; 3]>::try_from(three_charges()).unwrap();
    let spent = ChargeOp { charge: Charge::Hits(2), ..scarce };
    assert!(!outcomes(fixture.node(1).execute(each(vec![spent]), None).await)[0].over);
    // The first group charges its part at once, and loses its leader before the second refuses.
    fixture.cluster.group(2).delay(MS * 500);
    let mut tasks = JoinSet::new();
    let execute = |call: Call| {
        let node = std::sync::Arc::clone(fixture.node(1));
        async move { node.execute(call, None).await }
    };
    tasks.spawn(execute(atomic(three_charges())));
    tokio::time::sleep(MS).await; // tidy: virtual time
    assert_eq!(counted(&fixture), [1, 2, 1]);
    fixture.cluster.group(1).set_leader(None);
    // Four in flight, because earlier batches are slow, and four queued.
    for _ in 0..8 {
        tasks.spawn(execute(each(vec![hits(3, per_hour(99), 1)])));
        tokio::time::sleep(MS * 10).await; // tidy: virtual time
    }
    let full = execute(each(vec![hits(3, per_hour(99), 1)])).await;
    assert_eq!(full, Err(CallError::Overloaded));
    tokio::time::sleep(MS * 500).await; // tidy: virtual time
    fixture.cluster.group(1).set_leader(Some(1));
    tasks.join_all().await;
    settle().await;
    assert_eq!(counted(&fixture), [0, 2, 0]);
}

/// Admitted requests never exceed a limit, whatever the faults.
#[tokio::test(start_paused = true)]
async fn atomic_requests_respect_limits_under_faults() {
    for seed in 0..40_usize {
        let fixture = Fixture::start(3, 3);
        let sliding =
            tollgate_core::limit::Quota { algorithm: Algorithm::SlidingWindow, ..per_hour(12) };
        let scarce = [hits(0, per_hour(10), 1), hits(1, sliding, 1), hits(2, per_hour(14), 1)];
        let faults = [Fault::LoseResponse, Fault::LoseEntry, Fault::Late, Fault::Stall];
        let mut tasks = JoinSet::new();
        for number in 0..60_usize {
            let group = 1 + u32::try_from((number * 7 + seed) % 3).unwrap();
            if (number + seed) % 5 == 0 {
                fixture.cluster.group(group).inject([faults[(number / 5 + seed) % 4]]);
            }
            if (number + seed) % 11 == 0 {
                let leader = u64::try_from(number % 3).unwrap() + 1;
                fixture.cluster.group(group).set_leader(Some(leader));
            }
            let node = std::sync::Arc::clone(fixture.node(1 + number % 3));
            let charges = scarce.to_vec();
            let deadline = fixture.clock.monotonic().plus(MS * 60);
            tasks.spawn(async move {
                let result = node.execute(atomic(charges), Some(deadline)).await;
                result.is_ok_and(|result| outcomes(Ok(result)).iter().all(|result| !result.over))
            });
            tokio::time::sleep(MS * 2).await; // tidy: virtual time
        }
        let passed = tasks.join_all().await.into_iter().filter(|passed| *passed).count() as u64;
        settle().await;
        for charging in &scarce {
            let counted = fixture.counted(charging);
            let peek = ChargeOp { charge: Charge::Hits(0), ..charging.clone() };
            assert!(passed <= counted, "seed {seed}: {passed} {counted} {peek:?}");
            assert!(counted <= charging.quota.limit, "seed {seed}: {counted} {peek:?}");
        }
        assert!(passed > 0, "seed {seed}");
    }
}
