//! JSON counterparts of the request messages.

use serde::Deserialize;
#[cfg(feature = "schema")]
use tollgate_core::descriptor::HITS_MAX;
#[cfg(feature = "schema")]
use tollgate_proto::log::UPDATES_MAX;
use tollgate_proto::v1;

use crate::decision_api::json::{Object, Values};

/// Verifies a request's credentials, applies its route's policies, and charges its limits.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AuthorizeRequest"))]
#[serde(default, deny_unknown_fields)]
pub struct Authorize {
    /// The route's ID. Without it, `method`, `host` and `path` are required and select the route.
    /// Otherwise each is required only if a rule reads it.
    route: String,
    /// The request's method.
    method: String,
    /// `http` or `https`.
    scheme: String,
    /// The request's authority, maybe with a port.
    host: String,
    /// The path and the query as the client sent them, not decoded.
    path: String,
    /// The request's headers, with its credentials. Join repeated lines with commas.
    headers: Values,
    /// The client's IP address. Required if a rule reads it.
    ip: String,
    /// Up to 64 values that only the caller knows. `body` is the request's body, for all rules that
    /// read it. `body:/POINTER` is a member of the body for a limit's `by`, and is empty if the
    /// body lacks it. Expressions read `context:NAME` as `context['NAME']`.
    values: Values,
    /// The client's certificate as PEM, which the caller has verified. It counts as forward auth's.
    certificate: String,
    /// Whether the caller renews and settles the response's `hold`. Concurrency limits and costs
    /// from the response need that.
    can_hold: bool,
    /// Whether the caller waits for `delay_seconds`, so that limits with `wait` can queue.
    can_wait: bool,
    /// Whether the identity in the response has the token's claims.
    include_claims: bool,
    /// Makes retries count once, and lets the caller abandon the call.
    attempt: Option<Object<Attempt>>,
    /// The `counted` of this request's earlier decisions, concatenated. A limit that has counted the
    /// request charges only what this route costs more.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^([0-9A-Za-z+/]{32}){0,256}$")))]
    counted: String,
    /// The path and the query with a mount's prefix if `path` lacks it, or else without it; `*` if
    /// the prefix is unknown. docs/start/from-code.md has the further guards that then apply.
    other_path: String,
}

/// Identifies a call. Its attempts count once if they also have the same token and request.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct Attempt {
    /// 16 to 64 random characters, which each process chooses once and keeps secret.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{16,64}$")))]
    session: String,
    /// Counts the session's calls.
    sequence: u64,
    /// The lowest sequence that the caller still waits for or has yet to abandon. Tollgate forgets
    /// the calls below it.
    oldest: u64,
    /// Whether an earlier attempt may have reached Tollgate. A repeat counts once without it too,
    /// but can then wait for a slot again, or spend a lease again.
    #[serde(default)]
    is_retry: bool,
}

/// Makes holds last for 25 seconds from now. Call it every 5 seconds while their requests run.
#[derive(Debug, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "RenewHoldsRequest")
)]
#[serde(deny_unknown_fields)]
pub struct Renew {
    /// The `id` of each hold.
    #[cfg_attr(feature = "schema", schemars(length(max = UPDATES_MAX)))]
    #[cfg_attr(feature = "schema", schemars(inner(regex(pattern = "^[0-9a-f]{32}$"))))]
    pub(super) holds: Vec<String>,
}

/// Frees a request's slots, and charges its costs. Safe to retry.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SettleRequest"))]
#[serde(deny_unknown_fields)]
pub struct Settle {
    /// The hold's `ticket`, or a `refund_ticket`.
    ticket: String,
    /// How the request ended. Default: `complete`.
    end: Option<RequestEnd>,
    /// The response's status, if it has one. Default: 200 for `complete`, and 500 for `failed`.
    #[cfg_attr(feature = "schema", schemars(range(max = 999)))]
    status: Option<u32>,
    /// The request's whole usage, for each limit whose `usage` is not among `values`.
    usage: Option<Object<Usage>>,
    /// Parts of the response, as `header:NAME`, `trailer:NAME` or `body:/POINTER`.
    #[serde(default)]
    values: Values,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum RequestEnd {
    /// The whole response was produced, with any status.
    Complete,
    /// The handler failed. With a status below 400, it had begun its response.
    Failed,
    /// The client left.
    Cancelled,
    /// The handler never ran.
    NotStarted,
}

/// Tokens, or other units. `usage.total` is the sum of `input` and `output`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "RequestUsage"))]
#[serde(default, deny_unknown_fields)]
struct Usage {
    /// All input, including cached tokens.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    input: u64,
    /// All output, including reasoning.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    output: u64,
    /// The input that was read from a cache.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    cache_read: u64,
    /// The input that was written to a cache.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    cache_write: u64,
    /// The output that was reasoning.
    #[cfg_attr(feature = "schema", schemars(range(max = HITS_MAX)))]
    reasoning: u64,
    /// The model's name.
    model: String,
}

/// Undoes authorizations and checks whose work did not run: frees their holds, refunds their billed
/// hits, and keeps late attempts from taking either. Safe to retry.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AbandonRequest"))]
#[serde(deny_unknown_fields)]
pub struct Abandon {
    /// The calls' session.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = "^[ -~]{16,64}$")))]
    pub(super) session: String,
    /// The sequence of each call.
    #[cfg_attr(feature = "schema", schemars(length(max = UPDATES_MAX)))]
    pub(super) sequences: Vec<u64>,
}

impl Authorize {
    pub(super) fn into_wire(self) -> v1::AuthorizeRequest {
        let header = |(name, value): (_, String)| v1::Header { name, value: value.into() };
        let attempt = |Object(Attempt { session, sequence, oldest, is_retry })| v1::Attempt {
            session,
            sequence,
            oldest,
            is_retry,
        };
        v1::AuthorizeRequest {
            route: self.route,
            method: self.method,
            scheme: self.scheme,
            host: self.host,
            path: self.path,
            headers: self.headers.0.into_iter().map(header).collect(),
            ip: self.ip,
            values: self.values.0,
            certificate: self.certificate,
            can_hold: self.can_hold,
            can_wait: self.can_wait,
            include_claims: self.include_claims,
            attempt: self.attempt.map(attempt),
            counted: self.counted,
            other_path: self.other_path,
        }
    }
}

impl Settle {
    pub(super) fn into_wire(self) -> v1::SettleRequest {
        let end = match self.end {
            None | Some(RequestEnd::Complete) => v1::RequestEnd::Complete,
            Some(RequestEnd::Failed) => v1::RequestEnd::Failed,
            Some(RequestEnd::Cancelled) => v1::RequestEnd::Cancelled,
            Some(RequestEnd::NotStarted) => v1::RequestEnd::NotStarted,
        };
        let usage = |Object(Usage { input, output, cache_read, cache_write, reasoning, model })| {
            v1::Usage { input, output, cache_read, cache_write, reasoning, model }
        };
        v1::SettleRequest {
            ticket: self.ticket,
            end: end.into(),
            status: self.status.unwrap_or(0),
            usage: self.usage.map(usage),
            values: self.values.0,
        }
    }
}
