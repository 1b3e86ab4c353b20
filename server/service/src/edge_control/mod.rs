//! The control channel between nodes and standalone edges (`tollgate.edge.v1`): rollout records
//! down, stats and the state of upstreams up.
//!
//! `server.rs` is the node's end, `client.rs` the edge's, `challenge.rs` how an edge proves that it
//! belongs to the cluster, and `node_stream.rs` how it chooses a node.

mod challenge;
mod client;
mod known_records;
mod node_stream;
mod server;
#[cfg(test)]
mod tests;

pub use self::client::ControlClient;
pub use self::server::{ControlService, ControlState};
pub use crate::attached_edges::{AttachedEdges, EdgeInfo, KnownEdge};
