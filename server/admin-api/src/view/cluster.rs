//! Response types for cluster status and changes.

use serde::{Deserialize, Serialize};

/// The response of `GET /v1/cluster`: this node's view of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterView {
    /// This node's name.
    pub node: String,
    /// This node's member ID, as 16 hexadecimal digits.
    pub id: String,
    /// The cluster ID, as 32 hexadecimal digits. Null until the cluster has bootstrapped.
    pub cluster: Option<String>,
    /// Whether this node knows a leader for every Raft group and is not fenced, so that every counter
    /// can be charged.
    pub is_whole: bool,
    /// How many members are up, and how long the network takes.
    pub health: ClusterHealth,
    /// Messages that describe missing leaders or unreachable members, with remedies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub troubles: Vec<String>,
    /// The members, sorted by name.
    pub members: Vec<MemberView>,
    /// The feature level that all members support. Zero until the cluster has bootstrapped.
    pub feature_level: u32,
    /// Names that may join as members.
    pub invited: Vec<String>,
    /// The Raft groups, sorted by number. Group 0 stores the membership, and the others store
    /// counters.
    pub groups: Vec<GroupView>,
    /// How the replicas are spread. Absent if every member has every group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<LayoutView>,
    /// Statistics of this node's requests to the Raft groups.
    #[serde(rename = "asked")]
    pub gateway: GatewayView,
}

/// A summary of the members and of the network between them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterHealth {
    /// The number of members whose `state` is `up`.
    pub members_up: usize,
    /// The number of links that fail between members that respond to this node.
    pub links_cut: usize,
    /// How many more members can fail before some group loses its quorum. A cut link counts as a failure.
    pub failures_tolerated: usize,
    /// The election timeout: `cluster.election_timeout`, or the value derived from the round trips.
    pub election_seconds: f64,
    /// The time that an exact decision at this node spends on the network, in the slowest group.
    pub decision_seconds: f64,
}

/// The state of a cluster that has `cluster.replicas`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LayoutView {
    /// The number of replicas that each counter group should have.
    pub replicas: u32,
    /// The number of groups whose replicas are changing now.
    pub moving: usize,
    /// The number of further moves until the members are balanced, if all are up.
    pub moves_left: usize,
    /// Whether every group has a quorum after the loss of any one zone.
    pub survives_zone_loss: bool,
}

/// The response of `POST /v1/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterChanged {
    /// The member's name, or the snapshot directory.
    pub name: String,
    /// A description of the resulting state.
    pub now: String,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
    /// Names the groups of a snapshot that may be stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A cluster member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberView {
    /// The member's name.
    pub name: String,
    /// The member ID, as 16 hexadecimal digits. Null until the cluster has bootstrapped.
    pub id: Option<String>,
    /// The address that this node connects to.
    pub address: String,
    /// The Raft groups that the member leads.
    pub leads: Vec<u32>,
    /// `up`, `down` (no response to this node), `unready` or `disk_fault`.
    pub state: String,
    /// The round trip from this node. Absent for this node and for a member that is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_seconds: Option<f64>,
    /// The member's zone. Only with `layout`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether the member is removed once its replicas have moved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
}

/// This node's view of a Raft group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupView {
    /// The group's number.
    pub group: u32,
    /// The leader's name. Null if there is no leader or this node cannot reach a quorum.
    pub leader: Option<String>,
    /// This node's Raft state: `leader`, `follower`, `candidate`, `learner`, or `remote` if it has
    /// no replica.
    pub state: String,
    /// The members that vote in the group. Absent if this node knows none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<String>,
    /// The members that the replicas are moving to. Absent if they are not moving.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moving_to: Vec<String>,
    /// The members to which a recent move made no progress. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalled_to: Vec<String>,
    /// How many more of `replicas` can fail before the group loses its quorum.
    pub failures_tolerated: usize,
    /// The current Raft term.
    pub term: u64,
    /// The index of the last entry in this node's log.
    pub last_index: u64,
    /// The highest index that this node knows to be committed.
    pub committed_index: u64,
    /// The highest index that this node has applied.
    pub applied_index: u64,
    /// The last index in this node's latest snapshot. Zero without a snapshot.
    pub snapshot_index: u64,
    /// The size of the log entries that this node keeps.
    pub log_bytes: u64,
    /// The number of keys.
    pub keys: u64,
    /// The memory accounted to the counters.
    pub bytes: u64,
    /// The number of nodes whose latest responses the group keeps, to deduplicate retries.
    pub sessions: u64,
    /// The number of open reservations.
    pub reservations: u64,
    /// A hash of the state at `applied_index`, as 16 hexadecimal digits. Nodes with the same
    /// `applied_index` have the same hash. Only with `hashes=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_hash: Option<String>,
}

/// A node's requests to the Raft groups since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AskedView"))]
pub struct GatewayView {
    /// Requests that were put into batches.
    pub calls: u64,
    /// Batches sent. Each is one log entry.
    pub batches: u64,
    /// Batches that were sent again after a leader was lost.
    pub resent: u64,
    /// Requests that were denied from the denial cache, without a log entry.
    pub denied_from_memory: u64,
    /// Requests that timed out or found the queue full.
    pub unanswered: u64,
}
