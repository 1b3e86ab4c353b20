//! Keeps standalone edges on routes that their nodes have, in whatever order files arrive.
//!
//! `server.rs` lists a node's versions, and `file.rs` keeps them across its restart. On the edge,
//! `gate.rs` polls the nodes, and holds a file back until the rules of `offer.rs` let it pass.

mod file;
mod gate;
mod offer;
mod server;

pub use self::file::VersionFile;
pub use self::gate::RouteGate;
pub(crate) use self::server::{limits_for_agent, list_versions, version_ids};
