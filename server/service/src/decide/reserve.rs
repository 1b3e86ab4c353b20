//! Reservations: hits that are held until their cost is known.
//!
//! The rules are core's ([`tollgate_core::reservation`], [`tollgate_core::store`]). A single node
//! keeps its table behind one lock here, with what it needs to count a settlement; a replicated
//! ledger keeps its own.

use std::sync::Arc;
use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Command, CommandError, HashSlot, Reply};
use tollgate_core::decision::{Code, Decision};
use tollgate_core::descriptor::Request;
use tollgate_core::key::HoldKey;
use tollgate_core::plan::Plan;
use tollgate_core::reservation::{
    CapacityError, HOLD_MAX, HOLD_MIN, Reservation, ReservationId, Reservations,
};
use tollgate_core::store::StoreFullError;
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::LimitStats;

use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider, statistics};
use crate::ledger::{Ledger, LedgerError, LedgerReply, LocalLedger, ReplicatedStore};
use crate::snapshot::ActiveConfig;

/// Expired reservations that a sweep removes per lock acquisition.
const SWEEP_BATCH: usize = 256;

/// The answer to a reservation.
#[derive(Clone, Debug)]
pub struct ReserveResult<'a> {
    /// The decision. A denied reservation holds nothing.
    pub checked: CheckResult<'a>,
    /// The reservation's id; `None` if denied.
    pub id: Option<ReservationId>,
    /// Time until it expires.
    pub ttl: Duration,
}

/// Why there is no decision about a reservation. Nothing is held then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReserveError {
    /// The limit on open reservations is reached.
    #[error("too many open reservations: raise ledger.reservations_max")]
    Full,
    /// Anonymous callers at one address have reached their share.
    #[error(
        "callers without credentials at this address have too many open reservations: commit or \
         cancel some, present a token, or raise ledger.anonymous_reservations_percent"
    )]
    OriginFull,
    /// See [`DecideError`].
    #[error(transparent)]
    Unavailable(#[from] DecideError),
}

impl From<StoreFullError> for ReserveError {
    fn from(refused: StoreFullError) -> Self {
        Self::Unavailable(refused.into())
    }
}

impl From<LedgerError> for ReserveError {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::Rejected(CommandError::ReservationsFull) => Self::Full,
            error => Self::Unavailable(error.into()),
        }
    }
}

impl Decider {
    /// Holds the hits of `request` for `hold_for` ([`HOLD_MIN`] to [`HOLD_MAX`]; what is beyond is
    /// cut to them), so that nobody else gets them. It holds those of all limits or, where it is
    /// denied, of none, *whatever the option of its domain says*: half a reservation is good for
    /// nothing. A limit that is over and does not deny, such as a shadow, holds nothing.
    ///
    /// A descriptor's own hits are a fixed cost; for the others the commit gives the real number.
    ///
    /// # Errors
    /// [`ReserveError`].
    pub async fn reserve<'a>(
        &self,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        hold_for: Duration,
        options: CallOptions,
    ) -> Result<ReserveResult<'a>, ReserveError> {
        let observation = options.source.as_ref().map(|source| self.begin(source));
        let mut plan = Plan::new(&active.limits, request);
        for operation in &mut plan.operations {
            operation.quota.counts_refused = false;
        }
        let ttl = hold_for.clamp(HOLD_MIN, HOLD_MAX);
        let held = match &self.ledger {
            _ if !active.can_decide(request.domain) => Err(DecideError::NotLoaded.into()),
            Ledger::Local(ledger) => self.hold_local(ledger, &plan, request, active, ttl),
            Ledger::Replicated(ledger) => {
                Box::pin(self.hold_replicated(ledger, &plan, request, active, ttl, options)).await
            }
        };
        let (charged, id) = match held {
            Ok(held) => held,
            Err(error) => {
                let (reason, code) = match error {
                    ReserveError::Unavailable(error) => (error.reason(), error.grpc_code()),
                    ReserveError::Full | ReserveError::OriginFull => {
                        ("reservations_full", tonic::Code::ResourceExhausted)
                    }
                };
                self.observe_error(observation, request, &plan, reason, code);
                return Err(error);
            }
        };
        if !charged.is_replay {
            self.count_unknown_domain(&plan, request);
            statistics::count_reserved(self, &plan, &charged, active);
            self.observe_charged(observation, request, &plan, &charged);
        }
        let ChargeResult { outcomes, decision, now, .. } = charged;
        Ok(ReserveResult { checked: CheckResult { plan, decision, outcomes, now }, id, ttl })
    }

    fn hold_local<'a>(
        &self,
        ledger: &LocalLedger,
        plan: &Plan<'a>,
        request: &Request<'a>,
        active: &ActiveConfig,
        ttl: Duration,
    ) -> Result<(ChargeResult<'a>, Option<ReservationId>), ReserveError> {
        let modes = active.responses.modes;
        let mut reservations = self.reservations.lock();
        // Read the time after locking, so that the wait does not shorten the hold.
        let now = self.local_now();
        let number = self.admit(&mut reservations, ledger, Reservation::plan_weight(plan), now)?;
        let hold = HoldKey { end: now.log.plus(ttl), id: self.secret.reservation_id(number) };
        let passes =
            |outcomes: &[Outcome]| Decision::new(plan, outcomes, modes).overall == Code::Ok;
        let outcomes = ledger.hold_all_or_none(&plan.operations, hold, now, passes)?;
        let decision = Decision::new(plan, &outcomes, modes);
        let is_held = decision.overall == Code::Ok;
        if is_held {
            let reservation = Reservation::new(hold, plan, request, &outcomes, modes);
            let stats_for =
                |operation| statistics::operation_stats(&self.statistics, plan, operation);
            reservations.insert(reservation, plan.operations.iter().map(stats_for).collect());
        }
        let charged = ChargeResult { outcomes, decision, now, is_replay: false };
        Ok((charged, is_held.then_some(hold.id)))
    }

    async fn hold_replicated<'a>(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        plan: &Plan<'a>,
        request: &Request<'a>,
        active: &ActiveConfig,
        hold_for: Duration,
        options: CallOptions,
    ) -> Result<(ChargeResult<'a>, Option<ReservationId>), ReserveError> {
        let modes = active.responses.modes;
        let holdings = plan.holds(request, &self.secret);
        let slots: Vec<HashSlot> = holdings.iter().map(|holding| holding.op.slot).collect();
        let id = ledger.reservation_id(&slots);
        let combining = plan.combiner(modes);
        let command = Command::Hold { id, hold_for, holds: holdings, combiner: combining };
        let reply = self.submit(ledger, command, options).await?;
        let LedgerReply { response: answer, at: now, is_replay: is_repeated } = reply;
        match answer {
            Reply::Held { id, outcomes, is_held } if outcomes.len() == plan.operations.len() => {
                let decision = Decision::new(plan, &outcomes, modes);
                Ok((
                    ChargeResult { outcomes, decision, now, is_replay: is_repeated },
                    is_held.then_some(id),
                ))
            }
            _ => Err(DecideError::Internal.into()),
        }
    }

    /// Removes expired reservations in batches.
    pub(super) fn sweep_reservations(&self, ledger: &LocalLedger, now: Now) {
        while sweep_batch(&mut self.reservations.lock(), ledger, now) == SWEEP_BATCH {}
    }

    fn admit(
        &self,
        reservations: &mut ReservationTable,
        ledger: &LocalLedger,
        parts: usize,
        now: Now,
    ) -> Result<u64, ReserveError> {
        let admitted = reservations.admit(parts).or_else(|CapacityError| {
            sweep_batch(reservations, ledger, now);
            reservations.admit(parts)
        });
        admitted.map_err(|CapacityError| ReserveError::Full)
    }
}

pub(super) type ReservationTable = Reservations<Vec<Arc<LimitStats>>>;

fn sweep_batch(reservations: &mut ReservationTable, ledger: &LocalLedger, now: Now) -> usize {
    let one = || reservations.sweep_one(now);
    let expired = std::iter::from_fn(one).take(SWEEP_BATCH);
    // An "already expired" error is expected here.
    expired.map(|(reservation, _)| drop(ledger.release(&reservation, now))).count()
}
