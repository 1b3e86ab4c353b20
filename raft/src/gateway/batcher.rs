//! Batches a group's queued calls and sends them to its leader.
//!
//! A lone call is sent at once. Calls that arrive while a batch is in flight share the next one,
//! sent when the first completes: a batch has a fixed cost on every node, so few large batches
//! serve more callers than many small ones. Batches overlap only if enough calls are queued or the
//! first is slow. `in_flight.rs` handles a batch once it is sent.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Notify;
use tollgate_core::time::{Clock, Monotonic};

use super::CallError;
use super::in_flight::InFlightBatch;
use super::leaderless::LeaderlessTimer;
use super::proposer::ProposalSender;
use super::queue::{CallQueue, PendingCall};
use super::stats::GatewayStats;
use super::traits::{Forward, GroupHandle};
use crate::timing::Timing;
use crate::types::NodeId;

/// Maximum in-flight batches per group on a fast network. More would only make them smaller.
const IN_FLIGHT_MAX: usize = 4;

/// Queue length that triggers a batch while another is in flight; larger batches save little more.
pub(super) const FLUSH_CALLS: usize = 128;

/// How long calls wait for the previous batch to complete, at least.
const LINGER: Duration = Duration::from_millis(10);

/// How far a sequence number may run ahead of the oldest in flight: a replica retains at least this
/// many responses per node, whatever their size.
const AHEAD_MAX: u32 = 8;

/// Calls of a batch.
const BATCH_CALLS_MAX: usize = 1_000;

/// Bytes of a batch's calls, unless a single one is larger.
const BATCH_BYTES_MAX: usize = 64 * 1_024;

/// Copies that wait to be sent. Beyond this, a missed cancellation is left to expiry.
const COPIES_MAX: usize = 4_096;

/// How often waiting copies look for a leader, because nothing signals this node's own quorum.
const LEADER_POLL: Duration = Duration::from_millis(50);

/// The state that in-flight batches share.
pub(super) struct BatchContext {
    pub(super) me: NodeId,
    pub(super) session: u64,
    pub(super) group: Arc<dyn GroupHandle>,
    pub(super) proposals: ProposalSender,
    pub(super) forward: Arc<dyn Forward>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) timing: Arc<Timing>,
    pub(super) stats: Arc<GatewayStats>,
    pub(super) leaderless: LeaderlessTimer,
    /// Signals a change of the leader, more cheaply than [`GroupHandle::leader_changed`].
    pub(super) leader_changed: Notify,
}

/// The batcher of one group.
pub(super) struct Batcher {
    context: Arc<BatchContext>,
    queue: Arc<CallQueue>,
    /// The next batch's number.
    next_seq: u64,
    /// Numbers of batches in flight.
    seqs: BTreeSet<u64>,
    /// When the last batch was sent.
    last_sent: Monotonic,
    in_flight: FuturesUnordered<BoxFuture<'static, u64>>,
    /// Copies of calls that are sent twice, with the number of the original's batch.
    copies: VecDeque<(u64, PendingCall)>,
}

impl Batcher {
    pub(super) fn new(context: BatchContext, queue: Arc<CallQueue>) -> Self {
        let (seqs, in_flight) = (BTreeSet::new(), FuturesUnordered::new());
        let (last_sent, copies) = Default::default();
        Self { context: Arc::new(context), queue, next_seq: 1, seqs, last_sent, in_flight, copies }
    }

    /// Tells the batches of each change of the leader, for as long as it is polled.
    pub(super) fn watch_leader(&self) -> impl Future<Output = ()> + use<> {
        let context = Arc::clone(&self.context);
        async move {
            loop {
                let changed = context.group.leader_changed();
                context.leader_changed.notify_waiters();
                changed.await;
            }
        }
    }

    /// Runs for as long as it is polled.
    pub(super) async fn run(mut self) {
        loop {
            self.queue_copies();
            while self.should_flush() && self.flush() {}
            let has_capacity = self.has_capacity();
            // Queued calls now wait for capacity, more calls, or the previous batch.
            let flush_at = has_capacity.then(|| self.last_sent.plus(self.linger()));
            let earliest =
                self.queue.earliest().map(|at| flush_at.map_or(at, |flush_at| at.min(flush_at)));
            let wait = earliest.map(|at| at.since(self.context.clock.monotonic()));
            let poll = (!self.copies.is_empty()).then_some(LEADER_POLL);
            let wait = wait.into_iter().chain(poll).min();
            tokio::select! {
                biased;
                Some(seq) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.seqs.remove(&seq);
                }
                // Even without capacity: a new call may expire before there is any.
                () = self.queue.filled() => {}
                () = tokio::time::sleep(wait.unwrap_or(Duration::ZERO)), if wait.is_some() => {
                    self.expire();
                }
            }
        }
    }

    /// Queues the copies that can no longer overtake a batch.
    fn queue_copies(&mut self) {
        while let Some((_, copy)) = self.copies.pop_front_if(|(seq, _)| {
            self.seqs.first().is_none_or(|oldest| *oldest > *seq)
                && self.context.group.leader().is_some()
        }) {
            let enqueued_at = self.context.clock.monotonic();
            if self.queue.push(PendingCall { enqueued_at, ..copy }).is_err() {
                self.context.stats.overloaded.inc();
            }
        }
    }

    fn has_capacity(&self) -> bool {
        let oldest = self.seqs.first().copied().unwrap_or(self.next_seq);
        (self.in_flight.len() < IN_FLIGHT_MAX || self.context.timing.round_trip() > LINGER)
            && self.next_seq - oldest < AHEAD_MAX.into()
    }

    /// Spaces the batches evenly over the time that one takes. Otherwise all that may be in flight
    /// would leave in a burst, and later calls would wait for a whole round trip.
    fn linger(&self) -> Duration {
        let round_trip = self.context.timing.round_trip();
        if round_trip <= LINGER {
            return LINGER;
        }
        let round_trips = match self.context.group.leader() {
            _ if self.context.group.leader_term().is_some() => 1,
            Some((leader, _)) if self.context.forward.is_relayed(leader) => 3,
            _ => 2,
        };
        LINGER.max(round_trip * round_trips / (AHEAD_MAX - 1))
    }

    fn should_flush(&self) -> bool {
        let is_late = || self.context.clock.monotonic() >= self.last_sent.plus(self.linger());
        let has_enough = || self.queue.len() >= FLUSH_CALLS;
        self.has_capacity() && (self.in_flight.is_empty() || has_enough() || is_late())
    }

    /// Sends a batch of queued calls; false if there are none.
    fn flush(&mut self) -> bool {
        self.expire();
        let mut calls = self.queue.take(BATCH_CALLS_MAX, BATCH_BYTES_MAX);
        if calls.is_empty() {
            return false;
        }
        // The calls of a batch share one time, so none may charge a counter after it is cleared.
        calls.sort_by_key(|pending| pending.call.may_clear);
        let seq = self.next_seq;
        self.next_seq += 1;
        self.seqs.insert(seq);
        let now = self.context.clock.monotonic();
        self.last_sent = now;
        self.record_batch(&calls, now);
        for first in calls.iter().filter(|it| it.is_sent_twice).take(COPIES_MAX - self.copies.len())
        {
            let call = first.call.clone();
            let copy = PendingCall { call, responder: None, is_sent_twice: false, ..*first };
            self.copies.push_back((seq, copy));
        }
        let batch = InFlightBatch::new(Arc::clone(&self.context), seq, calls, now);
        self.in_flight.push(Box::pin(async move {
            batch.run().await;
            seq
        }));
        true
    }

    /// Fails expired calls as not executed.
    fn expire(&self) {
        for mut pending in self.queue.expire(self.context.clock.monotonic()) {
            let has_leader = self.context.group.leader().is_some();
            let error = if has_leader { CallError::NotExecuted } else { CallError::NoLeader };
            pending.complete(Err(error));
        }
    }

    fn record_batch(&self, calls: &[PendingCall], now: Monotonic) {
        let stats = &self.context.stats;
        let waited = |pending: &PendingCall| now.since(pending.enqueued_at);
        stats.batches.inc();
        stats.batched.add(calls.len() as u64);
        stats.batch_bytes.add(calls.iter().map(|pending| pending.call.len() as u64).sum());
        stats.queue_nanos.add_duration(calls.iter().map(waited).sum());
    }
}

#[cfg(test)]
#[path = "batcher_tests.rs"]
mod tests;
