//! Replicas that applied the same batches are equal, whatever was done to one of them in between.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use super::*;
use crate::command::{Command, Reply};

/// A disturbance that must not change a replica.
#[derive(Clone, Copy, Debug)]
enum Perturbation {
    Nothing,
    /// A view of it is held from now on.
    View,
    /// Continues from a view while another is held.
    FromView,
    /// Restores from a snapshot.
    Rebuild,
}

fn perturbation() -> impl Strategy<Value = Perturbation> {
    prop_oneof![
        4 => Just(Perturbation::Nothing),
        1 => Just(Perturbation::View),
        1 => Just(Perturbation::FromView),
        1 => Just(Perturbation::Rebuild),
    ]
}

proptest! {
    /// Applies the same calls at the same times, singly and batched.
    #[test]
    fn batching_does_not_affect_replies(
        moments in vec((pause(), vec(any_call(), 1..6)), 1..30),
    ) {
        let (mut batched, mut unbatched) = (bounded(), bounded());
        let mut now = 0;
        for (pause, calls) in moments {
            now += pause;
            let replies = batched.apply(&batch(now, calls.clone()));
            for (call, reply) in calls.into_iter().zip(replies.iter()) {
                let one = unbatched.apply(&batch(now, vec![call]));
                prop_assert_eq!(&one[..], std::slice::from_ref(reply));
            }
        }
        prop_assert_eq!(dump(&batched), dump(&unbatched));
    }

    /// A view is immutable, and taking or restoring one changes nothing.
    #[test]
    fn views_and_snapshots_change_nothing(
        steps in vec((pause(), perturbation(), vec(any_call(), 1..4)), 1..40),
        keys_max in prop_oneof![Just(BOUNDS.keys_max), 64..200_usize],
    ) {
        let (mut plain, mut perturbed) = (Replica::new(), Replica::new());
        let first = batch(0, vec![call(Command::SetBounds(GroupBounds { keys_max, ..BOUNDS }))]);
        plain.apply(&first);
        perturbed.apply(&first);
        let (mut now, mut views) = (0, Vec::new());
        for (seq, (pause, perturbation, calls)) in steps.into_iter().enumerate() {
            match perturbation {
                Perturbation::Nothing => {}
                Perturbation::View => views.push((perturbed.view(), dump(&perturbed))),
                Perturbation::FromView => {
                    views.push((perturbed.view(), dump(&perturbed)));
                    perturbed = Replica::from_view(perturbed.view());
                }
                Perturbation::Rebuild => perturbed = restore(&perturbed),
            }
            now += pause;
            let batch = session_batch(seq as u64 % 3, seq as u64, now, calls);
            prop_assert_eq!(plain.apply(&batch), perturbed.apply(&batch));
            prop_assert_eq!(dump(&plain), dump(&perturbed));
        }
        for (view, before) in views {
            prop_assert_eq!(dump(&view), before);
        }
    }

    /// A preview matches the charge, and changes nothing but time.
    #[test]
    fn preview_matches_the_real_charge(
        steps in vec((pause(), any_call()), 1..30),
        request in with_atomicity(),
    ) {
        let mut replica = bounded();
        let mut now = 0;
        for (pause, call) in steps {
            now += pause;
            replica.apply(&batch(now, vec![call]));
        }
        let (charges, rule) = request;
        // Only a full store answers differently.
        replica.apply(&batch(now, vec![call(Command::SetBounds(BOUNDS))]));
        let before = dump(&replica).without_calls();
        let preview = Command::Preview { charges: charges.clone(), atomicity: rule.clone() };
        let previewed = replica.apply(&batch(now, vec![call(preview)]));
        prop_assert_eq!(dump(&replica).without_calls(), before);
        let charged = replica.apply(&batch(now, vec![call(Command::Charge { charges, atomicity: rule })]));
        match (&previewed[0].reply, &charged[0].reply) {
            (Reply::Previewed { outcomes, .. }, Reply::Outcomes(actual)) => {
                prop_assert_eq!(outcomes, actual);
            }
            other => prop_assert!(false, "{other:?}"),
        }
    }

    /// Time comes from a leader's clock, and the next leader's may be behind it.
    #[test]
    fn time_never_goes_back(steps in vec((0..5_000_000_000_u64, any_call()), 1..40)) {
        let mut replica = bounded();
        let mut latest = replica.latest();
        for (stamp, call) in steps {
            replica.apply(&batch(stamp, vec![call, hit(0, 0)]));
            let now = replica.latest();
            prop_assert!(now.log >= latest.log && now.epoch >= latest.epoch);
            prop_assert!(now.log >= at(stamp).log);
            latest = now;
        }
    }
}

#[test]
fn stale_timestamp_reopens_no_window() {
    let mut replica = bounded();
    let full = replica.apply(&batch(LENGTH, vec![hit(1, 3)]));
    assert!(passed(&full[0]));
    let late = replica.apply(&batch(0, vec![hit(1, 1)]));
    assert!(!passed(&late[0]));
    assert_eq!(late[0].at, at(LENGTH));
}

#[test]
fn commands_fail_before_bounds_are_set() {
    let mut replica = Replica::new();
    let replies = replica.apply(&batch(5, vec![hit(0, 1), call(Command::Tick)]));
    let unbounded = Reply::Failed(CommandError::NotReady);
    assert!(replies.iter().all(|result| result.reply == unbounded));
    assert_eq!((replica.totals().keys, replica.latest()), (0, at(5)));
}

#[test]
fn lowered_bounds_evict_and_refuse() {
    let mut replica = bounded();
    replica.apply(&batch(0, vec![hit(3, 7)]));
    let shards = replica.view().head().shards;
    let fewer = GroupBounds { keys_max: 64, bytes_max: 1, reservations_max: 0 };
    let resize =
        Command::Resize { bounds: fewer, evicts_exhausted: false, weights: Default::default() };
    replica.apply(&batch(0, vec![call(resize)]));
    assert_eq!((replica.bounds(), replica.view().head().shards), (Some(fewer), shards));
    assert_eq!(replica.totals().keys, 0);
    // No room for another, and none for a reservation.
    let replies = replica.apply(&batch(0, vec![hit(1, 1), hold(1, 3, 1, Duration::ZERO)]));
    assert_eq!(replies[0].reply, Reply::Failed(CommandError::Full));
    assert_eq!(replies[1].reply, Reply::Failed(CommandError::ReservationsFull));
}

#[test]
fn ticks_expire_buckets_and_reservations() {
    let mut replica = bounded();
    let calls = (0..LIMITS).map(|limit| hit(limit, 1));
    replica.apply(&batch(0, calls.chain([hold(1, 3, 5, Duration::ZERO)]).collect()));
    assert_eq!((replica.totals().keys, replica.totals().reservations), (LIMITS as usize, 1));
    assert_eq!(replica.held(key(3)).total(), 5);
    let hour = 3_600_000_000_000;
    for tick in 0..30 {
        replica.apply(&batch(hour + tick, vec![call(Command::Tick)]));
    }
    let totals = replica.totals();
    assert_eq!((totals.keys, totals.stats.expired, totals.calls), (0, LIMITS, LIMITS + 32));
    assert_eq!((totals.reservations, totals.reservations_expired), (0, 1));
    assert_eq!(replica.held(key(3)).total(), 0);
}

#[test]
fn batch_reply_size_is_bounded() {
    let mut replica = bounded();
    let long = "x".repeat(1_000);
    let mut first = hit(3, 1);
    if let Command::Charge { charges, .. } = &mut first.command {
        charges[0].text = long.into();
    }
    let peeks = |count| {
        let charges = vec![charge_op(3, crate::descriptor::Charge::Hits(0)); 1_000];
        let rule = crate::command::Atomicity::Independent;
        vec![call(Command::Charge { charges, atomicity: rule }); count]
    };
    replica.apply(&batch(0, vec![first]));
    let replies = replica.apply(&batch(0, peeks(100)));
    let is_full = |result: &&CallResult| result.reply == Reply::Failed(CommandError::RepliesFull);
    let done = replies.iter().filter(|result| !is_full(result)).count();
    assert!((5..20).contains(&done), "{done}");
    assert!(replies.iter().map(weight).sum::<usize>() < 2 * REPLIES_BYTES_MAX);
    // A retry succeeds.
    assert!(replica.apply(&batch(0, peeks(1))).iter().all(|one| !is_full(&one)));
}

/// These sizes decide when a replica refuses calls and evicts counters or replies, so members of
/// different versions must agree on them. If a type has to change, account for its old size.
#[test]
#[cfg(target_pointer_width = "64")]
fn accounted_sizes_match_released_versions() {
    use crate::bucket::{Account, Bucket, SlidingWindow};

    let penalised = Bucket::new(&super::fixtures::quota(4), at(0));
    let sizes = [
        size_of::<CallResult>(),
        size_of::<Option<(Bucket, Box<str>)>>(),
        size_of::<Option<crate::lease::Grant>>(),
        penalised.heap_bytes(),
        size_of::<SlidingWindow>(),
        Bucket::Account(Box::<Account>::default()).heap_bytes(),
    ];
    assert_eq!(sizes, [80, 32, 88, 72, 48, 288]);
    let calls =
        vec![hit(0, 1), hold(1, 3, 1, Duration::ZERO), call(Command::Release { id: id(1) })];
    let weights: Vec<_> = bounded().apply(&batch(0, calls)).iter().map(weight).collect();
    // An outcome has 56 bytes, a reservation 80, and a part 120 and its texts.
    assert_eq!(weights, [80 + 56, 80 + 56, 80 + 56 + 80 + 120 + 13]);
}
