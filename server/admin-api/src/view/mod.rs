//! The admin API's response types, written by nodes and read by the CLI.
//!
//! They are API: a field is added, never renamed. Nothing here decides or looks anything up.

mod activity;
mod authorization;
mod blocks;
mod cluster;
mod counters;
mod keys;
mod large;
mod reservations;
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
pub use self::cluster::{
    ClusterChanged, ClusterHealth, ClusterView, GatewayView, GroupView, MemberView,
};
pub use self::counters::{CounterRow, Counters, LeaseRow, Reset};
pub use self::keys::{
    KeyChanged, KeyIssued, KeyRow, Keys, KeysImported, RevocationChanged, RevocationRow,
    Revocations, SecretRow, Usage, UsageRow,
};
pub use self::reservations::{
    HoldRow, HoldState, ReservationRow, Reservations, ReservationsReleased,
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
    /// The window as a unit of Envoy's protocol in lower case, such as `minute`. Null if no unit
    /// matches.
    pub unit: Option<String>,
    /// Hits allowed at once.
    #[serde(flatten, with = "large::burst")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub burst: Option<u64>,
    /// The longest penalty for a client that retries too early. Null without a penalty.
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

/// The response of `GET /v1/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Status {
    /// The running version.
    pub version: String,
    /// The process ID.
    pub pid: u32,
    /// Time since the process started.
    pub uptime_seconds: f64,
    /// Whether the node accepts traffic.
    pub ready: bool,
    /// Whether the node is draining before it shuts down.
    pub draining: bool,
    /// Messages that describe why the cluster cannot decide or members are unreachable, with
    /// remedies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// The node's listeners.
    pub listeners: Vec<ListenerView>,
    /// The state of the configuration.
    pub config: ConfigView,
    /// Routes for which a standalone edge used a version unknown to this node in the last 10
    /// minutes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub route_mismatches: Vec<RouteMismatchView>,
    /// Upstreams of this node's edge that have ejected endpoints or a tripped route breaker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_services: Vec<ServiceView>,
    /// Standalone edges that receive rollout state from this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<EdgeView>,
    /// The nodes that this process calls, if it is an agent. An agent stores no counters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agent_nodes: Vec<String>,
    /// The state and distance of each member, if this process is a member of a cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberView>,
    /// The health and distance of each node, if this process is an agent or a standalone edge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeView>,
    /// The state of the counter store.
    pub ledger: LedgerView,
}

/// A route that a standalone edge has in a different version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RouteMismatchView {
    /// The edge's host name.
    pub edge: String,
    /// The route's ID.
    pub route: String,
    /// The number of affected requests.
    pub requests: u64,
    /// The time of the last affected request.
    pub last_at: String,
}

/// A listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ListenerView {
    /// `decide` (gRPC), `http`, `edge`, `admin` or `admin_socket`. Further edge addresses are
    /// `edge_2` and so on.
    pub name: String,
    /// The listener's address, or the socket's path.
    pub address: String,
    /// Open connections, as of the last second.
    pub connections: usize,
    /// The maximum number of open connections. Further connections are closed on arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections_max: Option<usize>,
    /// The listener's certificate. Absent for a plaintext listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsView>,
}

/// The certificate of a listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TlsView {
    /// The expiry time of the certificate in use.
    pub not_after: String,
    /// Whether that certificate has expired.
    pub is_expired: bool,
    /// The reason the current certificate files were rejected. Absent if they are in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// The state of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigView {
    /// The source of the configuration.
    pub source: String,
    /// The hash of the active configuration, as 16 hexadecimal digits.
    pub hash: String,
    /// The time the active configuration was loaded. Null if no valid one has been loaded yet.
    pub loaded_at: Option<String>,
    /// The number of successful loads, including the first.
    pub loads_ok: u64,
    /// The number of rejected loads.
    pub loads_failed: u64,
    /// The time the latest configuration was rejected. Null if it is active.
    pub failed_at: Option<String>,
    /// The reason the latest configuration was rejected.
    pub failure: Option<String>,
    /// Active settings that are unsafe or have no effect, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The number of domains.
    pub domains: usize,
    /// The number of limits.
    pub limits: usize,
    /// The connection to the xDS server that supplies the limits. Absent without xDS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerView>,
}

/// The connection to the xDS server that supplies the limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServerView {
    /// Whether the node is connected.
    pub connected: bool,
    /// The time `connected` last changed. Absent until the first attempt has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The reason the latest attempt or connection failed. Absent while connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The state of the counter store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LedgerView {
    /// The number of counters.
    pub keys: usize,
    /// The maximum number of counters.
    pub keys_max: usize,
    /// The memory accounted to the counters.
    pub bytes: usize,
    /// The maximum memory for counters.
    pub bytes_max: usize,
    /// Counters freed after they expired.
    pub expired: u64,
    /// Active counters that were evicted.
    pub evicted: u64,
    /// Counters that were evicted while their limit was exhausted.
    pub evicted_over_limit: u64,
    /// Operations rejected because the store was full and no counter could be evicted.
    pub refused: u64,
}

/// The body of every error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// A machine-readable code.
    pub error: String,
    /// A human-readable message.
    pub message: String,
}
