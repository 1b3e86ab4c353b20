//! The queue of calls waiting for a group's next batch.
//!
//! It is bounded in calls and bytes, and a full queue fails calls at once: an endless wait is worse
//! than an error. The gateway's internal calls, such as rollbacks, get reserved capacity because
//! nobody would retry them. Every core pushes; one batcher pops.
//!
//! Connections are served round-robin, and none may queue more than the remaining capacity, so a
//! heavy sender cannot delay or starve a light one.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tollgate_core::replica;
use tollgate_core::time::Monotonic;
use tollgate_runtime::fair_queue::FairQueue;
use tollgate_runtime::time_slice::Owner;
use tollgate_runtime::wake_batch::notify_after_turn;

use super::CallError;
use super::batcher::FLUSH_CALLS;
use super::wire::EncodedCall;

/// The result delivered to a caller.
pub(super) type CallResult = Result<CallReply, CallError>;

/// The answer to one call.
#[derive(Clone, Debug)]
pub(super) struct CallReply {
    pub(super) executed: replica::CallResult,
    /// The log index of its batch.
    pub(super) index: u64,
    /// The call may have been executed by an earlier entry than the one at `index`.
    pub(super) may_be_duplicate: bool,
}

/// A call that waits.
#[derive(Debug)]
pub(super) struct PendingCall {
    pub(super) call: EncodedCall,
    /// `None` for the gateway's internal calls, which nobody awaits.
    pub(super) responder: Option<oneshot::Sender<CallResult>>,
    pub(super) enqueued_at: Monotonic,
    pub(super) deadline: Monotonic,
    /// The call undoes an earlier one. Its batch may overtake one that is resent, or fail for lack
    /// of a leader, so a copy follows once those batches have ended and there is a leader.
    pub(super) is_sent_twice: bool,
}

impl PendingCall {
    /// Delivers the result to the caller.
    pub(super) fn complete(&mut self, result: CallResult) {
        if let Some(responder) = self.responder.take() {
            // The caller may be gone.
            drop(responder.send(result));
        }
    }
}

/// Queue capacity per group; doubled for internal calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueBounds {
    /// Calls.
    pub calls_max: usize,
    /// Bytes of encoded calls.
    pub bytes_max: usize,
}

/// Each caller's call causes at most one internal call to the same group, so double capacity
/// suffices.
const INTERNAL_FACTOR: usize = 2;

/// The calls that wait for one group.
#[derive(Debug)]
pub(super) struct CallQueue {
    state: Mutex<State>,
    bounds: QueueBounds,
    filled: Arc<Notify>,
}

#[derive(Debug, Default)]
struct State {
    /// Weighted by encoded size.
    pending: FairQueue<PendingCall>,
    /// No deadline is before this one.
    earliest: Option<Monotonic>,
}

/// There is no room for another call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QueueFull;

impl CallQueue {
    pub(super) fn new(bounds: QueueBounds) -> Self {
        Self { state: Mutex::default(), bounds, filled: Arc::default() }
    }

    /// Adds a call behind those of its connection.
    pub(super) fn push(&self, pending: PendingCall) -> Result<(), QueueFull> {
        let QueueBounds { calls_max, bytes_max } = self.bounds;
        let is_internal = pending.responder.is_none();
        let factor = if is_internal { INTERNAL_FACTOR } else { 1 };
        let owner = if is_internal { Owner::default() } else { Owner::current() };
        let mut state = self.state.lock();
        let bytes = pending.call.len();
        let calls_left = calls_max.saturating_mul(factor).saturating_sub(state.pending.len());
        let bytes_left = bytes_max.saturating_mul(factor).saturating_sub(state.pending.weight());
        if calls_left == 0 || bytes > bytes_left {
            return Err(QueueFull);
        }
        let usage = state.pending.backlog(owner);
        let is_greedy = usage.count >= calls_left || usage.weight > bytes_left;
        if is_greedy && owner != Owner::default() {
            return Err(QueueFull);
        }
        // Of one that nobody waits for yet, too.
        let is_earliest = state.earliest.is_none_or(|earliest| pending.deadline < earliest);
        if is_earliest {
            state.earliest = Some(pending.deadline);
        }
        state.pending.push(owner, bytes, pending);
        let should_flush = state.pending.len() == FLUSH_CALLS;
        drop(state);
        // Other pushes do not change the batcher's schedule.
        if should_flush {
            self.filled.notify_one();
        } else if is_earliest {
            // At once, the batcher would send this call alone, and make the rest of the turn wait.
            notify_after_turn(&self.filled);
        }
        Ok(())
    }

    /// Waits until a call with a new earliest deadline arrives, or [`FLUSH_CALLS`] are queued. May
    /// wake spuriously.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Takes the first calls, as many as fit in a batch of so many calls and bytes; at least one.
    pub(super) fn take(&self, calls_max: usize, bytes_max: usize) -> Vec<PendingCall> {
        let mut state = self.state.lock();
        let mut bytes = 0;
        let fits = |(_, pending): &(_, &PendingCall)| {
            bytes += pending.call.len();
            bytes <= bytes_max
        };
        let count = state.pending.iter().take(calls_max).take_while(fits).count().max(1);
        let taken: Vec<_> = (0..count).map_while(|_| state.pending.pop()).collect();
        if state.pending.is_empty() {
            state.earliest = None;
        }
        taken
    }

    /// Takes out the calls whose deadline is over.
    pub(super) fn expire(&self, now: Monotonic) -> Vec<PendingCall> {
        let mut state = self.state.lock();
        if state.earliest.is_none_or(|earliest| earliest > now) {
            return Vec::new();
        }
        let (mut expired, mut earliest) = (Vec::new(), None::<Monotonic>);
        for (position, PendingCall { deadline, .. }) in state.pending.iter() {
            if *deadline <= now {
                expired.push(position);
            } else {
                earliest = Some(earliest.map_or(*deadline, |earliest| earliest.min(*deadline)));
            }
        }
        state.earliest = earliest;
        expired.into_iter().filter_map(|position| state.pending.remove(position)).collect()
    }

    /// No deadline is before this one; `None` if nothing waits.
    pub(super) fn earliest(&self) -> Option<Monotonic> {
        self.state.lock().earliest
    }

    /// Calls that wait now.
    pub(super) fn len(&self) -> usize {
        self.state.lock().pending.len()
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::command::{Call, Command};

    use super::*;

    /// Pushes calls until the queue refuses; returns their number.
    fn fill(queue: &CallQueue, is_internal: bool) -> usize {
        let call = || EncodedCall::new(&Call::new(Command::Tick));
        let push = || {
            let responder = (!is_internal).then(|| oneshot::channel().0);
            let (enqueued_at, deadline) = (Monotonic::default(), Monotonic::default());
            let (call, is_sent_twice) = (call(), false);
            queue.push(PendingCall { call, responder, enqueued_at, deadline, is_sent_twice }).ok()
        };
        std::iter::from_fn(push).count()
    }

    #[test]
    fn one_connection_cannot_starve_others() {
        let queue = CallQueue::new(QueueBounds { calls_max: 100, bytes_max: usize::MAX });
        let (first, second) = (Owner::unique(), Owner::unique());
        let fits = [first, second].map(|owner| {
            owner.set_current();
            fill(&queue, false)
        });
        Owner::default().set_current();
        assert_eq!(fits, [50, 25]);
        assert_eq!(queue.take(2, usize::MAX).len(), 2);
        let left = [first, second].map(|owner| queue.state.lock().pending.backlog(owner).count);
        assert_eq!(left, [49, 24], "each has one call in a round");
    }

    #[test]
    fn internal_calls_get_reserved_capacity() {
        let bytes = EncodedCall::new(&Call::new(Command::Tick)).len();
        for (calls_max, bytes_max) in [(5, 1_000), (1_000, 5 * bytes)] {
            let queue = CallQueue::new(QueueBounds { calls_max, bytes_max });
            assert_eq!(
                [false, true, false].map(|is_internal| fill(&queue, is_internal)),
                [5, 5, 0]
            );
        }
    }
}
