//! The admin API's response types, written by nodes and read by the CLI.
//!
//! They are API: a field is added, never renamed. Nothing here decides or looks anything up.

mod activity;
mod authorization;
mod blocks;
mod clients;
mod cluster;
mod counters;
mod dependencies;
mod keys;
mod large;
mod reservations;
mod status;
mod tokens;
mod traffic;

use serde::{Deserialize, Serialize};

pub use self::activity::{
    Activity, BreakerRow, DashboardLink, DecisionRow, EdgeRow, EdgeStatus, EndpointRow, EventRow,
    KeyHits, LimitTraffic, NearCounter, NodeRow, RouteRow, TrafficRow,
};
pub use self::authorization::{
    CallerView, ExplainInput, ExplainedRequest, HeaderInput, HeaderView, IdentityView, LegView,
    LimitUseView, MetCounter, ProviderSays,
};
pub use self::blocks::{
    BlockCreated, BlockRow, Blocks, BlocksDeleted, BlocksImported, RefusedBlock,
};
pub use self::clients::{
    ClientChanged, ClientRow, Clients, ClockSet, CreditBalance, CreditBalances, CreditGrant,
    CreditsChanged, PlanRow, Plans, TrailRow, UsageDeleted, UsageHistory, UsageTotal,
};
pub use self::cluster::{
    ClusterChanged, ClusterHealth, ClusterView, GatewayView, GroupView, LayoutView, MemberView,
};
pub use self::counters::{CounterRow, Counters, LeaseRow, Reset};
pub use self::dependencies::{
    Dependencies, Dependency, DependencyKind, DependencyRow, RunningTerms, RunningWindows,
};
pub use self::keys::{
    KeyChanged, KeyIssued, KeyRow, Keys, KeysImported, RevocationChanged, RevocationRow,
    Revocations, SecretRow, Usage, UsageRow,
};
pub use self::reservations::{
    HoldRow, HoldState, ReservationRow, Reservations, ReservationsReleased,
};
pub use self::status::{
    AcmeRetried, AcmeView, ConfigView, LedgerView, ListenerView, RouteMismatchView, ServerView,
    Status, TlsView,
};
pub use self::tokens::{Revoked, TokenCreated, TokenRow, Tokens, Whoami};
pub use self::traffic::{
    ChosenView, EdgeView, NodeView, RolloutChanged, RolloutRow, Rollouts, ServerOutView,
    ServiceView, VersionView,
};

/// One configured limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct LimitRow {
    /// The limit's domain.
    pub domain: String,
    /// The limit's position in the configuration, such as `domain.key_value.key`.
    pub path: String,
    /// The name used in responses and in `replaces` of other limits.
    pub name: Option<String>,
    /// `fixed_window`, `sliding_window`, `token_bucket` or `concurrent`. Null if unlimited.
    pub algorithm: Option<String>,
    /// Hits allowed per window, or slots of a concurrency limit. Null if unlimited.
    #[serde(flatten, with = "large::limit")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub limit: Option<u64>,
    /// The window's length. Null for a concurrency limit.
    pub window_seconds: Option<f64>,
    /// `day`, `week`, `month` or `year` for a calendar window, whose `window_seconds` is nominal;
    /// `never` for credits. Absent for a window of fixed length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// The time zone of a calendar window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Whether its counters keep their usage history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metered: bool,
    /// The window as a unit of Envoy's protocol in lower case, such as `minute`. Null if no unit
    /// matches.
    pub unit: Option<String>,
    /// Hits allowed at once.
    #[serde(flatten, with = "large::burst")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub burst: Option<u64>,
    /// The shortest ban of a counter that exceeds the limit. Absent if the limit bans nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub penalty_min_seconds: Option<f64>,
    /// The longest penalty for a client that retries too early. Null if such retries cause none.
    pub penalty_max_seconds: Option<f64>,
    /// The longest time for which the limit queues a request. Absent if it does not queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_seconds: Option<f64>,
    /// Whether the limit is in shadow mode: counted and reported, but not enforced.
    pub shadow: bool,
    /// Whether the limit denies a request only if all quota limits of the request are exceeded.
    pub quota_mode: bool,
    /// Whether the rule allows every request without counting it. For a counter: whether its tier
    /// or API key is unlimited.
    pub unlimited: bool,
    /// The named limit whose counters this limit shares.
    pub named: Option<String>,
    /// The behavior while the cluster is unavailable: `error`, `deny`, `allow` or `local`. Null if
    /// unlimited.
    pub on_unavailable: Option<String>,
    /// The decision mode: `exact`, `leased` or `auto`. Absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// The initial state of counters after a start with an empty counter store: `fresh` (unused)
    /// or `spent` (exhausted).
    /// Null if unlimited.
    pub cold_start: Option<String>,
    /// Whether costs that callers report afterwards are recorded as debt if they do not fit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overdraft: bool,
}

impl LimitRow {
    /// Whether it limits requests in flight.
    pub fn is_concurrent(&self) -> bool {
        self.algorithm.as_deref() == Some("concurrent")
    }
}

/// The response of `GET /v1/limits`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Limits {
    /// The limits, sorted by domain and then in file order.
    pub limits: Vec<LimitRow>,
    /// Warnings about the filters, such as a domain that is not configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One `key = value` pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EntryView {
    /// The pair's key.
    pub key: String,
    /// The pair's value.
    pub value: String,
}

impl From<tollgate_core::descriptor::Entry<'_>> for EntryView {
    fn from(entry: tollgate_core::descriptor::Entry<'_>) -> Self {
        Self { key: entry.key.to_owned(), value: entry.value.to_owned() }
    }
}

/// The response of `POST /v1/explain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Explained {
    /// The request's domain.
    pub domain: String,
    /// Whether the domain has any rules. A request in an unknown domain is allowed.
    pub domain_known: bool,
    /// Whether the domain charges either all limits of a request or none.
    pub atomic: bool,
    /// The overall code that the request would receive: `OK` or `OVER_LIMIT`.
    pub overall: String,
    /// Whether the request is allowed only because the node is in shadow mode.
    pub shadowed: bool,
    /// One result for each descriptor, in request order.
    pub descriptors: Vec<ExplainedDescriptor>,
}

/// The matching rules and the result for one descriptor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct ExplainedDescriptor {
    /// The descriptor's entries.
    pub entries: Vec<EntryView>,
    /// The hits that the descriptor would spend. Negative for a refund.
    pub hits: i64,
    /// The matching rules, outermost first.
    pub way: Vec<Step>,
    /// The reason no limit matched. Null if one matched.
    pub unmatched: Option<String>,
    /// `counted`, `unmatched`, `unlimited` or `replaced`.
    pub outcome: String,
    /// The code that it would receive: `OK` or `OVER_LIMIT`.
    pub code: String,
    /// Hits that would be left. Null if nothing is counted.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub remaining: Option<u64>,
    /// Time until the limit is fully available again, or until a denied request would be allowed.
    pub reset_after_seconds: Option<f64>,
    /// Whether this descriptor denies the request only if all quota descriptors are over their
    /// limits.
    pub quota_mode: bool,
    /// The current state of its counters.
    pub counters: Vec<ExplainedCounter>,
}

/// One rule that a descriptor matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// The entry that matched the rule.
    pub entry: EntryView,
    /// The rule, written as `key` or `key_value`.
    pub rule: String,
    /// The kind of match: `value` (exact key and value), `pattern` (wildcard) or `key` (any value).
    pub by: String,
    /// Whether all matching values share one counter.
    pub shared: bool,
}

/// One counter that a descriptor would charge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct ExplainedCounter {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The configured limit. Null if the caller sent an override.
    pub limit: Option<LimitRow>,
    /// Hits allowed per window.
    #[serde(flatten, with = "large::number")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub number: u64,
    /// Hits counted now.
    pub hits: u64,
    /// Hits left now.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub remaining: u64,
    /// Time until the limit is fully available again.
    pub reset_after_seconds: f64,
    /// Its holds and its debt.
    #[serde(flatten)]
    pub state: HoldState,
}

/// The body of every error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// A machine-readable code.
    pub error: String,
    /// A human-readable message.
    pub message: String,
}
