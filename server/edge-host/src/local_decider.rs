//! In-process decisions for the edge, identical to those that a proxy gets over gRPC.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, COOKIE, HeaderName, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use tollgate_auth::reasons;
use tollgate_auth::{
    AuthRequest, AuthVerdict, Authorized, Denial, EDGE_KEY, Headers, NormalizedTarget, ParsedOnce,
    REPORTS_END_KEY, ROUTE_KEY, SCREENED_KEY, SCREENING_KEY, certificate_expiry,
};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::limit::headers as limit_headers;
use tollgate_edge::{
    AdmissionState, Allowed, Decide, DecisionRequest, EdgeVerdict, OpenRequest, RouteTable, Stage,
};
use tollgate_service::authorize::{
    Admitted, AuthzResult, AuthzService, LOGS_LIMITS_KEY, MAY_WAIT_KEY, REFUNDS_KEY,
    copied_request, identity_values,
};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::trace::ParentSpan;

use super::decision_result::{AdmissionResult, Caller, DecisionResult, Denied, VerdictBuilder};

const GRPC: &str = "application/grpc";
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub(super) const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// Headers of a denial besides those of its limits: its type, a challenge and the request ID.
const DENIAL_HEADERS: usize = 3;

/// The configuration that both routes and authorizes a request.
pub struct Snapshot(pub Arc<ActiveConfig>);

impl Deref for Snapshot {
    type Target = RouteTable;

    fn deref(&self) -> &RouteTable {
        &self.0.authorization.table
    }
}

/// Decides with the active configuration.
#[derive(Clone)]
pub(crate) struct LocalDecider {
    pub(crate) authorize: AuthzService,
    pub(crate) verdicts: VerdictBuilder,
}

impl Decide for LocalDecider {
    type Snapshot = Snapshot;

    fn snapshot(&self) -> Snapshot {
        Snapshot(self.authorize.snapshot())
    }

    async fn recheck(&self, requests: &[OpenRequest]) -> Vec<Option<ErrorCode>> {
        let copied = Vec::from_iter(requests.iter().map(|it| rechecked_request(it, "")));
        let mut all = Vec::with_capacity(requests.len());
        for (request, copied) in requests.iter().zip(&copied) {
            let identity = request.proof.as_deref().and_then(|proof| proof.downcast_ref());
            all.push(Admitted { identity, request: Some(copied), ..admitted(request) });
        }
        self.authorize.recheck(&all, Duration::ZERO).await
    }

    async fn decide(&self, snapshot: &Snapshot, request: &DecisionRequest<'_>) -> EdgeVerdict {
        if request.holds()
            && let Some(earlier) = self.verdicts.holder.earlier_ends(request.client)
        {
            earlier.await;
        }
        let admission = admission_context(request.admission);
        let auth = auth_request(request, &admission);
        let on_result = |mut result: AuthzResult<'_>| {
            if let (Some(trace), Some(tightest)) = (request.trace, &result.tightest) {
                tightest.limit_name(&snapshot.0).into_iter().for_each(|name| trace.set_limit(name));
            }
            let admission = request.admission.map(|state| {
                let applied = state.is_logged.then(|| result.applied_limits(&auth));
                AdmissionResult {
                    ticket: result.ticket.take(),
                    receipt: result.receipt.take(),
                    delay: result.delay,
                    applied: applied.flatten().map(Into::into),
                }
            });
            let result = to_result(request, &auth, &result.verdict, result.headers, result.quotas);
            self.verdicts.build(&snapshot.0, request, DecisionResult { admission, ..result })
        };
        let parent =
            request.trace.map(|trace| ParentSpan::sampled(trace.context, trace.state.clone()));
        let evaluation = self.authorize.check_with(&snapshot.0, &auth, parent, on_result);
        let panicked = || {
            let denied = to_denied(request, &Denial::new(reasons::PANIC), Vec::new());
            self.verdicts.build(&snapshot.0, request, denied.into())
        };
        catch_panic_async(evaluation, panicked).await
    }
}

/// An open request of the edge of this name, as the authorizer reads it.
pub(super) fn rechecked_request<'a>(request: &'a OpenRequest, edge: &'a str) -> AuthRequest<'a> {
    let mut copied = copied_request(&request.copy, request.address);
    copied.context.push((EDGE_KEY, edge));
    copied
}

/// An open request without its caller and its copy.
pub(super) fn admitted(request: &OpenRequest) -> Admitted<'static> {
    Admitted {
        identity: None,
        address: request.address,
        request: None,
        age: request.age,
        certificate_expiry: request.certificate.as_deref().and_then(certificate_expiry),
        closes_on_expiry: request.closes_on_expiry,
        closes_in_outage: request.closes_in_outage,
    }
}

/// The context entries that carry the edge's input for limits.
#[inline]
pub fn admission_context(state: Option<&AdmissionState>) -> Vec<(&str, String)> {
    let Some(state) = state else { return Vec::new() };
    let abilities = [
        (MAY_WAIT_KEY, state.may_wait),
        (LOGS_LIMITS_KEY, state.is_logged),
        (REPORTS_END_KEY, state.holds),
        (REFUNDS_KEY, state.refunds),
        (SCREENING_KEY, state.stage == Stage::Screening),
        (SCREENED_KEY, state.stage == Stage::Screened),
    ];
    let abilities =
        abilities.into_iter().filter(|(_, has)| *has).map(|(key, _)| (key, String::new()));
    let body = state.body.entries().map(|(key, value)| (key, value.to_owned()));
    abilities.chain(body).collect()
}

/// Converts the edge's request for the authorizer; `admission` is its [`admission_context`].
pub fn auth_request<'a>(
    request: &DecisionRequest<'a>,
    admission: &'a [(&str, String)],
) -> AuthRequest<'a> {
    // Policies may read `context.route`.
    let mut context = Vec::with_capacity(1 + admission.len());
    context.push((ROUTE_KEY, &*request.route.id));
    if !admission.is_empty() {
        context.extend(admission.iter().map(|(key, value)| (*key, &**value)));
    }
    let lines = request.headers.iter();
    let lines = lines.map(|(name, value)| (name.as_str(), value.as_bytes()));
    AuthRequest {
        method: request.method,
        scheme: request.scheme,
        host: request.host,
        target: request.target,
        headers: Headers::by_line(lines.collect()),
        source: request.client,
        trusted_peer: request.trusted_peer,
        principal: request.principal,
        certificate: request.certificate,
        context,
        normalized: Some(NormalizedTarget {
            host: request.normalized_host,
            path: request.path,
            route_index: request.route.index,
        }),
        parameters: ParsedOnce::default(),
    }
}

/// The edge's verdict for a result whose holds and delay the caller has taken care of.
pub fn to_verdict(
    request: &DecisionRequest<'_>,
    auth: &AuthRequest<'_>,
    result: AuthzResult<'_>,
) -> EdgeVerdict {
    let DecisionResult { outcome, caller, .. } =
        to_result(request, auth, &result.verdict, result.headers, result.quotas);
    VerdictBuilder::verdict(outcome, caller, false)
}

/// Converts the authorizer's verdict. Inlined, so that the result is not copied.
#[inline(always)]
pub(super) fn to_result<'a>(
    request: &DecisionRequest<'_>,
    auth: &AuthRequest<'_>,
    verdict: &'a AuthVerdict<'_>,
    headers: Vec<(&'static str, String)>,
    quotas: Option<Box<str>>,
) -> DecisionResult<'a> {
    let mut limit_headers = Vec::with_capacity(headers.len());
    limit_headers.extend(headers.into_iter().filter_map(|(name, value)| {
        Some((header_name(name)?, HeaderValue::try_from(value.into_bytes()).ok()?))
    }));
    match &verdict.outcome {
        Ok(allowed) => DecisionResult {
            outcome: Ok(to_allowed(request, auth, allowed, limit_headers, quotas)),
            caller: Caller::new(allowed.identity()),
            admission: None,
        },
        Err(denial) => DecisionResult {
            outcome: Err(to_denied(request, denial, limit_headers)),
            caller: verdict.identity.as_deref().map(Caller::new).unwrap_or_default(),
            admission: None,
        },
    }
}

/// Parsing a name would allocate, so those of most requests are constants.
fn header_name(name: &str) -> Option<HeaderName> {
    Some(match name {
        limit_headers::X_LIMIT => const { HeaderName::from_static("x-ratelimit-limit") },
        limit_headers::X_REMAINING => const { HeaderName::from_static("x-ratelimit-remaining") },
        limit_headers::X_RESET => const { HeaderName::from_static("x-ratelimit-reset") },
        limit_headers::POLICY => const { HeaderName::from_static("ratelimit-policy") },
        limit_headers::RATE_LIMIT => const { HeaderName::from_static("ratelimit") },
        limit_headers::RETRY_AFTER => RETRY_AFTER,
        limit_headers::SHOULD_RETRY => const { HeaderName::from_static("x-should-retry") },
        "x-user-id" => const { HeaderName::from_static("x-user-id") },
        "x-client-id" => const { HeaderName::from_static("x-client-id") },
        "x-client-tier" => const { HeaderName::from_static("x-client-tier") },
        "x-api-key" => const { HeaderName::from_static("x-api-key") },
        other => return HeaderName::try_from(other).ok(),
    })
}

/// The header changes and identity for an allowed request.
#[inline(always)]
fn to_allowed(
    request: &DecisionRequest<'_>,
    auth: &AuthRequest<'_>,
    allowed: &Authorized<'_>,
    limit_headers: Vec<(HeaderName, HeaderValue)>,
    quotas: Option<Box<str>>,
) -> Allowed {
    let (mutations, reserved) = (allowed.mutations(auth), allowed.reserved());
    let remove = mutations.remove.iter().filter(|name| !reserved.contains(name));
    let cookies = mutations.cookies.as_deref().and_then(|left| HeaderValue::from_bytes(left).ok());
    let set = mutations.set.iter().filter_map(|(name, value)| header(name, value));
    Allowed {
        reserved: Arc::clone(reserved),
        remove: remove.filter_map(|name| header_name(name)).collect(),
        set: set.chain(cookies.map(|left| (COOKIE, left))).collect(),
        stripped_parameters: allowed.stripped_parameters().map(str::to_owned).collect(),
        limit_headers,
        quotas,
        proof: allowed.identity().has_proof().then(|| Arc::clone(allowed.identity()) as _),
        is_private: false,
        user: None,
        client: None,
        logged: None,
        preferred_version: allowed.preferred_version().cloned(),
        identity: identity_values(request.route.identity.iter().cloned(), allowed.identity())
            .map(|(name, value)| (name, value.into()))
            .collect(),
    }
}

fn header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    Some((header_name(name)?, HeaderValue::from_bytes(value.as_bytes()).ok()?))
}

/// The denial's own message, or else its error code.
fn grpc_message(denied: &Denial) -> HeaderValue {
    let own = denied.response.as_ref().and_then(|response| encode_grpc_message(&response.message));
    own.unwrap_or_else(|| HeaderValue::from_static(denied.kind.code()))
}

/// Percent-encodes a message for `grpc-message`, as the gRPC protocol requires.
pub(super) fn encode_grpc_message(message: &str) -> Option<HeaderValue> {
    tollgate_service::authorize::encode_grpc_message(message).try_into().ok()
}

/// Builds the response for a denial, with further headers. gRPC clients get a 200 with the status
/// in headers.
pub(super) fn to_denied(
    request: &DecisionRequest<'_>,
    denied: &Denial,
    more: Vec<(HeaderName, HeaderValue)>,
) -> Denied {
    let mut response = Response::new(Bytes::new());
    let mut headers = HeaderMap::with_capacity(DENIAL_HEADERS + more.len());
    let mut kinds = request.headers.get_all(CONTENT_TYPE).iter();
    if kinds.any(|kind| kind.as_bytes().starts_with(GRPC.as_bytes())) {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        headers.insert(GRPC_STATUS, u16::from(denied.grpc_code()).into());
        headers.insert(GRPC_MESSAGE, grpc_message(denied));
    } else {
        let status = StatusCode::from_u16(denied.status());
        *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        *response.body_mut() = match denied.body() {
            Cow::Borrowed(body) => body.into(),
            Cow::Owned(body) => body.into(),
        };
        let own_type =
            denied.response.as_ref().and_then(|it| it.content_type.as_bytes().try_into().ok());
        let json = const { HeaderValue::from_static("application/json") };
        headers.insert(CONTENT_TYPE, own_type.unwrap_or(json));
        for (name, value) in denied.headers() {
            let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) else { continue };
            // Every 401 has this name, and parsing it costs 1 % of such a request.
            match name {
                "www-authenticate" => headers.append(WWW_AUTHENTICATE, value),
                _ => headers.append(name, value),
            };
        }
    }
    for (name, value) in more {
        headers.append(name, value);
    }
    *response.headers_mut() = headers;
    Denied { response, reason: denied.reason }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use http::HeaderMap;
    use tollgate_core::time::{ManualClock, Wall};
    use tollgate_service::authorize::{SharedAuthState, testing};
    use tollgate_service::holds::Holder;

    use tollgate_telemetry::activity::Api;

    use tollgate_core::path::{PathOptions, normalize};

    use super::*;

    /// Otherwise it would go to one configuration's upstream under the other's rule.
    #[test]
    fn request_keeps_its_snapshot_across_reload() {
        let decider = testing::decider(Arc::new(ManualClock::starting_at(Wall::default())));
        let (sources, headers) = (SharedAuthState::none(), HeaderMap::new());
        let holder = Arc::new(Holder::new(&decider, false, *decider.secret()));
        let verdicts =
            VerdictBuilder { holder, decider: Arc::clone(&decider), has_access_log: false };
        let edge = LocalDecider {
            authorize: AuthzService::new(Arc::clone(&decider), Api::Edge),
            verdicts,
        };
        let actions = |snapshot: &Snapshot| {
            let routes = snapshot.routes.iter().map(|(_, route)| match &route.action {
                tollgate_edge::Action::Reply(reply) => Some(reply.status.as_u16()),
                _ => None,
            });
            routes.collect::<Vec<_>>()
        };
        let file = |rule, status| {
            format!(
                "routes: [{{id: other, auth: deny}}, {{id: r, match: {{methods: [GET]}}, \
                 auth: none, allow: '{rule}', direct_response: {{status: {status}}}}}]"
            )
        };
        testing::load(&decider, &sources, &file("false", 201));
        let before = edge.snapshot();
        testing::load(&decider, &sources, &file("true", 202));
        for (snapshot, status, is_allowed) in [(before, 201, false), (edge.snapshot(), 202, true)] {
            assert_eq!(actions(&snapshot), [Some(status), Some(403)]);
            let request = DecisionRequest {
                route: snapshot.routes.iter().next().unwrap().1,
                method: "GET",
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
            let verdict = edge.decide(&snapshot, &request).now_or_never().unwrap();
            assert_eq!(matches!(verdict, EdgeVerdict::Allowed(_)), is_allowed, "{verdict:?}");
        }
    }
}
