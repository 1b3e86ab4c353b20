//! JSON counterparts of the response messages.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value};
use tollgate_proto::v1;

use crate::decision_api::json::response::{LimitStatus, statuses};
use crate::decision_api::json::seconds;

/// The decision on a request.
#[derive(Debug, Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "AuthorizeResponse")
)]
pub struct Authorize<'a> {
    /// Whether the request may run.
    verdict: AuthorizeVerdict,
    /// Why the request is not allowed, as a code for logs. Do not send it to the client.
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    /// The ID of the route, if one was found.
    #[serde(skip_serializing_if = "str::is_empty")]
    route: &'a str,
    /// Always present if the request is allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<Identity<'a>>,
    /// The limits that counted the request.
    statuses: Vec<LimitStatus<'a>>,
    /// The response to send. If the request is allowed, add only its headers to your own response.
    response: ResponseToSend<'a>,
    /// The decision's ID in Tollgate's log.
    decision_id: &'a str,
    /// Present if the caller must report the end of an allowed request.
    #[serde(skip_serializing_if = "Option::is_none")]
    hold: Option<RequestHold<'a>>,
    /// How long an allowed request must wait before it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_seconds: Option<f64>,
    /// Whether another attempt may get a decision, if the verdict is `unavailable`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    retryable: bool,
    /// Whether the call may have been charged although the request is not allowed. Abandon it,
    /// unless a later attempt is allowed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    in_doubt: bool,
    /// With `can_hold`, stands for the limits that have counted an allowed request. Pass it to any
    /// further decision on the same request.
    #[serde(skip_serializing_if = "str::is_empty")]
    counted: &'a str,
    /// Set if an allowed request without a `hold` was billed, and the caller can hold or wait. Settle
    /// it as not started if the request does not run. Otherwise it needs no report.
    #[serde(skip_serializing_if = "str::is_empty")]
    refund_ticket: &'a str,
}

/// Whether a request may run.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum AuthorizeVerdict {
    /// The request may run.
    Allowed,
    /// Its credential, a policy or a limit denies the request.
    Denied,
    /// Tollgate cannot decide, so the request must not run.
    Unavailable,
}

/// The verified sender of a request. A field that the credential lacks is absent.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "VerifiedIdentity"))]
struct Identity<'a> {
    /// The provider that verified the credential.
    provider: &'a str,
    /// The user.
    #[serde(skip_serializing_if = "str::is_empty")]
    user: &'a str,
    /// The user's email address.
    #[serde(skip_serializing_if = "str::is_empty")]
    email: &'a str,
    /// The application or customer.
    #[serde(skip_serializing_if = "str::is_empty")]
    client: &'a str,
    /// The ID of the API key, which is no secret.
    #[serde(skip_serializing_if = "str::is_empty")]
    key_id: &'a str,
    /// The tier that selects the quotas.
    #[serde(skip_serializing_if = "str::is_empty")]
    tier: &'a str,
    /// The credential's roles.
    roles: &'a [String],
    /// The credential's scopes.
    scopes: &'a [String],
    /// Whether the request has no credential, on a route that allows that.
    anonymous: bool,
    /// The token's claims, if the request has `include_claims`.
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<Map<String, Value>>,
}

/// A response for the client. A gRPC client's denial has the status 200 and `grpc-status`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct ResponseToSend<'a> {
    /// The status.
    status: u32,
    /// The headers, with names in lower case.
    headers: BTreeMap<&'a str, Cow<'a, str>>,
    /// A denial's body, or the JSON of a route with `show_quotas`.
    body: &'a str,
}

/// The slots and estimates of a running request. They last for 25 seconds unless they are renewed.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct RequestHold<'a> {
    /// For `/v1/authorize/renew`.
    id: &'a str,
    /// For `/v1/authorize/settle`.
    ticket: &'a str,
    /// The names in the settlement's `values` that the route's costs read.
    reads: &'a [String],
}

/// The response to a renewal.
#[derive(Debug, Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "RenewHoldsResponse")
)]
pub struct Renew {
    /// The holds that have ended or expired. Settle their requests all the same.
    pub(super) lost: Vec<String>,
}

/// Tollgate has recorded the report.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Recorded {}

impl<'a> Authorize<'a> {
    pub(super) fn from_wire(message: &'a v1::AuthorizeResponse) -> Self {
        let hold = |v1::RequestHold { id, ticket, reads }: &'a _| RequestHold { id, ticket, reads };
        Self {
            verdict: match message.verdict() {
                v1::AuthorizeVerdict::Allowed => AuthorizeVerdict::Allowed,
                v1::AuthorizeVerdict::Denied => AuthorizeVerdict::Denied,
                _ => AuthorizeVerdict::Unavailable,
            },
            reason: &message.reason,
            route: &message.route,
            identity: message.identity.as_ref().map(Identity::from_wire),
            statuses: statuses(&message.statuses),
            response: message.response.as_ref().map(ResponseToSend::from_wire).unwrap_or_default(),
            decision_id: &message.decision_id,
            hold: message.hold.as_ref().map(hold),
            delay_seconds: message.delay.as_ref().map(seconds),
            retryable: message.retryable,
            in_doubt: message.in_doubt,
            counted: &message.counted,
            refund_ticket: &message.refund_ticket,
        }
    }
}

impl<'a> Identity<'a> {
    fn from_wire(identity: &'a v1::Identity) -> Self {
        let v1::Identity { provider, user, email, client, key_id, tier, roles, scopes, .. } =
            identity;
        let claims = Some(&identity.claims_json).filter(|text| !text.is_empty());
        let claims = claims.and_then(|text| serde_json::from_str(text).ok());
        let anonymous = identity.anonymous;
        Self { provider, user, email, client, key_id, tier, roles, scopes, anonymous, claims }
    }
}

impl<'a> ResponseToSend<'a> {
    fn from_wire(response: &'a v1::HttpResponse) -> Self {
        let mut headers = BTreeMap::<_, Cow<'_, str>>::new();
        // One of an allowed request's cookies could be half a session, which is worse than the old one.
        let cookies = response.headers.iter().filter(|it| it.name == "set-cookie");
        let drops_cookies = response.status == 200 && cookies.count() > 1;
        for v1::Header { name, value } in &response.headers {
            // Joined lines would give the first cookie the attributes of the others (RFC 6265 §3).
            if name == "set-cookie" && (drops_cookies || headers.contains_key("set-cookie")) {
                continue;
            }
            let value = String::from_utf8_lossy(value);
            let line = headers.entry(&**name).and_modify(|it| it.to_mut().extend([", ", &value]));
            line.or_insert(value);
        }
        Self { status: response.status, headers, body: &response.body }
    }
}
