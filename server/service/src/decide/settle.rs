//! Commits and cancels reservations: spends what was needed and frees the holds.
//!
//! A reservation owns its data, because it outlives the configuration that made it. If a limit
//! still exists, its current quota applies.

use std::sync::Arc;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Command, CommandError, Reply};
use tollgate_core::decision::Status;
use tollgate_core::descriptor::Charge;
use tollgate_core::hit_stats::HitStats;
use tollgate_core::key::Key;
use tollgate_core::limit::Quota;
use tollgate_core::reservation::{Reservation, ReservationId};
use tollgate_core::store::{self, Cost, Part, SettleOutcome};
use tollgate_core::time::Now;
use tollgate_telemetry::statistics::LimitStats;

use super::reserve::ReservationTable;
use super::{CallOptions, DecideError, Decider, statistics};
use crate::ledger::{Ledger, LedgerError, LedgerReply, LocalLedger, ReplicatedStore};
use crate::snapshot::ActiveConfig;

/// Why a reservation could not be committed or cancelled. Nothing was spent then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettleError {
    /// It was never made, or it has expired, or it was committed or cancelled.
    #[error("there is no open reservation of this name")]
    Unknown,
    /// See [`DecideError`]; the reservation stays open.
    #[error(transparent)]
    Unavailable(#[from] DecideError),
}

/// What became of a reservation, and what is left after it.
#[derive(Clone, Debug)]
pub struct Settlement {
    /// Hits that were spent.
    pub charged: u64,
    /// Hits that were needed but exceeded the remaining quota. Never spent.
    pub uncharged: u64,
    reservation: Reservation,
    outcomes: Vec<Outcome>,
    /// Replayed from an earlier call with the same idempotency key, which was counted.
    is_replay: bool,
}

impl Settlement {
    /// One status for each descriptor of the reservation's request: what remains now. Over where it
    /// had less room than was needed.
    pub fn statuses(&self) -> Vec<Status<'_>> {
        self.reservation.statuses(&self.outcomes)
    }
}

impl From<LedgerError> for SettleError {
    fn from(error: LedgerError) -> Self {
        match error {
            LedgerError::Rejected(CommandError::UnknownReservation) => Self::Unknown,
            error => Self::Unavailable(error.into()),
        }
    }
}

impl Decider {
    /// Spends the hits actually needed, in the current windows, and frees the rest of the hold.
    /// Hits beyond the hold are spent only as far as every enforced limit allows; limits lowered
    /// since also cap the held hits.
    ///
    /// # Errors
    /// [`SettleError`].
    pub async fn commit(
        &self,
        id: ReservationId,
        hits: u64,
        options: CallOptions,
    ) -> Result<Settlement, SettleError> {
        let ledger = match &self.ledger {
            Ledger::Local(ledger) => {
                return self.release_origin(id, self.settle_local(ledger, id, hits));
            }
            Ledger::Replicated(ledger) => ledger,
        };
        let quotas = Box::pin(self.current_quotas(ledger, id, &options)).await?;
        let command = Command::Settle { id, hits, quotas };
        let settlement = Box::pin(self.settle_replicated(ledger, command, options)).await;
        let settlement = self.release_origin(id, settlement)?;
        if settlement.is_replay {
            return Ok(settlement);
        }
        let active = self.active();
        let stats_for = |part| statistics::part_stats(&self.statistics, &active, part);
        let stats: Vec<_> = settlement.reservation.parts.iter().map(stats_for).collect();
        self.count_settled(&settlement, hits, stats.iter().map(Option::as_ref));
        Ok(settlement)
    }

    /// Frees all that a reservation held.
    ///
    /// # Errors
    /// [`SettleError`].
    pub async fn cancel(
        &self,
        id: ReservationId,
        options: CallOptions,
    ) -> Result<Settlement, SettleError> {
        let released = match &self.ledger {
            Ledger::Local(ledger) => self.release_local(ledger, id),
            Ledger::Replicated(ledger) => {
                Box::pin(self.settle_replicated(ledger, Command::Release { id }, options)).await
            }
        };
        self.release_origin(id, released)
    }

    /// Frees the origin's share, unless the reservation is still open.
    fn release_origin<T>(
        &self,
        id: ReservationId,
        settled: Result<T, SettleError>,
    ) -> Result<T, SettleError> {
        if matches!(settled, Ok(_) | Err(SettleError::Unknown)) {
            self.origins.forget(id);
        }
        settled
    }

    fn settle_local(
        &self,
        ledger: &LocalLedger,
        id: ReservationId,
        hits: u64,
    ) -> Result<Settlement, SettleError> {
        let mut reservations = self.reservations.lock();
        let now = self.local_now();
        let reservation = find_open(&mut reservations, id, now)?;
        let active = self.active();
        for part in &mut reservation.parts {
            // A removed or caller-supplied limit keeps its original quota.
            part.quota = current_quota(&active, part).unwrap_or(part.quota);
        }
        let settled = ledger.settle(reservation, hits, now);
        let (settlement, stats) = close(&mut reservations, id, settled)?;
        drop(reservations);
        self.count_settled(&settlement, hits, stats.iter().map(Some));
        Ok(settlement)
    }

    fn release_local(
        &self,
        ledger: &LocalLedger,
        id: ReservationId,
    ) -> Result<Settlement, SettleError> {
        let mut reservations = self.reservations.lock();
        let now = self.local_now();
        let reservation = find_open(&mut reservations, id, now)?;
        let released = ledger.release(reservation, now);
        Ok(close(&mut reservations, id, released)?.0)
    }

    /// The current quotas of a reservation's buckets, where there are any. Only the ledger knows
    /// the buckets, and only the configuration knows the quotas.
    async fn current_quotas(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        id: ReservationId,
        options: &CallOptions,
    ) -> Result<Vec<(Key, Quota)>, SettleError> {
        let describe = CallOptions { deadline: options.deadline, ..CallOptions::default() };
        match self.submit(ledger, Command::Describe { id }, describe).await {
            Ok(LedgerReply { response: Reply::Described(parts), .. }) => {
                let active = self.active();
                let current = |part: &Part| Some((part.key, current_quota(&active, part)?));
                Ok(parts.iter().filter_map(current).collect())
            }
            Ok(_) => Err(DecideError::Internal.into()),
            // It may be settled already by the same key, and the answer to that remembered.
            Err(LedgerError::Rejected(CommandError::UnknownReservation))
                if options.idempotency_key.is_some() =>
            {
                Ok(Vec::new())
            }
            // This read-only call cannot have settled anything.
            Err(LedgerError::TimedOut) => Err(DecideError::NoLeader.into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn settle_replicated(
        &self,
        ledger: &Arc<dyn ReplicatedStore>,
        command: Command,
        options: CallOptions,
    ) -> Result<Settlement, SettleError> {
        let LedgerReply { response: answer, is_replay, .. } =
            self.submit(ledger, command, options).await?;
        match answer {
            Reply::Settled { settled, reservation } => {
                let SettleOutcome { charged, uncharged, outcomes } = settled;
                let reservation = *reservation;
                Ok(Settlement { charged, uncharged, reservation, outcomes, is_replay })
            }
            _ => Err(DecideError::Internal.into()),
        }
    }

    /// Counts spent hits in the limit's stats; hits that did not fit count as refused.
    fn count_settled<'f>(
        &self,
        settlement: &Settlement,
        hits: u64,
        stats: impl Iterator<Item = Option<&'f Arc<LimitStats>>>,
    ) {
        let ratio = self.active().responses.near_limit_ratio;
        let parts = settlement.reservation.parts.iter().zip(&settlement.outcomes);
        for ((part, outcome), stats) in parts.zip(stats) {
            let Some(stats) = stats else { continue };
            let spent = outcome.after.saturating_sub(outcome.before);
            let needed = match part.cost {
                Cost::Variable => hits,
                Cost::Fixed(fixed) => fixed,
            };
            let admitted = Outcome { over: false, ..*outcome };
            let number = part.quota.burst();
            let mut tally =
                HitStats::from_outcome(&admitted, Charge::Hits(spent), number, part.shadow, ratio);
            if outcome.over {
                let over = needed.saturating_sub(spent);
                let shadow = if part.shadow { over } else { 0 };
                tally = HitStats { total: tally.total + over, over, shadow, ..tally };
            }
            stats.counters.add(&tally);
        }
    }
}

/// The current quota of a part's limit, if it still exists.
fn current_quota(active: &ActiveConfig, part: &Part) -> Option<Quota> {
    active.with_operation(part.key, &part.text, |operation| operation.quota)
}

fn find_open(
    reservations: &mut ReservationTable,
    id: ReservationId,
    now: Now,
) -> Result<&mut Reservation, SettleError> {
    let found = reservations.get_mut(id, now).ok_or(SettleError::Unknown)?;
    Ok(&mut found.0)
}

/// Removes the reservation from the table, unless it stays open.
fn close(
    reservations: &mut ReservationTable,
    id: ReservationId,
    settled: Result<SettleOutcome, store::SettleError>,
) -> Result<(Settlement, Vec<Arc<LimitStats>>), SettleError> {
    match settled {
        Ok(SettleOutcome { charged, uncharged, outcomes }) => {
            let (reservation, stats) = reservations.take(id).ok_or(SettleError::Unknown)?;
            let is_replay = false;
            Ok((Settlement { charged, uncharged, reservation, outcomes, is_replay }, stats))
        }
        Err(store::SettleError::Expired) => {
            reservations.take_expired(id);
            Err(SettleError::Unknown)
        }
        Err(store::SettleError::Refused(refused)) => Err(DecideError::from(refused).into()),
    }
}
