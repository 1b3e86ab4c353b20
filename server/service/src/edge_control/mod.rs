//! The control channel between nodes and standalone edges (`tollgate.edge.v1`): rollout records
//! and the ACME certificate down, stats and the state of upstreams up.
//!
//! `server.rs` is the node's end, `client.rs` the edge's, `challenge.rs` how an edge proves that it
//! belongs to the cluster, and `node_stream.rs` how it chooses a node.

mod attached_edges;
mod challenge;
mod client;
mod known_records;
mod node_stream;
pub mod rollouts;
mod server;
#[cfg(test)]
mod tests;
mod upstream_status;

pub use self::attached_edges::{AttachedEdges, EdgeInfo, KnownEdge};
pub use self::challenge::{edge_credentials, edge_token};
pub use self::client::ControlClient;
pub use self::server::{ControlService, ControlState};
pub use self::upstream_status::upstream_status;
