//! The rate-limit operations, whichever API they came through.
//!
//! Each operation of [`Decider`] plans a request against the active limits, has the [`Ledger`]
//! execute a command, and passes the result to the reporter. Only `check.rs` knows the ledger's
//! backends.

mod accounts;
mod admit;
mod at_node;
pub(crate) mod audit_counter;
mod call_options;
mod check;
mod clock_repair;
mod dropped_costs;
mod durable_room;
mod late_costs;
mod origins;
mod permissions;
mod preview;
mod receipt;
mod refund;
mod repeated_costs;
mod reporter;
mod reserve;
mod settle;
mod slot_wait;
mod statistics;
mod unknown_limits;

use std::fmt::Display;
use std::sync::Arc;

use arc_swap::Guard;
use tollgate_config::OriginBounds;
use tollgate_core::command::{Call, Command};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::key::KeySecret;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, Now};
use tollgate_nodes::{Nodes, Settings};
use tollgate_runtime::memory;
use tollgate_runtime::share::Pool;
use tollgate_telemetry::activity::{Activity, Api};
use tollgate_telemetry::metrics::{self, PrometheusHandle};
use tollgate_telemetry::statistics::{Statistics, Totals};
use tollgate_telemetry::trace::Tracer;

pub use self::admit::HoldRequest;
pub use self::call_options::CallOptions;
use self::check::ChargeResult;
pub use self::check::CheckResult;
pub use self::clock_repair::ClockRepair;
use self::dropped_costs::SeenCosts;
use self::durable_room::DurableRoom;
use self::origins::OriginLimiter;
pub use self::permissions::Credential;
pub(crate) use self::permissions::needs_permission;
pub use self::preview::PreviewResult;
pub use self::receipt::Receipt;
pub use self::refund::{RefundResult, ResetCounter};
pub(crate) use self::reporter::Observation;
use self::reporter::Reporter;
pub use self::reporter::{CallSource, Tightest};
pub use self::reserve::{ReserveError, ReserveResult};
pub use self::settle::{SettleError, Settlement};
pub use self::slot_wait::{Admission, Patience, Shortage};
use crate::agent_census::AgentCensus;
use crate::backlog::Backlog;
pub use crate::ledger::DecideError;
use crate::ledger::{
    Backend, LeaseBroker, Ledger, LedgerError, LedgerReply, NodeClient, RESERVATIONS_MAX,
    ReplicatedStore, StoredCounters,
};
pub use crate::origin::Origin;
use crate::refusal_log::RefusalLog;
use crate::slot_queue::{Pace, SlotQueue};
use crate::snapshot::{ActiveConfig, ConfigStore};

/// The buffers get a quarter of the process's memory. They are counted by their bytes, to which the
/// allocator, growing vectors and parsers add; and counters and connections need memory too.
const BUFFERS_DIVISOR: usize = 4;

/// Decides requests by the active limits and one ledger.
pub struct Decider {
    config: Arc<ConfigStore>,
    ledger: Arc<Ledger>,
    leases: LeaseBroker,
    origins: OriginLimiter,
    room: DurableRoom,
    pub(crate) reporter: Reporter,
    pub(crate) agents: AgentCensus,
    called_nodes: Arc<Nodes>,
    backlog: Arc<Backlog>,
    slot_queue: SlotQueue,
    buffers: Pool,
    refusals: RefusalLog,
    seen_costs: SeenCosts,
}

impl Decider {
    /// A decider with an empty local ledger, whose keys are hashed with `secret`; `active` must
    /// have been made with the same.
    pub fn new(
        active: ActiveConfig,
        secret: KeySecret,
        bounds: ShardBounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self::with_ledger(active, Ledger::new(None, bounds, secret, clock))
    }

    /// A decider on the counters of a data directory; `active` must have been made with their secret.
    pub fn stored(active: ActiveConfig, counters: &StoredCounters) -> Self {
        Self::with_ledger(active, Arc::clone(&counters.ledger))
    }

    /// A decider on a replicated ledger. The given bounds apply to the local counters used while
    /// that ledger is unavailable.
    pub fn replicated(
        active: ActiveConfig,
        secret: KeySecret,
        ledger: Arc<dyn ReplicatedStore>,
        fallback: ShardBounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let backend = Some(Backend::Replicated(ledger));
        Self::with_ledger(active, Ledger::new(backend, fallback, secret, clock))
    }

    /// An agent's decider. The given bounds apply to the local counters used while it reaches no
    /// node.
    pub fn agent(
        active: ActiveConfig,
        secret: KeySecret,
        nodes: NodeClient,
        fallback: ShardBounds,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self::with_ledger(active, Ledger::new(Some(Backend::Agent(nodes)), fallback, secret, clock))
    }

    fn with_ledger(active: ActiveConfig, ledger: impl Into<Arc<Ledger>>) -> Self {
        let ledger: Arc<Ledger> = ledger.into();
        let config = Arc::new(ConfigStore::new(active, ledger.secret, Arc::clone(&ledger.clock)));
        let called_nodes = if let Some(agent) = ledger.nodes() {
            Arc::clone(agent.nodes())
        } else {
            let config = Arc::clone(&config);
            let source = move || Settings::of_edge(&config.load().authorization.table);
            Arc::new(Nodes::new(source, Arc::clone(&ledger.clock)))
        };
        let pace = if ledger.local().is_some() { Pace::LOCAL } else { Pace::REMOTE };
        Self {
            slot_queue: SlotQueue::new(pace, Arc::clone(&ledger.clock)),
            buffers: Pool::new(memory::limit() / BUFFERS_DIVISOR),
            config,
            called_nodes,
            backlog: Arc::default(),
            refusals: RefusalLog::default(),
            seen_costs: SeenCosts::default(),
            agents: AgentCensus::default(),
            leases: LeaseBroker::new(Arc::clone(&ledger)),
            origins: OriginLimiter::new(RESERVATIONS_MAX, OriginBounds::default()),
            room: DurableRoom::new(usize::MAX),
            reporter: Reporter::new(Arc::clone(&ledger)),
            ledger,
        }
    }

    /// Lets the process hold leases under this name, if its counters are elsewhere. `id` must be
    /// random, and [`LeaseBroker::keep_renewed`] must run.
    pub fn with_leases(mut self, id: u64, name: &str) -> Self {
        if self.may_wait() {
            self.leases.hold_as(id, name, &self.config);
        }
        self
    }

    /// Sets the maximum open reservations; zero disables them. A replicated ledger has its own
    /// bound.
    pub fn with_reservations_max(self, max: usize) -> Self {
        if let Some(local) = self.ledger.local() {
            local.set_reservations_max(max);
        }
        self
    }

    /// Sets the maximum durable counters.
    pub fn with_durable_max(self, max: usize) -> Self {
        metrics::set_durable_max(max);
        let room = DurableRoom::new(max);
        room.refill(self.totals().durable, self.ledger.voters());
        Self { room, ..self }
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

    /// The counters.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The same, for another thread.
    pub fn shared_ledger(&self) -> Arc<Ledger> {
        Arc::clone(&self.ledger)
    }

    /// The leases that this process holds and grants.
    pub fn leases(&self) -> &LeaseBroker {
        &self.leases
    }

    /// Whether a decision may have to wait for another process.
    #[inline]
    pub fn may_wait(&self) -> bool {
        self.ledger.local().is_none()
    }

    /// The nodes of an agent.
    #[inline]
    pub fn nodes(&self) -> Option<&NodeClient> {
        self.ledger.nodes()
    }

    /// The nodes that an agent or a standalone edge calls.
    pub const fn called_nodes(&self) -> &Arc<Nodes> {
        &self.called_nodes
    }

    /// The ends of requests that the ledger has not taken yet.
    pub const fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }

    /// The bytes of requests and responses that the edge and Envoy's filters hold.
    pub const fn buffers(&self) -> &Pool {
        &self.buffers
    }

    /// The requests that wait for slots in this process.
    pub const fn slot_queue(&self) -> &SlotQueue {
        &self.slot_queue
    }

    /// Logs a call that is denied because it cannot be decided.
    pub(crate) fn log_refusal(&self, api: Api, reason: ErrorCode, error: &dyn Display) {
        self.refusals.write(api, reason, error, self.clock().monotonic());
    }

    /// See [`ReplicatedStore::invites_calls`].
    pub(crate) fn invites_calls(&self) -> bool {
        matches!(&self.ledger.backend, Backend::Replicated(store) if store.invites_calls())
    }

    /// The secret that keys are hashed with.
    pub fn secret(&self) -> &KeySecret {
        &self.ledger.secret
    }

    /// The clock that decisions are taken by.
    #[inline]
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.ledger.clock
    }

    /// The time of a decision taken now, as far as this node knows it.
    pub fn now(&self) -> Now {
        self.ledger.now()
    }

    /// The ledger's gauges and counters.
    pub fn totals(&self) -> Totals {
        self.ledger.totals()
    }

    /// Statistics of all decisions and calls.
    pub fn statistics(&self) -> &Arc<Statistics> {
        &self.reporter.statistics
    }

    /// The node's recent activity.
    pub fn activity(&self) -> &Activity {
        &self.reporter.activity
    }

    /// Samples and queues spans.
    #[inline]
    pub fn tracer(&self) -> &Arc<Tracer> {
        &self.reporter.tracer
    }

    /// All of `/metrics`, with the on-demand measurements up to date.
    pub fn render_metrics(&self, recorder: &PrometheusHandle) -> String {
        metrics::set_slot_waiters(self.slot_queue.waiters());
        self.reporter.render_metrics(recorder)
    }

    /// Disciplines the clock, frees expired state, and collects the recent activity. One owner
    /// calls it about once a second.
    pub fn tick(&self) {
        let now = self.ledger.tick();
        self.config.sweep();
        if self.active().has_long_term {
            self.room.refill(self.totals().durable, self.ledger.voters());
        }
        self.leases.measure(&self.active().limits);
        self.reporter.measure_holds(&self.active().limits);
        self.reporter.tick(now);
    }

    /// Executes a command with its caller's deadline and idempotency key.
    #[inline]
    fn execute(
        &self,
        command: Command,
        options: CallOptions,
    ) -> impl Future<Output = Result<LedgerReply, LedgerError>> {
        let call = Call {
            idempotency: options.idempotency_key,
            decision: options.decision,
            bill: options.bill,
            command,
        };
        self.ledger.execute_refundable(call, options.deadline, options.wants_receipt)
    }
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
