//! The replicated ledger: counters that every node of a cluster agrees on.

pub mod backup;
mod bootstrap;
mod codec;
mod disk_health;
pub mod durable;
mod election;
pub mod events;
mod executor;
pub mod gateway;
pub mod group;
mod heartbeats;
pub mod log;
pub mod machine;
pub mod meta;
pub mod network;
pub mod node;
mod progress;
pub mod runtime;
pub mod snapshot;
mod snapshot_progress;
pub mod status;
mod task;
#[cfg(test)]
mod testing;
mod timing;
mod transfer;
pub mod types;
mod watch;

#[cfg(test)]
mod sim;
