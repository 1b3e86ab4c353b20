//! Keeps the holds of a process's running requests, and reports their ends, in batches.
//!
//! A request owns a [`Hold`], whose drop ends it, so no way in which a request ends leaks a slot.
//! Updates are repeated until the ledger has taken them, or until expiry has made them needless.
//! An end with costs never becomes needless, so its first failure moves it to the [`Backlog`].

use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tollgate_core::command::{HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::reservation::HOLD_TERM;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_proto::log::UPDATES_MAX;

use super::reporter::HoldReporter;
use super::{SettledCost, Ticket};
use crate::backlog::Backlog;
use crate::decide::Decider;

/// A fifth of the term, so that holds outlast an outage of 20 seconds.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before a failed update is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// An admission whose response was lost may still be on its way. So it is cancelled again after its
/// usual delay, and after the time for which a node waits for its cluster.
const LATE_CANCELS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(1_500)];
/// Updates that may wait, beyond which such cancellations are left to expiry. All other updates are
/// bounded by the ledger's reservations.
const PENDING_MAX: usize = 16_384;
/// Batches in flight.
const BATCHES_MAX: usize = 16;
/// The longest time for which a request waits for a round.
const ROUND_WAIT_MAX: Duration = Duration::from_millis(500);
/// Clients are hashed to this many entries. A collision only makes a request wait for one round.
const CLIENTS: usize = 4_096;
/// How long a stopping edge repeats its last updates: longer than an election.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The holds of one process.
pub struct Holder {
    /// The decider of a single node, whose ledger takes an update at once.
    local: Option<Arc<Decider>>,
    backlog: Arc<Backlog>,
    clock: Arc<dyn Clock>,
    secret: KeySecret,
    next_id: AtomicU64,
    state: Mutex<State>,
    wake: Notify,
    /// The number of rounds that have ended.
    rounds: watch::Sender<u64>,
    /// For each client, the round that sends its latest end.
    last_ends: Box<[AtomicU64]>,
    hasher: std::hash::RandomState,
    reporter: HoldReporter,
}

#[derive(Default)]
struct State {
    running: foldhash::HashSet<ReservationId>,
    pending: Vec<Pending>,
    /// The number of rounds that have begun.
    round: u64,
    stop_at: Option<Monotonic>,
}

struct Pending {
    update: HoldUpdate,
    due: Monotonic,
    /// When a newer renewal or the expiry replaces the update.
    until: Monotonic,
    is_repeated: bool,
    /// Whether it ends a request that has estimates.
    has_costs: bool,
    /// See [`Hold::is_shared`].
    is_shared: bool,
    /// The costs of a request whose end Envoy should have reported first.
    unreported: Vec<SettledCost>,
}

/// One request's slots and estimates. Dropping it ends them; without costs, they spend nothing.
pub struct Hold {
    holder: Arc<Holder>,
    id: ReservationId,
    client: Option<IpAddr>,
    stage: Stage,
    has_costs: bool,
    /// Whether another process may settle the request first, so that its holds are not lost then.
    pub(crate) is_shared: bool,
}

enum Stage {
    /// A node was asked, and may or may not have admitted the request.
    Asked,
    /// The request runs, and will end with this update.
    Running(HoldAction),
    Ended,
}

impl Holder {
    /// A holder for which [`Self::run`] must run. `is_local` says that the counters are in this
    /// process alone, and `secret` must be random.
    pub fn new(decider: &Arc<Decider>, is_local: bool, secret: KeySecret) -> Self {
        let local = is_local.then(|| Arc::clone(decider));
        let (backlog, clock) = (Arc::clone(decider.backlog()), Arc::clone(decider.clock()));
        let last_ends = (0..CLIENTS).map(|_| AtomicU64::new(0)).collect();
        let (next_id, state, wake, rounds, hasher, reporter) = Default::default();
        Self {
            local,
            backlog,
            clock,
            secret,
            next_id,
            state,
            wake,
            rounds,
            last_ends,
            hasher,
            reporter,
        }
    }

    /// Chooses the id for a call to a node, so that a lost response leaks nothing.
    pub fn expect(self: &Arc<Self>, client: Option<IpAddr>) -> Hold {
        let id = self.secret.reservation_id(self.next_id.fetch_add(1, Ordering::Relaxed));
        Hold {
            holder: Arc::clone(self),
            id: id.in_groups(0),
            client,
            stage: Stage::Asked,
            has_costs: false,
            is_shared: false,
        }
    }

    /// Takes over the holds of an admitted request. The request must await the future, if there is
    /// one: only after a first renewal does this process's death spend the estimates.
    #[inline]
    pub fn keep(
        self: &Arc<Self>,
        ticket: &Ticket,
        client: Option<IpAddr>,
    ) -> (Hold, Option<BoxFuture<'static, ()>>) {
        let has_costs = !ticket.estimates.is_empty();
        // Only durable counters outlive this process.
        if let Some(local) = self.local.as_ref().filter(|it| has_costs && it.active().has_long_term)
        {
            local.update_local_hold(&HoldUpdate {
                id: ticket.id,
                action: HoldAction::Renew(HOLD_TERM),
            });
        }
        let (id, mut state) = (ticket.id, self.state.lock());
        state.running.insert(id);
        let confirmed = (self.local.is_none() && has_costs).then(|| {
            self.push(&mut state, id, HoldAction::Renew(HOLD_TERM), Duration::ZERO);
            // Envoy's report of a client that has just left may cancel the holds first.
            state.pending.last_mut().into_iter().for_each(|first| first.is_shared = true);
            self.end_of_round(state.round + 1)
        });
        let stage = Stage::Running(HoldAction::Cancel);
        (
            Hold { holder: Arc::clone(self), id, client, stage, has_costs, is_shared: false },
            confirmed,
        )
    }

    /// Waits until the ends of this client's earlier requests were sent, if any are pending. A client
    /// that sends one request after the other must find its slot free and its last cost charged.
    #[inline]
    pub fn earlier_ends(&self, client: Option<IpAddr>) -> Option<BoxFuture<'static, ()>> {
        let needed = self.local.is_none().then(|| self.last_end(client).load(Ordering::Relaxed))?;
        let is_pending = *self.rounds.borrow() < needed;
        is_pending.then(|| self.end_of_round(needed))
    }

    fn end_of_round(&self, needed: u64) -> BoxFuture<'static, ()> {
        let mut rounds = self.rounds.subscribe();
        Box::pin(async move {
            drop(timeout(ROUND_WAIT_MAX, rounds.wait_for(|ended| *ended >= needed)).await);
        })
    }

    /// Lets [`Self::run`] return once the last updates are sent.
    pub fn stop(&self) {
        self.state.lock().stop_at = Some(self.clock.monotonic().plus(FLUSH_MAX));
        self.wake.notify_one();
    }

    /// Sends updates in rounds, until [`Self::stop`]. An update without a result has failed.
    pub async fn run(&self, send: impl AsyncFn(Vec<HoldUpdate>) -> Vec<UpdateResult>) {
        let mut renew_at = self.clock.monotonic().plus(RENEW_INTERVAL);
        loop {
            let now = self.clock.monotonic();
            if now >= renew_at {
                renew_at = now.plus(RENEW_INTERVAL);
                self.renew_all();
            }
            let (round, due) = {
                let mut state = self.state.lock();
                state.round += 1;
                (state.round, Vec::from_iter(state.pending.extract_if(.., |one| one.due <= now)))
            };
            let send_batch = async |batch: &[Pending]| {
                let results = send(batch.iter().map(|one| one.update.clone()).collect()).await;
                self.record(batch, &results);
            };
            stream::iter(due.chunks(UPDATES_MAX))
                .for_each_concurrent(BATCHES_MAX, send_batch)
                .await;
            self.rounds.send_replace(round);
            let Some(next) = self.next_due(renew_at) else { break };
            drop(timeout(next.since(self.clock.monotonic()), self.wake.notified()).await);
        }
        let rest = std::mem::take(&mut self.state.lock().pending);
        rest.into_iter().filter(|it| it.has_costs).for_each(|it| self.backlog.push(it.update));
    }

    fn renew_all(&self) {
        let mut state = self.state.lock();
        for id in state.running.clone() {
            self.push(&mut state, id, HoldAction::Renew(HOLD_TERM), Duration::ZERO);
        }
    }

    /// The time of the next round; `None` after the last.
    fn next_due(&self, renew_at: Monotonic) -> Option<Monotonic> {
        let state = self.state.lock();
        let next = state.pending.iter().map(|one| one.due).min();
        match state.stop_at {
            // The backlog has last attempts of its own.
            Some(_) if state.pending.iter().all(|it| it.has_costs && it.is_repeated) => None,
            Some(stop_at) => next.filter(|_| self.clock.monotonic() < stop_at),
            None => Some(next.unwrap_or(renew_at).min(renew_at)),
        }
    }

    fn record(&self, batch: &[Pending], results: &[UpdateResult]) {
        let (now, mut state) = (self.clock.monotonic(), self.state.lock());
        let results = results.iter().chain(std::iter::repeat(&UpdateResult::Failed));
        for (sent, result) in batch.iter().zip(results) {
            let Pending { update, until, is_repeated, .. } = sent;
            let is_lost = match (result, &update.action) {
                (UpdateResult::Failed, _) if sent.has_costs => {
                    self.backlog.push(update.clone());
                    false
                }
                (UpdateResult::Failed, _) if now < *until => {
                    let (update, due) = (update.clone(), now.plus(RETRY_INTERVAL));
                    let unreported = Vec::new();
                    let again = Pending { update, due, is_repeated: true, unreported, ..*sent };
                    state.pending.push(again);
                    false
                }
                (UpdateResult::Failed, HoldAction::Settle(_)) => true,
                (UpdateResult::Unknown, HoldAction::Settle(_)) => !is_repeated && !sent.is_shared,
                (UpdateResult::Unknown, HoldAction::Renew(_)) => {
                    !sent.is_shared && state.running.remove(&update.id)
                }
                (UpdateResult::Applied(_), _) => {
                    self.reporter.unreported(&sent.unreported);
                    false
                }
                _ => false,
            };
            if is_lost {
                self.reporter.lost();
            }
        }
    }

    fn push(&self, state: &mut State, id: ReservationId, action: HoldAction, delay: Duration) {
        let now = self.clock.monotonic();
        let until =
            now.plus(if let HoldAction::Renew(_) = action { RENEW_INTERVAL } else { HOLD_TERM });
        // Without a delay it belongs to the next round, even if that has already read the clock.
        let due = if delay.is_zero() { Monotonic::from_nanos(0) } else { now.plus(delay) };
        state.pending.push(Pending {
            update: HoldUpdate { id, action },
            due,
            until,
            is_repeated: false,
            has_costs: false,
            is_shared: false,
            unreported: Vec::new(),
        });
        self.wake.notify_one();
    }

    fn end(&self, hold: &Hold, action: HoldAction) {
        let Hold { id, client, has_costs, is_shared, .. } = *hold;
        let update = HoldUpdate { id, action };
        if self.local.as_ref().is_some_and(|decider| decider.update_local_hold(&update)) {
            return;
        }
        let mut state = self.state.lock();
        self.push(&mut state, id, update.action, Duration::ZERO);
        if let Some(end) = state.pending.last_mut() {
            (end.has_costs, end.is_shared) = (has_costs, is_shared);
        }
        self.last_end(client).store(state.round + 1, Ordering::Relaxed);
    }

    fn last_end(&self, client: Option<IpAddr>) -> &AtomicU64 {
        &self.last_ends[self.hasher.hash_one(client) as usize % CLIENTS]
    }
}

impl Hold {
    /// The admission's id.
    pub const fn id(&self) -> ReservationId {
        self.id
    }

    /// Notes that the node has responded, so that nothing is left to cancel.
    pub fn answered(mut self) {
        self.stage = Stage::Ended;
    }

    /// Sets the costs that are charged when this is dropped.
    #[inline]
    pub fn set_costs(&mut self, costs: &[SettledCost]) {
        self.holder.reporter.settled(costs);
        self.stage = Stage::Running(SettledCost::action(costs));
    }

    /// Charges these costs after `delay`, unless another process has ended the holds by then.
    pub(crate) fn settle_unless_ended(mut self, costs: Vec<SettledCost>, delay: Duration) {
        self.stage = Stage::Ended;
        let mut state = self.holder.state.lock();
        state.running.remove(&self.id);
        self.holder.push(&mut state, self.id, SettledCost::action(&costs), delay);
        if let Some(end) = state.pending.last_mut() {
            (end.has_costs, end.is_repeated, end.unreported) = (true, true, costs);
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let Self { holder, id, stage, has_costs, .. } = self;
        let mut state = holder.state.lock();
        let action = match std::mem::replace(stage, Stage::Ended) {
            Stage::Asked if state.pending.len() < PENDING_MAX => {
                for delay in LATE_CANCELS {
                    holder.push(&mut state, *id, HoldAction::Cancel, delay);
                }
                HoldAction::Cancel
            }
            // Holds that were lost need no end, but their costs do.
            Stage::Running(action) if state.running.remove(id) || *has_costs => action,
            _ => return,
        };
        drop(state);
        self.holder.end(self, action);
    }
}
