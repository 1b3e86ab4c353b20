//! The admin API's response types, written by nodes and read by the CLI.
//!
//! They are API: a field is added, never renamed. Nothing here decides or looks anything up.

mod activity;
mod authorization;
mod cluster;
mod counters;
mod keys;
mod reservations;
mod tokens;
mod traffic;

use serde::{Deserialize, Serialize};

pub use self::activity::{
    Activity, BreakerRow, DashboardLink, DecisionRow, EdgeRow, EdgeStatus, EndpointRow, EventRow,
    KeyHits, LimitTraffic, NearCounter, NodeRow, RouteRow, TrafficRow,
};
pub use self::authorization::{
    ExplainInput, ExplainedRequest, HeaderInput, HeaderView, IdentityView, LegView, MetCounter,
    ProviderSays,
};
pub use self::cluster::{ClusterChanged, ClusterView, GatewayView, GroupView, MemberView};
pub use self::counters::{CounterRow, Counters, LeaseRow, Reset};
pub use self::keys::{
    KeyChanged, KeyIssued, KeyRow, Keys, KeysImported, RevocationChanged, RevocationRow,
    Revocations, SecretRow, Usage, UsageRow,
};
pub use self::reservations::{HoldRow, ReservationRow, Reservations, ReservationsReleased};
pub use self::tokens::{Revoked, TokenCreated, TokenRow, Tokens, Whoami};
pub use self::traffic::{
    ChosenView, EdgeView, RolloutChanged, RolloutRow, Rollouts, ServerOutView, ServiceView,
    VersionView,
};

/// One configured limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LimitRow {
    /// The domain it stands in.
    pub domain: String,
    /// Where it stands: `domain.key_value.key`.
    pub path: String,
    /// Its name, by which answers tell it and other limits replace it.
    pub name: Option<String>,
    /// `fixed_window`, `sliding_window` or `token_bucket`; absent where it is unlimited.
    pub algorithm: Option<String>,
    /// Hits in each window; absent where it is unlimited.
    pub limit: Option<u32>,
    /// The window's length.
    pub window_seconds: Option<f64>,
    /// The protocol's name of the window in lower case, such as `minute`; absent where it has none.
    pub unit: Option<String>,
    /// Hits that can pass at once.
    pub burst: Option<u32>,
    /// The longest wait of a client that comes back too early; absent where no wait grows.
    pub penalty_max_seconds: Option<f64>,
    /// Computed and shown, not enforced.
    pub shadow: bool,
    /// Denies only together with every other quota limit of its request.
    pub quota_mode: bool,
    /// Lets everything pass, uncounted.
    pub unlimited: bool,
    /// The named limit whose counters it shares.
    pub named: Option<String>,
    /// While a cluster cannot agree: `error`, `deny`, `allow` or `local`. Absent where unlimited.
    pub on_unavailable: Option<String>,
    /// Where its hits are decided: `exact`, `leased` or `auto`. Absent where it is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// What a counter begins with after a start with empty ones: `fresh` or `spent`. Absent where
    /// unlimited.
    pub cold_start: Option<String>,
}

/// The answer of `GET /v1/limits`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Limits {
    /// By domain, then in the order of the files.
    pub limits: Vec<LimitRow>,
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

/// The answer of `POST /v1/explain`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Explained {
    /// The domain that was asked in.
    pub domain: String,
    /// Whether any rule is configured in it; a request in an unknown domain passes.
    pub domain_known: bool,
    /// The domain charges all limits of a request or none.
    pub atomic: bool,
    /// What the request would be told: `OK` or `OVER_LIMIT`.
    pub overall: String,
    /// It passes only because the node enforces nothing.
    pub shadowed: bool,
    /// One for each descriptor, in the request's order.
    pub descriptors: Vec<ExplainedDescriptor>,
}

/// What one descriptor meets and would be told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExplainedDescriptor {
    /// What was asked.
    pub entries: Vec<EntryView>,
    /// What it would spend; negative where it gives hits back.
    pub hits: i64,
    /// The rules on the way, outermost first.
    pub way: Vec<Step>,
    /// Why no limit was met; absent where one was.
    pub unmatched: Option<String>,
    /// `counted`, `unmatched`, `unlimited` or `replaced`.
    pub outcome: String,
    /// What it would be told: `OK` or `OVER_LIMIT`.
    pub code: String,
    /// Hits that would be left; absent where nothing is counted.
    pub remaining: Option<u32>,
    /// Time until its limit is whole again, or until the same request would pass.
    pub reset_after_seconds: Option<f64>,
    /// Denies only together with every other quota descriptor.
    pub quota_mode: bool,
    /// The counters behind it, as they are now.
    pub counters: Vec<ExplainedCounter>,
}

/// One rule that a descriptor passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// The entry that led to it.
    pub entry: EntryView,
    /// What the rule is found by: `key`, or `key_value`.
    pub rule: String,
    /// `value`: key and value are the rule's; `pattern`: they fit its wildcard; `key`: the rule
    /// takes every value.
    pub by: String,
    /// All values that fit share one counter.
    pub shared: bool,
}

/// One counter that a descriptor would charge.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ExplainedCounter {
    /// Its key, as 32 hexadecimal digits.
    pub key: String,
    /// The limit; absent where the caller brought its own.
    pub limit: Option<LimitRow>,
    /// The limit's number.
    pub number: u32,
    /// Hits that count now.
    pub hits: u64,
    /// Hits left now.
    pub remaining: u32,
    /// Time until nothing is spent any more.
    pub reset_after_seconds: f64,
}

/// The answer of `GET /v1/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Status {
    /// The running version.
    pub version: String,
    /// The process.
    pub pid: u32,
    /// Time since the start.
    pub uptime_seconds: f64,
    /// Whether it takes traffic.
    pub ready: bool,
    /// Whether it finishes what is in flight and takes nothing new.
    pub draining: bool,
    /// What keeps its cluster from deciding, or from reaching its members, and what helps, in sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// Where it listens.
    pub listeners: Vec<ListenerView>,
    /// What it decides by.
    pub config: ConfigView,
    /// Routes of which an edge apart has a version that this node does not know, as far as a request came on
    /// them in the last 10 minutes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub route_mismatches: Vec<RouteMismatchView>,
    /// Services of this node's edge that fail: of some servers, or on a route.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_services: Vec<ServiceView>,
    /// Edges that stand apart, and hear of this node how rollouts stand.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<EdgeView>,
    /// The nodes that it calls, if it is an agent. Its own ledger is empty then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agent_nodes: Vec<String>,
    /// What it counts.
    pub ledger: LedgerView,
}

/// A route of which an edge apart has another version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RouteMismatchView {
    /// The edge: its host's name.
    pub edge: String,
    /// The route's id.
    pub route: String,
    /// Requests on it.
    pub requests: u64,
    /// When the last one came.
    pub last_at: String,
}

/// A listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ListenerView {
    /// `decide`, `http`, `edge`, `admin` or `admin_socket`; further addresses of the edge are `edge_2` and so on.
    pub name: String,
    /// Its address, or the socket's path.
    pub address: String,
    /// Open connections, as of the last second.
    pub connections: usize,
    /// Connections that may be open; more are closed on arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections_max: Option<usize>,
    /// Its certificate; absent where it speaks in the clear.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsView>,
}

/// The certificate of a listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TlsView {
    /// When the served one ends.
    pub not_after: String,
    /// Whether it has ended.
    pub is_expired: bool,
    /// Why what stands in the files is not served; absent where it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// The state of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigView {
    /// Where it comes from.
    pub source: String,
    /// The hash of what decides, as 16 hexadecimal digits.
    pub hash: String,
    /// When that was taken over; absent where no content was right yet.
    pub loaded_at: Option<String>,
    /// Contents taken over, the first one included.
    pub loads_ok: u64,
    /// Contents refused.
    pub loads_failed: u64,
    /// When the newest content was refused; absent where it decides.
    pub failed_at: Option<String>,
    /// Why.
    pub failure: Option<String>,
    /// Domains.
    pub domains: usize,
    /// Limits.
    pub limits: usize,
    /// The connection to the server that the limits come from; absent without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerView>,
}

/// The connection to the server that the limits come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServerView {
    /// Whether there is one.
    pub connected: bool,
    /// Since when it is so; absent before the first try has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Why the newest try or connection failed; absent while there is a connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The state of the ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LedgerView {
    /// Keys.
    pub keys: usize,
    /// Keys that it may hold.
    pub keys_max: usize,
    /// Bytes that the keys account for.
    pub bytes: usize,
    /// Bytes that they may.
    pub bytes_max: usize,
    /// Counters freed after they had ended.
    pub expired: u64,
    /// Counters given up while they still counted.
    pub evicted: u64,
    /// Counters given up although their limit was spent.
    pub evicted_over_limit: u64,
    /// Operations refused because nobody could leave.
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
