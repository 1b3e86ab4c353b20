//! Types for explaining an authorization decision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::blocks::BlockRow;
use super::traffic::ChosenView;
use super::{EntryView, HoldState, large};

/// The body of `POST /v1/explain/request`: an HTTP request, as a proxy would submit it for
/// authorization.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RequestAsked"))]
#[serde(default, deny_unknown_fields)]
pub struct ExplainInput {
    /// The method, case-sensitive. Default: `GET`.
    pub method: String,
    /// The full URL, such as `https://api.example.com/orders/7?x=1`. Required.
    pub url: String,
    /// The request headers.
    pub headers: Vec<HeaderInput>,
    /// The JSON request body, for limits that count by a member of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// The client's IP address, as the proxy reports it.
    pub client_ip: Option<String>,
    /// The principal of the client certificate, as the proxy reports it.
    pub principal: Option<String>,
    /// The client certificate in PEM, or its SHA-256 fingerprint in hexadecimal, for a JWT that is
    /// bound to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// The ID of a route, if the proxy's configuration names one.
    pub route: Option<String>,
    /// Explains the request as if its credentials had proved this identity. Policies see no claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<CallerView>,
}

/// The parts of an identity that select a caller's counters, quotas and permissions.
// Members exchange it in their activity, and reject unknown fields. So do not set a new field while
// the previous release can be a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub struct CallerView {
    /// The provider that authenticated the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// The user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The application or customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The tier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<String>,
    /// The roles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    /// The credential's scopes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The rates of an API key that override named limits, such as `{"plan": "500/m"}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, String>,
    /// The labels of an API key.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "HeaderAsked"))]
#[serde(deny_unknown_fields)]
pub struct HeaderInput {
    /// The name, case-insensitive.
    pub name: String,
    /// The value.
    pub value: String,
}

/// A header that is sent to the upstream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HeaderView {
    /// The name, in lower case.
    pub name: String,
    /// The value. Empty if the header is removed.
    pub value: String,
}

/// The response of `POST /v1/explain/request`. It does not contain the request's credentials.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExplainedRequest {
    /// Whether the request would be allowed.
    pub allowed: bool,
    /// The HTTP status that the client would receive, or 200 if the request is allowed. A CORS
    /// preflight that the edge answers has 204.
    pub status: u16,
    /// `allowed`, or the error code.
    pub result: String,
    /// The reason for a denial, as in the decision log.
    pub reason: Option<String>,
    /// The JWT claim and the setting that it does not match, if that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The matching route.
    pub route: Option<String>,
    /// The edge's action for allowed requests on this route. Null if the route has none.
    pub edge: Option<String>,
    /// The upstream that the edge would forward the request to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ChosenView>,
    /// The upstream requests whose responses the edge would combine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub legs: Vec<LegView>,
    /// The edge's changes to the request and the response, other than headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// The result of each provider that the route uses.
    pub providers: Vec<ProviderSays>,
    /// The caller's identity, if known.
    pub identity: Option<IdentityView>,
    /// Why an identity field, a header or a placeholder has no value, or why a value of `caller` has
    /// no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// Whether the shadow policy would deny the request. Null without a shadow policy.
    pub shadow_denied: Option<bool>,
    /// The named limits that the request would be charged against.
    pub limits: Vec<String>,
    /// How each limit would apply, including those before authentication.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limit_uses: Vec<LimitUseView>,
    /// How long the edge would queue the request. Absent if it would not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_seconds: Option<f64>,
    /// The block that would deny the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block: Option<BlockRow>,
    /// The counters of those limits, and whether each would allow the request.
    pub counters: Vec<MetCounter>,
    /// The headers that the upstream would receive.
    #[serde(rename = "told")]
    pub upstream_headers: Vec<HeaderView>,
}

/// One upstream request of a composed response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LegView {
    /// The subrequest's name.
    pub name: String,
    /// The upstream that would receive the request.
    pub service: ChosenView,
    /// The HTTP method.
    pub method: String,
    /// The request path. It is the configured template if it depends on another response.
    pub path: String,
    /// Whether the client receives an error if this subrequest fails.
    pub required: bool,
    /// The position of this subrequest's response in the composed response.
    pub at: String,
    /// The subrequest's timeout.
    pub timeout_seconds: f64,
    /// The changes made to this subrequest's response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
}

/// A limit that a request would be charged against.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct MetCounter {
    /// The limit's name.
    pub limit: String,
    /// The hits allowed per window for this client: from its API key, else its tier, else the
    /// limit.
    #[serde(flatten, with = "large::number")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub number: u64,
    /// Hits counted before this request.
    pub hits: u64,
    /// Hits that would be left after this request.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub remaining: u64,
    /// Time until the limit is fully available again.
    pub reset_after_seconds: f64,
    /// Whether the request would exceed the limit.
    pub is_over: bool,
    /// Whether the limit only counts, because of `shadow` or `ratelimit.shadow_mode`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
    /// Whether the caller's tier or API key is unlimited, so that `number` does not apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unlimited: bool,
    /// Its holds and its debt.
    #[serde(flatten)]
    pub state: HoldState,
    /// Whether the request would fit without the holds of others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub over_by_holds: bool,
    /// Whether costs that callers report afterwards are recorded as debt if they do not fit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overdraft: bool,
}

/// How a limit would apply to a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LimitUseView {
    /// The limit's name.
    pub limit: String,
    /// The request's value for each key of `by`, as the counter's label has it.
    pub values: Vec<EntryView>,
    /// The hits that the request would spend. Absent if it would not be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<u64>,
    /// Whether the limit would apply because the evaluation of a `when` fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub when_failed: bool,
    /// Why the limit would not apply: `exempt`, `when`, `on_missing`, `cost` or `usage`.
    /// For a shadow limit,
    /// also the reason code with which an enforced one would reject the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// The message with which the limit would reject the request, because it cannot count it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<String>,
    /// Whether `cost` is only held until the request ends: slots, or an estimate that is settled
    /// from the response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
}

/// A provider's result for a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProviderSays {
    /// The provider's name.
    pub provider: String,
    /// `known`, `missing` (the request has no credential for this provider), `invalid` or
    /// `unavailable`.
    pub says: String,
    /// The reason, if the result is not `known`.
    pub reason: Option<String>,
    /// The JWT claim and the setting that it does not match, if that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// The identity of a caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IdentityView {
    /// The provider that authenticated the caller.
    pub provider: String,
    /// The user.
    pub user: Option<String>,
    /// The email address.
    pub email: Option<String>,
    /// The application or customer.
    pub client: Option<String>,
    /// The tier.
    pub tier: Option<String>,
    /// The roles.
    pub roles: Vec<String>,
    /// The credential's scopes.
    pub scopes: Vec<String>,
    /// Whether the request has no credential and the route allows that.
    pub anonymous: bool,
}
