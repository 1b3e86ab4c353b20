//! Response types for recent activity. Members and edges of two versions exchange them too, so
//! every field has a default.

use serde::{Deserialize, Serialize};

use super::{ClusterView, EntryView, RolloutRow, Status};

/// The answer of `GET /v1/activity`: what all nodes and their edges are doing. It has the lists that
/// `show` names, and leaves out empty ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Activity {
    /// Every member, by name, also those that did not answer.
    pub nodes: Vec<NodeRow>,
    /// Standalone edges that are attached to a node, or were in the last minute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<EdgeRow>,
    /// Each API that had traffic in the last two minutes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<TrafficRow>,
    /// Each limit that had hits in the last minute, the most hits over the limit first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitTraffic>,
    /// Counters that are spent or near their limit now, the fullest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub counters: Vec<NearCounter>,
    /// Samples of decisions, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<DecisionRow>,
    /// About how many further decisions since `after` fit the filter.
    pub decisions_not_shown: u64,
    /// Lines of the nodes' logs, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventRow>,
    /// The servers of upstream services.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointRow>,
    /// The circuit breakers of routes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub breakers: Vec<BreakerRow>,
    /// Rollouts, by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<RolloutRow>,
    /// The routes of the node that answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteRow>,
    /// Pass it as `after` to get only newer decisions and events.
    pub cursor: String,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeRow {
    /// Its name as a member; on a single node, its host's.
    pub name: String,
    /// Why it did not answer. Its traffic is then missing, and its other fields are empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The hash of its active configuration.
    pub config_hash: String,
    /// What is wrong with it, in sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Grows with each event and each newly denied counter.
    pub changes: u64,
    /// Samples and events that it has lost since its start.
    pub dropped: u64,
    /// With `show=status`: its `GET /v1/status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Box<Status>>,
    /// With `show=status`: its `GET /v1/cluster`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Box<ClusterView>>,
}

/// A standalone edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EdgeRow {
    /// This start of the edge, as 16 hexadecimal digits.
    pub id: String,
    /// Its host's name.
    pub name: String,
    /// Its version.
    pub version: String,
    /// The node that it is attached to.
    pub node: String,
    /// When it attached.
    pub since: String,
    /// When its stream closed; absent while that is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<String>,
    /// Why its upstreams are missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The traffic of one API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TrafficRow {
    /// `rls`, `json`, `native`, `ext_authz`, `forward_auth` or `edge`.
    pub api: String,
    /// Allowed requests in each second, the newest last.
    pub allowed: Vec<u64>,
    /// Denied requests in each second.
    pub denied: Vec<u64>,
    /// Requests without a decision in the last minute.
    pub errors: u64,
    /// Answers after the caller's deadline in the last minute.
    pub late: u64,
    /// The last minute's answers by latency, in buckets up to 5, 10, 25, 50 µs and so on to 10 s.
    pub latency_buckets: Vec<u64>,
    /// The bound of the bucket that holds their median. For `edge` it includes the upstream's time.
    pub p50_ms: Option<f64>,
    /// The same for the 99th percentile.
    pub p99_ms: Option<f64>,
}

/// The last minute of one limit. Above 32 charges a second its figures are estimates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LimitTraffic {
    /// Its name in metrics: its path, with `[0]`, `[1]`, … where a rule has several.
    pub limit: String,
    /// All hits.
    pub hits: u64,
    /// Hits over the limit.
    pub over: u64,
    /// Whether the limit lets those pass.
    pub shadow: bool,
    /// How often a counter reached 80 % of it (`ratelimit.near_limit_ratio`).
    pub crossings: u64,
    /// With `show=top`: the counters with the most hits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub top_hits: Vec<KeyHits>,
    /// With `show=top`: the counters with the most hits over the limit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub top_over: Vec<KeyHits>,
}

/// A counter's share of a limit's hits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyHits {
    /// Its key, as 32 hexadecimal digits.
    pub key: String,
    /// What it stands for, in words.
    pub label: String,
    /// Its hits in the last minute.
    pub hits: u64,
}

/// A counter that is spent or near its limit, as the ledger has it now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NearCounter {
    /// Its key, as 32 hexadecimal digits.
    pub key: String,
    /// What it stands for, in words.
    pub label: String,
    /// Its limit's name in metrics.
    pub limit: String,
    /// Hits that its limit allows at once.
    pub number: u32,
    /// Hits left now; zero for a client that is limited.
    pub remaining: u32,
    /// Time until nothing is spent any more.
    pub reset_after_seconds: f64,
    /// Its hits over the limit in the last minute.
    pub over: u64,
    /// Whether its limit lets those pass.
    pub shadow: bool,
}

/// A sampled decision.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DecisionRow {
    /// When it was made, to the millisecond.
    pub at: String,
    /// The node that made it.
    pub node: String,
    /// The API that it was requested over.
    pub api: String,
    /// `allow`, `deny`, `shadow` (allowed, and a shadow would have denied it) or `error`.
    pub verdict: String,
    /// The reason code; empty if it was simply allowed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// What the caller sent: a domain and a descriptor, or a method, host and path.
    pub subject: String,
    /// The descriptor's domain; absent for an HTTP request, and where `subject` is cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The descriptor's entries; goes with `domain`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<EntryView>,
    /// An HTTP request's route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
    /// Its authenticated user or client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// Its client's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The limit that denied it, or that has the least left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// That limit's counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Hits left in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remaining: Option<u32>,
    /// When the same request would pass, if it was over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_seconds: Option<f64>,
    /// Its trace, if it has a span.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
}

/// A line of a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EventRow {
    /// When it was written, to the millisecond.
    pub at: String,
    /// The node that wrote it.
    pub node: String,
    /// `info`, `warn` or `error`.
    pub level: String,
    /// Its field `event`.
    pub event: String,
    /// Its message and its other fields.
    pub text: String,
}

/// The upstreams of one edge, which a standalone one sends to its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EdgeStatus {
    /// The servers of its services.
    pub endpoints: Vec<EndpointRow>,
    /// The breakers of its routes.
    pub breakers: Vec<BreakerRow>,
}

/// A server of an upstream service. One that edges see in different states has a row for each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EndpointRow {
    /// One of `upstreams`.
    pub service: String,
    /// Its address.
    pub endpoint: String,
    /// `closed`, `half_open` or `open`, as its breaker is; `down`, if health checks say so.
    pub state: String,
    /// Requests in flight.
    pub in_flight: u64,
    /// How often its breaker has opened.
    pub openings: u64,
    /// The nodes and edges that see it so.
    pub on: Vec<String>,
}

/// The circuit breaker of a route, with a row for each state that it is in somewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BreakerRow {
    /// The route's id.
    pub route: String,
    /// The service behind it.
    pub service: String,
    /// `closed`, `half_open` or `open`.
    pub state: String,
    /// The nodes and edges on which it is so.
    pub on: Vec<String>,
}

/// A configured route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RouteRow {
    /// Its id.
    pub id: String,
    /// The path that it matches.
    pub path: String,
    /// The methods that it matches; empty for all.
    pub methods: Vec<String>,
    /// What the edge does with its requests; absent where it has nothing to do.
    pub action: Option<String>,
}

/// The answer of `POST /v1/dashboard/links`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DashboardLink {
    /// Opens the dashboard once. Absent in a dry run.
    pub url: Option<String>,
    /// The role of its session.
    pub role: String,
    /// How long it can be opened.
    pub expires_seconds: u64,
    /// Nothing was made: this is what would be.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Without the secret.
impl std::fmt::Debug for DashboardLink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DashboardLink").field("role", &self.role).finish_non_exhaustive()
    }
}
