//! Proposes batches on the leader. One task per group stamps them all, so timestamps follow log
//! order.
//!
//! Batches that arrive while others are being replicated wait for those, and are then appended
//! together (group commit): they share one message to each follower, and one commit.
//!
//! The proposer knows nothing of what is in a batch, except for the one that sets its clock.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either, FutureExt, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{MissedTickBehavior, sleep};
use tollgate_core::command::Command;
use tollgate_core::time::{Clock, MajorityTime};
use tollgate_proto::log;

use super::capacity::Capacity;
use super::leader_term::LeaderTerm;
use super::stats::GatewayStats;
use super::traits::{Committed, GroupHandle, GroupId, ProposeError, ReadClocks};
use super::wire;

/// Maximum pending proposals per group: what sixteen distant nodes have in flight.
const PROPOSED_MAX: usize = 128;

/// How long batches wait for the commit of those before them.
const LINGER: Duration = Duration::from_millis(2);

/// The group whose cold start represents all counter groups.
const FIRST_GROUP: GroupId = 1;

/// How often a leader checks its leadership, corrects its clock and sweeps expired state.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// Trims in one tick: enough for a million keys.
const TRIMS_MAX: usize = 16;

/// A batch on its way into the log.
#[derive(Debug)]
pub(super) struct Proposal {
    raw: Bytes,
    responder: oneshot::Sender<Result<Committed, ProposeError>>,
}

/// Sends batches to a group's proposer.
#[derive(Clone, Debug)]
pub(super) struct ProposalSender(mpsc::Sender<Proposal>);

impl ProposalSender {
    /// Creates the sender and its receiver.
    pub(super) fn channel() -> (Self, mpsc::Receiver<Proposal>) {
        let (sender, receiver) = mpsc::channel(PROPOSED_MAX);
        (Self(sender), receiver)
    }

    /// Proposes a batch of any node, after those that were proposed before it.
    pub(super) async fn propose(&self, raw: Bytes) -> Result<Committed, ProposeError> {
        let (responder, receiver) = oneshot::channel();
        let sent = self.0.send(Proposal { raw, responder }).await;
        sent.map_err(|_| ProposeError::NotLeader(None))?;
        receiver.await.unwrap_or(Err(ProposeError::Unknown))
    }
}

/// The proposer of one group.
pub(super) struct Proposer {
    pub(super) group: Arc<dyn GroupHandle>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) clocks: ReadClocks,
    pub(super) capacity: Capacity,
    pub(super) stats: Arc<GatewayStats>,
    pub(super) queue: mpsc::Receiver<Proposal>,
}

type InFlight = FuturesUnordered<BoxFuture<'static, ()>>;

impl Proposer {
    /// Runs until nobody can propose any more.
    pub(super) async fn run(mut self) {
        let (mut leadership, mut former) = (None, None);
        let mut in_flight = InFlight::new();
        let mut ticker = tokio::time::interval(TICK_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticker.reset();
        // `FuturesUnordered` polls this future only when it is woken, not for every batch.
        let mut changed = FuturesUnordered::from_iter([self.group.leader_changed()]);
        let (mut waiting, mut is_due) = (Vec::<Proposal>::new(), false);
        let (mut check_bytes, mut unchecked_bytes) = (self.capacity.check_bytes(), 0);
        let mut linger = pin!(sleep(LINGER));
        loop {
            self.sync_term(&mut leadership, &mut former, &in_flight);
            if std::mem::take(&mut is_due) || in_flight.is_empty() {
                for proposal in waiting.drain(..) {
                    unchecked_bytes += proposal.raw.len();
                    if unchecked_bytes >= check_bytes {
                        (check_bytes, unchecked_bytes) = (self.capacity.check_bytes(), 0);
                        self.resize(leadership.as_mut(), 0, &in_flight);
                    }
                    self.handle(proposal, leadership.as_mut(), &in_flight);
                }
            }
            let room = PROPOSED_MAX.saturating_sub(in_flight.len() + waiting.len());
            tokio::select! {
                biased;
                Some(()) = in_flight.next(), if !in_flight.is_empty() => {}
                count = self.queue.recv_many(&mut waiting, room), if room > 0 => {
                    if count == 0 {
                        return;
                    }
                    if count == waiting.len() && !in_flight.is_empty() {
                        linger.set(sleep(LINGER));
                    }
                }
                () = &mut linger, if !waiting.is_empty() => is_due = true,
                _ = changed.next() => changed.push(self.group.leader_changed()),
                // Tick even when not leading: nothing else signals that a new leader has a quorum,
                // and an idle group must be initialized too.
                _ = ticker.tick() => {
                    if let Some(leadership) = &mut leadership {
                        check_bytes = self.capacity.check_bytes();
                        self.on_tick(leadership, &in_flight);
                    }
                }
            }
        }
    }

    /// Starts or ends the leader term to match the group's state. A leader that regains its quorum
    /// continues its `former` term, whose last timestamps may not be in the log yet.
    fn sync_term(
        &self,
        leadership: &mut Option<LeaderTerm>,
        former: &mut Option<LeaderTerm>,
        in_flight: &InFlight,
    ) {
        let term = self.group.leader_term();
        if leadership.as_ref().map(|leadership| leadership.term) == term {
            return;
        }
        let last = self.group.last_stamp();
        *former = leadership.take().or(former.take());
        let start = |term| {
            let same = former.take().filter(|former| former.term == term);
            same.or_else(|| LeaderTerm::start(term, last, (self.clocks)(), &*self.clock))
        };
        *leadership = term.and_then(start);
        if leadership.is_some() && last.is_none() && self.group.id() == FIRST_GROUP {
            self.stats.cold_starts.inc();
        }
        if let Some(leadership) = leadership
            && self.group.summary().bounds.is_none()
        {
            self.propose_internal(
                leadership,
                Command::SetBounds(self.capacity.part().first()),
                in_flight,
            );
        }
    }

    fn handle(
        &self,
        proposal: Proposal,
        leadership: Option<&mut LeaderTerm>,
        in_flight: &InFlight,
    ) {
        let Proposal { raw, mut responder } = proposal;
        let Some(leadership) = leadership else {
            let leader = self.group.leader().map(|(leader, _)| leader);
            // The caller may be gone.
            drop(responder.send(Err(ProposeError::NotLeader(leader))));
            return;
        };
        if raw == *wire::SET_CLOCK {
            let Some(wall) = (self.clocks)().and_then(MajorityTime::agreed) else {
                drop(responder.send(Err(ProposeError::NotLeader(None))));
                return;
            };
            leadership.set_clock(wall, &*self.clock);
        }
        let proposed = self.propose(leadership, &raw);
        let respond = async move {
            // If the caller is gone, free its slot; the entry stays in the log.
            let result = match select(proposed, pin!(responder.closed())).await {
                Either::Left((result, _)) => result,
                Either::Right(_) => return,
            };
            drop(responder.send(result));
        };
        start_in_order(Box::pin(respond), in_flight);
    }

    /// Once a second, corrects the clock towards the majority's, sweeps expired state, and resizes
    /// the group.
    fn on_tick(&self, leadership: &mut LeaderTerm, in_flight: &InFlight) {
        if let Some(majority) = (self.clocks)() {
            leadership.discipline(majority, &*self.clock);
        }
        let summary = self.group.summary();
        if summary.bounds.is_none() {
            self.propose_internal(
                leadership,
                Command::SetBounds(self.capacity.part().first()),
                in_flight,
            );
        } else if summary.has_expirable || summary.needs_stamp {
            self.propose_internal(leadership, Command::Tick, in_flight);
        }
        self.resize(Some(leadership), summary.usage.trims_due.min(TRIMS_MAX), in_flight);
    }

    /// Proposes the group's bounds `trims` times, and at least once if they are out of date.
    fn resize(&self, leadership: Option<&mut LeaderTerm>, trims: usize, in_flight: &InFlight) {
        let Some(leadership) = leadership else { return };
        let Some(resize) = self.capacity.resize(self.group.id(), trims > 0) else { return };
        for command in std::iter::repeat_n(resize, trims.max(1)) {
            self.propose_internal(leadership, command, in_flight);
        }
    }

    /// Proposes the leader's own command, without awaiting the result.
    fn propose_internal(
        &self,
        leadership: &mut LeaderTerm,
        command: Command,
        in_flight: &InFlight,
    ) {
        if in_flight.len() >= PROPOSED_MAX {
            return;
        }
        let proposed = self.propose(leadership, &wire::internal_batch(command));
        start_in_order(Box::pin(proposed.map(drop)), in_flight);
    }

    fn propose(
        &self,
        leadership: &mut LeaderTerm,
        raw: &Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        self.stats.proposed.inc();
        self.group
            .propose(leadership.term, log::with_timestamp(raw, leadership.stamp(&*self.clock)))
    }
}

/// Polls once, so that entries are appended in the order of their stamps.
fn start_in_order(mut future: Pin<Box<dyn Future<Output = ()> + Send>>, in_flight: &InFlight) {
    if (&mut future).now_or_never().is_none() {
        in_flight.push(future);
    }
}
