//! What operators and metrics see of this node's part in its cluster.

use crate::group::GroupStatus;
use crate::meta::{ClusterId, Start};
pub use crate::network::Contacts;
use crate::network::Refusal;
use crate::types::NodeId;

/// This node and its cluster, as it knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The node's name.
    pub name: String,
    /// This start of it.
    pub id: NodeId,
    /// How far it has come.
    pub phase: Phase,
    /// Which cluster it is a member of.
    pub cluster: Option<ClusterId>,
    /// Who is a member, in the order of their names.
    pub members: Vec<Start>,
    /// Its feature level; zero before there is a cluster.
    pub level: u32,
    /// Names that may join.
    pub invited: Vec<String>,
    /// Its groups, in the order of their numbers.
    pub groups: Vec<GroupStatus>,
    /// Some of them has no leader that this node knows of.
    pub is_leaderless: bool,
    /// Whom it reaches, and who reaches it.
    pub contacts: Contacts,
    /// What other nodes showed lately to be wrong with its name or place, in sentences.
    pub complaints: Vec<String>,
    /// How often this node and its peers refused each other, since its start.
    pub refusals: Vec<(Refusal, u64)>,
    /// Whether its counters outlast its process.
    pub keeps_counters: bool,
}

/// How far a node has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It is a member of no cluster and waits for these.
    Waiting {
        /// Names of nodes.
        missing: Vec<String>,
    },
    /// The other nodes are a cluster, and this start is to take the place of the one before: it waits
    /// for whoever leads there, and for the counters. Nothing is decided here yet.
    Joining {
        /// Theirs.
        cluster: ClusterId,
        /// The name of one of them.
        told_by: String,
        /// What is left of that cluster, if its majority is lost; none as long as it may live.
        left: Vec<String>,
    },
    /// It was a member before its process ended, and goes on as the same once a majority is there.
    Resuming {
        /// Names of nodes that do not answer.
        missing: Vec<String>,
    },
    /// The nodes contradict each other, or this one's folder; people must repair it.
    Refused(String),
    /// All nodes are there, and group 0 begins.
    Founded,
    /// It is a member.
    Member,
    /// It was a member, and the cluster has it no more: why, and what helps.
    Removed(String),
}
