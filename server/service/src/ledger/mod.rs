//! The counters, behind one interface: in this process, in a cluster, or at an agent's nodes.
//!
//! [`Ledger::execute`] takes a command to [`tollgate_core::ledger`], directly or through the log.
//! An agent relays its callers' requests instead, because only a node may plan and permit them.

mod abandoned;
mod account_access;
mod accounts;
mod agent;
mod agent_decision;
mod agent_errors;
mod bills;
mod clock;
mod decisions;
mod error;
mod fallback;
mod leader_hints;
pub(crate) mod leases;
mod local;
mod queries;
mod replicated;
mod stored;
mod transaction;

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_core::bill::BillKind;
use tollgate_core::command::{Call, Command, HoldOp, Reply};
use tollgate_core::key::{KeySecret, ReservationId};
use tollgate_core::plan::Operation;
use tollgate_core::store::ShardBounds;
use tollgate_core::time::{Clock, LogClock, Monotonic, Now};
use tollgate_telemetry::metrics;

pub use self::accounts::{AccountCursor, AccountReader, CounterName};
pub use self::agent::NodeClient;
pub(crate) use self::agent_errors::transport_error;
pub use self::error::{ClockError, DecideError};
use self::fallback::Fallback;
pub(crate) use self::fallback::uncounted;
pub use self::leases::{LeaseBroker, is_silent};
pub use self::local::{LocalLedger, RESERVATIONS_MAX};
pub use self::queries::{LedgerView, OpenReservation};
pub use self::replicated::{Groups, LedgerError, LedgerReply, ReplicatedClock, ReplicatedStore};
pub use self::stored::{CounterFiles, StoredCounters};
pub(crate) use self::stored::{KeyLog, KeyState};
use crate::finish_on_drop::FinishOnDrop;

/// A process's access to its counters and their time.
pub struct Ledger {
    pub(crate) backend: Backend,
    pub(crate) secret: KeySecret,
    pub(crate) clock: Arc<dyn Clock>,
    time: LogClock,
    fallback: Fallback,
    pub(crate) decisions: Box<decisions::LocalDecisions>,
    /// Only on a single node with a data directory.
    pub(crate) keys: Option<Box<KeyLog>>,
}

/// The location of the counters.
#[expect(clippy::large_enum_variant, reason = "a process has one, and every check reads it")]
pub(crate) enum Backend {
    /// In this node's memory; calls never wait.
    Local(LocalLedger),
    Replicated(Arc<dyn ReplicatedStore>),
    Agent(NodeClient),
}

impl Ledger {
    /// A ledger on the `remote` backend, or else a local one. `bounds` apply to the counters in
    /// this process, which a remote backend needs while it is unavailable.
    pub(crate) fn new(
        remote: Option<Backend>,
        bounds: ShardBounds,
        secret: KeySecret,
        clock: Arc<dyn Clock>,
    ) -> Self {
        if remote.is_some() {
            metrics::init_unavailable_answers();
        }
        let monotonic = clock.monotonic();
        let time = LogClock::new(monotonic, clock.wall());
        let local = || Backend::Local(LocalLedger::new(bounds, time.now(monotonic)));
        let backend = remote.unwrap_or_else(local);
        Self {
            backend,
            secret,
            clock,
            time,
            fallback: Fallback::new(bounds),
            decisions: Box::default(),
            keys: None,
        }
    }

    /// Executes a command. A local ledger is ready on the first poll, and ignores the deadline and
    /// the idempotency key.
    ///
    /// # Errors
    /// [`LedgerError`], also for [`Reply::Failed`].
    pub fn execute(
        &self,
        call: Call,
        deadline: Option<Monotonic>,
    ) -> impl Future<Output = Result<LedgerReply, LedgerError>> {
        self.execute_refundable(call, deadline, false)
    }

    /// Like [`Self::execute`]. With `is_refundable`, dropping the future returns the billed hits.
    pub(crate) async fn execute_refundable(
        &self,
        call: Call,
        deadline: Option<Monotonic>,
        is_refundable: bool,
    ) -> Result<LedgerReply, LedgerError> {
        if let Some(reply) = reply_if_empty(&call.command) {
            return Ok(LedgerReply { reply, at: self.now(), is_replay: false });
        }
        let store = match &self.backend {
            Backend::Local(local) => return self.execute_local(local, &call),
            Backend::Replicated(store) => store,
            Backend::Agent(_) => return Err(LedgerError::NoLeader),
        };
        // A renewal has its holder's timeout, so it says nothing about availability.
        let is_renewal = matches!(call.command, Command::Renew { .. });
        let is_retry = call.decision.is_some_and(|tag| tag.is_retry);
        let result = match submit(store, call, deadline, is_refundable).await {
            Ok(LedgerReply { reply: Reply::Failed(error), .. }) => Err(error.into()),
            result => result,
        };
        if !is_renewal {
            self.fallback.record(result.as_ref().map(drop), &*self.clock);
        }
        match result {
            // The earlier attempt may have counted.
            Err(error) if is_retry && DecideError::from(error).is_unavailable() => {
                Err(LedgerError::TimedOut)
            }
            result => result,
        }
    }

    /// Executes a call on this ledger's `local` counters.
    pub(crate) fn execute_local(
        &self,
        local: &LocalLedger,
        call: &Call,
    ) -> Result<LedgerReply, LedgerError> {
        let clock = || self.local_now();
        let execute = |call: &Call| {
            if call.uses_bills() {
                local.execute_billed(call, &clock)
            } else {
                local.execute(&call.command, &clock)
            }
        };
        let Some(mut tag) = call.decision else { return execute(call) };
        let now = clock();
        if let Some(bill) = call.bill
            && let Some(restart) = self.decisions.recent_restart(now)
        {
            // The journal shows a repeat that its sender has not marked.
            let bills = local.bills.lock();
            tag.is_retry |= bills.get(bill.kind, bill.id).is_some_and(|it| it.at < restart.log);
        }
        let may_pay_twice = match (call.bill, &call.command) {
            (Some(bill), _) => bill.kind != BillKind::Numbered,
            (None, Command::Charge { charges, .. }) => {
                charges.iter().any(|op| op.quota.is_billed())
            }
            (None, _) => false,
        };
        let call = if call.decision == Some(tag) {
            Cow::Borrowed(call)
        } else {
            Cow::Owned(Call { decision: Some(tag), ..call.clone() })
        };
        self.decisions.once(tag, may_pay_twice, now, || execute(&call))
    }

    /// A unique id for a reservation of these holds.
    #[inline]
    pub(crate) fn reservation_id(&self, holds: &[HoldOp]) -> Result<ReservationId, LedgerError> {
        match &self.backend {
            Backend::Local(local) => Ok(local.reservation_id(&self.secret)),
            Backend::Replicated(store) => {
                Ok(store.reservation_id(&Vec::from_iter(holds.iter().map(|hold| hold.op.slot))))
            }
            Backend::Agent(_) => Err(LedgerError::NoLeader),
        }
    }

    /// The counters, if they are in this process alone.
    #[inline]
    pub const fn local(&self) -> Option<&LocalLedger> {
        if let Backend::Local(local) = &self.backend { Some(local) } else { None }
    }

    /// The nodes of an agent.
    #[inline]
    pub const fn nodes(&self) -> Option<&NodeClient> {
        if let Backend::Agent(nodes) = &self.backend { Some(nodes) } else { None }
    }

    /// Whether this process is a member of a cluster.
    pub const fn is_replicated(&self) -> bool {
        matches!(self.backend, Backend::Replicated(_))
    }

    /// Whether a numbered bill pays each counter once, which a cluster does from feature level 24.
    pub(crate) fn pays_bills_once(&self) -> bool {
        match &self.backend {
            Backend::Local(_) | Backend::Agent(_) => true,
            Backend::Replicated(store) => store.pays_bills_once(),
        }
    }

    /// Whether this process knows that the operation has no durable counter yet.
    pub(crate) fn lacks_account(&self, operation: &Operation<'_>) -> bool {
        if let Backend::Replicated(store) = &self.backend
            && store.remote_groups().contains(store.group_of(operation.slot(&self.secret)))
        {
            return false;
        }
        operation.quota.is_durable()
            && self.own().bucket(operation.key).is_none_or(|it| it.account().is_none())
    }

    /// The time of a command executed now, as far as this process knows it.
    pub(crate) fn now(&self) -> Now {
        match &self.backend {
            Backend::Local(_) | Backend::Agent(_) => self.local_now(),
            Backend::Replicated(store) => store.now(),
        }
    }

    /// The time for decisions that this process makes alone.
    #[inline]
    pub(crate) fn local_now(&self) -> Now {
        self.time.now(self.clock.monotonic())
    }

    /// The number of nodes that share a limit when each decides alone.
    pub(crate) fn voters(&self) -> u32 {
        match &self.backend {
            Backend::Local(_) => 1,
            Backend::Replicated(store) => store.voters(),
            Backend::Agent(nodes) => nodes.service().endpoints.len().try_into().unwrap_or(u32::MAX),
        }
    }

    /// Disciplines the clock, frees this process's expired state, and returns the local time.
    pub(crate) fn tick(&self) -> Now {
        let _guard = self.local().map(|local| local.clock_change.lock());
        let monotonic = self.clock.monotonic();
        self.time.discipline(monotonic, self.clock.wall());
        let now = self.time.now(monotonic);
        if let Some(local) = self.local().or(self.fallback.counters.get()) {
            local.sweep(&|| self.local_now());
        }
        now
    }
}

/// A caller that leaves between the steps of a request must not get it charged in part.
async fn submit(
    store: &Arc<dyn ReplicatedStore>,
    call: Call,
    deadline: Option<Monotonic>,
    is_refundable: bool,
) -> Result<LedgerReply, LedgerError> {
    let has_steps = matches!(&call.command, Command::Admit { charges, .. } if charges.len() > 1);
    match &call.command {
        _ if call.decision.is_none() && (has_steps || is_refundable && call.bill.is_none()) => {
            abandoned::submit(store, call, deadline).await
        }
        command if call.decision.is_some() || matches!(command, Command::Charge { .. }) => {
            FinishOnDrop::new(store.submit(call, deadline)).await
        }
        // Dropping these releases their holds.
        _ => store.submit(call, deadline).await,
    }
}

/// The reply to a command without buckets, which succeeds even if the ledger is unavailable.
#[inline]
fn reply_if_empty(command: &Command) -> Option<Reply> {
    match command {
        Command::Charge { charges, .. } if charges.is_empty() => Some(Reply::Outcomes(Vec::new())),
        Command::Preview { charges, .. } if charges.is_empty() => {
            Some(Reply::Previewed { peeked: Vec::new(), outcomes: Vec::new() })
        }
        Command::Reset { keys, .. } if keys.is_empty() => Some(Reply::Reset(Vec::new())),
        Command::UpdateAccounts { updates } if updates.is_empty() => Some(Reply::Done),
        Command::Renew { leases } if leases.is_empty() => Some(Reply::Granted(Vec::new())),
        _ => None,
    }
}
