//! Control messages between edges and nodes, package `tollgate.edge.v1`, as generated from
//! `proto/tollgate/edge/v1`.

#[expect(missing_docs, clippy::too_many_lines, reason = "the .proto file holds the words")]
mod generated {
    include!("generated/tollgate.edge.v1.rs");
}

pub use generated::*;

pub use crate::log::v1::{HoldUpdates, UpdateResults};
