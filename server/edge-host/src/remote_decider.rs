//! Decisions for a standalone edge, which calls nodes over Envoy's ext_authz protocol.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use prost::Message as _;
use tollgate_auth::reasons;
use tollgate_auth::{Denial, REPORTS_END_KEY, ROUTE_KEY};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::limit::headers::DEGRADED;
use tollgate_core::time::Clock;
use tollgate_edge::{
    Allowed, Decide, DecisionRequest, EdgeVerdict, GrpcClient, GrpcError, OpenRequest, Service,
};
use tollgate_proto::authorization::{
    self as wire, Address, AttributeContext, CheckRequest, CheckResponse, HeaderValueOption,
    HttpAttributes, HttpResponse, ValueKind,
};
use tollgate_service::authorize::{
    AuthzService, DELAY_METADATA, EDGE_KEY, FIRST_KEY, HOLD_METADATA, IDENTITY_KEY,
    LIMITS_METADATA, PROOF_METADATA, QUOTAS_METADATA, RECEIPT_METADATA, ROUTE_HASH_KEY,
};
use tollgate_service::edge_checks::CheckStreams;
use tollgate_service::holds::{Hold, Holder, Ticket};
use tollgate_telemetry::metrics;

use super::local_decider::{
    GRPC_MESSAGE, Snapshot, admission_context, auth_request, denial_response, encode_grpc_message,
    to_allowed,
};
use super::remote_recheck::Unproven;
use super::{holds, refund, remote_recheck};
use crate::events::{self, log};

const PATH: &str = "/envoy.service.auth.v3.Authorization/Check";

/// Reasons of denials that show a problem of the node, which another node may not have.
const NODE_FAILURES: [&str; 5] = ["no_leader", "timed_out", "not_loaded", "removed", "overloaded"];

/// No limit has a longer `wait`.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Asks nodes for decisions about requests of the edge's own routes.
pub(super) struct RemoteDecider {
    /// Has the routes, and decides nothing.
    local: AuthzService,
    holder: Arc<Holder>,
    caller: Rc<GrpcClient>,
    streams: CheckStreams,
    /// The metadata that admits this edge.
    credentials: Arc<HeaderMap>,
    clock: Arc<dyn Clock>,
    /// The name that nodes report for this edge.
    name: Arc<str>,
}

impl RemoteDecider {
    /// Creates one core's decider.
    pub(super) fn new(
        local: AuthzService,
        holder: Arc<Holder>,
        clock: Arc<dyn Clock>,
        name: Arc<str>,
        credentials: Arc<HeaderMap>,
    ) -> Self {
        let caller = Rc::new(GrpcClient::new(Arc::clone(&clock)));
        let streams = CheckStreams::new(Arc::clone(&clock), Arc::clone(&credentials));
        Self { local, holder, caller, streams, credentials, clock, name }
    }

    async fn check(
        &self,
        service: &Arc<Service>,
        request: &DecisionRequest<'_>,
    ) -> Result<CheckResponse, GrpcError> {
        if request.holds()
            && let Some(earlier) = self.holder.earlier_ends(request.client)
        {
            earlier.await;
        }
        let mut traced = self.local.tracer().call_metadata(request.headers);
        let is_traced = !traced.is_empty();
        let metadata = if is_traced {
            traced.extend(HeaderMap::clone(&self.credentials));
            &traced
        } else {
            &*self.credentials
        };
        let decode = |bytes| CheckResponse::decode(bytes).ok();
        let is_failure = |response: &CheckResponse| {
            metadata_text(response, "reason").is_some_and(|reason| NODE_FAILURES.contains(&reason))
        };
        for attempt in 0..Service::DECISION_ATTEMPTS {
            // Cancels what a node may have held, if the client leaves or the node fails.
            let expected = request.holds().then(|| self.holder.expect(request.client));
            let message = check_request(request, &self.name, expected.as_ref()).encode_to_vec();
            let single = self.caller.call(service, PATH, metadata, &message, decode, is_failure);
            // A stream has no trace context, and cannot tell a node that the client has left.
            let result = match attempt == 0 && !is_traced && expected.is_none() {
                true => self.streams.call(service, &message, decode, is_failure, single).await,
                false => single.await,
            };
            match result {
                Err(GrpcError::Unavailable) => {}
                Ok(response) if !is_failure(&response) => {
                    expected.into_iter().for_each(Hold::answered);
                    return Ok(response);
                }
                result => return result,
            }
        }
        Err(GrpcError::Unavailable)
    }

    /// Decides on a route without credentials while no node responds. `allow_from` and the policies
    /// need no node, and identity headers from the client are still stripped.
    async fn decide_alone(
        &self,
        snapshot: &Snapshot,
        request: &DecisionRequest<'_>,
    ) -> EdgeVerdict {
        let (auth, authorizer) = (auth_request(request, &[]), &snapshot.0.authorization.authorizer);
        match authorizer.authorize(&auth, self.clock.wall()).await.outcome {
            // The request resembles a route that needs a node.
            Ok(allowed) if !allowed.fails_open() => unavailable(request, reasons::UNDECIDED),
            Ok(allowed) => {
                let degraded = HeaderName::try_from(DEGRADED).ok();
                let degraded = degraded.map(|name| (name, HeaderValue::from_static("1")));
                let limit_headers = degraded.into_iter().collect();
                EdgeVerdict::Allowed(Allowed {
                    limit_headers,
                    ..to_allowed(request, &auth, &allowed)
                })
            }
            Err(denial) => {
                let response = denial_response(request, &denial, Vec::new());
                EdgeVerdict::Denied { response, reason: denial.reason, subject: None }
            }
        }
    }
}

impl Decide for RemoteDecider {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(self.local.snapshot())
    }

    async fn recheck(&self, requests: &[OpenRequest]) -> Vec<Option<ErrorCode>> {
        let Some(service) = self.snapshot().decided_by.clone() else { return Vec::new() };
        remote_recheck::recheck(&self.caller, &self.credentials, &service, requests, &*self.clock)
            .await
    }

    async fn decide(&self, snapshot: &Snapshot, request: &DecisionRequest<'_>) -> EdgeVerdict {
        let Some(service) = &snapshot.decided_by else {
            return unavailable(request, reasons::NOT_CONFIGURED);
        };
        match self.check(service, request).await {
            Ok(response) => {
                let text = request.admission.and_then(|_| metadata_text(&response, HOLD_METADATA));
                if let Some((ticket, _)) = text.and_then(Ticket::parse) {
                    holds::attach(&self.holder, Box::new(ticket), &snapshot.0, request);
                }
                if let Some(admission) = request.admission
                    && let Some(receipt) = metadata_text(&response, RECEIPT_METADATA)
                {
                    let refund = refund::remote(
                        Rc::clone(&self.caller),
                        Arc::clone(service),
                        Arc::clone(&self.credentials),
                        receipt.to_owned(),
                    );
                    admission.refund.set(Some(Box::pin(refund)));
                }
                let mut verdict = verdict(request, response);
                if let EdgeVerdict::Allowed(Allowed {
                    is_private: true, proof: proof @ None, ..
                }) = &mut verdict
                {
                    *proof = Some(Arc::new(Unproven(self.clock.monotonic())));
                }
                verdict
            }
            Err(error) => {
                metrics::count_undecided();
                log!(
                    events::UNDECIDED,
                    %error,
                    "cannot get an authorization decision from any node"
                );
                if !request.route.fails_open {
                    return unavailable(request, reasons::UNDECIDED);
                }
                self.decide_alone(snapshot, request).await
            }
        }
    }
}

/// `name` is the edge's.
fn check_request(request: &DecisionRequest<'_>, name: &str, hold: Option<&Hold>) -> CheckRequest {
    let headers = request.headers.iter().map(|(name, value)| wire::HeaderValue {
        key: name.as_str().to_owned(),
        raw_value: value.as_bytes().to_vec(),
        ..wire::HeaderValue::default()
    });
    let http = HttpAttributes {
        method: request.method.to_owned(),
        path: request.target.to_owned(),
        host: request.host.to_owned(),
        scheme: request.scheme.to_owned(),
        header_map: Some(wire::HeaderMap { headers: headers.collect() }),
        ..HttpAttributes::default()
    };
    let address = request.client.map(|client| wire::SocketAddress {
        address: client.to_string(),
        ..wire::SocketAddress::default()
    });
    let address = address.map(|it| wire::AddressOf { address: Some(Address::SocketAddress(it)) });
    let source = wire::Peer {
        address,
        principal: request.principal.unwrap_or_default().to_owned(),
        // Nodes accept the fingerprint in place of the certificate, which is many times as long.
        certificate: request.certificate.unwrap_or_default().to_owned(),
        ..wire::Peer::default()
    };
    let context =
        [(ROUTE_KEY, &*request.route.id), (ROUTE_HASH_KEY, &*request.route.hash), (EDGE_KEY, name)];
    let mut context = HashMap::from(context.map(|(key, value)| (key.to_owned(), value.to_owned())));
    if !request.route.identity.is_empty() {
        let names = request.route.identity.iter().map(|name| &**name);
        let (apart, listed): (Vec<_>, Vec<_>) = names.partition(|name| name.contains(','));
        context.insert(IDENTITY_KEY.to_owned(), listed.join(","));
        context.extend(apart.iter().map(|name| (format!("{IDENTITY_KEY}:{name}"), String::new())));
    }
    let admission = admission_context(request.admission).into_iter();
    context.extend(admission.map(|(key, value)| (key.to_owned(), value)));
    context.extend(hold.map(|hold| (REPORTS_END_KEY.to_owned(), hold.id().to_string())));
    let attributes = AttributeContext {
        source: Some(source),
        request: Some(wire::Request { http: Some(http), ..wire::Request::default() }),
        context_extensions: context,
        ..AttributeContext::default()
    };
    CheckRequest { attributes: Some(attributes) }
}

/// Converts a response. Only status zero with an `ok_response` allows the request.
fn verdict(request: &DecisionRequest<'_>, response: CheckResponse) -> EdgeVerdict {
    let code = response.status.as_ref().map(|status| status.code);
    let metadata = |name: &str| metadata_text(&response, name);
    if let Some(admission) = request.admission {
        let micros = metadata(DELAY_METADATA).and_then(|micros| micros.parse().ok());
        admission.delay.set(Duration::from_micros(micros.unwrap_or(0)).min(DELAY_MAX));
        admission.applied.set(metadata(LIMITS_METADATA).map(Into::into));
    }
    let [user, client, preferred_version] =
        ["user", "client", FIRST_KEY].map(|name| metadata(name).map(Arc::<str>::from));
    let identity = request.route.identity.iter();
    let identity = identity.filter_map(|name| Some((Arc::clone(name), metadata(name)?.into())));
    let identity = identity.collect();
    // A token can be valid and name neither a user nor a client.
    let is_private = user.is_some()
        || client.is_some()
        || metadata("provider").is_some_and(|it| it != "anonymous");
    let is_asked = matches!(request.route.action, tollgate_edge::Action::Quotas);
    let quotas = is_asked.then(|| metadata(QUOTAS_METADATA)).flatten().map(Box::from);
    let proof = metadata(PROOF_METADATA).map(|text| Arc::new(text.to_owned()) as _);
    match response.http_response {
        Some(HttpResponse::OkResponse(ok)) if code == Some(0) => EdgeVerdict::Allowed(Allowed {
            reserved: Arc::default(),
            remove: ok.headers_to_remove.iter().filter_map(|name| name.parse().ok()).collect(),
            set: headers(ok.headers).collect(),
            stripped_parameters: ok.query_parameters_to_remove,
            limit_headers: headers(ok.response_headers_to_add).collect(),
            is_private,
            user,
            client,
            preferred_version,
            quotas,
            proof,
            identity,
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
            EdgeVerdict::Denied { response, reason: "denied", subject: user.or(client) }
        }
        _ => unavailable(request, reasons::UNREADABLE_RESPONSE),
    }
}

fn metadata_text<'a>(response: &'a CheckResponse, name: &str) -> Option<&'a str> {
    match response.dynamic_metadata.as_ref()?.fields.get(name)?.kind.as_ref()? {
        ValueKind::StringValue(text) => Some(text),
        _ => None,
    }
}

fn headers(all: Vec<HeaderValueOption>) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    all.into_iter().filter_map(|option| {
        let header = option.header?;
        let value =
            if header.raw_value.is_empty() { header.value.into() } else { header.raw_value };
        Some((header.key.parse().ok()?, HeaderValue::from_maybe_shared(Bytes::from(value)).ok()?))
    })
}

fn unavailable(request: &DecisionRequest<'_>, reason: ErrorCode) -> EdgeVerdict {
    let denial = Denial::new(reason);
    let response = denial_response(request, &denial, vec![(RETRY_AFTER, 1.into())]);
    EdgeVerdict::Denied { response, reason: denial.reason, subject: None }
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
            principal: None,
            certificate: None,
            trace: None,
            admission: None,
        };
        match unavailable(&request, reasons::UNDECIDED) {
            EdgeVerdict::Denied { response, .. } => response,
            EdgeVerdict::Allowed(grant) => panic!("{grant:?}"),
        }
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
