//! Tests that repeated batches and calls count once.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::fixtures::*;
use super::*;
use crate::command::{Command, Reply};

const SECOND: u64 = 1_000_000_000;

fn first_error(replies: &[CallResult]) -> Option<CommandError> {
    match replies[0].reply {
        Reply::Failed(why) => Some(why),
        _ => None,
    }
}

proptest! {
    /// Batches of three nodes, some of them sent again at any later time and in any order: against
    /// a replica that was given each of them once.
    #[test]
    fn resent_batch_gets_the_original_replies(
        steps in vec((pause(), 0..3_u64, vec(any_call(), 1..4), vec(any::<prop::sample::Index>(), 0..3)), 1..40),
        rebuilds in any::<bool>(),
    ) {
        let (mut plain, mut resent) = (bounded(), bounded());
        let (mut now, mut all) = (0, Vec::new());
        for (seq, (pause, node, calls, again)) in steps.into_iter().enumerate() {
            now += pause;
            let batch = session_batch(node, seq as u64, now, calls);
            let replies = plain.apply(&batch);
            prop_assert_eq!(&resent.apply(&batch), &replies);
            all.push((batch, replies));
            if rebuilds {
                resent = restore(&resent);
            }
            for index in again {
                let (batch, replies) = index.get(&all);
                let late = Batch { at: at(now), ..batch.clone() };
                prop_assert_eq!(&resent.apply(&late), replies);
            }
            prop_assert_eq!(dump(&plain), dump(&resent));
        }
    }
}

#[test]
fn batches_may_arrive_out_of_order() {
    let mut replica = bounded();
    for seq in [2, 1, 4, 3] {
        assert!(passed(&replica.apply(&session_batch(7, seq, 0, vec![hit(3, 10)]))[0]));
    }
    assert_eq!(replica.slot(key(3)).unwrap().bucket.clone(), {
        let mut other = bounded();
        other.apply(&batch(0, vec![hit(3, 40)]));
        other.bucket(key(3)).unwrap()
    });
}

#[test]
fn evicted_batch_is_not_reexecuted() {
    let mut replica = bounded();
    let last = REPLIES_MAX as u64 + 10;
    for seq in 0..=last {
        replica.apply(&session_batch(7, seq, 0, vec![hit(3, 1)]));
    }
    let before = replica.totals().calls;
    let oldest = last - REPLIES_MAX as u64 + 1;
    for seq in 0..oldest {
        let replies = replica.apply(&session_batch(7, seq, 0, vec![hit(3, 1), hit(3, 1)]));
        assert_eq!((first_error(&replies), replies.len()), (Some(CommandError::ReplyExpired), 2));
    }
    assert_eq!(first_error(&replica.apply(&session_batch(7, oldest, 0, vec![hit(3, 1)]))), None);
    assert_eq!(replica.totals().calls, before);
    // The next one is new.
    assert!(passed(&replica.apply(&session_batch(7, last + 1, 0, vec![hit(3, 1)]))[0]));
    assert_eq!(replica.totals().calls, before + 1);
}

#[test]
fn least_recently_used_session_is_evicted() {
    let mut replica = bounded();
    let nodes = SESSIONS_MAX as u64;
    (0..nodes).for_each(|node| drop(replica.apply(&session_batch(node, 1, 0, vec![hit(3, 1)]))));
    // Node 0 sends again, leaving node 1 the oldest.
    replica.apply(&session_batch(0, 2, 0, vec![hit(3, 1)]));
    replica.apply(&session_batch(nodes, 1, 0, vec![hit(3, 1)]));
    let sessions: Vec<_> = replica.view().sessions().map(|session| session.node).collect();
    assert_eq!(sessions.len(), SESSIONS_MAX);
    assert!(sessions.contains(&0) && !sessions.contains(&1) && sessions.contains(&nodes));
}

#[test]
fn large_replies_are_evicted_without_reexecution() {
    let mut replica = bounded();
    let peek = |seq| {
        let charges = vec![charge_op(3, crate::descriptor::Charge::Hits(0)); 1_000];
        let atomicity = crate::command::Atomicity::Independent;
        session_batch(7, seq, 0, vec![call(Command::Charge { charges, atomicity }); 10])
    };
    (0..40).for_each(|seq| drop(replica.apply(&peek(seq))));
    let cached = replica.view().sessions().next().unwrap().replies;
    assert!((4..10).contains(&cached.len()), "{}", cached.len());
    let first = cached[0].0;
    let forgotten = Some(CommandError::ReplyExpired);
    assert_eq!(first_error(&replica.apply(&peek(first - 1))), forgotten);
    assert_eq!(first_error(&replica.apply(&peek(first))), None);
}

#[test]
fn idempotency_key_deduplicates_across_nodes() {
    let mut replica = bounded();
    let call = with_key("word", 1, hit(1, 3));
    let first = replica.apply(&session_batch(1, 1, 5, vec![call.clone()]));
    assert!(passed(&first[0]));
    let second = replica.apply(&session_batch(2, 1, 9 * SECOND, vec![call.clone()]));
    assert_eq!(second[..], [CallResult { is_replay: true, ..first[0].clone() }]);
    assert_eq!((second[0].at, first[0].is_replay), (at(5), false));
    // The same batch is the same call, which was executed.
    assert_eq!(replica.apply(&session_batch(1, 1, 9 * SECOND, vec![call.clone()])), first);
    let other =
        replica.apply(&session_batch(2, 2, 9 * SECOND, vec![with_key("word", 2, hit(1, 3))]));
    assert_eq!(first_error(&other), Some(CommandError::Conflict));
    // Ten seconds later it is another request.
    let third = replica.apply(&session_batch(2, 3, 11 * SECOND, vec![call]));
    assert_eq!((third[0].at, third[0].is_replay), (at(11 * SECOND), false));
}

#[test]
fn failures_are_not_cached() {
    let mut replica = bounded();
    let release = with_key("word", 1, call(Command::Release { id: id(1) }));
    let unknown = replica.apply(&batch(0, vec![release.clone()]));
    assert_eq!(first_error(&unknown), Some(CommandError::UnknownReservation));
    replica.apply(&batch(0, vec![hold(1, 3, 1, Duration::from_secs(60))]));
    assert_eq!(first_error(&replica.apply(&batch(0, vec![release]))), None);
    let invalid = with_key("\n", 1, hit(0, 1));
    assert_eq!(
        first_error(&replica.apply(&batch(0, vec![invalid]))),
        Some(CommandError::Malformed)
    );
}

#[test]
fn full_idempotency_cache_refuses_before_executing() {
    let mut replica = bounded();
    let mut last = 0;
    let peek = |number: usize| with_key(&format!("word {number}"), 1, hit(3, 1));
    for from in (0..IDEMPOTENCY_KEYS_MAX).step_by(1_024) {
        last = from + 1_024;
        let replies = replica.apply(&batch(0, (from..last).map(peek).collect()));
        assert!(replies.iter().all(|result| matches!(result.reply, Reply::Outcomes(_))));
    }
    let calls = replica.totals().calls;
    assert_eq!(
        first_error(&replica.apply(&batch(0, vec![peek(last)]))),
        Some(CommandError::IdempotencyFull)
    );
    // Cached keys are still served.
    assert_eq!(first_error(&replica.apply(&batch(0, vec![peek(1)]))), None);
    assert_eq!(
        (replica.totals().calls, replica.totals().idempotency_keys),
        (calls, IDEMPOTENCY_KEYS_MAX)
    );
    // All have expired, freeing capacity.
    let later = replica.apply(&batch(11 * SECOND, vec![peek(last)]));
    assert_eq!((first_error(&later), replica.totals().idempotency_keys), (None, 1));
}

#[test]
fn ticks_purge_expired_keys() {
    let mut replica = bounded();
    let calls = (0..500).map(|number| with_key(&format!("word {number}"), 1, hit(3, 1)));
    replica.apply(&batch(0, calls.collect()));
    let ticks = IDEMPOTENCY_PARTS as u64 / 8;
    for tick in 0..ticks {
        replica.apply(&batch(11 * SECOND + tick, vec![call(Command::Tick)]));
    }
    assert_eq!(replica.totals().idempotency_keys, 0);
}
