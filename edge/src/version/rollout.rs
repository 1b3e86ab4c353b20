//! A rollout as this process's edge serves it: what the cluster wants of it, and how both versions do here.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{Response, StatusCode};
use parking_lot::Mutex;
use tollgate_core::time::Monotonic;
use tollgate_core::traffic::{Brake, IntervalStats, Outcome, Weight};

use crate::upstream::{Failed, outcome};

/// Bits of an order that are not its epoch: the weight, and whether the first ones are let in.
const EPOCH_SHIFT: u32 = 16;
const FIRST: u64 = 1 << 15;

/// A client that leaves without an answer after this time has waited for it: its time counts. Before that, it may have
/// wanted something else.
const WAITED: Duration = Duration::from_secs(1);

/// What an edge is to do, by the cluster's record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// Only a newer one takes the place of another.
    pub epoch: u64,
    /// What the new version gets.
    pub weight: Weight,
    /// Whether it gets the requests of the first ones, whatever the weight.
    pub admits_first: bool,
}

impl Order {
    /// One word, which requests read without a lock.
    fn pack(self) -> u64 {
        let first = if self.admits_first { FIRST } else { 0 };
        self.epoch << EPOCH_SHIFT | first | u64::from(self.weight.basis_points())
    }

    fn unpack(word: u64) -> Self {
        let weight = word & (FIRST - 1);
        Self {
            epoch: word >> EPOCH_SHIFT,
            weight: Weight::from_basis_points(weight).unwrap_or_default(),
            admits_first: word & FIRST > 0,
        }
    }
}

/// A rollout. Clones are the same, and so is one of the next configuration that [resumes](Self::resume) it.
#[derive(Clone, Debug)]
pub struct EdgeRollout {
    /// Its name.
    pub name: Arc<str>,
    /// The service that answered before.
    pub from: Arc<str>,
    /// That of the new version.
    pub to: Arc<str>,
    live: Arc<OnceLock<Arc<Live>>>,
}

#[derive(Default)]
struct Live {
    order: AtomicU64,
    /// The epoch in which this edge took the new version away.
    braked: AtomicU64,
    /// Of this epoch.
    stats: Mutex<IntervalStats>,
    brake: Mutex<Brake>,
}

impl fmt::Debug for Live {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Order::unpack(self.order.load(Relaxed)).fmt(f)
    }
}

impl EdgeRollout {
    /// One of which nothing is known: all requests go to the stable version.
    pub fn new(name: &str, from: &str, to: &str) -> Self {
        Self { name: name.into(), from: from.into(), to: to.into(), live: Arc::default() }
    }

    /// Goes on with what is known of `before`, if that was about the same services.
    pub fn resume(&self, before: &Self) {
        if self.from == before.from && self.to == before.to {
            self.live.get_or_init(|| Arc::clone(before.live()));
        }
    }

    fn live(&self) -> &Arc<Live> {
        self.live.get_or_init(Arc::default)
    }

    /// What it does now.
    pub fn order(&self) -> Order {
        let live = self.live();
        let order = Order::unpack(live.order.load(Relaxed));
        match live.braked.load(Relaxed) == order.epoch {
            true if order.epoch > 0 => Order { weight: Weight::NONE, admits_first: false, ..order },
            _ => order,
        }
    }

    /// Does what the cluster wants, if that is newer than what it knows.
    pub fn follow(&self, order: Order) {
        let live = self.live();
        let mut stats = live.stats.lock();
        if order.epoch > Order::unpack(live.order.load(Relaxed)).epoch {
            live.order.store(order.pack(), Relaxed);
            *stats = IntervalStats::default();
        }
    }

    /// Sends all requests to the stable version: the cluster knows nothing of this rollout. If that was a mistake, the
    /// same order may come again.
    pub fn forget(&self) {
        let live = self.live();
        let _stats = live.stats.lock();
        let Order { epoch, weight, admits_first } = Order::unpack(live.order.load(Relaxed));
        if weight > Weight::NONE || admits_first {
            let order = Order { epoch: epoch.saturating_sub(1), ..Order::default() };
            live.order.store(order.pack(), Relaxed);
        }
    }

    /// What both versions did here, and since which epoch.
    pub fn stats(&self) -> (u64, IntervalStats) {
        let live = self.live();
        let stats = live.stats.lock();
        (Order::unpack(live.order.load(Relaxed)).epoch, stats.clone())
    }

    /// Takes the new version away here if it is broken; true until the cluster says something newer. Meant to be
    /// called once a second.
    pub fn is_braked(&self, now: Monotonic) -> bool {
        let (live, (epoch, stats)) = (self.live(), self.stats());
        let is_served = self.order().weight > Weight::NONE || self.order().admits_first;
        if is_served && live.brake.lock().look(now, &stats) {
            live.braked.store(epoch, Relaxed);
            tracing::warn!(
                event = "rollout_brake",
                rollout = &*self.name,
                requests_of_step = stats.canary.requests,
                errors_of_step = stats.canary.errors,
                "half of the new version's latest responses are errors: this edge sends it nothing more"
            );
        }
        epoch > 0 && live.braked.load(Relaxed) == epoch
    }

    /// Counts a request that was served, and whether it failed.
    fn count(&self, served: &Served, is_error: bool, took: Duration) {
        let mut stats = self.live().stats.lock();
        let version = if served.is_canary { &mut stats.canary } else { &mut stats.stable };
        version.requests = version.requests.saturating_add(1);
        version.errors = version.errors.saturating_add(u64::from(is_error));
        version.refusals = version.refusals.saturating_add(u64::from(served.is_refused));
        version.latency.record(took);
    }
}

/// A client that waits for less has asked for the impossible: that says nothing of a version.
const DEADLINE_MIN: Duration = Duration::from_millis(100);

/// A request that a version of a rollout got.
#[derive(Clone, Debug)]
pub(crate) struct Served {
    pub(crate) rollout: EdgeRollout,
    pub(crate) is_canary: bool,
    /// Nothing until that is known, and if the client or this edge was at fault.
    pub(crate) is_error: Option<bool>,
    /// Whether the version answered with a 4xx.
    pub(crate) is_refused: bool,
    /// What its client would have got if no fallback had answered.
    pub(crate) status: Option<StatusCode>,
}

impl Served {
    pub(super) fn new(rollout: &EdgeRollout, is_canary: bool) -> Self {
        let rollout = rollout.clone();
        Self { rollout, is_canary, is_error: None, is_refused: false, status: None }
    }

    /// Notes what its version is to blame for.
    pub(crate) fn judge<T>(
        &mut self,
        answered: &Result<Response<T>, Failed>,
        deadline: Option<Duration>,
    ) {
        self.is_refused =
            answered.as_ref().is_ok_and(|response| response.status().is_client_error());
        self.is_error = match answered {
            Ok(response) => {
                Some(outcome(response.status(), response.headers()) != Outcome::Answered)
            }
            // Whoever compares versions sees both with the same clients, and their deadlines; but one client that
            // waits for nothing is not to end a rollout.
            Err(Failed::Deadline) => {
                deadline.is_some_and(|most| most >= DEADLINE_MIN).then_some(true)
            }
            Err(failed) => failed.is_of_upstream().then_some(true),
        };
    }

    /// Counts it once it is over. `answered` is the time until its answer began, `took` until it ended.
    pub(crate) fn count(&self, answered: Option<Duration>, took: Duration) {
        match (self.is_error, answered) {
            (Some(is_error), Some(answered)) => self.rollout.count(self, is_error, answered),
            (None, None) if took >= WAITED => self.rollout.count(self, false, took),
            _ => {}
        }
    }
}
