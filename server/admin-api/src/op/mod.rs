//! Every operation of the admin API with its body, in one file for each resource.
//!
//! Routing, parsing, roles, the OpenAPI document and the command line's calls follow from these
//! declarations. `endpoint/declare.rs` has their syntax. A node of the previous release rejects
//! unknown fields, so a field that is added to a body needs `skip_serializing_if`.

mod backup;
mod blocks;
mod clients;
mod counters;
mod keys;
mod node;
mod reservations;
mod revocations;
mod rollouts;
mod tokens;

pub use self::backup::*;
pub use self::blocks::*;
pub use self::clients::*;
pub use self::counters::*;
pub use self::keys::*;
pub use self::node::*;
pub use self::reservations::*;
pub use self::revocations::*;
pub use self::rollouts::*;
pub use self::tokens::*;
use crate::endpoint::Endpoint;

const RESOURCES: &[&[&Endpoint]] = &[
    CounterOperations::ALL,
    ReservationOperations::ALL,
    NodeOperations::ALL,
    BackupOperations::ALL,
    TokenOperations::ALL,
    KeyOperations::ALL,
    RevocationOperations::ALL,
    BlockOperations::ALL,
    ClientOperations::ALL,
    RolloutOperations::ALL,
];

/// The declarations of all operations.
pub fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    RESOURCES.iter().copied().flatten().copied()
}
