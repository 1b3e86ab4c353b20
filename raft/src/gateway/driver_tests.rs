//! Billed hits, retried decisions and reused keys across groups.

use tollgate_core::bill::{BillId, BillKind, BillTag};
use tollgate_core::command::{ChargeOp, Combiner, DecisionTag, HoldOp, Idempotency};
use tollgate_core::key::Fingerprint;
use tollgate_core::limit::{Excess, Quota, Storage, Unit};

use super::super::fixture::{
    Fixture, MS, atomic, bucket, each, hits, outcomes, per_hour, refund, settle,
};
use super::super::multi_group_tests::with_key;
use super::*;

fn billed(number: u16, limit: u64) -> ChargeOp {
    hits(number, Quota { is_metered: true, storage: Storage::Durable, ..per_hour(limit) }, 1)
}

fn attempt(charges: &[ChargeOp], is_retry: bool) -> Call {
    Call {
        decision: Some(DecisionTag { is_retry, ..DecisionTag::default() }),
        ..atomic(charges.to_vec())
    }
}

async fn is_allowed(fixture: &Fixture, node: usize, call: Call) -> bool {
    outcomes(fixture.node(node).execute(call, None).await).iter().all(|outcome| !outcome.over)
}

fn counted<const N: usize>(fixture: &Fixture, charges: &[ChargeOp; N]) -> [u64; N] {
    charges.each_ref().map(|op| fixture.counted(op))
}

#[tokio::test(start_paused = true)]
async fn denial_never_charges_billed_hits() {
    let fixture = Fixture::start(3, 3);
    let charges = [billed(0, 9), ChargeOp { shadow: true, ..billed(1, 9) }, billed(2, 1)];
    for (node, expected) in [(1, true), (2, false), (3, false)] {
        assert_eq!(is_allowed(&fixture, node, atomic(charges.to_vec())).await, expected);
        assert_eq!(counted(&fixture, &charges), [1; 3]);
        assert_eq!(fixture.node(node).stats().rolled_back.total(), 0);
        assert_eq!(fixture.cluster.group(1).read(|it| it.reservations().count()), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn billed_hits_in_one_group_take_one_entry() {
    let fixture = Fixture::start(1, 3);
    assert!(is_allowed(&fixture, 1, attempt(&[billed(0, 9), billed(3, 9)], false)).await);
    assert_eq!([1, 2, 3].map(|group| fixture.entries(group)), [1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn unmarked_repeat_gets_the_first_verdict() {
    let fixture = Fixture::start(3, 3);
    let charges = [billed(0, 1)];
    let numbered = |sequence| Call {
        decision: Some(DecisionTag { sequence, ..DecisionTag::default() }),
        ..atomic(charges.to_vec())
    };
    assert!(is_allowed(&fixture, 1, numbered(0)).await);
    assert!(!is_allowed(&fixture, 2, numbered(1)).await);
    let entries = fixture.entries(1);
    for sequence in 2..10 {
        assert!(!is_allowed(&fixture, 2, numbered(sequence)).await);
    }
    assert_eq!(fixture.entries(1), entries, "new calls get the cached denial");
    assert!(is_allowed(&fixture, 2, numbered(0)).await);
    assert_eq!(counted(&fixture, &charges), [1]);
}

#[tokio::test(start_paused = true)]
async fn commit_across_groups_counts_late_and_once() {
    let fixture = Fixture::start(3, 3);
    let charges = [billed(0, 9), billed(1, 9), hits(2, per_hour(9), 1)];
    let holds = charges.clone().map(|op| HoldOp { op, is_fixed: false, name: None });
    let hold = Command::Hold {
        id: fixture.node(1).reservation_id(&[]),
        hold_for: MS * 1_000,
        holds: holds.into(),
        combiner: Combiner::all_of(3),
        accepts_late_commit: true,
    };
    let held = fixture.node(1).execute(Call::new(hold), None).await.unwrap().response;
    let Reply::Held { id, is_held: true, .. } = held else { panic!("{held:?}") };
    tokio::time::advance(MS * 5_000).await;
    for (node, is_repeat) in [(2, false), (3, true)] {
        let commit = Call::new(Command::Settle { id, hits: 4, quotas: Vec::new() });
        let reply = fixture.node(node).execute(commit, None).await.unwrap().response;
        let Reply::Settled { settled, reservation } = reply else { panic!("{reply:?}") };
        assert_eq!((settled.charged, reservation.is_committed()), (4, is_repeat));
        assert_eq!(counted(&fixture, &charges), [4; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_resumes_on_another_node() {
    let fixture = Fixture::start(3, 3);
    let charges = [hits(0, per_hour(1), 1), billed(3, 1), billed(2, 1)];
    fixture.cluster.group(3).set_leader(None);
    let deadline = Some(fixture.clock.monotonic().plus(MS * 20));
    let first = fixture.node(1).execute(attempt(&charges, false), deadline).await;
    assert_eq!(first, Err(CallError::TimedOut));
    assert_eq!(counted(&fixture, &charges), [1, 0, 0]);
    fixture.cluster.group(3).set_leader(Some(1));
    // This denial is cached, and is due to the first attempt.
    assert!(!is_allowed(&fixture, 2, atomic(charges.to_vec())).await);
    for node in [2, 3] {
        assert!(is_allowed(&fixture, node, attempt(&charges, true)).await);
        assert_eq!(counted(&fixture, &charges), [1; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn full_store_spends_nothing_and_frees_the_key() {
    let fixture = Fixture::start(1, 3);
    let charges = [hits(0, per_hour(9), 1), billed(1, 9), billed(2, 9)];
    let mut refused = charges.to_vec();
    refused[2].quota.storage = Storage::DurableIfPresent;
    for call in [atomic(refused.clone()), attempt(&refused, false), with_key(atomic(refused), "k")]
    {
        assert_eq!(fixture.node(1).execute(call, None).await, Err(CommandError::Full.into()));
        settle().await;
        assert_eq!(counted(&fixture, &charges), [0; 3]);
    }
    assert!(is_allowed(&fixture, 1, with_key(atomic(charges.to_vec()), "k")).await);
    assert_eq!(counted(&fixture, &charges), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn reused_key_serves_one_request() {
    for (key, counts_refused) in
        [("a", false), ("b", false), ("c", false), (&*"k".repeat(128), true)]
    {
        let fixture = Fixture::start(3, 3);
        let op = |number| hits(number, Quota { counts_refused, ..per_hour(9) }, 1);
        let send = |number: u16| {
            let fingerprint = Fingerprint::from_halves(1, number.into());
            let idempotency = Some(Idempotency { key: key.into(), fingerprint });
            fixture
                .node(1 + usize::from(number) / 4)
                .execute(Call { idempotency, ..each(vec![op(number)]) }, None)
        };
        let results = join_all((0..12).map(send)).await;
        settle().await;
        assert_eq!(results.iter().filter(|it| **it == Err(CONFLICT)).count(), 11);
        for (number, result) in (0..).zip(results) {
            assert_eq!(fixture.counted(&op(number)), u64::from(result.is_ok()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn full_queue_spares_another_groups_queue() {
    let fixture = Fixture::start(3, 3);
    let queue = |number, seconds| {
        let excess = Excess::queue(Duration::from_secs(seconds));
        hits(number, Quota { excess, ..bucket(1, 6, Unit::Minute) }, 1)
    };
    let charges = [queue(0, 60), queue(1, 15)];
    for (node, expected) in [(1, true), (1, true), (2, false), (3, false)] {
        assert_eq!(is_allowed(&fixture, node, atomic(charges.to_vec())).await, expected);
    }
    settle().await;
    assert_eq!(counted(&fixture, &charges), [2, 2]);
}

#[tokio::test(start_paused = true)]
async fn outage_does_not_drain_other_groups() {
    let fixture = Fixture::start(1, 3);
    let charges = [hits(0, per_hour(99), 1), billed(1, 99)];
    fixture.cluster.group(2).set_leader(None);
    for sequence in 0..9 {
        let decision = Some(DecisionTag { sequence, ..DecisionTag::default() });
        fixture
            .node(1)
            .execute(Call { decision, ..atomic(charges.to_vec()) }, None)
            .await
            .unwrap_err();
    }
    assert_eq!(counted(&fixture, &charges), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn refund_precedes_the_hit_on_its_counter() {
    let fixture = Fixture::start(1, 3);
    let rate = hits(0, per_hour(1), 1);
    for _ in 0..2 {
        assert!(
            is_allowed(&fixture, 1, atomic(vec![refund(&rate, 1), rate.clone(), billed(1, 9)]))
                .await
        );
    }
}

#[tokio::test(start_paused = true)]
async fn void_refunds_every_group_and_clears_cached_denials() {
    let fixture = Fixture::start(3, 3);
    tokio::time::advance(MS).await;
    let charges = [billed(0, 1), ChargeOp { shadow: true, ..billed(1, 9) }, billed(2, 1)];
    let tag = BillTag::new(BillKind::Numbered, BillId::default());
    let call = Call { bill: Some(tag), ..atomic(charges.to_vec()) };
    assert!(is_allowed(&fixture, 1, call.clone()).await);
    assert!(!is_allowed(&fixture, 2, atomic(charges.to_vec())).await);
    let void = Call::new(Command::Void { ids: vec![tag.id] });
    fixture.node(3).execute(void.clone(), None).await.unwrap();
    fixture.node(1).execute(call, None).await.unwrap_err();
    assert_eq!(counted(&fixture, &charges), [0; 3]);
    assert!(is_allowed(&fixture, 2, atomic(charges.to_vec())).await);
    fixture.node(1).execute(void, None).await.unwrap();
    assert_eq!(counted(&fixture, &charges), [1; 3]);
}
