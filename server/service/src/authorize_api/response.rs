//! Converts a verdict to an `AuthorizeResponse`.

use std::mem::take;

use tollgate_auth::{AuthRequest, Denial, DenialKind, Identity, ResponseCost, RouteLimit, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::limit::headers::DEGRADED;
use tollgate_nodes::Outcome;
use tollgate_proto::v1::{
    self, AuthorizeResponse, AuthorizeVerdict, AuthorizeView, Header, HttpResponse, RequestHold,
};

use super::ends::{GRPC_STATUS, NO_HOLDS, ticket_text};
use crate::authorize::{AuthzResult, encode_grpc_message, is_grpc};
use crate::call_session::CallIds;
use crate::holds::Ticket;

/// Failures of one process, besides those of the ledger.
const OF_THIS_PROCESS: [ErrorCode; 5] = [
    reasons::STALE_KEYS,
    reasons::STALE_REVOCATIONS,
    reasons::NO_NODE,
    reasons::KEYS_NOT_FETCHED,
    reasons::KEYS_TOO_OLD,
];

pub(super) fn build(
    message: &AuthorizeView<'_>,
    request: &AuthRequest<'_>,
    ids: Option<&CallIds>,
    result: &mut AuthzResult<'_>,
) -> AuthorizeResponse {
    let verdict = &result.verdict;
    let mut response = AuthorizeResponse {
        route: verdict.route.map(|id| String::from(&**id)).unwrap_or_default(),
        identity: verdict.identity.as_deref().map(|it| identity(it, message.include_claims)),
        statuses: take(&mut result.statuses),
        decision_id: result.id.to_text(),
        ..AuthorizeResponse::default()
    };
    let mut http = match &verdict.outcome {
        Ok(allowed) => {
            response.set_verdict(AuthorizeVerdict::Allowed);
            response.delay = Some(result.delay).filter(|it| !it.is_zero()).map(v1::to_duration);
            if message.can_hold {
                response.hold = hold(request, allowed.limits(), ids, result);
                response.counted = take(&mut result.counted);
            }
            if response.hold.is_none() && result.receipt.is_some() {
                let ticket = Ticket { id: NO_HOLDS, estimates: Vec::new() };
                response.refund_ticket =
                    ticket_text(&ticket, &response.route, result.receipt.as_ref());
            }
            let body = result.quotas.take().map(String::from).unwrap_or_default();
            HttpResponse { status: 200, headers: Vec::new(), body }
        }
        Err(denial) => {
            let is_failure = matches!(denial.kind, DenialKind::Unavailable | DenialKind::Internal);
            let verdict =
                if is_failure { AuthorizeVerdict::Unavailable } else { AuthorizeVerdict::Denied };
            response.set_verdict(verdict);
            response.reason = denial.reason.to_owned();
            response.retryable = Outcome::of_failure(denial.reason).is_some()
                || OF_THIS_PROCESS.iter().any(|it| it.name() == denial.reason);
            // Only the ledger's own failures can follow a charge.
            let ledger_failed =
                is_failure && reasons::ALL.iter().all(|it| it.name() != denial.reason);
            response.in_doubt = ids
                .is_some_and(|it| it.decision.is_retry || ledger_failed || result.ticket.is_some());
            deny(request, result, denial)
        }
    };
    http.headers.extend(result.headers.drain(..).map(|(name, value)| header(name, value)));
    AuthorizeResponse { response: Some(http), ..response }
}

fn identity(identity: &Identity, includes_claims: bool) -> v1::Identity {
    let text = |field: &Option<Box<str>>| field.as_deref().unwrap_or_default().to_owned();
    let list = |all: &[Box<str>]| all.iter().map(|it| String::from(&**it)).collect();
    let claims = identity.claims.as_deref().filter(|_| includes_claims);
    v1::Identity {
        provider: String::from(&*identity.provider),
        user: text(&identity.user),
        email: text(&identity.email),
        client: text(&identity.client),
        key_id: text(&identity.key),
        tier: text(&identity.tier),
        roles: list(&identity.roles),
        scopes: list(&identity.scopes),
        anonymous: identity.is_anonymous,
        claims_json: claims.and_then(|it| serde_json::to_string(it).ok()).unwrap_or_default(),
    }
}

/// What the caller needs to end an allowed request, if its end matters.
fn hold(
    request: &AuthRequest<'_>,
    limits: &[RouteLimit],
    ids: Option<&CallIds>,
    result: &AuthzResult<'_>,
) -> Option<RequestHold> {
    // A request that passes uncounted in an outage may have been admitted all the same.
    let may_hold = || {
        result.headers.first().is_some_and(|(name, _)| *name == DEGRADED)
            && limits.iter().any(|limit| limit.hold.is_some())
    };
    let ticket = match (&result.ticket, ids) {
        (Some(ticket), _) => &**ticket,
        (None, Some(ids)) if may_hold() => &Ticket { id: ids.hold, estimates: Vec::new() },
        _ if result.receipt.is_some() && !result.delay.is_zero() => {
            &Ticket { id: NO_HOLDS, estimates: Vec::new() }
        }
        _ => return None,
    };
    let read = ResponseCost::selection(limits.iter().filter_map(RouteLimit::response_cost));
    let mut reads = Vec::new();
    for (kind, names) in
        [("header", read.headers), ("trailer", read.trailers), ("body", read.pointers)]
    {
        reads.extend(names.iter().map(|name| format!("{kind}:{name}")));
    }
    if is_grpc(request) && !reads.iter().any(|name| name == GRPC_STATUS) {
        reads.push(GRPC_STATUS.to_owned());
    }
    let text = ticket_text(ticket, result.verdict.route?, result.receipt.as_ref());
    Some(RequestHold { id: ticket.id.to_string(), ticket: text, reads })
}

fn deny(request: &AuthRequest<'_>, result: &AuthzResult<'_>, denial: &Denial) -> HttpResponse {
    if is_grpc(request) {
        let headers = vec![
            header("content-type", "application/grpc"),
            header("grpc-status", denial.grpc_code().to_string()),
            header("grpc-message", encode_grpc_message(denial.message())),
        ];
        return HttpResponse { status: 200, headers, body: String::new() };
    }
    let (mut headers, body) = match result.format(request, denial) {
        Some(formatted) => {
            let lines = formatted.headers.iter();
            (lines.map(|(name, it)| header(name.as_str(), it.as_bytes())).collect(), formatted.body)
        }
        None => (vec![header("content-type", denial.content_type())], denial.body().into_owned()),
    };
    headers.extend(denial.headers().map(|(name, value)| header(name, value)));
    HttpResponse { status: denial.status().into(), headers, body }
}

fn header(name: &str, value: impl Into<Vec<u8>>) -> Header {
    Header { name: name.to_ascii_lowercase(), value: value.into() }
}
