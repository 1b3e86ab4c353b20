//! Envoy's rate-limit calls about a request that ext_authz has admitted.
//!
//! The first confirms that the request runs. A client may leave while the admission is on its way
//! to Envoy, and such holds must expire soon and unspent. The second, at the stream's end, settles.
//! After ext_proc, there is only a call for a request that ends before its decision or output.

use std::sync::Arc;

use tollgate_auth::{ResponseCost, RouteLimit};
use tollgate_core::command::{HoldAction, UpdateResult};
use tollgate_core::descriptor::{Entry, Request};
use tollgate_core::key::ReservationId;
use tollgate_core::reservation::HOLD_TERM;
use tollgate_nodes::tag_codec;
use tollgate_usage::UnknownKeyError;

use super::pending::is_free;
use super::{
    ONLY_BILL, PENDING_KEY, PendingCosts, Refund, RemoteHolds, SettledCost, Ticket, hold_of,
};
use crate::decide::DecideError;
use crate::error::CallError;
use crate::finish_on_drop::FinishOnDrop;

/// The domain of these calls.
pub(crate) const DOMAIN: &str = "tollgate.settle";
/// The key of the ticket in the first call.
const START_KEY: &str = "start";
/// The key of the ticket in the second.
const HOLD_KEY: &str = "hold";
/// The key of the receipt for fixed costs.
const RECEIPT_KEY: &str = "receipt";
/// The key of the bill of a request that got no decision.
const BILL_KEY: &str = "bill";

impl RemoteHolds {
    /// Applies one call. Envoy also calls for requests that hold nothing, without a ticket.
    pub(crate) async fn apply(self: &Arc<Self>, request: &Request<'_>) -> Result<(), CallError> {
        let entries = || request.descriptors.iter().flat_map(|it| it.entries).copied();
        let is_free = is_free(|key| entries().find(|it| it.key == key).map_or("", |it| it.value));
        let refund = entries().find(|it| is_free && [RECEIPT_KEY, BILL_KEY].contains(&it.key));
        let Some(refund) = refund else { return self.update_hold(request).await };
        let has_no_costs = entries().any(|it| it.key == PENDING_KEY && it.value == ONLY_BILL);
        let update = async {
            match tag_codec::parse_uuid(refund.value).filter(|_| has_no_costs) {
                Some(bill) => self.end_pending(hold_of(bill), HoldAction::Cancel, &[]).await,
                None => self.update_hold(request).await,
            }
        };
        let (refunded, updated) = tokio::join!(self.refund_entry(refund), update);
        refunded.and(updated)
    }

    async fn update_hold(self: &Arc<Self>, request: &Request<'_>) -> Result<(), CallError> {
        let entries = || request.descriptors.iter().flat_map(|it| it.entries).copied();
        let value = |key| entries().find(|it| it.key == key).map(|it| it.value);
        if let Some(pending) = value(PENDING_KEY).and_then(PendingCosts::parse) {
            let id = pending.id;
            let costs = pending.choose(|key| value(key).unwrap_or_default());
            return self.end_pending(id, SettledCost::action(&costs), &costs).await;
        }
        let Some(entry) = entries().find(|it| [START_KEY, HOLD_KEY].contains(&it.key)) else {
            return Ok(());
        };
        let (ticket, route) = Ticket::parse(entry.value).ok_or_else(|| {
            CallError::Malformed(format!(
                "`{}` must be the metadata `hold` of ext_authz",
                entry.key
            ))
        })?;
        let active = self.decider.snapshot();
        if entry.key == START_KEY {
            return self.confirm(&ticket, active.authorization.authorizer.limits(&route)).await;
        }
        let this = Arc::clone(self);
        let report: Vec<_> = entries().map(|it| (it.key.to_owned(), it.value.to_owned())).collect();
        // Envoy waits only briefly, and may not repeat the call.
        let settled = FinishOnDrop::new(Box::pin(async move {
            let report: Vec<_> = report.iter().map(|(key, value)| Entry { key, value }).collect();
            let limits = active.authorization.authorizer.limits(&route);
            let costs = this.costs(&ticket, limits, &report).await;
            // A mistake in Envoy's configuration charges the estimates, and frees the slots.
            let known = costs.as_deref().unwrap_or_default();
            this.end(ticket.id, SettledCost::action(known), known).await?;
            costs.map(drop).map_err(|error| CallError::Malformed(error.to_string()))
        }));
        settled.await
    }

    /// The processor settles the request too, a little later, so this needs no backlog.
    async fn end_pending(
        &self,
        id: ReservationId,
        action: HoldAction,
        costs: &[SettledCost],
    ) -> Result<(), CallError> {
        match self.send(id, action).await {
            UpdateResult::Applied(_) => self.reporter.settled(costs),
            UpdateResult::Unknown => {}
            UpdateResult::Failed => return Err(DecideError::TimedOut.into()),
        }
        Ok(())
    }

    /// Refunds a request that reached no upstream, by its receipt or its bill.
    async fn refund_entry(&self, Entry { key, value }: Entry<'_>) -> Result<(), CallError> {
        let invalid = || CallError::Malformed(format!("`{BILL_KEY}` must be a UUID"));
        let refund = match key {
            BILL_KEY => Refund::Bill(tag_codec::parse_uuid(value).ok_or_else(invalid)?),
            _ => Refund::Receipt(value),
        };
        Ok(self.refund(refund).await?)
    }

    async fn costs(
        &self,
        ticket: &Ticket,
        current: &[RouteLimit],
        report: &[Entry<'_>],
    ) -> Result<Vec<SettledCost>, UnknownKeyError> {
        let limits = self.prices.limits(ticket, current).await;
        let selection =
            ResponseCost::selection(limits.iter().filter_map(RouteLimit::response_cost));
        let mut response = tollgate_usage::summary_from_envoy(&selection, report.iter().copied())
            .inspect_err(|error| self.reporter.invalid(error))?;
        // A deadline counts as leaving, and Envoy does not say whose timeout has passed.
        let is_timeout = response.has_failed && response.status == Some(504)
            || report.iter().any(|it| it.key == "flags" && it.value.contains("UT"));
        if is_timeout && ticket.estimates.iter().any(|it| it.has_deadline) {
            response.has_failed = false;
            response.status.take_if(|status| *status >= 500);
        }
        Ok(ticket.costs(&limits, &response))
    }

    async fn confirm(&self, ticket: &Ticket, limits: &[RouteLimit]) -> Result<(), CallError> {
        self.prices.remember(ticket, limits);
        let hold_for =
            limits.iter().find_map(|it| it.hold.as_ref()).map_or(HOLD_TERM, |it| it.hold_for);
        match self.send(ticket.id, HoldAction::Renew(hold_for)).await {
            UpdateResult::Applied(_) => Ok(()),
            UpdateResult::Unknown => {
                Err(CallError::Malformed("the request's holds have ended".to_owned()))
            }
            UpdateResult::Failed => Err(DecideError::TimedOut.into()),
        }
    }
}
