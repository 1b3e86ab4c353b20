//! Reservations: hits that are held until their cost is known.

use std::time::Duration;

use tollgate_core::command::{Command, CommandError, Reply};
use tollgate_core::descriptor::Request;
use tollgate_core::key::HoldKey;
use tollgate_core::plan::Plan;
use tollgate_core::reservation::{HOLD_MAX, HOLD_MIN, ReservationId};

use super::{CallOptions, ChargeResult, CheckResult, DecideError, Decider, Origin};
use crate::ledger::{LedgerError, LedgerReply};
use crate::snapshot::{ActiveConfig, RecordUse};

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
    #[error("{}", DecideError::ReservationsFull)]
    Full,
    /// Anonymous callers at one address have reached their share.
    #[error(
        "too many open reservations by unauthenticated callers at this IP address; commit or \
             cancel some, send a token, or raise `counter_store.anonymous_reservations_percent`"
    )]
    OriginFull,
    /// See [`DecideError`].
    #[error(transparent)]
    Unavailable(#[from] DecideError),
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
        let observation = options.source.as_ref().map(|source| self.reporter.begin(source));
        let mut plan = self.plan(active, request, RecordUse::All);
        options.add_tier(active, &mut plan);
        plan.ignores_quota_mode = options.needs_all;
        for operation in &mut plan.operations {
            operation.quota.counts_refused = false;
        }
        let ttl = hold_for.clamp(HOLD_MIN, HOLD_MAX);
        let (charged, id) = match self.hold(&plan, request, active, ttl, options).await {
            Ok(held) => held,
            Err(error) => {
                let (reason, code) = match error {
                    ReserveError::Unavailable(error) => (error.reason(), error.grpc_code()),
                    ReserveError::Full | ReserveError::OriginFull => {
                        ("reservations_full", tonic::Code::ResourceExhausted)
                    }
                };
                self.reporter.observe_error(observation, request, &plan, reason, code);
                return Err(error);
            }
        };
        if !charged.is_replay {
            self.reporter.count_unknown_domain(&plan, request);
            let hold = id.map(|id| HoldKey { end: charged.now.log.plus(ttl), id });
            self.reporter.count_reserved(hold, &plan, &charged, active);
            self.reporter.observe_charged(observation, request, &plan, &charged);
        }
        Ok(ReserveResult { checked: charged.with_plan(plan), id, ttl })
    }

    /// [`Decider::reserve`] for a caller without credentials, within the bounds of its address.
    /// A longer `hold_for` than allowed is shortened, and the result has the actual time.
    ///
    /// # Errors
    /// [`ReserveError`].
    pub async fn reserve_from<'a>(
        &self,
        origin: Origin,
        active: &'a ActiveConfig,
        request: &Request<'a>,
        hold_for: Duration,
        options: CallOptions,
    ) -> Result<ReserveResult<'a>, ReserveError> {
        let reserve = |hold_for| self.reserve(active, request, hold_for, options);
        self.origins.limit(&self.ledger, origin, request, hold_for, reserve).await
    }

    /// Counts an extension by a caller without credentials, and returns the time to pass to
    /// [`Decider::extend`]. A reservation that this node has not counted yet has an unknown size,
    /// so it counts as one of `descriptors_max` descriptors.
    pub(crate) async fn admit_extension(
        &self,
        origin: Origin,
        id: ReservationId,
        descriptors_max: usize,
        hold_for: Duration,
    ) -> Result<Duration, ReserveError> {
        self.origins.extend(&self.ledger, origin, id, descriptors_max, hold_for).await
    }

    /// The address whose caller without credentials made a reservation on this node.
    pub fn origin_of(&self, id: ReservationId) -> Option<Origin> {
        self.origins.origin_of(id)
    }

    async fn hold<'a>(
        &self,
        plan: &Plan<'a>,
        request: &Request<'a>,
        active: &ActiveConfig,
        hold_for: Duration,
        options: CallOptions,
    ) -> Result<(ChargeResult<'a>, Option<ReservationId>), ReserveError> {
        if !active.can_decide(request.domain) {
            return Err(DecideError::NotLoaded.into());
        }
        let holds = plan.holds(request, self.secret());
        let id = self.ledger.reservation_id(&holds)?;
        let combiner = plan.combiner(active.responses.modes);
        let command = Command::Hold { id, hold_for, holds, combiner, accepts_late_commit: true };
        let LedgerReply { reply, at, is_replay } = self.execute(command, options).await?;
        match reply {
            Reply::Held { id, outcomes, is_held } if outcomes.len() == plan.operations.len() => {
                let charged = ChargeResult::new(plan, active, outcomes, at);
                Ok((ChargeResult { is_replay, ..charged }, is_held.then_some(id)))
            }
            _ => Err(DecideError::Internal.into()),
        }
    }
}
