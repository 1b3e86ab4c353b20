//! Takes a caller's reports: its requests still run, have ended, or never began.
//!
//! A report that the ledger has not taken fails, so that the caller repeats it.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use serde_json::Value;
use tollgate_auth::{RouteLimit, UsageSource};
use tollgate_core::command::{HoldAction, HoldUpdate, UpdateResult};
use tollgate_core::descriptor::HITS_MAX;
use tollgate_core::key::ReservationId;
use tollgate_core::reservation::HOLD_TERM;
use tollgate_core::response::{Output, ResponseSummary, Usage};
use tollgate_proto::edge::RedeemRequest;
use tollgate_proto::log::UPDATES_MAX;
use tollgate_proto::v1::{
    self, AbandonRequest, AbandonResponse, FieldError, FieldErrorKind, RenewHoldsRequest,
    RenewHoldsResponse, RequestEnd, SettleRequest, SettleResponse,
};

use super::request::VALUES_MAX;
use super::{AuthorizeApi, Caller};
use crate::call_session::Session;
use crate::decide::{DecideError, Receipt};
use crate::decision_api::DecisionApiError;
use crate::finish_on_drop::FinishOnDrop;
use crate::holds::{Refund, SettledCost, Ticket};

/// The ID in the ticket of a request that has only a receipt.
pub(super) const NO_HOLDS: ReservationId = ReservationId::from_halves(0, 0);

/// A gRPC handler that fails before any output sends this with the status 200.
pub(super) const GRPC_STATUS: &str = "header:grpc-status";

impl AuthorizeApi {
    pub(super) async fn renew_holds(
        &self,
        message: RenewHoldsRequest,
        _: Caller<'_>,
    ) -> Result<RenewHoldsResponse, DecisionApiError> {
        FieldErrorKind::check_count(UPDATES_MAX, message.holds.len())
            .map_err(|it| it.at("holds"))?;
        let ids: Result<Vec<_>, _> = message.holds.iter().map(|id| id.parse()).collect();
        let mut ids = ids.map_err(|_| FieldErrorKind::Expected("a hold's `id`").at("holds"))?;
        ids.retain(|id| *id != NO_HOLDS);
        let results = self.update(&ids, HoldAction::Renew(HOLD_TERM)).await?;
        let lost = ids.iter().zip(results).filter(|(_, result)| *result == UpdateResult::Unknown);
        Ok(RenewHoldsResponse { lost: lost.map(|(id, _)| id.to_string()).collect() })
    }

    pub(super) async fn settle_request(
        &self,
        message: SettleRequest,
        _: Caller<'_>,
    ) -> Result<SettleResponse, DecisionApiError> {
        let (receipt, text) = message.ticket.split_at(message.ticket.find('[').unwrap_or(0));
        let (ticket, route) = Ticket::parse(text)
            .ok_or_else(|| FieldErrorKind::Expected("a hold's `ticket`").at("ticket"))?;
        let mut summary = summary(&message)?;
        let is_refunded = !summary.reached_upstream && !receipt.is_empty();
        let (holds, active) = (Arc::clone(&self.holds), self.decider.snapshot());
        // The caller may die before it repeats the call.
        let settle = FinishOnDrop::new(Box::pin(async move {
            if ticket.id == NO_HOLDS {
                return Ok(());
            }
            let current = active.authorization.authorizer.limits(&route);
            let limits = holds.prices.limits(&ticket, current).await;
            fill_usage_sources(&mut summary, &limits);
            let costs = ticket.costs(&limits, &summary);
            let is_free = ticket.estimates.is_empty() || !summary.reached_upstream;
            let action = if is_free { HoldAction::Cancel } else { SettledCost::action(&costs) };
            holds.end(ticket.id, action, &costs).await
        }));
        let refund = async {
            if is_refunded { self.holds.refund(Refund::Receipt(receipt)).await } else { Ok(()) }
        };
        let (settled, refunded) = tokio::join!(settle, refund);
        settled.and(refunded)?;
        Ok(SettleResponse {})
    }

    /// Needs no permission, because it reaches only the calls of the same session and token.
    pub(super) async fn abandon_calls(
        &self,
        message: AbandonRequest,
        headers: &HeaderMap,
    ) -> Result<AbandonResponse, DecisionApiError> {
        let AbandonRequest { session, sequences } = message;
        FieldErrorKind::check_count(UPDATES_MAX, sequences.len())
            .map_err(|it| it.at("sequences"))?;
        // A check is bound to this header alone, because an agent relays no other.
        let authorization = headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        for token in BTreeSet::from([Caller::permitted(headers).token, authorization]) {
            let session = Session::new(&session, token).map_err(|it| it.at("session"))?;
            let bills = sequences.iter().map(|sequence| session.bill(*sequence).into()).collect();
            // The void comes first, because it refuses an admission that is still on its way.
            let voided = self.decider.redeem(&RedeemRequest { bills, ..Default::default() }).await;
            let holds = Vec::from_iter(sequences.iter().map(|sequence| session.hold(*sequence)));
            self.update(&holds, HoldAction::Cancel).await?;
            if voided.is_pending {
                return Err(DecideError::TimedOut.into());
            }
        }
        Ok(AbandonResponse {})
    }

    async fn update(
        &self,
        ids: &[ReservationId],
        action: HoldAction,
    ) -> Result<Vec<UpdateResult>, DecideError> {
        let updates = ids.iter().map(|&id| HoldUpdate { id, action: action.clone() }).collect();
        let results = self.decider.update_holds(updates, None).await;
        if results.contains(&UpdateResult::Failed) {
            Err(DecideError::TimedOut)
        } else {
            Ok(results)
        }
    }
}

/// The receipt in base64, if there is one, and then the ticket as a JSON list.
pub(super) fn ticket_text(ticket: &Ticket, route: &str, receipt: Option<&Receipt>) -> String {
    let receipt = if let Some(Receipt::Sealed(text)) = receipt { text } else { "" };
    format!("{receipt}{}", ticket.to_text(route))
}

/// The request's end as the edge would have seen it, with the handler as its upstream.
fn summary(message: &SettleRequest) -> Result<ResponseSummary, FieldError> {
    let end = RequestEnd::try_from(message.end)
        .map_err(|_| FieldErrorKind::Expected("a value of `RequestEnd`").at("end"))?;
    let is_complete = matches!(end, RequestEnd::Complete | RequestEnd::Unspecified);
    let status = match message.status {
        0 if is_complete => Some(200),
        0 => (end == RequestEnd::Failed).then_some(500),
        status @ 100..=999 => Some(status as u16),
        found => {
            let found = found.into();
            return Err(FieldErrorKind::OutOfRange { found, min: 100, max: 999 }.at("status"));
        }
    };
    // CANCELLED and DEADLINE_EXCEEDED are the client's doing.
    let is_grpc_error =
        message.values.get(GRPC_STATUS).is_some_and(|code| !matches!(&**code, "0" | "1" | "4"));
    let has_output = status.is_some_and(|status| status < 400) && !is_grpc_error;
    let mut summary = ResponseSummary {
        reached_upstream: end != RequestEnd::NotStarted,
        status,
        has_failed: end == RequestEnd::Failed || is_grpc_error,
        output: if has_output { Output::Opaque } else { Output::None },
        is_complete,
        usage: message.usage.clone().map(usage).transpose()?,
        ..ResponseSummary::default()
    };
    FieldErrorKind::check_count(VALUES_MAX, message.values.len()).map_err(|it| it.at("values"))?;
    for (name, value) in &message.values {
        match UsageSource::parse(name) {
            Some(UsageSource::Header(name)) => summary.headers.push((name, value.clone())),
            Some(UsageSource::Trailer(name)) => summary.trailers.push((name, value.clone())),
            Some(UsageSource::Member(pointer)) => {
                let member = serde_json::from_str(value).unwrap_or_else(|_| Value::from(&**value));
                summary.members.push((pointer, member.to_string()));
            }
            Some(UsageSource::Format(_)) | None => {
                let expected = "`header:NAME`, `trailer:NAME` or `body:/POINTER`";
                return Err(FieldErrorKind::unknown_name(name, expected).at("values"));
            }
        }
    }
    // The handler's own numbers are final, even if its client has left.
    summary.is_done = summary.usage.is_some() || !summary.members.is_empty();
    Ok(summary)
}

fn usage(reported: v1::Usage) -> Result<Usage, FieldError> {
    let v1::Usage { input, output, cache_read, cache_write, reasoning, model } = reported;
    let found = input.max(output).max(cache_read).max(cache_write).max(reasoning);
    if found > HITS_MAX {
        return Err(FieldErrorKind::OutOfRange { found, min: 0, max: HITS_MAX }.at("usage"));
    }
    Ok(Usage { input, output, cache_read, cache_write, reasoning, model, is_final: true })
}

/// Puts the reported usage where a limit looks for a single number, unless the caller has that too.
fn fill_usage_sources(summary: &mut ResponseSummary, limits: &[RouteLimit]) {
    let Some(total) = summary.usage.as_ref().map(|it| it.input + it.output) else { return };
    for source in limits.iter().filter_map(|limit| limit.response_cost()?.usage.as_ref()) {
        let (all, name) = match source {
            UsageSource::Format(_) => continue,
            UsageSource::Header(name) => (&mut summary.headers, name),
            UsageSource::Trailer(name) => (&mut summary.trailers, name),
            UsageSource::Member(pointer) => (&mut summary.members, pointer),
        };
        if all.iter().all(|(other, _)| other != name) {
            all.push((name.clone(), total.to_string()));
        }
    }
}
