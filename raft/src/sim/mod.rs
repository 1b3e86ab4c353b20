//! Deterministic simulation: real nodes, gateways and groups in one thread, with network, time,
//! clocks, faults and callers derived from one seed.
//!
//! A run is a [`run::Report`]: the violations ([`invariants`], one per file), and everything that
//! happened. A seed is run again by its number: `cargo xtask sim --seed N`. Injected bugs
//! ([`bugs`]) show that the invariants find them.

mod availability;
pub(crate) mod bugs;
mod clock;
mod decisions;
mod disk;
mod faults;
mod harness;
mod history;
mod holders;
mod invariants;
mod keys;
mod moves;
mod network;
mod outages;
mod probes;
mod recording;
mod replicas;
mod restarts;
mod rng;
mod run;
mod sockets;
mod tests;
mod workload;

/// The product's allocator. With the system's, a run takes a tenth longer.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
