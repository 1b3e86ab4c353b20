//! The operations on a node as a whole, and on its cluster.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::endpoint::{Body, DRY_RUN, ErrorDoc, Kind, Param, operations};
use crate::role::Role;
use crate::view;

const NO_CLUSTER: ErrorDoc = (404, "`no_cluster`: the node is not in a cluster.");
const UNSAFE: ErrorDoc = (409, "`conflict`: the change is invalid or unsafe in the current state.");
const NO_STREAM: ErrorDoc = (503, "`too_many_streams`: the node already serves 32 streams.");
const CURSOR: Kind = Kind::Pattern("^([0-9a-f]{1,16}-[0-9a-f]{1,16}(\\.|$)){0,32}$");
const APIS: Kind = Kind::AnyOf(&[
    "rls",
    "json",
    "native",
    "ext_authz",
    "ext_proc",
    "forward_auth",
    "edge",
    "authorize",
]);

/// A filter's text. A label has no more bytes.
const FILTER: Param = Param::new(Kind::Short(256));

operations! { NodeOperations:
    /// Explains the decision for a rate-limit request, without using quota.
    [POST "/v1/explain", Viewer]
    Explain(RateLimitJson) {} -> view::Explained;

    /// Explains the authorization of an HTTP request, without using quota.
    [POST "/v1/explain/request", Viewer]
    ExplainRequest(view::ExplainInput) {} -> view::ExplainedRequest;

    /// Returns the node's status.
    [GET "/v1/status", Viewer, Local]
    Status {} -> view::Status;

    /// Counts the API keys, clients and durable counters by what they need from the configuration.
    [GET "/v1/dependencies", Viewer, CatchUp]
    Dependencies {} -> view::Dependencies;

    /// Returns this node's view of the cluster.
    [GET "/v1/cluster", Viewer, Fails(NO_CLUSTER)]
    Cluster {
        /// Adds each Raft group's state hash. Default: false.
        hashes: bool,
    } -> view::ClusterView;

    /// Adds or removes a member, transfers leadership, or writes a snapshot.
    [POST "/v1/cluster", Admin, Fails(NO_CLUSTER), Fails(UNSAFE)]
    ChangeCluster(ClusterRequest) { dry_run: bool = DRY_RUN } -> view::ClusterChanged;

    /// Retries a failed ACME order now.
    [POST "/v1/acme/retry", Operator, Records, CatchUp]
    RetryAcme { dry_run: bool = DRY_RUN } -> view::AcmeRetried;

    /// Returns the recent activity of all nodes and their edges.
    ///
    /// The data is kept in memory and starts empty. The node waits 300 ms for each other member.
    /// Samples that find a queue full are counted in `tollgate_telemetry_dropped_total`.
    ///
    /// With `Accept: text/event-stream`, the response is a stream of server-sent events, each with
    /// this JSON body as its data. The node sends an event every 2 s, or every 500 ms while there
    /// are new decisions or changes. A stream closes after 35 s. Reconnect with `Last-Event-ID` to
    /// resume it.
    [GET "/v1/activity", Viewer, Local, Fails(NO_STREAM)]
    Activity {
        /// The lists to return. Default: `traffic,top,counters`.
        show: Option<String> = Param::new(Kind::AnyOf(&[
            "nodes", "status", "traffic", "limits", "top", "counters", "decisions", "events",
            "upstreams", "rollouts", "routes",
        ])),
        /// Filters limits, counters and decisions by text in the limit's name.
        limit: Option<String> = FILTER,
        /// Filters counters, decisions and events by this text.
        contains: Option<String> = FILTER,
        /// Filters decisions by verdict.
        verdict: Option<String> = Param::new(Kind::AnyOf(&["allow", "deny", "shadow", "error"])),
        /// Filters decisions by API.
        api: Option<String> = Param::new(APIS),
        /// The `cursor` of an earlier response. Returns only newer decisions and events.
        after: Option<String> = Param::new(CURSOR),
        /// Maximum rows for counters, decisions, events, and limits that list their busiest
        /// counters. Default: 50.
        rows: usize = Param::count(50, 500),
        /// The number of busiest counters to list for each limit. Default: 5.
        keys: usize = Param::count(5, 20),
    } -> view::Activity;

    /// Creates a one-time link to the dashboard.
    ///
    /// Available only over the admin socket. The link expires after 15 minutes.
    [POST "/v1/dashboard/links", Admin, Local, Secret]
    CreateDashboardLink(LinkRequest) { dry_run: bool = DRY_RUN } -> view::DashboardLink;
}

/// A `RateLimitRequest` in protobuf's JSON form, which the node reads as it does for `/json`.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct RateLimitJson(pub Vec<u8>);

impl RateLimitJson {
    /// A request that spends `hits` of each descriptor.
    pub fn new(domain: &str, descriptors: &[Vec<view::EntryView>], hits: u64) -> Self {
        let descriptor = |entries| json!({ "entries": entries, "hitsAddend": hits });
        let descriptors: Vec<_> = descriptors.iter().map(descriptor).collect();
        Self(json!({ "domain": domain, "descriptors": descriptors }).to_string().into())
    }
}

impl Body for RateLimitJson {
    fn parse(body: &[u8]) -> Result<Self, InvalidRequestError> {
        Ok(Self(body.to_vec()))
    }

    fn to_json(&self) -> serde_json::Result<String> {
        Ok(String::from_utf8_lossy(&self.0).into_owned())
    }
}

/// The body of `POST /v1/dashboard/links`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "DashboardLinkRequest")
)]
#[serde(default, deny_unknown_fields)]
pub struct LinkRequest {
    /// The role of the dashboard session. Default: `viewer`.
    pub role: Option<Role>,
}

/// The body of `POST /v1/cluster`. Set exactly one field.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ClusterChange"))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ClusterRequest {
    /// Allows the node with this name to join as a new member, or cancels its removal.
    Add(String),
    /// Removes the member with this name, or withdraws its invitation. With `cluster.replicas`,
    /// the member stays in `members` until its replicas have moved.
    Remove(String),
    /// Transfers the leadership of a Raft group to a member.
    Transfer(LeadershipTransfer),
    /// Writes the state of every group to this directory on the node's machine. The directory must
    /// be empty or not exist. Only over the admin socket.
    Snapshot(PathBuf),
}

/// A Raft group and its next leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LeadershipTransfer {
    /// The group's number. Group 0 stores the membership.
    pub group: u32,
    /// The member's name.
    pub to: String,
}
