//! Runs a configuration without a node, on a manual clock.
//!
//! ```text
//! suite   tests in YAML   ─┐
//! replay  access logs     ─┼─▶ evaluator ─▶ the node's own authorizer, ledger and edge
//! explain --config        ─┘
//! ```
//!
//! Nothing here opens a socket or reads the real clock.

mod clients;
mod evaluator;
pub mod log;
mod markup;
pub mod replay;
pub mod suite;
mod timestamp;

pub use self::clients::Clients;
pub use self::evaluator::{Evaluator, OfflineConfig};
