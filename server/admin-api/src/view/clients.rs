//! Clients, their credits and their usage history, as operators see them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A client's record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Client"))]
pub struct ClientRow {
    /// The `client` of its API keys and JWTs.
    pub name: String,
    /// The tier of all its keys and JWTs. Null if each has its own.
    pub tier: Option<String>,
    /// The client's own quotas for limits by `client`, such as `{"monthly": "250000", "rate": "50/s"}`.
    pub limits: BTreeMap<String, String>,
    /// The day on which its months start. Null means the first.
    pub billing_day: Option<u8>,
    /// Notes for operators, which the usage export and webhooks repeat.
    pub labels: BTreeMap<String, String>,
    /// The providers whose credentials may name the client.
    pub providers: Vec<String>,
    /// `active` or `suspended`.
    pub status: String,
    /// The creation time.
    pub created_at: String,
    /// The time of the last change.
    pub changed_at: String,
    /// The plans that its record has had, newest first. Only in `GET /v1/clients/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plans: Vec<PlanRow>,
    /// The latest audit events, newest first. Only in `GET /v1/clients/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trail: Vec<TrailRow>,
    /// Warnings about the record, such as a tier that is not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A change to a client, its API keys or its credits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ClientEvent"))]
pub struct TrailRow {
    /// The time of the change.
    pub at: String,
    /// The caller.
    pub who: String,
    /// The audit event's action, such as `client_changed`.
    pub action: String,
    /// What changed.
    pub detail: String,
}

/// The response of `GET /v1/clients`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Clients {
    /// The clients that have a record, sorted by name.
    pub clients: Vec<ClientRow>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The configured tiers.
    pub tiers: Vec<String>,
    /// Whether records are kept in memory only, and lost on shutdown.
    pub end_with_node: bool,
}

/// The response of a change to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClientChanged {
    /// The client before the change. Null if it was created.
    pub before: Option<ClientRow>,
    /// The client after the change. Null if it was deleted.
    pub after: Option<ClientRow>,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The response of `POST /v1/credits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreditsChanged {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The limit's name.
    pub limit: String,
    /// The values that select the counter, such as `client=acme`.
    pub of: String,
    /// The requested change.
    pub amount: i64,
    /// When these credits expire, in RFC 3339 format. A repeated call has the time of the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// The credits that are left now; negative for a debt.
    pub balance: i64,
    /// Whether an earlier call had the same `id`, so that this one changed nothing.
    pub repeated: bool,
    /// Warnings, such as a client that has neither a record nor an API key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The response of `GET /v1/usage/history`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsageHistory {
    /// The totals. A counter's are adjacent and oldest first; counters have no meaningful order.
    pub totals: Vec<UsageTotal>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Warnings, such as a limit that is not metered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl UsageHistory {
    /// Parses a response. An export has millions of rows, and the command line's own code is not
    /// optimized.
    ///
    /// # Errors
    /// The response has another form.
    pub fn from_json(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(json)
    }
}

/// The hits of one metered counter in one window or on one day, or a later correction of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsageTotal {
    /// The client. Null if the limit does not count by `client`.
    pub client: Option<String>,
    /// The limit's name.
    pub limit: String,
    /// The counter's other values, such as `route=orders`. May be empty.
    pub of: String,
    /// The day, or the window's first day, in the limit's time zone: `2026-11-01`.
    pub date: String,
    /// The window's start. Null for a day.
    pub start: Option<String>,
    /// The window's end, which is not part of it. Null for a day.
    pub end: Option<String>,
    /// Present in a correction: when a late refund or cost took hits back from the closed window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrected_at: Option<String>,
    /// Allowed hits, less refunds. Negative or zero in a correction.
    pub used: i64,
    /// Whether this row is final. A late refund or cost adds a correction, and changes no closed row.
    pub closed: bool,
    /// The caller's tier at the latest of these hits. For hits from before feature level 16, the tier
    /// in the client's record now.
    pub tier: Option<String>,
    /// The labels in the client's record now.
    pub labels: BTreeMap<String, String>,
    /// The quota or starting balance at that hit. Null if it was unlimited, or is unknown.
    pub quota: Option<u64>,
    /// The part of `used` that was estimated, because the response did not report its cost.
    pub estimated: i64,
}

/// The response of `GET /v1/usage/plans`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Plans {
    /// The plans of each client's record, and then those of API keys, each oldest first.
    pub plans: Vec<PlanRow>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Warnings about missing plans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The terms that a client's record, or an API key with a tier or quota, had for some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Plan"))]
pub struct PlanRow {
    /// The client.
    pub client: String,
    /// The API key's ID. Null for the client's record, whose tier replaces that of its keys.
    pub key: Option<String>,
    /// When the plan began.
    pub start: String,
    /// When it ended, or when its API key expires. Null while it lasts.
    pub end: Option<String>,
    /// The tier.
    pub tier: Option<String>,
    /// The own quotas, such as `{"monthly": "250000"}`.
    pub limits: BTreeMap<String, String>,
    /// The day on which the client's months start. Null means the first, or that this is a key.
    pub billing_day: Option<u8>,
    /// `active` or `suspended`.
    pub status: String,
    /// The labels in the client's record now.
    pub labels: BTreeMap<String, String>,
}

/// The response of `GET /v1/usage/balances`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreditBalances {
    /// A balance for each counter that has had a hit or a top-up, in no meaningful order.
    pub balances: Vec<CreditBalance>,
    /// The value of `after` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Warnings, such as an unknown limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The credits of one counter.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreditBalance {
    /// The client. Null if the limit does not count by `client`.
    pub client: Option<String>,
    /// The limit's name.
    pub limit: String,
    /// The counter's other values, such as `route=orders`. May be empty.
    pub of: String,
    /// The credits that are left, including those that running requests hold. Negative for a debt.
    pub balance: i64,
    /// The part of the balance that top-ups have added, which no change of the plan takes away.
    pub bought: u64,
    /// The credits that were spent since the counter was created or reset.
    pub spent: u64,
    /// The credits that have expired unspent since then. Absent if none ever had an expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
    /// The labels in the client's record now.
    pub labels: BTreeMap<String, String>,
    /// If `client` is given: the last 256 top-ups from feature level 16 on, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<CreditGrant>,
}

/// One top-up.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreditGrant {
    /// The first 128 bytes of its ID.
    pub id: String,
    /// The credits that it added; negative for a removal.
    pub amount: i64,
    /// The time, in RFC 3339 format.
    pub at: String,
    /// When its unspent credits expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// For added credits that expire: those that can still be spent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<u64>,
}

/// The response of `POST /v1/usage/set-clock`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClockSet {
    /// The counters' time before the change, in RFC 3339 format.
    pub from: String,
    /// The counters' time after the change. It equals `from` if that was right to within 5 seconds.
    pub to: String,
    /// The number of durable counters whose dates were corrected.
    pub redated: usize,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The response of `POST /v1/usage/delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsageDeleted {
    /// The number of deleted counters.
    pub deleted: usize,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}
