//! Decisions for a standalone edge, which calls nodes over Envoy's ext_authz protocol.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use tokio_util::task::TaskTracker;
use tollgate_auth::jwt::JwtError;
use tollgate_auth::{Denial, DenialKind, reasons};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::limit::headers::DEGRADED;
use tollgate_core::path::PathError;
use tollgate_core::time::{Clock, Monotonic};
use tollgate_edge::{Allowed, Decide, DecisionRequest, EdgeVerdict, OpenRequest};
use tollgate_nodes::{NodeError, Outcome, Reply};
use tollgate_proto::authorization::{self as wire, CheckResponse, HeaderValueOption, HttpResponse};
use tollgate_runtime::boxed::out_of_line;
use tollgate_service::authorize::{
    AuthzService, DELAY_METADATA, FIRST_KEY, HOLD_METADATA, LIMITS_METADATA, PROOF_METADATA,
    QUOTAS_METADATA,
};
use tollgate_service::codes;
use tollgate_service::holds::{Hold, Ticket};
use tollgate_telemetry::metrics;

use super::decision_result::{AdmissionResult, Caller, DecisionResult, Denied, VerdictBuilder};
use super::local_decider::{
    GRPC_MESSAGE, Snapshot, auth_request, encode_grpc_message, to_denied, to_result,
};
use super::node_access::NodeAccess;
use super::remote_check::{
    Checked, ReceiptGuard, RemoteCheck, check_request, judge, metadata_text,
};
use crate::events::{self, log};

/// No limit has a longer `wait`.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Asks nodes for decisions about requests of the edge's own routes.
pub(super) struct RemoteDecider {
    /// Has the routes, and decides nothing.
    pub(super) local: AuthzService,
    pub(super) verdicts: VerdictBuilder,
    pub(super) access: Rc<NodeAccess>,
    pub(super) clock: Arc<dyn Clock>,
    /// The name that nodes report for this edge.
    pub(super) name: Arc<str>,
    pub(super) removed: RemovedHeaders,
    /// When a node last answered a recheck of this core.
    pub(super) rechecked_at: Cell<Monotonic>,
}

/// The latest `headers_to_remove`. Most responses repeat it, and parsing costs more than comparing.
#[derive(Default)]
pub(super) struct RemovedHeaders(RefCell<Vec<HeaderName>>);

impl RemovedHeaders {
    fn parse(&self, names: &[String]) -> Vec<HeaderName> {
        let mut latest = self.0.borrow_mut();
        if !latest.iter().map(HeaderName::as_str).eq(names) {
            *latest = names.iter().filter_map(|name| name.parse().ok()).collect();
        }
        latest.clone()
    }
}

impl Decide for RemoteDecider {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(self.local.snapshot())
    }

    async fn recheck(&self, requests: &[OpenRequest]) -> Vec<Option<ErrorCode>> {
        self.ask_about(requests).await
    }

    async fn decide(&self, snapshot: &Snapshot, request: &DecisionRequest<'_>) -> EdgeVerdict {
        let build = |result: DecisionResult<'_>| self.verdicts.build(&snapshot.0, request, result);
        if snapshot.decided_by.is_none() {
            return build(unavailable(request, reasons::NOT_CONFIGURED).into());
        }
        let Some(Checked { reply, hold, receipt }) = self.check(snapshot, request).await else {
            return build(unavailable(request, codes::OVERLOADED).into());
        };
        let error = match reply {
            Ok(mut reply) => return build(self.read_reply(request, &mut reply, hold, receipt)),
            Err(error) => error,
        };
        metrics::count_undecided();
        log!(events::UNDECIDED, %error, "cannot get an authorization decision from any node");
        if request.route.fails_open && !error.is_refusal() {
            // `allow_from` and the policies need no node, and identity headers from the client are
            // still stripped.
            let auth = auth_request(request, &[]);
            let authorizer = &snapshot.0.authorization.authorizer;
            let verdict = authorizer.authorize(&auth, self.clock.wall()).await;
            let headers = match &verdict.outcome {
                // The request may resemble a route that needs a node.
                Ok(allowed) => allowed.fails_open().then(|| vec![(DEGRADED, "1".to_owned())]),
                Err(_) => Some(Vec::new()),
            };
            if let Some(headers) = headers {
                return build(to_result(request, &auth, &verdict, headers, None));
            }
        }
        let reason =
            if let NodeError::Lost(_) = error { codes::TIMED_OUT } else { reasons::UNDECIDED };
        build(unavailable(request, reason).into())
    }
}

impl RemoteDecider {
    /// `None` if this core has too many open decisions.
    async fn check(&self, snapshot: &Snapshot, request: &DecisionRequest<'_>) -> Option<Checked> {
        let holder = request.holds().then(|| Arc::clone(&self.verdicts.holder));
        if let Some(earlier) = holder.as_ref().and_then(|it| it.earlier_ends(request.client)) {
            earlier.await;
        }
        let context = self.local.tracer().call_metadata(request.headers);
        let wait = request.admission.map_or(Duration::ZERO, |it| it.slot_wait);
        // A call in a shared stream could not be cancelled.
        let mut traced = (!context.is_empty() || !wait.is_zero()).then_some(context);
        if let Some(metadata) = &mut traced {
            metadata.extend(HeaderMap::clone(&self.access.credentials));
        }
        let check = RemoteCheck {
            access: Rc::clone(&self.access),
            decision: self.access.nodes.open_decision()?,
            message: check_request(request, &self.name, &snapshot.0.authorization.version),
            traced,
            holder,
            refunds: request
                .admission
                .filter(|it| it.refunds)
                .map(|_| Arc::clone(&self.verdicts.decider)),
            client: request.client,
            wait,
        };
        if !wait.is_zero() {
            // If the client leaves, the cancelled call takes its request out of the node's queue.
            return Some(out_of_line(|| check.run()).await);
        }
        // If the client leaves, the task still ends within the call's timeout. The ledger accepts
        // the decision's later steps until then. The result is dropped, which
        // cancels the holds after the node has taken them.
        TaskTracker::new().spawn_local(check.run()).await.ok()
    }

    fn read_reply<'a>(
        &self,
        request: &DecisionRequest<'_>,
        reply: &'a mut Reply<CheckResponse>,
        hold: Option<Hold>,
        receipt: ReceiptGuard,
    ) -> DecisionResult<'a> {
        let meaning = judge(&reply.response);
        let outcome = match meaning {
            Outcome::Tentative | Outcome::Declined | Outcome::Failed if reply.is_in_doubt => {
                Err(unavailable(request, codes::TIMED_OUT))
            }
            _ => read_outcome(request, &mut reply.response, &self.removed),
        };
        let reply = &*reply;
        let metadata = |name| metadata_text(&reply.response, name);
        let caller = read_caller(&reply.response);
        let admission = request.admission.map(|_| {
            let ticket = metadata(HOLD_METADATA).and_then(Ticket::parse);
            let is_degraded =
                |it: &Allowed| it.limit_headers.iter().any(|(name, _)| name == DEGRADED);
            let may_hold = reply.is_in_doubt
                || ticket.is_some()
                || matches!(meaning, Outcome::Failed | Outcome::Unknown)
                || outcome.as_ref().is_ok_and(is_degraded);
            let ticket = ticket.filter(|_| outcome.is_ok()).map(|(ticket, _)| Box::new(ticket));
            if let Some(hold) = hold
                && (!may_hold || ticket.as_ref().is_some_and(|it| it.id.in_groups(0) == hold.id()))
            {
                hold.answered();
            }
            let micros = metadata(DELAY_METADATA).and_then(|micros| micros.parse().ok());
            AdmissionResult {
                ticket,
                receipt: receipt.into_inner(),
                delay: Duration::from_micros(micros.unwrap_or(0)).min(DELAY_MAX),
                applied: metadata(LIMITS_METADATA).map(Into::into),
            }
        });
        DecisionResult { outcome, caller, admission }
    }
}

fn read_caller(response: &CheckResponse) -> Caller<'_> {
    let [user, client, key_id, tier, provider] =
        ["user", "client", "key_id", "tier", "provider"].map(|name| metadata_text(response, name));
    let is_authenticated =
        user.or(client).is_some() || provider.is_some_and(|it| it != "anonymous");
    Caller { user, client, key_id, tier, is_authenticated }
}

/// Only status zero with an `ok_response` allows the request.
fn read_outcome(
    request: &DecisionRequest<'_>,
    response: &mut CheckResponse,
    removed: &RemovedHeaders,
) -> Result<Allowed, Denied> {
    let code = response.status.as_ref().map(|status| status.code);
    let http_response = response.http_response.take();
    let metadata = |name: &str| metadata_text(response, name);
    let identity = request.route.identity.iter();
    let identity = identity.filter_map(|name| Some((Arc::clone(name), metadata(name)?.into())));
    let is_asked = matches!(request.route.action, tollgate_edge::Action::Quotas);
    match http_response {
        Some(HttpResponse::OkResponse(ok)) if code == Some(0) => Ok(Allowed {
            remove: removed.parse(&ok.headers_to_remove),
            set: headers(ok.headers).collect(),
            stripped_parameters: ok.query_parameters_to_remove,
            limit_headers: headers(ok.response_headers_to_add).collect(),
            preferred_version: metadata(FIRST_KEY).map(Arc::from),
            quotas: is_asked.then(|| metadata(QUOTAS_METADATA)).flatten().map(Box::from),
            proof: metadata(PROOF_METADATA).map(|text| Arc::new(text.to_owned()) as _),
            identity: identity.collect(),
            ..Allowed::default()
        }),
        Some(HttpResponse::DeniedResponse(denied)) => {
            let status = denied.status.and_then(|status| u16::try_from(status.code).ok());
            let status = status.and_then(|status| StatusCode::from_u16(status).ok());
            let mut headers: HeaderMap = headers(denied.headers).collect();
            // A gRPC client gets a 200 with the status in headers.
            let is_grpc = headers.contains_key("grpc-status");
            let message = is_grpc.then(|| encode_grpc_message(&denied.body)).flatten();
            headers.extend(message.map(|message| (GRPC_MESSAGE, message)));
            let body = if is_grpc { Bytes::new() } else { denied.body.into() };
            let mut response = Response::new(body);
            *response.headers_mut() = headers;
            if is_grpc {
                let kind = HeaderValue::from_static("application/grpc");
                response.headers_mut().insert(CONTENT_TYPE, kind);
            } else {
                *response.status_mut() = status.unwrap_or(StatusCode::FORBIDDEN);
            }
            Err(Denied { response, reason: known_reason(metadata("reason").unwrap_or_default()) })
        }
        _ => Err(unavailable(request, reasons::UNREADABLE_RESPONSE)),
    }
}

/// A node's reason, unless only a later version knows it.
fn known_reason(name: &str) -> &'static str {
    let lists = [reasons::ALL, JwtError::CODES, PathError::CODES, wire::REASONS, codes::LEDGER];
    lists.into_iter().flatten().map(|code| code.name()).find(|it| *it == name).unwrap_or("denied")
}

fn headers(all: Vec<HeaderValueOption>) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    all.into_iter().filter_map(|option| {
        let header = option.header?;
        let value =
            if header.raw_value.is_empty() { header.value.into() } else { header.raw_value };
        Some((header.key.parse().ok()?, HeaderValue::from_maybe_shared(Bytes::from(value)).ok()?))
    })
}

fn unavailable(request: &DecisionRequest<'_>, reason: ErrorCode) -> Denied {
    let denial = Denial::with_kind(DenialKind::Unavailable, reason);
    to_denied(request, &denial, vec![(RETRY_AFTER, 1.into())])
}

#[cfg(test)]
mod tests {
    use tollgate_core::path::{PathOptions, normalize};

    use super::*;

    fn response_for(kind: &'static str) -> Response<Bytes> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]);
        let request = DecisionRequest {
            route: &tollgate_edge::Route::default(),
            method: "POST",
            scheme: "http",
            host: "a",
            normalized_host: "a",
            target: "/",
            path: &normalize("/", PathOptions::default()).unwrap(),
            headers: &headers,
            client: None,
            trusted_peer: None,
            principal: None,
            certificate: None,
            trace: None,
            admission: None,
        };
        unavailable(&request, reasons::UNDECIDED).response
    }

    #[test]
    fn unavailable_response_matches_client_protocol() {
        let (plain, grpc) =
            (response_for("application/json"), response_for("application/grpc+proto"));
        assert_eq!(plain.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(plain.body().starts_with(br#"{"error":"unavailable""#), "{plain:?}");
        assert_eq!(grpc.status(), StatusCode::OK);
        assert_eq!(grpc.headers()["grpc-status"], "14");
        assert!(grpc.body().is_empty(), "{grpc:?}");
        for response in [plain, grpc] {
            assert_eq!(response.headers()[RETRY_AFTER], "1");
        }
    }
}
