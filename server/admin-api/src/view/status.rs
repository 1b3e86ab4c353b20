//! The status of a node.

use serde::{Deserialize, Serialize};

use super::{EdgeView, MemberView, NodeView, ServiceView};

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
    /// The certificate that this member shows to the others. Absent without `cluster.tls`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_certificate: Option<TlsView>,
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

/// The certificate of a listener or member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TlsView {
    /// The expiry time of the certificate in use. Empty until ACME has issued the only one.
    pub not_after: String,
    /// Whether that certificate has expired.
    pub is_expired: bool,
    /// The reason the current certificate files were rejected. Absent if they are in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The state of the certificate from an ACME CA. Absent without `tls.acme`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme: Option<AcmeView>,
}

/// The state of the certificate from an ACME CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AcmeView {
    /// The configured hosts.
    pub hosts: Vec<String>,
    /// The hosts for which this process has no certificate.
    pub missing_hosts: Vec<String>,
    /// The time at which the certificate is renewed. Absent until there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew_at: Option<String>,
    /// The reason the last attempt failed. Absent after a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The time of the next attempt after that failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<String>,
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
    /// The number of durable counters, which `keys` omits.
    pub durable: usize,
    /// The maximum number of durable counters.
    pub durable_max: usize,
    /// The memory of the durable counters.
    pub durable_bytes: usize,
}

/// The response of `POST /v1/acme/retry`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AcmeRetried {
    /// The configured hosts.
    pub hosts: Vec<String>,
    /// Why the last attempt failed.
    pub last_error: String,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
}
