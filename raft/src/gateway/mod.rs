//! The gateway: a node's client for the Raft groups that hold the counters.
//!
//! A call is split by group into ordered steps (`steps.rs`), which `driver.rs` takes or undoes.
//! Each part waits in its group's bounded queue (`queue.rs`), is taken into a batch (`batcher.rs`)
//! and sent to the leader (`in_flight.rs`); there one task per group puts batches into the log
//! (`proposer.rs`). Denials are cached (`denial_cache.rs`), so that a flood of them costs the
//! groups nothing.
//!
//! Calls come from any thread and reach the gateway's tasks ([`GatewayTasks`]) only through the
//! queues. The gateway decides nothing: the groups produce outcomes and the caller interprets them.

mod accounts;
mod admissions;
mod batcher;
mod capacity;
mod claims;
pub mod denial_cache;
mod dispatch;
mod driver;
mod from_cluster;
pub mod group_handle;
mod in_flight;
mod leader_term;
mod leaderless;
mod leases;
mod multi_group;
mod proposer;
mod queue;
mod repeats;
mod reservations;
mod short_deadline;
mod split;
mod stats;
mod steps;
mod taken_step;
mod tasks;
pub mod traits;
mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_core::command::{Call, Command, CommandError, HashSlot, Reply};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::time::{Clock, Monotonic, Now};
use tollgate_runtime::boxed::{out_of_line, pin_in_place};

pub use self::denial_cache::{DENIALS_MAX, DenialCache};
use self::proposer::ProposalSender;
use self::queue::CallQueue;
pub use self::queue::QueueBounds;
use self::short_deadline::ShortDeadline;
pub use self::split::GROUPS_MAX;
pub use self::stats::{Counter, GatewayStats};
pub use self::tasks::GatewayTasks;
use self::traits::{
    Committed, Forward, GroupHandle, GroupId, ProposeError, ReadCapacity, ReadClocks,
};
use crate::node::ForwardHandler;
use crate::timing::Timing;
use crate::types::NodeId;

/// Timeout of a call without a deadline, on a fast network.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// The longest that any call waits.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// The fraction of a caller's time reserved for reporting a timeout.
const MARGIN_DIVISOR: u32 = 8;
const MARGIN_MIN: Duration = Duration::from_millis(1);
const MARGIN_MAX: Duration = Duration::from_millis(50);

/// The response to a call.
#[derive(Clone, Debug, PartialEq)]
pub struct CallResponse {
    /// The answer; never [`Reply::Failed`].
    pub response: Reply,
    /// The ledger's time when it was executed; of several groups, the latest.
    pub at: Now,
    /// The call's log index; zero if it came from the denial cache.
    pub index: u64,
    /// Whether this replays the response to an earlier call with the same idempotency key; nothing
    /// changed.
    pub is_replay: bool,
}

/// Why a call failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The queue is full, or the call was still queued at the gateway's own timeout. Nothing was
    /// executed.
    #[error("too many requests are queued for the cluster leader")]
    Overloaded,
    /// No leader was reachable in time. Nothing was executed.
    #[error("timed out trying to reach a cluster leader")]
    NoLeader,
    /// The caller's deadline passed before it was sent. Nothing was executed.
    #[error("the request's deadline expired before it was sent to the cluster leader")]
    NotExecuted,
    /// No answer came in time. It may have been executed.
    #[error("timed out waiting for the cluster leader; the request may have been counted")]
    TimedOut,
    /// The replica rejected the command.
    #[error(transparent)]
    Rejected(#[from] CommandError),
}

/// Shortens `deadline` so that the error still reaches the caller. Otherwise the caller would apply
/// its own failure mode instead of the limits' setting for an unavailable cluster.
fn with_margin(started: Monotonic, deadline: Monotonic) -> Monotonic {
    let left = deadline.since(started);
    started.plus(left.saturating_sub((left / MARGIN_DIVISOR).clamp(MARGIN_MIN, MARGIN_MAX)))
}

/// A gateway's bounds.
#[derive(Clone, Copy, Debug)]
pub struct GatewayOptions {
    /// Queue bounds per group.
    pub queue: QueueBounds,
    /// Capacity of the denial cache.
    pub denials_max: usize,
}

impl Default for GatewayOptions {
    fn default() -> Self {
        let queue = QueueBounds { calls_max: 8_192, bytes_max: 4 * 1_024 * 1_024 };
        Self { queue, denials_max: DENIALS_MAX }
    }
}

/// A gateway's dependencies.
pub struct GatewayParts {
    /// This node's id.
    pub me: NodeId,
    /// Identifies this process's batches and reservations. Unique even among processes that resume
    /// as the same node.
    pub session: u64,
    /// The groups of counters from 1 on, in order; at most [`GROUPS_MAX`].
    pub groups: Vec<Arc<dyn GroupHandle>>,
    /// Forwards batches to other nodes.
    pub forward: Arc<dyn Forward>,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// Reads the members' wall clocks.
    pub clocks: ReadClocks,
    /// The node's timeouts.
    pub timing: Arc<Timing>,
    /// Reads the store's capacity.
    pub capacity: ReadCapacity,
    /// The secret for deriving reservation ids.
    pub secret: KeySecret,
    /// The denial cache, invalidated by the groups' state machines.
    pub denials: Arc<DenialCache>,
}

/// A node's client for the counter groups.
pub struct Gateway {
    me: NodeId,
    forward: Arc<dyn Forward>,
    session: u64,
    groups: Vec<GroupClient>,
    clock: Arc<dyn Clock>,
    timing: Arc<Timing>,
    short_deadline: ShortDeadline,
    secret: KeySecret,
    denials: Arc<DenialCache>,
    stats: Arc<GatewayStats>,
    reservations: AtomicU64,
}

/// The gateway's per-group state.
struct GroupClient {
    group: Arc<dyn GroupHandle>,
    queue: Arc<CallQueue>,
    proposals: ProposalSender,
    /// Whether a step has found the group unavailable, and no probe has reached it since.
    is_failing: AtomicBool,
}

impl Gateway {
    /// A gateway, and the tasks that serve it.
    pub fn new(parts: GatewayParts, options: GatewayOptions) -> (Arc<Self>, GatewayTasks) {
        let stats = Arc::new(GatewayStats::default());
        let mut tasks = GatewayTasks::new(Arc::clone(&parts.denials), Arc::clone(&parts.clock));
        let mut groups = Vec::with_capacity(parts.groups.len());
        for group in parts.groups.iter().take(GROUPS_MAX) {
            let queue = Arc::new(CallQueue::new(options.queue));
            let proposals = tasks.add(&parts, group, &queue, &stats);
            let is_failing = AtomicBool::new(false);
            groups.push(GroupClient { group: Arc::clone(group), queue, proposals, is_failing });
        }
        let GatewayParts { me, forward, session, clock, timing, secret, denials, .. } = parts;
        let (reservations, short_deadline) = (AtomicU64::new(0), ShortDeadline::default());
        let gateway = Self {
            me,
            forward,
            session,
            groups,
            clock,
            timing,
            short_deadline,
            secret,
            denials,
            stats,
            reservations,
        };
        (Arc::new(gateway), tasks)
    }

    /// Executes `call` and waits for its answer: until a little before `deadline`, but for
    /// [`TIMEOUT_MAX`] at most; for [`TIMEOUT_DEFAULT`] without one. A call that is no longer
    /// waited for is still executed.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn execute(
        &self,
        call: Call,
        deadline: Option<Monotonic>,
    ) -> Result<CallResponse, CallError> {
        let started = self.clock.monotonic();
        let own = started.plus(if deadline.is_some() {
            TIMEOUT_MAX
        } else {
            self.timing.timeout(TIMEOUT_DEFAULT)
        });
        let callers = deadline.map(|deadline| with_margin(started, deadline));
        let callers = callers.filter(|deadline| *deadline <= own);
        let timing = dispatch::CallTiming { started, deadline: callers.unwrap_or(own) };
        let result = match &call.command {
            Command::Charge { charges, atomicity } => {
                self.charge(&call, charges, atomicity, timing).await
            }
            _ => out_of_line(|| self.dispatch(call, timing)).await,
        };
        let result = result.map_err(|error| match error {
            // Its caller would have waited longer.
            CallError::NotExecuted if callers.is_none() => CallError::Overloaded,
            error => error,
        });
        if let (Err(CallError::TimedOut | CallError::NotExecuted), Some(deadline)) =
            (&result, deadline)
        {
            self.short_deadline.record(deadline.since(started), started);
        }
        self.record_error(&result);
        result
    }

    /// [`Gateway::execute`], boxed here so that this crate compiles it and not a caller built for
    /// size.
    #[inline(never)]
    pub fn execute_boxed(
        self: Arc<Self>,
        call: Call,
        deadline: Option<Monotonic>,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        pin_in_place(|| async move { self.execute(call, deadline).await })
    }

    async fn dispatch(
        &self,
        call: Call,
        timing: dispatch::CallTiming,
    ) -> Result<CallResponse, CallError> {
        match &call.command {
            Command::Charge { charges, atomicity: rule } => {
                self.charge(&call, charges, rule, timing).await
            }
            Command::Preview { charges, atomicity: rule } => {
                self.preview(&call, charges, rule, timing).await
            }
            Command::RollBack { charges, charged_at } => {
                let command = |charges| Command::RollBack { charges, charged_at: *charged_at };
                self.fan_out(&call, charges, command, timing).await
            }
            Command::Penalize { charges } => {
                let command = |charges| Command::Penalize { charges };
                self.fan_out(&call, charges, command, timing).await
            }
            Command::Hold { .. } => self.hold(call, timing).await,
            Command::Describe { id } => self.describe(&call, *id, timing).await,
            Command::Settle { id, .. } | Command::Release { id } | Command::Extend { id, .. } => {
                self.update_reservation(&call, *id, timing).await
            }
            Command::Admit { .. } => self.drive(&call, timing).await,
            Command::UpdateHolds { updates } => Ok(self.update_holds(updates, timing).await),
            Command::Renew { leases } => self.renew(&call, leases, timing).await,
            Command::Reset { keys, .. } => self.forget(&call, keys, timing).await,
            Command::Void { .. } => self.void(&call, timing).await,
            Command::TopUp { op, .. } => self.top_up(&call, op, timing).await,
            Command::UpdateAccounts { updates } => {
                self.update_accounts(&call, updates, timing).await
            }
            // Only a group's leader sets its bounds and time, and only the driver undoes.
            Command::Undo { .. }
            | Command::Claim
            | Command::Forget
            | Command::SetBounds(_)
            | Command::Resize { .. }
            | Command::Tick
            | Command::SetClock => Err(CommandError::Malformed.into()),
        }
    }

    /// Generates a unique id for a reservation in these slots.
    pub fn reservation_id(&self, slots: &[HashSlot]) -> ReservationId {
        let number = self.reservations.fetch_add(1, Ordering::Relaxed);
        let groups = self.mask_of(slots.iter().copied());
        self.secret.replicated_reservation_id(self.session, number, groups)
    }

    /// The node's clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// The denial cache.
    pub fn denials(&self) -> &Arc<DenialCache> {
        &self.denials
    }

    /// The gateway's statistics.
    pub fn stats(&self) -> &Arc<GatewayStats> {
        &self.stats
    }

    /// The shortest time that a caller recently allowed for a call that then timed out.
    pub fn missed_deadline(&self) -> Option<Duration> {
        self.short_deadline.recent(self.clock.monotonic())
    }

    /// Queued calls per group, starting at group 1.
    pub fn queue_lengths(&self) -> impl Iterator<Item = usize> {
        self.groups.iter().map(|client| client.queue.len())
    }

    fn client(&self, group: GroupId) -> Option<&GroupClient> {
        self.groups.get(usize::try_from(group).ok()?.checked_sub(1)?)
    }

    fn record_error(&self, result: &Result<CallResponse, CallError>) {
        let Err(error) = result else { return };
        let stats = &self.stats;
        let count = match error {
            CallError::Overloaded => &stats.overloaded,
            CallError::NoLeader => &stats.leaderless,
            CallError::NotExecuted => &stats.not_executed,
            CallError::TimedOut => &stats.timed_out,
            CallError::Rejected(_) => &stats.rejected,
        };
        count.inc();
    }
}

impl ForwardHandler for Gateway {
    fn forwarded(
        &self,
        _from: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let proposals = self.client(group).map(|client| client.proposals.clone());
        Box::pin(async move {
            match proposals {
                Some(proposals) => proposals.propose(batch).await,
                None => Err(ProposeError::NotLeader(None)),
            }
        })
    }
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway").field("session", &self.session).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod fixture;

#[cfg(test)]
#[path = "gateway_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "multi_group_tests.rs"]
mod multi_group_tests;

#[cfg(test)]
#[path = "leader_change_tests.rs"]
mod leader_change_tests;
