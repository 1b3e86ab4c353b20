//! Assembles a running node or edge from the crates below `server/`: listeners, cluster, drain.

mod demo;
pub mod events;
mod log;
mod node;
mod preflight;
#[cfg(test)]
mod reference;
mod serve;

pub use self::preflight::inspect_host;
pub use self::serve::launch;
