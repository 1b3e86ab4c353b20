//! HOT PATH: decides one rate-limit request.
//!
//! [`Decider::check`] plans against the active limits, charges the ledger and combines the
//! outcomes. On a local ledger it reads the clock once, is ready on the first poll, and holds one
//! shard lock at a time (those of all its buckets in an atomic domain). On a replicated ledger it
//! makes one call and awaits it, unless its leases cover the request. An agent calls a node instead.

pub(crate) mod audit_counter;
mod call_options;
mod fallback;
mod forward;
mod leases;
mod observe;
mod open_reservations;
mod origins;
mod permissions;
mod preview;
mod refund;
mod reserve;
mod settle;
mod statistics;
mod submit;

use std::sync::Arc;

use arc_swap::Guard;
use parking_lot::Mutex;
use tollgate_config::OriginBounds;
use tollgate_core::bucket::Outcome;
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::Request;
use tollgate_core::key::KeySecret;
use tollgate_core::plan::Plan;
use tollgate_core::reservation::Reservations;
use tollgate_core::store::Bounds;
use tollgate_core::time::{Clock, LogClock, Now};
use tollgate_runtime::boxed::pin_in_place;
use tollgate_telemetry::activity::Activity;
use tollgate_telemetry::metrics;
use tollgate_telemetry::statistics::{Statistics, Totals};
use tollgate_telemetry::trace::Tracer;

use self::fallback::Fallback;
use self::leases::LeaseHolder;
use self::origins::OriginLimiter;
pub use crate::ledger::DecideError;
use crate::ledger::{Ledger, LocalLedger, NodeClient, ReplicatedStore};
pub use crate::origin::Origin;
use crate::snapshot::{ActiveConfig, ConfigStore};
pub use call_options::CallOptions;
pub(crate) use leases::LeaseRequest;
pub use leases::is_silent;
pub(crate) use observe::Observation;
pub use observe::{CallSource, Tightest};
pub use permissions::Credential;
pub use preview::PreviewResult;
pub use refund::{RefundResult, ResetCounter};
pub use reserve::{ReserveError, ReserveResult};
pub use settle::{SettleError, Settlement};

/// Default limit on open reservations.
pub const RESERVATIONS_MAX: usize = 100_000;

/// A decision and the plan behind it.
#[derive(Clone, Debug)]
pub struct CheckResult<'a> {
    /// The limits that matched.
    pub plan: Plan<'a>,
    /// What was decided.
    pub decision: Decision<'a>,
    /// The outcome of each of the plan's operations.
    pub outcomes: Vec<Outcome>,
    /// The time of the decision.
    pub now: Now,
}

/// The outcomes of the charges and the resulting decision.
struct ChargeResult<'a> {
    outcomes: Vec<Outcome>,
    decision: Decision<'a>,
    now: Now,
    /// Replayed from an earlier call with the same idempotency key, which was counted.
    is_replay: bool,
}

/// Answers requests from the active limits and one ledger.
pub struct Decider {
    config: Arc<ConfigStore>,
    ledger: Ledger,
    clock: Arc<dyn Clock>,
    time: LogClock,
    secret: KeySecret,
    statistics: Arc<Statistics>,
    activity: Activity,
    tracer: Arc<Tracer>,
    /// A local ledger's reservations, each with the stats of its parts. Lock it before any shard,
    /// never after.
    reservations: Mutex<reserve::ReservationTable>,
    /// What callers without credentials have reserved here.
    origins: OriginLimiter,
    /// Decides while a replicated ledger is unavailable.
    fallback: Fallback,
    /// This process's leases, if its counters are elsewhere.
    holder: Option<Arc<LeaseHolder>>,
    /// In an agent: the nodes that have the counters. Its own ledger stays empty.
    nodes: Option<NodeClient>,
}

impl Decider {
    /// A decider with an empty local ledger, whose keys are hashed with `secret`; `active` must
    /// have been made with the same.
    pub fn new(
        active: ActiveConfig,
        secret: KeySecret,
        bounds: Bounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let zero = Bounds { keys_max: 0, bytes_max: 0 };
        let local = |now| Ledger::Local(LocalLedger::new(bounds, now));
        Self::with_ledger(local, active, secret, zero, clock)
    }

    /// A decider on a replicated ledger. The given bounds apply to the local counters used while
    /// that ledger is unavailable.
    pub fn replicated(
        active: ActiveConfig,
        secret: KeySecret,
        ledger: Arc<dyn ReplicatedStore>,
        fallback: Bounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        metrics::init_unavailable_answers();
        Self::with_ledger(|_| Ledger::Replicated(ledger), active, secret, fallback, clock)
    }

    /// An agent's decider. The given bounds apply to the local counters used while it reaches no
    /// node.
    pub fn agent(
        active: ActiveConfig,
        secret: KeySecret,
        nodes: NodeClient,
        fallback: Bounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        metrics::init_unavailable_answers();
        let empty =
            |now| Ledger::Local(LocalLedger::new(Bounds { keys_max: 0, bytes_max: 0 }, now));
        Self { nodes: Some(nodes), ..Self::with_ledger(empty, active, secret, fallback, clock) }
    }

    /// Lets it hold leases under this name, if its counters are elsewhere. `id` must be random, and
    /// [`Self::renew_leases`] must run.
    pub fn with_leases(self, id: u64, name: &str) -> Self {
        if !self.may_wait() {
            return self;
        }
        let holder = Arc::new(LeaseHolder::new(id, name, self.secret, &*self.clock));
        let (leases, clock) = (Arc::clone(&holder), Arc::clone(&self.clock));
        // Slices of changed limits would strand until they are idle.
        self.config.on_replace(move || leases.release_all(&*clock));
        Self { holder: Some(holder), ..self }
    }

    fn with_ledger(
        ledger: impl FnOnce(Now) -> Ledger,
        active: ActiveConfig,
        secret: KeySecret,
        fallback: Bounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let monotonic = clock.monotonic();
        let time = LogClock::new(monotonic, clock.wall());
        Self {
            config: Arc::new(ConfigStore::new(active, secret, Arc::clone(&clock))),
            ledger: ledger(time.now(monotonic)),
            time,
            clock,
            secret,
            statistics: Arc::default(),
            activity: Activity::default(),
            tracer: Arc::default(),
            reservations: Mutex::new(Reservations::new(RESERVATIONS_MAX)),
            origins: OriginLimiter::new(RESERVATIONS_MAX, OriginBounds::default()),
            fallback: Fallback::new(fallback),
            holder: None,
            nodes: None,
        }
    }

    /// Sets the maximum open reservations; zero disables them. Call it before any exist. A
    /// replicated ledger has its own bound.
    pub fn with_reservations_max(self, max: usize) -> Self {
        Self { reservations: Mutex::new(Reservations::new(max)), ..self }
    }

    /// Sets the per-address bounds for anonymous callers, out of `reservations_max` in total. Call
    /// it before any reservation exists.
    pub fn with_origin_bounds(self, reservations_max: usize, bounds: OriginBounds) -> Self {
        Self { origins: OriginLimiter::new(reservations_max, bounds), ..self }
    }

    /// The active configuration. Take it once per request and pass it to [`Self::check`].
    pub fn active(&self) -> Guard<Arc<ActiveConfig>> {
        match self.may_wait() {
            false => self.config.load(),
            // Held across an await while other calls run, and a thread has only a few borrow slots.
            true => Guard::from_inner(self.config.snapshot()),
        }
    }

    /// Whether a decision may have to wait for another process.
    #[inline]
    pub fn may_wait(&self) -> bool {
        self.ledger.is_replicated() || self.nodes.is_some()
    }

    /// The nodes of an agent.
    #[inline]
    pub const fn nodes(&self) -> Option<&NodeClient> {
        self.nodes.as_ref()
    }

    /// The active configuration, to hold for a whole request.
    pub fn snapshot(&self) -> Arc<ActiveConfig> {
        self.config.snapshot()
    }

    /// The store of the active configuration.
    pub fn config(&self) -> &Arc<ConfigStore> {
        &self.config
    }

    /// Decides by `active` from the next request on; made with [`Self::secret`].
    pub fn replace(&self, active: ActiveConfig) {
        self.config.replace(active);
    }

    /// The secret that keys are hashed with.
    pub fn secret(&self) -> &KeySecret {
        &self.secret
    }

    /// The ledger, for operators.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Statistics of all decisions and calls.
    pub fn statistics(&self) -> &Arc<Statistics> {
        &self.statistics
    }

    /// The clock that decisions are taken by.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// The time of a decision taken now, as far as this node knows it.
    pub fn now(&self) -> Now {
        match &self.ledger {
            Ledger::Local(_) => self.local_now(),
            Ledger::Replicated(ledger) => ledger.now(),
        }
    }

    /// The time for decisions that this node makes locally.
    fn local_now(&self) -> Now {
        self.time.now(self.clock.monotonic())
    }

    /// Decides `request` and charges for it. Ready immediately on a local ledger.
    ///
    /// # Errors
    /// [`DecideError`] if a bucket could not be charged. In a non-atomic domain, buckets that were
    /// charged before it stay charged: a limit may be reached early, never exceeded. An unavailable
    /// replicated ledger is an error only if a matched limit says so:
    /// [`OnUnavailable`](tollgate_core::limit::OnUnavailable).
    pub async fn check<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        options: CallOptions,
    ) -> Result<CheckResult<'a>, DecideError> {
        let observation = options.source.as_ref().map(|source| self.begin(source));
        let mut plan = Plan::new(&active.limits, request);
        plan.ignores_quota_mode = options.is_route;
        let charged = match (&self.ledger, &self.nodes) {
            _ if !active.can_decide(request.domain) => Err(DecideError::NotLoaded),
            (_, None) if request.has_refund_or_override() => {
                Box::pin(self.charge_guarded(request, &plan, active, options)).await
            }
            (Ledger::Local(ledger), None) => charge(ledger, &plan, active, self.local_now()),
            _ if let Some(leased) = self.charge_leases(request, &mut plan, active, &options) => {
                Ok(leased)
            }
            // Boxed, so that a single node's future stays small.
            (Ledger::Replicated(ledger), _) => {
                pin_in_place(|| self.charge_replicated(ledger, &plan, active, options)).await
            }
            (_, Some(nodes)) => {
                Box::pin(self.charge_at_node(nodes, request, &plan, active, options)).await
            }
        };
        let charged = match charged {
            Ok(charged) => charged,
            Err(error) => {
                self.observe_error(observation, request, &plan, error.reason(), error.grpc_code());
                return Err(error);
            }
        };
        if !charged.is_replay {
            self.count_unknown_domain(&plan, request);
            statistics::count(self, &plan, &charged, active);
            self.observe_charged(observation, request, &plan, &charged);
        }
        let ChargeResult { outcomes, decision, now, .. } = charged;
        Ok(CheckResult { plan, decision, outcomes, now })
    }

    fn count_unknown_domain(&self, plan: &Plan<'_>, request: &Request<'_>) {
        if plan.domain.is_none() {
            let descriptors = request.descriptors.len() as u64;
            self.statistics.unknown_domains.count(request.domain, descriptors);
        }
    }

    /// Disciplines the clock, frees expired buckets and reservations, and collects the recent
    /// activity. One owner calls it about once a second.
    pub fn tick(&self) {
        let monotonic = self.clock.monotonic();
        self.time.discipline(monotonic, self.clock.wall());
        let now = self.time.now(monotonic);
        if let Ledger::Local(ledger) = &self.ledger {
            ledger.sweep(now);
            self.sweep_reservations(ledger, now);
        }
        self.fallback.sweep(now);
        self.config.sweep();
        self.measure_leases();
        self.activity.tick(&self.statistics, monotonic);
    }

    /// What the ledger and the record of reservations hold.
    pub fn totals(&self) -> Totals {
        if self.ledger.is_replicated() {
            return self.ledger.totals();
        }
        let (reservations, reservations_expired) = {
            let reservations = self.reservations.lock();
            (reservations.len(), reservations.expired())
        };
        Totals { reservations, reservations_expired, ..self.ledger.totals() }
    }
}

/// Charges a plan's operations, atomically if their domain is atomic.
fn charge<'a>(
    ledger: &LocalLedger,
    plan: &Plan<'a>,
    active: &ActiveConfig,
    now: Now,
) -> Result<ChargeResult<'a>, DecideError> {
    let modes = active.responses.modes;
    let mut outcomes = if is_atomic(plan) {
        let passes =
            |outcomes: &[Outcome]| Decision::new(plan, outcomes, modes).overall == Code::Ok;
        ledger.charge_all_or_none(&plan.operations, now, passes)?
    } else {
        let mut outcomes = Vec::with_capacity(plan.operations.len());
        for operation in &plan.operations {
            outcomes.push(ledger.charge(operation, now)?);
        }
        outcomes
    };
    leases::add_slices_to_remaining(plan, &mut outcomes, |key| ledger.held(key, now));
    let decision = Decision::new(plan, &outcomes, modes);
    Ok(ChargeResult { outcomes, decision, now, is_replay: false })
}

fn is_atomic(plan: &Plan<'_>) -> bool {
    plan.domain.is_some_and(|domain| domain.options.atomic)
}

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "a test fixture")]
pub mod testing;

#[cfg(test)]
#[path = "tests.rs"]
mod tests;

#[cfg(test)]
#[path = "reserve_tests.rs"]
mod reserve_tests;

#[cfg(test)]
#[path = "atomic_tests.rs"]
mod atomic_tests;
