//! Types for explaining an authorization decision.

use serde::{Deserialize, Serialize};

use super::traffic::ChosenView;

/// The body of `POST /v1/explain/request`: a request that a proxy would ask about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RequestAsked"))]
#[serde(default, deny_unknown_fields)]
pub struct ExplainInput {
    /// To the letter. Default: `GET`.
    pub method: String,
    /// The whole URL: `https://api.example.com/orders/7?x=1`. Required.
    pub url: String,
    /// Its headers.
    pub headers: Vec<HeaderInput>,
    /// The client's address, as the proxy knows it.
    pub client_ip: Option<String>,
    /// What the client's certificate is for, as the proxy knows it.
    pub principal: Option<String>,
    /// The route that the proxy's operator names.
    pub route: Option<String>,
}

/// A header of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "HeaderAsked"))]
#[serde(deny_unknown_fields)]
pub struct HeaderInput {
    /// Its name, in any case.
    pub name: String,
    /// Its value.
    pub value: String,
}

/// A header that an upstream is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HeaderView {
    /// Its name, in lower case.
    pub name: String,
    /// Its value; nothing, if the header is taken away.
    pub value: String,
}

/// The answer of `POST /v1/explain/request`. Nothing that the request shows of its sender is in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExplainedRequest {
    /// Whether it would go on.
    pub allowed: bool,
    /// The status that the client would be told; 200 if it goes on.
    pub status: u16,
    /// The word for it: `allowed`, or that of the error.
    pub result: String,
    /// Why it would be denied, as the log of decisions has it.
    pub reason: Option<String>,
    /// Which claim of a token does not fit which setting, where that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The route that counts.
    pub route: Option<String>,
    /// What the edge does with requests of this route that may go on; absent where it has nothing.
    #[serde(default)]
    pub edge: Option<String>,
    /// The service that it would get, where the edge forwards it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ChosenView>,
    /// The services whose answers the edge would put together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub legs: Vec<LegView>,
    /// What the edge changes about the request and its answer, beside headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// What each provider says that the route asks.
    pub providers: Vec<ProviderSays>,
    /// Who it comes from, if that is known.
    pub identity: Option<IdentityView>,
    /// Whether the policy on trial would deny it; absent where there is none.
    pub shadow_denied: Option<bool>,
    /// Named limits that it would be charged against.
    pub limits: Vec<String>,
    /// Their counters, and whether each would let it pass.
    #[serde(default)]
    pub counters: Vec<MetCounter>,
    /// Headers that the upstream would be told.
    #[serde(rename = "told")]
    pub upstream_headers: Vec<HeaderView>,
}

/// A request of the edge for a part of an answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LegView {
    /// Its name.
    pub name: String,
    /// Who would get it.
    pub service: ChosenView,
    /// How it would ask.
    pub method: String,
    /// What it would ask for; as the configuration has it, where that needs the answer of another leg.
    pub path: String,
    /// Whether the client gets an error if it fails.
    pub required: bool,
    /// Where its answer stands in the whole.
    pub at: String,
    /// How long it may take.
    pub timeout_seconds: f64,
    /// What is changed about its answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
}

/// A limit that a request would be charged against.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MetCounter {
    /// The limit's name.
    pub limit: String,
    /// Hits that it allows this client in each window: by its key, its tier, or all.
    pub number: u32,
    /// Hits that count now, before this request.
    pub hits: u64,
    /// Hits that would be left after it.
    pub remaining: u32,
    /// Time until nothing is spent any more.
    pub reset_after_seconds: f64,
    /// Nothing is left for it.
    pub is_over: bool,
}

/// What a provider says of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProviderSays {
    /// Its name.
    pub provider: String,
    /// `known`, `missing` (nothing is shown that is for it), `invalid` or `unavailable`.
    pub says: String,
    /// Why, where it is not known.
    pub reason: Option<String>,
    /// Which claim of a token does not fit which setting, where that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// Who a request comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct IdentityView {
    /// Who vouches for it.
    pub provider: String,
    /// The user.
    pub user: Option<String>,
    /// The address to write to.
    pub email: Option<String>,
    /// The application or customer.
    pub client: Option<String>,
    /// The tier.
    pub tier: Option<String>,
    /// The roles.
    pub roles: Vec<String>,
    /// What the credential was given for.
    pub scopes: Vec<String>,
    /// Nothing was shown, and that is allowed.
    pub anonymous: bool,
}
