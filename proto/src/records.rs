//! Records that a cluster stores besides its counters, package `tollgate.records.v1`, as generated
//! from `proto/tollgate/records/v1`.
//!
//! Only the types: the server converts them to its own.

#[expect(missing_docs, reason = "the .proto file holds the words")]
mod generated {
    include!("generated/tollgate.records.v1.rs");
}

pub use generated::*;
