//! This node's cluster status, for operators and metrics.

use std::time::Duration;

use crate::group::GroupStatus;
use crate::meta::{ClusterId, Layout};
pub use crate::network::Contacts;
use crate::network::Refusal;
use crate::types::NodeId;

/// This node and its cluster, as it knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The node's name.
    pub name: String,
    /// This incarnation's id.
    pub id: NodeId,
    /// This node's lifecycle phase.
    pub phase: Phase,
    /// The cluster that this node is a member of.
    pub cluster: Option<ClusterId>,
    /// The members, by name.
    pub members: Vec<MemberStatus>,
    /// Why this member should get no calls; `None` while it is ready.
    pub unready: Option<String>,
    /// The current election timeout.
    pub election: Duration,
    /// The time that a decision of the slowest group spends on the network.
    pub decision_time: Duration,
    /// The cluster's feature level; zero before there is a cluster.
    pub level: u32,
    /// Names that may join.
    pub invited: Vec<String>,
    /// All groups, sorted by id.
    pub groups: Vec<GroupStatus>,
    /// Which members have each group; `None` if all have all.
    pub layout: Option<Layout>,
    /// Whether any group has no known leader.
    pub is_leaderless: bool,
    /// Reachability in both directions.
    pub contacts: Contacts,
    /// Problems with names, addresses and settings that peers revealed.
    pub warnings: Vec<String>,
    /// How often this node and its peers refused each other, since its start.
    pub refusals: Vec<(Refusal, u64)>,
    /// The groups that do not serve because of damaged files, each with its remedy.
    pub losses: Vec<String>,
}

/// A member, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's name.
    pub name: String,
    /// The id of the member's incarnation.
    pub id: NodeId,
    /// The address that this node dials.
    pub address: String,
    /// Whether the member counts towards a majority.
    pub state: MemberState,
    /// The round trip from this node; `None` for this node and for a member that is down.
    pub round_trip: Option<Duration>,
    /// The members that respond to this node, but not to this member.
    pub cut_from: Vec<String>,
}

/// Whether a member counts towards a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The member responds and takes part in every group.
    Up,
    /// The member responds, but is still catching up or has no contact with a leader.
    Unready,
    /// The member cannot write to its data directory, for this reason.
    DiskFault(String),
    /// The member does not respond to this node.
    Down,
}

/// A phase of a node's lifecycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The node belongs to no cluster and waits for peers.
    Waiting {
        /// The names of the awaited peers.
        missing: Vec<String>,
    },
    /// A cluster exists and this incarnation is replacing its predecessor. It waits for the leader
    /// and the counters, and decides nothing yet.
    Joining {
        /// The existing cluster's id.
        cluster: ClusterId,
        /// The name of a member that reported the cluster.
        reported_by: String,
    },
    /// No member can resume under its id, so the cluster continues from the best of all their logs.
    Recovering {
        /// The names of the awaited peers.
        missing: Vec<String>,
    },
    /// The node was a member before its restart, and resumes under the same id once a majority is
    /// up.
    Resuming {
        /// Names of nodes that do not answer.
        missing: Vec<String>,
    },
    /// The nodes disagree with each other or with this data directory; an operator must fix it.
    Refused(String),
    /// All nodes are up, and group 0 is starting.
    Bootstrapped,
    /// The node is a member.
    Member,
    /// The node was removed from the cluster; the text has the reason and the remedy.
    Removed(String),
}
