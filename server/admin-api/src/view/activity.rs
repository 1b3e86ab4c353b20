//! Response types for recent activity. Members and edges of two versions exchange them too, so
//! every field has a default.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{CallerView, ClusterView, EntryView, HoldState, RolloutRow, Status, large};

/// The response of `GET /v1/activity`: recent activity of all nodes and their edges. It contains
/// the lists selected by `show` and omits empty ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Activity {
    /// All members, sorted by name, including those that did not respond.
    pub nodes: Vec<NodeRow>,
    /// Standalone edges that are attached to a node, or were in the last minute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edges: Vec<EdgeRow>,
    /// Each API that had traffic in the last hour. These counts are exact.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<TrafficRow>,
    /// Each limit that had hits in the last minute, sorted by hits over the limit, highest first. A
    /// node tracks 1,024 limits with 64 counters each. Committed reservations are not included.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitTraffic>,
    /// Counters at or near their limit: limited ones first, then the fullest. A node tracks the last
    /// 1,024 counters that were denied or passed `ratelimit.near_limit_ratio`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub counters: Vec<NearCounter>,
    /// Sampled decisions, newest first. Per API and second, a node samples 16 allowed decisions and
    /// 128 others, or 1,024 of each while a reader filters by `contains` or `limit`. It keeps the
    /// last 2,048 of each kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<DecisionRow>,
    /// The approximate number of further decisions since `after` that match the filters.
    pub decisions_not_shown: u64,
    /// Log lines of the nodes, newest first. A node keeps its last 1,024 lines of level `info` and
    /// above that pass `telemetry.log_level`, except the decision log. Standalone edges send none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventRow>,
    /// The endpoints of upstreams.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointRow>,
    /// The circuit breakers of routes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub breakers: Vec<BreakerRow>,
    /// Rollouts, sorted by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<RolloutRow>,
    /// The routes of the responding node, at most 1,000.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteRow>,
    /// The lists that have more rows than were returned, such as `counters`. `keys` stands for the
    /// busiest counters of a limit, and `upstreams` for `endpoints` and `breakers`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub cut: BTreeSet<String>,
    /// Warnings about the filters, such as a limit that is not configured.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Pass it as `after` to get only newer decisions and events.
    pub cursor: String,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeRow {
    /// The member name, or the host name on a single node.
    pub name: String,
    /// The reason the node did not respond. Its traffic is then missing, and its other fields are
    /// empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The hash of its active configuration.
    pub config_hash: String,
    /// The node's current problems, as messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Increases with each event and each newly denied counter.
    pub changes: u64,
    /// Samples and events dropped since the node started.
    pub dropped: u64,
    /// The node's `GET /v1/status`. Only with `show=status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Box<Status>>,
    /// The node's `GET /v1/cluster`. Only with `show=status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Box<ClusterView>>,
}

/// A standalone edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EdgeRow {
    /// The ID of this edge process, as 16 hexadecimal digits.
    pub id: String,
    /// The edge's host name.
    pub name: String,
    /// The edge's Tollgate version.
    pub version: String,
    /// The node that the edge is attached to.
    pub node: String,
    /// The time at which the edge attached.
    pub since: String,
    /// The time its stream closed. Absent while the stream is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<String>,
    /// The reason its upstreams are missing from the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The traffic of one API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TrafficRow {
    /// `rls`, `json`, `native` (the decision API), `ext_authz`, `ext_proc`, `forward_auth`, `edge`
    /// or `authorize`.
    pub api: String,
    /// Allowed requests per second, newest last.
    pub allowed: Vec<u64>,
    /// Denied requests per second, newest last.
    pub denied: Vec<u64>,
    /// Allowed requests in each completed 30 seconds of the last hour, newest last.
    pub allowed_per_30s: Vec<u64>,
    /// Denied requests, likewise.
    pub denied_per_30s: Vec<u64>,
    /// Requests without a decision in the last minute.
    pub errors: u64,
    /// Responses sent after the caller's deadline in the last minute.
    pub late: u64,
    /// A latency histogram of the last minute, with upper bounds of 5, 10, 25, 50 µs and so on up
    /// to 10 s.
    pub latency_buckets: Vec<u64>,
    /// The upper bound of the histogram bucket that contains the median. For `edge`, latency
    /// includes the upstream's time.
    pub p50_ms: Option<f64>,
    /// The upper bound of the histogram bucket that contains the 99th percentile.
    pub p99_ms: Option<f64>,
}

/// The last 50 to 60 seconds of one limit. The figures are estimated from samples when a node
/// exceeds 32 charges per second for this limit, or 256 for all limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LimitTraffic {
    /// The limit's name in metrics: its path, followed by `[0]`, `[1]` and so on if a rule has
    /// several limits.
    pub limit: String,
    /// All hits.
    pub hits: u64,
    /// Hits over the limit.
    pub over: u64,
    /// Whether the limit is in shadow mode, which allows hits over the limit.
    pub shadow: bool,
    /// The number of times a counter reached `ratelimit.near_limit_ratio` (default 80%) of the
    /// limit.
    pub crossings: u64,
    /// The counters with the most hits. Only with `show=top`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub top_hits: Vec<KeyHits>,
    /// The counters with the most hits over the limit. Only with `show=top`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub top_over: Vec<KeyHits>,
}

/// A counter's share of a limit's hits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyHits {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The counter's human-readable label.
    pub label: String,
    /// The counter's hits in the last minute.
    pub hits: u64,
}

/// A counter at or near its limit, with its current values from the counter store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct NearCounter {
    /// The counter's key, as 32 hexadecimal digits.
    pub key: String,
    /// The counter's human-readable label.
    pub label: String,
    /// The limit's name in metrics.
    pub limit: String,
    /// The hits that the limit allows at once.
    #[serde(flatten, with = "large::number")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub number: u64,
    /// Hits left now.
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "u32"))]
    pub remaining: u64,
    /// Time until the limit is fully available again.
    pub reset_after_seconds: f64,
    /// The counter's hits over the limit in the last minute.
    pub over: u64,
    /// Whether the limit or the node is in shadow mode, which allows hits over the limit.
    pub shadow: bool,
    /// Whether a request was over the limit in the last 10 seconds, even if hits are left now.
    pub denied_recently: bool,
    /// The domain. Absent if `label` is truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The descriptor entries. Only with `domain`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<EntryView>,
    /// Its holds and its debt.
    #[serde(flatten)]
    pub state: HoldState,
}

impl NearCounter {
    /// Whether its client is limited, or would be without shadow mode.
    pub const fn is_over(&self) -> bool {
        self.remaining == 0 || self.denied_recently
    }
}

/// A sampled decision. It never contains credentials or query strings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[cfg_attr(feature = "schema", schemars(transform = large::split_schema))]
pub struct DecisionRow {
    /// The time of the decision, to the millisecond.
    pub at: String,
    /// The node that made the decision.
    pub node: String,
    /// The API that received the request.
    pub api: String,
    /// `allow`, `deny`, `shadow` (allowed, but a shadow rule would have denied it) or `error`.
    pub verdict: String,
    /// The reason code. Absent for an ordinary allowed request.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The request: a domain and a descriptor, or a method, host and path.
    pub subject: String,
    /// The descriptor's domain. Absent for an HTTP request, or if `subject` is truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The descriptor's entries. Only with `domain`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<EntryView>,
    /// The route that an HTTP request matched.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,
    /// The authenticated user or client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// The authenticated caller, as `POST /v1/explain/request` takes it. `…` marks a name that is
    /// cut at 256 bytes, or a list that is cut at 32 items.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<CallerView>,
    /// The client's IP address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Each limit's values, condition and cost, unless all count one hit by the caller or route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<String>,
    /// The limit that denied the request, or else the limit with the fewest hits left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// The key of that limit's counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Hits left in the counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(flatten, with = "large::remaining")]
    #[cfg_attr(feature = "schema", schemars(!flatten, with = "Option<u32>"))]
    pub remaining: Option<u64>,
    /// Time until the same request would be allowed, if it was over the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_seconds: Option<f64>,
    /// The trace ID, if the request has a span.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
}

/// A line of a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EventRow {
    /// The time of the line, to the millisecond.
    pub at: String,
    /// The node that logged the event.
    pub node: String,
    /// `info`, `warn` or `error`.
    pub level: String,
    /// The line's `event` field.
    pub event: String,
    /// The line's message and other fields.
    pub text: String,
}

/// The upstreams of one edge. A standalone edge sends this to its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EdgeStatus {
    /// The endpoints of its upstreams.
    pub endpoints: Vec<EndpointRow>,
    /// The breakers of its routes.
    pub breakers: Vec<BreakerRow>,
    /// Whether rows were omitted for lack of room.
    pub is_cut: bool,
}

/// An endpoint of an upstream. It has one row for each state that edges report for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct EndpointRow {
    /// The upstream's name in `upstreams`.
    pub service: String,
    /// The endpoint's address.
    pub endpoint: String,
    /// The circuit breaker's state (`closed`, `half_open` or `open`), or `down` if health checks
    /// fail.
    pub state: String,
    /// Requests in flight.
    pub in_flight: u64,
    /// The number of times its circuit breaker has opened.
    pub openings: u64,
    /// The nodes and edges that report this state.
    pub on: Vec<String>,
}

/// The circuit breaker of a route. It has one row for each state that edges report for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BreakerRow {
    /// The route's ID.
    pub route: String,
    /// The route's upstream.
    pub service: String,
    /// `closed`, `half_open` or `open`.
    pub state: String,
    /// The nodes and edges that report this state.
    pub on: Vec<String>,
}

/// A configured route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RouteRow {
    /// The route's ID.
    pub id: String,
    /// The path that the route matches.
    pub path: String,
    /// The methods that the route matches. Empty means all.
    pub methods: Vec<String>,
    /// The edge's action for matching requests. Null if the route has none.
    pub action: Option<String>,
    /// The required credentials: `none`, `deny`, or providers, as in `keys or users`.
    pub auth: String,
    /// The names of the route's limits.
    pub limits: Vec<String>,
}

/// The response of `POST /v1/dashboard/links`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DashboardLink {
    /// A URL that opens the dashboard once. Null in a dry run.
    pub url: Option<String>,
    /// The role of the dashboard session.
    pub role: String,
    /// Time until the link expires.
    pub expires_seconds: u64,
    /// Whether this was a dry run, which changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

// Without the secret.
tollgate_core::partial_debug!(DashboardLink { role, .. });
