//! Reservations, refunds and resets.

use std::time::Duration;

use tollgate_admin_api::role::Permission;
use tollgate_core::descriptor::Request;
use tollgate_core::key::ReservationId;
use tollgate_core::plan::Plan;
use tollgate_core::reservation::HOLD_TERM;
use tollgate_proto::v1::{
    self, CancelRequest, CancelResponse, CheckResponse, CommitRequest, CommitResponse,
    ExtendRequest, ExtendResponse, FieldErrorKind, RefundRequest, ReserveRequest, ReserveResponse,
    ResetRequest, ResetResponse,
};
use tollgate_registry::access::Caller;
use tollgate_registry::audit::{self, Action};

use super::counted::Blocks;
use super::{CallContext, DecisionApi, DecisionApiError};
use crate::decide::{CallOptions, CheckResult, Origin, audit_counter};
use crate::snapshot::ActiveConfig;

impl DecisionApi {
    /// `ReserveRequest`.
    pub(crate) async fn reserve(
        &self,
        message: &ReserveRequest,
        call: CallContext<'_>,
    ) -> Result<ReserveResponse, DecisionApiError> {
        let response = self.at_node(message, call, || self.try_reserve(message, call)).await?;
        let verdict = response.decision.as_ref().map(CheckResponse::verdict);
        self.decisions.count_verdict(verdict == Some(v1::Verdict::Allowed));
        Ok(response)
    }

    async fn try_reserve(
        &self,
        message: &ReserveRequest,
        call: CallContext<'_>,
    ) -> Result<ReserveResponse, DecisionApiError> {
        self.authorize_subject(message.subject.as_ref(), call)?;
        if message.hits == Some(0) {
            let max = tollgate_core::descriptor::HITS_MAX;
            return Err(FieldErrorKind::OutOfRange { found: 0, min: 1, max }.at("hits").into());
        }
        let hold_for = v1::hold_for(message.hold_for.as_ref())?;
        let execute = |options| self.execute_reserve(message, hold_for, call, options);
        let canonical = || message.clone();
        self.idempotent(&message.idempotency_key, "reserve", call, canonical, execute).await
    }

    async fn execute_reserve(
        &self,
        message: &ReserveRequest,
        hold_for: Option<Duration>,
        call: CallContext<'_>,
        options: CallOptions,
    ) -> Result<ReserveResponse, DecisionApiError> {
        let subject = message.subject.as_ref();
        let options = super::for_subject(subject, options);
        self.with_request(subject, message.hits, Blocks::Apply, call, async |active, request| {
            let decider = &self.shared.decider;
            let hold_for =
                hold_for.unwrap_or_else(|| v1::default_hold(&Plan::new(&active.limits, request)));
            let reserved = match self.anonymous_origin(call) {
                Some(origin) => {
                    decider.reserve_from(origin, active, request, hold_for, options).await?
                }
                None => decider.reserve(active, request, hold_for, options).await?,
            };
            let decision = v1::response(&reserved.checked.decision, subject);
            let id = reserved.id.map(|id| id.to_string());
            Ok(ReserveResponse {
                ends_after: id.is_some().then(|| v1::to_duration(reserved.ttl)),
                decision: Some(decision),
                reservation: id.unwrap_or_default(),
            })
        })
        .await
    }

    /// The address of a caller without credentials.
    fn anonymous_origin(&self, call: CallContext<'_>) -> Option<Origin> {
        call.origin.filter(|_| !self.shared.access.is_authenticated(call.authorization))
    }

    /// `ExtendRequest`.
    pub(crate) async fn extend(
        &self,
        message: &ExtendRequest,
        call: CallContext<'_>,
    ) -> Result<ExtendResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let (decider, id) = (&self.shared.decider, parse_id(&message.reservation)?);
            let mut hold_for = v1::hold_for(message.hold_for.as_ref())?.unwrap_or(HOLD_TERM);
            self.check_deadline(call)?;
            if let Some(origin) = self.anonymous_origin(call) {
                let descriptors_max = self.shared.bounds.descriptors_max;
                hold_for = decider.admit_extension(origin, id, descriptors_max, hold_for).await?;
            }
            decider.extend(id, hold_for, call.options()).await?;
            Ok(ExtendResponse { ends_after: Some(v1::to_duration(hold_for)) })
        })
        .await
    }

    /// `CommitRequest`.
    pub(crate) async fn commit(
        &self,
        message: &CommitRequest,
        call: CallContext<'_>,
    ) -> Result<CommitResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let (id, hits) = (parse_id(&message.reservation)?, message.hits);
            let max = tollgate_core::descriptor::HITS_MAX;
            if hits > max {
                return Err(FieldErrorKind::OutOfRange { found: hits, min: 0, max }
                    .at("hits")
                    .into());
            }
            let execute = |options| async {
                self.check_deadline(call)?;
                let settled = self.shared.decider.commit(id, hits, options).await?;
                let (charged, uncharged) = (settled.charged, settled.uncharged);
                let statuses = v1::statuses(&settled.statuses(), None);
                Ok(CommitResponse { charged, uncharged, statuses, repeated: settled.is_repeated() })
            };
            let canonical = || message.clone();
            self.idempotent(&message.idempotency_key, "commit", call, canonical, execute).await
        })
        .await
    }

    /// `CancelRequest`.
    pub(crate) async fn cancel(
        &self,
        message: &CancelRequest,
        call: CallContext<'_>,
    ) -> Result<CancelResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let id = parse_id(&message.reservation)?;
            let execute = |options| async {
                self.check_deadline(call)?;
                let settled = self.shared.decider.cancel(id, options).await?;
                Ok(CancelResponse { statuses: v1::statuses(&settled.statuses(), None) })
            };
            let canonical = || message.clone();
            self.idempotent(&message.idempotency_key, "cancel", call, canonical, execute).await
        })
        .await
    }

    /// `RefundRequest`.
    pub(crate) async fn refund(
        &self,
        message: &RefundRequest,
        call: CallContext<'_>,
    ) -> Result<CheckResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let caller = self.authorize(Permission::Refund, call)?;
            self.authorize_subject(message.subject.as_ref(), call)?;
            let execute = |options| self.execute_refund(message, &caller, call, options);
            let canonical = || message.clone();
            self.idempotent(&message.idempotency_key, "refund", call, canonical, execute).await
        })
        .await
    }

    async fn execute_refund(
        &self,
        message: &RefundRequest,
        caller: &Caller,
        call: CallContext<'_>,
        options: CallOptions,
    ) -> Result<CheckResponse, DecisionApiError> {
        let subject = message.subject.as_ref();
        self.with_request(subject, message.hits, Blocks::Ignore, call, async |active, request| {
            // The refund may have happened, and a replayed retry is not audited.
            let unknown = || audit_unknown(caller, Action::Refund, active, request);
            let refunded = self.shared.decider.refund(active, request, options);
            let refunded = audit::track(refunded, |error| error.may_be_executed(), unknown).await?;
            if !refunded.is_replay {
                let CheckResult { plan, outcomes, .. } = &refunded.checked;
                audit_counter::refunded(caller, plan.operations.iter().zip(outcomes));
            }
            Ok(v1::response(&refunded.checked.decision, subject))
        })
        .await
    }

    /// `ResetRequest`.
    pub(crate) async fn reset(
        &self,
        message: &ResetRequest,
        call: CallContext<'_>,
    ) -> Result<ResetResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let caller = self.authorize(Permission::Reset, call)?;
            let subject = message.subject.as_ref();
            self.authorize_subject(subject, call)?;
            let counters =
                self.with_request(subject, None, Blocks::Ignore, call, async |active, request| {
                    let unknown = || audit_unknown(&caller, Action::CounterReset, active, request);
                    let reset = self.shared.decider.reset(active, request, call.options());
                    Ok(audit::track(reset, |error| error.may_be_executed(), unknown).await?)
                });
            let counters = counters.await?;
            for one in &counters {
                audit_counter::reset(&caller, one);
            }
            // At most one a descriptor's limit, far within u32.
            Ok(ResetResponse { counters: u32::try_from(counters.len()).unwrap_or(u32::MAX) })
        })
        .await
    }
}

/// Writes an audit event for every counter that a request may have changed.
fn audit_unknown(caller: &Caller, action: Action, active: &ActiveConfig, request: &Request<'_>) {
    audit_counter::unknown(caller, action, Plan::new(&active.limits, request).operations.iter());
}

fn parse_id(text: &str) -> Result<ReservationId, DecisionApiError> {
    // The digits are validated first.
    v1::reservation(text)?.parse().map_err(|_| DecisionApiError::UnknownReservation)
}
