//! The control channel between nodes and standalone edges (`tollgate.edge.v1`): rollout records
//! down, stats up.
//!
//! `server.rs` is the node's end, `client.rs` the edge's, `challenge.rs` how an edge proves that it
//! belongs to the cluster.

mod attached;
mod challenge;
mod client;
mod server;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use self::attached::EdgeSlot;
pub use self::attached::{AttachedEdges, EdgeInfo};
pub use self::client::ControlClient;
pub use self::server::{ControlService, ControlState};
