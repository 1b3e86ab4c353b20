//! Commits, cancels and extends reservations.
//!
//! A reservation owns its data, because it outlives the configuration that made it. If a limit
//! still exists, its current quota applies.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Command, CommandError, Reply};
use tollgate_core::decision::Status;
use tollgate_core::key::Key;
use tollgate_core::limit::{Overdraft, Quota};
use tollgate_core::reservation::{Reservation, ReservationId};
use tollgate_core::store::{Part, SettleOutcome};

use super::{CallOptions, DecideError, Decider};
use crate::ledger::{LedgerError, LedgerReply};
use crate::snapshot::ActiveConfig;

/// Why a reservation could not be committed, cancelled or extended. Nothing was spent then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettleError {
    /// The reservation never existed, or has ended.
    #[error("no open reservation has this ID")]
    Unknown,
    /// See [`DecideError`]; the reservation stays open.
    #[error(transparent)]
    Unavailable(#[from] DecideError),
}

/// The result of a commit or cancellation.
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
    /// Whether an earlier commit had spent the hits, so that this one changed nothing.
    pub const fn is_repeated(&self) -> bool {
        self.reservation.is_committed()
    }

    /// One status for each descriptor of the reservation's request: what remains now. Over where it
    /// had less room than was needed.
    pub fn statuses(&self) -> Vec<Status<'_>> {
        self.reservation.statuses(&self.outcomes)
    }
}

impl Decider {
    /// Spends the hits actually needed, in the current windows, and frees the rest of the hold.
    /// Hits that do not fit become debt, unless a limit has `overdraft: false`. The commit counts
    /// once, also after the reservation has expired.
    ///
    /// # Errors
    /// [`SettleError`].
    pub async fn commit(
        &self,
        id: ReservationId,
        hits: u64,
        options: CallOptions,
    ) -> Result<Settlement, SettleError> {
        let quotas = self.current_quotas(id, &options).await?;
        let settlement = self.close(id, Command::Settle { id, hits, quotas }, options).await?;
        let Settlement { reservation, outcomes, is_replay, .. } = &settlement;
        if !is_replay && !settlement.is_repeated() {
            self.reporter.count_settled(reservation, outcomes, hits, &self.active());
        }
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
        let settlement = self.close(id, Command::Release { id }, options).await?;
        self.reporter.forget_held(&settlement.reservation);
        Ok(settlement)
    }

    /// Makes a reservation last for at least `hold_for` from now.
    ///
    /// # Errors
    /// [`SettleError`].
    pub async fn extend(
        &self,
        id: ReservationId,
        hold_for: Duration,
        options: CallOptions,
    ) -> Result<(), SettleError> {
        match self.execute(Command::Extend { id, hold_for }, options).await {
            Ok(LedgerReply { reply: Reply::Done, .. }) => Ok(()),
            Ok(_) => Err(DecideError::Internal.into()),
            Err(error) => Err(self.settle_error(id, error)),
        }
    }

    /// Executes a command that closes the reservation `id`.
    async fn close(
        &self,
        id: ReservationId,
        command: Command,
        options: CallOptions,
    ) -> Result<Settlement, SettleError> {
        let LedgerReply { reply, is_replay, .. } =
            self.execute(command, options).await.map_err(|error| self.settle_error(id, error))?;
        let Reply::Settled { settled, reservation } = reply else {
            return Err(DecideError::Internal.into());
        };
        self.origins.forget(id);
        let SettleOutcome { charged, uncharged, outcomes } = settled;
        Ok(Settlement { charged, uncharged, reservation: *reservation, outcomes, is_replay })
    }

    /// The current quotas of a reservation's buckets. Only the ledger knows the buckets,
    /// and only the configuration knows the quotas.
    async fn current_quotas(
        &self,
        id: ReservationId,
        options: &CallOptions,
    ) -> Result<Vec<(Key, Quota)>, SettleError> {
        let describe = CallOptions { deadline: options.deadline, ..CallOptions::default() };
        match self.execute(Command::Describe { id }, describe).await {
            Ok(LedgerReply { reply: Reply::Described(parts), .. }) => {
                let active = self.active();
                Ok(parts.iter().map(|part| (part.key, self.current_quota(&active, part))).collect())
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
            Err(error) => Err(self.settle_error(id, error)),
        }
    }

    fn current_quota(&self, active: &ActiveConfig, part: &Part) -> Quota {
        if part.quota.is_concurrent() {
            return part.quota;
        }
        let epoch = self.ledger.now().epoch;
        let configured = active.with_operation_at(part.key, &part.text, epoch, |one| {
            let quota = active.current_quota(one, part.quota.applied());
            let is_strict = one.limit.is_some_and(|limit| limit.overdraft == Overdraft::Off);
            // A bill must have the whole cost.
            if is_strict && !quota.is_metered { quota } else { quota.with_overdraft() }
        });
        // The limit was removed, or the caller supplied it.
        configured.unwrap_or_else(|| part.quota.with_overdraft())
    }

    /// Converts an error, and frees the origin's share of a reservation that is gone.
    fn settle_error(&self, id: ReservationId, error: LedgerError) -> SettleError {
        if error != LedgerError::Rejected(CommandError::UnknownReservation) {
            return SettleError::Unavailable(error.into());
        }
        self.origins.forget(id);
        SettleError::Unknown
    }
}
