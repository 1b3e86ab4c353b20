//! Assembles a running node or edge from the crates below `server/`: listeners, cluster, drain.

mod demo;
mod log;
mod log_targets;
mod node;
mod preflight;
mod serve;

pub use self::preflight::inspect_host;
pub use self::serve::launch;
