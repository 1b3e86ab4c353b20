//! The channel between nodes and edges that stand apart (`tollgate.edge.v1`): records down, figures up.
//!
//! `serve.rs` is the node's end, `attach.rs` the edge's, `proof.rs` how an edge shows that it belongs to the cluster.

mod attach;
mod attached;
mod proof;
mod serve;
#[cfg(test)]
mod tests;

pub use self::attach::Attach;
#[cfg(test)]
pub(crate) use self::attached::Place;
pub use self::attached::{Attached, EdgeInfo};
pub use self::serve::{Parts, Service};
