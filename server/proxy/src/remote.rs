//! Decisions for an edge that stands apart: nodes are asked over Envoy's protocol (ext_authz).

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use prost::Message as _;
use tollgate_auth::{Denied, Kind, ROUTE_KEY};
use tollgate_core::limit::headers::DEGRADED;
use tollgate_core::time::Clock;
use tollgate_edge::{CallFailed, Caller, Decide, Leave, Question, Service, Verdict};
use tollgate_proto::authorization::{
    self as wire, Address, AttributeContext, CheckRequest, CheckResponse, HeaderValueOption,
    HttpAttributes, HttpResponse, ValueKind,
};
use tollgate_service::authorize::{Authorize, EDGE_KEY, FIRST_KEY, IDENTITY_KEY, ROUTE_HASH_KEY};
use tollgate_telemetry::metrics;

use super::deciding::{Snapshot, asked, leave, refuse};

const PATH: &str = "/envoy.service.auth.v3.Authorization/Check";

/// How often nodes are asked about one request. One that has ended meanwhile may have charged it: then it is charged
/// twice, and no limit is exceeded.
const TRIES: u32 = 2;

/// Asks nodes for decisions about requests of the edge's own routes.
pub(super) struct Remote {
    /// Has the routes, and decides nothing.
    here: Authorize,
    caller: Caller,
    /// What this edge is called where nodes tell of it.
    name: Arc<str>,
}

impl Remote {
    /// One for a core.
    pub(super) fn new(here: Authorize, clock: Arc<dyn Clock>, name: Arc<str>) -> Self {
        Self { here, caller: Caller::new(clock), name }
    }

    async fn ask(&self, service: &Service, message: &[u8]) -> Result<CheckResponse, CallFailed> {
        let (mut answered, most) = (Err(CallFailed::Unavailable), service.answer_max / TRIES);
        for _ in 0..TRIES {
            answered = self.caller.call(service, PATH, message, most).await;
            if answered != Err(CallFailed::Unavailable) {
                break;
            }
        }
        CheckResponse::decode(answered?).map_err(|_| CallFailed::Unreadable)
    }
}

impl Decide for Remote {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(self.here.snapshot())
    }

    async fn decide(&self, snapshot: &Snapshot, question: &Question<'_>) -> Verdict {
        let Some(service) = &snapshot.decided_by else {
            return unavailable(question, "not_configured");
        };
        match self.ask(service, &message(question, &self.name).encode_to_vec()).await {
            Ok(response) => verdict(question, response),
            Err(error) => {
                metrics::count_undecided();
                tracing::debug!(event = "undecided", %error);
                let authorizer = &snapshot.0.authorization.authorizer;
                let passed =
                    question.passes_undecided.then(|| authorizer.undecided(question.route));
                let Some(allowed) = passed.flatten() else {
                    return unavailable(question, "undecided");
                };
                let degraded = HeaderName::try_from(DEGRADED).ok();
                let degraded = degraded.map(|name| (name, HeaderValue::from_static("1")));
                // Also then no client says who it is.
                let leave = leave(question, &asked(question), &allowed);
                Verdict::Leave(Leave { told: degraded.into_iter().collect(), ..leave })
            }
        }
    }
}

/// `name` is the edge's.
fn message(question: &Question<'_>, name: &str) -> CheckRequest {
    let headers = question.headers.iter().map(|(name, value)| wire::HeaderValue {
        key: name.as_str().to_owned(),
        raw_value: value.as_bytes().to_vec(),
        ..wire::HeaderValue::default()
    });
    let http = HttpAttributes {
        method: question.method.to_owned(),
        path: question.target.to_owned(),
        host: question.host.to_owned(),
        scheme: question.scheme.to_owned(),
        header_map: Some(wire::HeaderMap { headers: headers.collect() }),
        ..HttpAttributes::default()
    };
    let address = question.client.map(|client| wire::SocketAddress {
        address: client.to_string(),
        ..wire::SocketAddress::default()
    });
    let address = address.map(|it| wire::AddressOf { address: Some(Address::SocketAddress(it)) });
    let source = wire::Peer {
        address,
        principal: question.principal.unwrap_or_default().to_owned(),
        ..wire::Peer::default()
    };
    let context =
        [(ROUTE_KEY, question.route), (ROUTE_HASH_KEY, question.route_hash), (EDGE_KEY, name)];
    let mut context = HashMap::from(context.map(|(key, value)| (key.to_owned(), value.to_owned())));
    if !question.identity.is_empty() {
        context.insert(IDENTITY_KEY.to_owned(), question.identity.join(","));
    }
    let attributes = AttributeContext {
        source: Some(source),
        request: Some(wire::Request { http: Some(http), ..wire::Request::default() }),
        context_extensions: context,
        ..AttributeContext::default()
    };
    CheckRequest { attributes: Some(attributes) }
}

/// What an answer says. Only a status of zero beside headers for the upstream is leave.
fn verdict(question: &Question<'_>, response: CheckResponse) -> Verdict {
    let code = response.status.map(|status| status.code);
    let said = |name: &str| {
        let fields = &response.dynamic_metadata.as_ref()?.fields;
        match fields.get(name)?.kind.as_ref()? {
            ValueKind::StringValue(text) => Some(text.as_str()),
            _ => None,
        }
    };
    let [user, client, first] =
        ["user", "client", FIRST_KEY].map(|name| said(name).map(Arc::<str>::from));
    let identity = question.identity.iter();
    let identity = identity.filter_map(|name| Some((Arc::clone(name), said(name)?.into())));
    let identity = identity.collect();
    match response.http_response {
        Some(HttpResponse::OkResponse(ok)) if code == Some(0) => Verdict::Leave(Leave {
            reserved: Arc::default(),
            remove: ok.headers_to_remove.iter().filter_map(|name| name.parse().ok()).collect(),
            set: headers(ok.headers).collect(),
            hidden_parameters: ok.query_parameters_to_remove,
            told: headers(ok.response_headers_to_add).collect(),
            is_personal: user.is_some() || client.is_some(),
            user,
            client,
            first,
            identity,
        }),
        Some(HttpResponse::DeniedResponse(denied)) => {
            let status = denied.status.and_then(|status| u16::try_from(status.code).ok());
            let status = status.and_then(|status| StatusCode::from_u16(status).ok());
            let headers: HeaderMap = headers(denied.headers).collect();
            // A client that speaks gRPC reads its status in headers, behind a 200.
            let is_grpc = headers.contains_key("grpc-status");
            let body = if is_grpc { Bytes::new() } else { denied.body.into() };
            let mut response = Response::new(body);
            *response.headers_mut() = headers;
            if is_grpc {
                let kind = HeaderValue::from_static("application/grpc");
                response.headers_mut().insert(CONTENT_TYPE, kind);
            } else {
                *response.status_mut() = status.unwrap_or(StatusCode::FORBIDDEN);
            }
            Verdict::Denied { response, reason: "denied" }
        }
        _ => unavailable(question, "unreadable"),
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

fn unavailable(question: &Question<'_>, reason: &'static str) -> Verdict {
    let mut response = refuse(question, &Denied::new(Kind::Unavailable, reason));
    response.headers_mut().insert(RETRY_AFTER, 1.into());
    Verdict::Denied { response, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(kind: &'static str) -> Response<Bytes> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]);
        let question = Question {
            route: "any",
            route_hash: "",
            passes_undecided: false,
            method: "POST",
            scheme: "http",
            host: "a",
            target: "/",
            headers: &headers,
            client: None,
            principal: None,
            identity: &[],
        };
        match unavailable(&question, "undecided") {
            Verdict::Denied { response, .. } => response,
            Verdict::Leave(leave) => panic!("{leave:?}"),
        }
    }

    #[test]
    fn clients_are_told_in_their_own_form_that_nobody_decides() {
        let (plain, grpc) = (told("application/json"), told("application/grpc+proto"));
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
